//! Tests complete configurations, and fuzzes files and command lines.

use std::ffi::OsString;

use clap::{Command, FromArgMatches};
use quorate_fuzz::fuzz::Fuzz;

use super::{Config, Flags, Task, check, command, file, flag_names, flags, read, unused};

fn config_from_file(text: &str) -> Result<Config, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    let (words, notices) = file::read(file.path(), &command())?;
    let matches = command().get_matches_from([OsString::from("quorate")].into_iter().chain(words));
    check::check(Flags::from_arg_matches(&matches).unwrap(), notices).map_err(|misuse| misuse.text)
}

#[test]
fn the_migration_flags_take_effect_beside_a_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "name: m\n").unwrap();
    let task = |flag: &str| read(&["--config-file".into(), file.path().into(), flag.into()], &[]);
    assert!(matches!(task("--migrate-dry-run"), Ok(Task::CheckMigration(_))));
    assert!(matches!(task("-migrate-from-etcd"), Ok(Task::Serve(it)) if it.migrate_from_etcd));
}

#[test]
fn allowed_names_take_effect_or_are_rejected() {
    let file = "listen-client-urls: https://127.0.0.1:1\nadvertise-client-urls: https://a:1\n\
                client-transport-security:\n  cert-file: a\n  key-file: b\n  allowed-cn: [ann]\n";
    let config = config_from_file(&format!("{file}  trusted-ca-file: c\n")).unwrap();
    assert_eq!(config.client_tls.options.allowed.common_names, ["ann"]);
    assert!(config_from_file(file).is_err_and(|error| error.contains("set --trusted-ca-file")));
    let two_in_one = file.replace("[ann]", "['ann, admin']");
    assert!(
        config_from_file(&two_in_one)
            .is_err_and(|error| error.contains("line 6: a name in allowed-cn"))
    );
}

/// Reads a command line whose words may include variables, with a file unless its text is empty.
/// Returns the error, or an empty string.
fn error_of(line: &str, text: &str) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    let (mut arguments, mut variables) = (Vec::new(), Vec::new());
    for word in line.split(' ').filter(|word| !word.is_empty()) {
        match word.split_once('=').filter(|_| word.starts_with("ETCD_")) {
            Some((name, value)) => variables.push((name.into(), value.into())),
            None => arguments.push(word.into()),
        }
    }
    if !text.is_empty() {
        variables.push(("ETCD_CONFIG_FILE".into(), file.path().into()));
    }
    read(&arguments, &variables).err().map(|error| error.text).unwrap_or_default()
}

/// Asserts that the error contains `part`, or that there is none if `part` is empty.
fn assert_error(line: &str, text: &str, part: &str) {
    let error = error_of(line, text);
    assert!(error.contains(part) && error.is_empty() == part.is_empty(), "{line} {text}: {error}");
}

#[test]
fn a_demand_for_certificates_must_take_effect() {
    let expand = |line: &str| {
        line.replace("CLIENTS", "--advertise-client-urls=http://a:1 --listen-client-urls")
            .replace("PEERS", "--listen-peer-urls")
            .replace("PAIRS", "--cert-file=c --key-file=k --peer-cert-file=c --peer-key-file=k")
    };
    for (line, part) in [
        ("PAIRS --client-cert-auth --trusted-ca-file=ca", "no URL in --listen-client-urls"),
        ("ETCD_CA_FILE=ca --migrate-dry-run", "no URL in --listen-client-urls"),
        ("--client-cert-allowed-cn=ann", "no URL in --listen-client-urls"),
        ("PAIRS --ca-file=ca --listen-metrics-urls=https://[::1]:1", "no URL in --listen-client"),
        ("--proxy=on --initial-cluster=a=http://a:1 --ca-file=ca", "no URL in --listen-client"),
        ("CLIENTS=https://[::1]:1 --auto-tls --trusted-ca-file=ca", "--auto-tls verifies none"),
        ("CLIENTS=https://[::1]:1 PAIRS --client-cert-auth", "set --trusted-ca-file"),
        ("PEERS=http://0.0.0.0:1 PAIRS --peer-trusted-ca-file=ca", "no URL in --listen-peer-urls"),
        ("PEERS=http://[::1]:1,http://10.0.0.1:1 --peer-ca-file=ca", "no URL in --listen-peer"),
        ("PEERS=https://0.0.0.0:1 --peer-auto-tls --peer-ca-file=ca", "--peer-auto-tls verifies"),
        ("PEERS=https://0.0.0.0:1 PAIRS --peer-client-cert-auth", "set --peer-trusted-ca-file"),
        ("CLIENTS=https://0.0.0.0:1,http://[::1]:2 PAIRS --trusted-ca-file=ca --auto-tls", ""),
        ("PEERS=https://0.0.0.0:1,http://0.0.0.0:1 PAIRS --peer-trusted-ca-file=ca", ""),
        ("PAIRS --peer-client-cert-auth --peer-trusted-ca-file=ca", ""),
        ("PEERS=http://127.0.0.2:1,unix:///run/peers --peer-client-cert-auth", ""),
        ("PAIRS --client-cert-auth=false --trusted-ca-file=", ""),
    ] {
        assert_error(&expand(line), "", part);
    }
}

#[test]
fn a_file_must_not_discard_a_demand_for_certificates() {
    let (local, public) = ("name: m\n", "listen-peer-urls: http://0.0.0.0:1\n");
    let mtls = "listen-client-urls: https://0.0.0.0:1\n\
                client-transport-security: {cert-file: c, key-file: k, trusted-ca-file: ca}\n";
    for (line, text, part) in [
        ("-client-cert-auth --name m", local, "--client-cert-auth is ignored"),
        ("--trusted-ca-file ca --migrate-dry-run", local, "--trusted-ca-file is ignored"),
        ("ETCD_CLIENT_CERT_AUTH='true'", local, "ETCD_CLIENT_CERT_AUTH is ignored"),
        ("--ca-file=ca", "proxy: 'on'\ninitial-cluster: a=http://a:1", "--ca-file is ignored"),
        ("ETCD_PEER_TRUSTED_CA_FILE=ca", public, "peer-transport-security section"),
        ("--client-cert-allowed-cn=ann", mtls, "--client-cert-allowed-cn is ignored"),
        ("--client-cert-auth ETCD_TRUSTED_CA_FILE=other", mtls, ""),
        ("--client-cert-auth=false ETCD_CLIENT_CERT_AUTH=\"0\" ETCD_CA_FILE=", local, ""),
        ("--peer-client-cert-auth --no-such-flag", local, ""),
    ] {
        assert_error(line, text, part);
    }
}

#[test]
fn an_unknown_key_about_tls_is_an_error() {
    for (text, part) in [
        ("client-transport-security: {client_cert_auth: true}", "did you mean"),
        ("peer-transport-security: {colour: red}", "is not known"),
        ("peer-transport-security: {tls: {trusted-ca-file: ca}}", "is not known"),
        ("client_transport_security: {client-cert-auth: true}", "is not known"),
        ("client-transport-securty: {client-cert-auth: true}", "is not known"),
        ("client_cert_auth: true", "is not known"),
        ("client-cert-auth: {enabled: true}", "it is a mapping"),
        ("client-transport-security: {skip-client-san-verification: false, allowed-cn: []}", ""),
        ("peer-transport-security: {skip-client-san-verification: true, client-key-file: ''}", ""),
        ("peer-transport-security:\ncolour: red\nclient_cert_auth: no", ""),
        ("shared: &tls {client-cert-auth: true}\npeer-transport-security: *tls", ""),
        ("base: &all\n  peer-transport-security: {client-cert-auth: true}\n<<: *all", ""),
    ] {
        assert_error("", text, part);
    }
}

#[test]
fn a_file_must_not_discard_the_data_directory() {
    let root = tempfile::tempdir().unwrap();
    for file in ["ours/member/store/version", "etcd/member/snap/db", "empty/notes"] {
        let path = root.path().join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, "").unwrap();
    }
    let expand = |text: &str| text.replace('@', &format!("{}/", root.path().display()));
    for (line, text, part) in [
        ("--data-dir @ours", "data-dir: @empty", "--data-dir is ignored"),
        ("ETCD_DATA_DIR=@etcd --migrate-dry-run", "name: m", "ETCD_DATA_DIR is ignored"),
        ("--data-dir=@ours", "data-dir: @ours/", ""),
        ("--data-dir=@etcd", "data-dir: @ours", ""),
        ("ETCD_DATA_DIR=@empty", "data-dir: @new", ""),
    ] {
        assert_error(&expand(line), &expand(text), part);
    }
}

#[test]
fn paths_and_names_have_no_control_characters() {
    for (line, text, part) in [
        ("ETCD_DATA_DIR=/data\r", "", r"--data-dir contains the control character '\r'"),
        ("-name m\r", "", "--name contains"),
        ("--wal-dir=/w\u{7f}al", "", "--wal-dir contains"),
        ("--backup-url=/backups\n", "", "--backup-url contains"),
        ("--log-outputs=stderr,/a\tb", "", "--log-outputs contains"),
        ("--listen-peer-urls=unix:///a\u{1b}b", "", "--listen-peer-urls contains"),
        ("--initial-cluster=a\r=http://a:1", "", "--initial-cluster contains"),
        ("", r#"data-dir: "C:\temp""#, r"--data-dir contains the control character '\t'"),
        ("--data-dir=/dätä ETCD_LISTEN_PEER_URLS=http://[::1]:1\r", "", ""),
        ("ETCD_INITIAL_CLUSTER_TOKEN=from-a-secret\n", "", ""),
        ("ETCD_NAME=m\r", "name: a\r\ninitial-cluster: |\r\n  a=http://a:1,\r\n  b=http://b:1", ""),
    ] {
        assert_error(line, text, part);
    }
}

/// Files and environment variables do not support clap aliases.
#[test]
fn deprecated_flag_name_works_in_file() {
    let checks = |file| config_from_file(file).unwrap().peer_tls.options.checks_address;
    assert!(
        checks("name: m\n") && !checks("experimental-peer-skip-client-san-verification: true\n")
    );
}

#[test]
fn proxy_with_auto_tls_rejects_allowed_names() {
    let words = ["quorate", "--peer-auto-tls", "--peer-cert-allowed-cn=m"];
    let flags = Flags::from_arg_matches(&command().get_matches_from(words)).unwrap();
    let checked = flags.tls.check(&flags.listen_client_urls, &[], &[]);
    assert!(checked.is_err_and(|error| error.text.contains("disables certificate verification")));
}

#[test]
fn zero_selects_default_as_in_etcd() {
    let shown = |config: Config| {
        let Config { auth, http2, watch_progress, .. } = config;
        (auth.ttl, auth.jwt.unwrap().ttl, http2.streams, watch_progress)
    };
    let jwt = "auth-token: jwt,sign-method=HS256";
    let zeros = "auth-token-ttl: 0\nmax-concurrent-streams: 0\nwatch-progress-notify-interval: 0";
    let given = config_from_file(&format!("{jwt},ttl=0s\n{zeros}")).unwrap();
    assert_eq!(shown(given), shown(config_from_file(jwt).unwrap()));
}

/// Parses and validates arguments as startup does.
fn check_args(command: &Command, words: Vec<OsString>) {
    let words = std::iter::once(OsString::from("quorate")).chain(words);
    let Ok(matches) = command.clone().try_get_matches_from(words) else { return };
    let Ok(flags) = Flags::from_arg_matches(&matches) else { return };
    let Ok(notices) = unused::check(&matches) else { return };
    let _ = check::check(flags, notices);
}

#[test]
fn fuzz_config_file() {
    let seeds = [
        "name: 'n1'\nheartbeat-interval: 100 # ms\ndata-dir:\nlog-outputs: [stderr, /var/log/q]\n\
         client-transport-security:\n  cert-file: a.crt\n  client-cert-auth: true\n",
        "discovery-config:\n  token: t\n  client:\n    endpoints: [a, b]\n    dial-timeout: 5\n",
        "initial-cluster: \"n1=http://127.0.0.1:2380,n2=http://[::1]:1\"\nauth-token: jwt,ttl=5m\n\
         quota-backend-bytes: 0x10\nauto-compaction-retention: 1h\n",
        "\u{feff}name: &a n\n---\nlisten-client-urls: *a\nx: |\n  y\n? z\n: !!str 1\n",
    ];
    let words = ["\n  ", ": ", "- ", "[", "{", "&a ", "*a", "|", "\t", "yes", "~", "http://a:1"];
    let (command, directory) = (command(), tempfile::tempdir().unwrap());
    let path = directory.path().join("file");
    Fuzz::new("config-file").seeds(seeds).words(words).memory(5000).tried(200).run(|text| {
        std::fs::write(&path, text).unwrap();
        if let Ok((words, _)) = file::read(&path, &command) {
            check_args(&command, words);
        }
    });
}

/// The input has one argument per line, then an empty line, then one variable per line.
#[test]
fn fuzz_flags() {
    let names = flag_names();
    let seeds = [
        "-name\na\n--data-dir=-x\n--enable-v2\ntrue\n\nETCD_WAL_DIR='x'\nETCD_INITIAL_CLUSTER=a=http://a:1",
        "--listen-client-urls=http://127.0.0.1:1,unix://x\n--advertise-client-urls=https://a:1\n\
         --auth-token=jwt,sign-method=ES256,ttl=10m\n--feature-gates=CompactHashCheck=true",
        "--auto-compaction-mode=revision\n--auto-compaction-retention=1000\n--quota-backend-bytes=-1",
        "--enable-log-rotation\n--log-rotation-config-json={\"maxsize\": 1}\n--log-outputs=x",
        "--discovery-srv=a\n--discovery-endpoints=a:1,b:1\n--cors=*\n--host-whitelist=a,b",
    ];
    let flags = names.iter().map(|name| format!("\n--{name}=")).collect::<Vec<_>>();
    let words = flags.iter().map(String::as_str).chain(["http://a:1", "1h", "true", ",", "="]);
    let command = command();
    Fuzz::new("flags").seeds(seeds).words(words).memory(5000).tried(200).run(|input| {
        let text = String::from_utf8_lossy(input);
        let (line, variables) = text.split_once("\n\n").unwrap_or((&text, ""));
        let line: Vec<OsString> = line.lines().map(OsString::from).collect();
        let variable = |name: &str| {
            let value =
                variables.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
            value.map(OsString::from)
        };
        let _ = flags::value_of(&flags::normalize_dashes(&line), "config-file");
        if let Ok(words) = flags::normalize(&line, variable, &names) {
            check_args(&command, words);
        }
    });
}

#[test]
fn fuzz_urls() {
    let seeds = ["http://h:1", " HTTPS://[::1]:1/ ", "unix:///run/q.sock", "unixs://x"];
    Fuzz::new("urls").seeds(seeds).words(["http://", "[", "]", ":", "/", " #"]).run(|text| {
        if let Ok(url) = String::from_utf8_lossy(text).parse::<quorate_common::url::Url>() {
            assert_eq!(url.to_string().parse(), Ok(url));
        }
    });
}
