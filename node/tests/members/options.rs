//! etcd's flags, environment variables and configuration files work with Quorate.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use crate::common::{Server, quorate, run_to_exit, wait};

/// The sample file from etcd's documentation, with typical values.
const SAMPLE: &str = "\
# This is the configuration file for the etcd server.

# Human-readable name for this member.
name: 'default'

# Path to the data directory.
data-dir: @DATA@

# Path to the dedicated wal directory.
max-wals: 5
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
watch-progress-notify-interval: 600000000000
listen-peer-urls: @PEER@
listen-client-urls: @CLIENT@ , @SECOND@
max-snapshots: 5
cors:
initial-advertise-peer-urls: @PEER@
advertise-client-urls: @CLIENT@
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
initial-cluster: default=@PEER@
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-v2: true
enable-pprof: true
proxy: 'off'
proxy-failure-wait: 5000
client-transport-security:
  # DEPRECATED: Path to the client server TLS CA file.
  ca-file:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
peer-transport-security:
  cert-file:
  client-cert-auth: false
  auto-tls: false
debug: false
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: \"1\"
";

#[test]
fn a_configuration_file_of_etcd_starts_a_member() {
    let mut servers = Server::cluster(2);
    let other = servers.remove(1);
    let server = servers.remove(0);
    let text = SAMPLE
        .replace("@DATA@", &server.data.display().to_string())
        .replace("@PEER@", &server.peer_url)
        .replace("@CLIENT@", &server.client_url)
        .replace("@SECOND@", &other.client_url);
    let path = server.data.with_file_name("etcd.conf.yml");
    // Add a byte-order mark and CRLF line endings, as Windows editors do.
    fs::write(&path, format!("\u{feff}{}", text.replace('\n', "\r\n"))).unwrap();
    // With a configuration file, all other flags and variables are ignored.
    let mut server = server.with(&format!("--config-file={}", path.display()));
    server.run();
    assert_eq!(server.get("/health").0, 200);
    assert_eq!(crate::common::http_get(&other.client_url, "/health").0, 200);
    let log = server.log();
    assert!(log.contains("loaded the configuration from"), "{log}");
    assert_eq!(server.get("/v2/keys/").0, 200, "it has enable-v2");
    assert!(!log.contains("is not known"), "{log}");
}

#[test]
fn a_config_file_may_omit_the_advertised_client_urls() {
    let server = Server::single();
    let (data, client, peer) = (server.data.display(), &server.client_url, &server.peer_url);
    let path = server.data.with_file_name("etcd.conf.yml");
    let text = format!("data-dir: {data}\nlisten-client-urls: {client}\nlisten-peer-urls: {peer}");
    fs::write(&path, text).unwrap();
    let mut server = server.with(&format!("--config-file={}", path.display()));
    server.run();
    assert!(server.log().contains("this member advertises http://localhost:2379"));
}

#[test]
fn config_file_ignores_conflicting_flags_and_variables() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("etcd.yml");
    fs::write(
        &path,
        "Name: n1\nclient-transport-security:\n  client-cert-auth: no\nheartbeat-interval: 0\n",
    )
    .unwrap();
    let mut command = quorate();
    command.env("ETCD_NAME", "other").args(["--name=third", "--config-file"]).arg(&path);
    let (code, text) = run_to_exit(command);
    let expected = format!("{}: --heartbeat-interval must be >0", path.display());
    assert!(code == Some(1) && text.contains(&expected), "{text}");
}

#[test]
fn a_misplaced_demand_for_certificates_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("etcd.yml");
    let section = "client-transport-security:\n  client-cert-auth:";
    for (keys, expected) in [
        (format!("---\n{section} true"), "only the first YAML document is read"),
        ("tls:\n  client-cert-auth: true".to_owned(), "could let anyone in"),
        ("etcd:\n  peer-transport-security:\n    auto-tls: true".to_owned(), "could let anyone in"),
        // These demand nothing, so the next error is reached.
        (format!("---\n{section} false"), "--heartbeat-interval must be >0"),
        ("tls:\n  client-cert-auth: false".to_owned(), "--heartbeat-interval must be >0"),
    ] {
        fs::write(&path, format!("heartbeat-interval: 0\n{keys}\n")).unwrap();
        let mut command = quorate();
        command.arg("--config-file").arg(&path);
        let (code, text) = run_to_exit(command);
        assert!(code == Some(1) && text.contains(expected), "{keys}: {text}");
    }
}

#[test]
fn version_and_help_take_precedence_over_a_config_file() {
    for (flag, words) in [("--version", "Version"), ("-help", "Usage")] {
        let mut command = quorate();
        command.env("ETCD_CONFIG_FILE", "/no/such/file.yml").arg(flag);
        let output = command.output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.contains(words), "{output:?}");
    }
}

#[test]
fn a_variable_may_have_quotes_around_its_value() {
    let mut command = quorate();
    command.env("ETCD_HEARTBEAT_INTERVAL", "\"0\"");
    let (code, text) = run_to_exit(command);
    assert!(code == Some(1) && text.contains("(set to 0ms)"), "{text}");
}

#[test]
fn invalid_flags_are_rejected() {
    for (flag, words) in [
        ("--discovery=http://127.0.0.1:1", "has no token"),
        ("--discovery-srv=http://example.test", "expected a domain"),
        ("--discovery-token=t", "both --discovery-token and --discovery-endpoints must be set"),
        ("--client-cert-auth=perhaps", "true or false"),
        ("--client-cert-auth", "no URL in --listen-client-urls uses TLS"),
        ("--listen-peer-urls=http://localhost:2379", "use another port"),
        ("--enable-log-rotation", "one file in --log-outputs"),
        ("--config-file=/nowhere/etcd.yml", "cannot read /nowhere/etcd.yml"),
    ] {
        let mut command = quorate();
        command.arg(flag);
        let (code, text) = run_to_exit(command);
        assert!(code == Some(1) && text.contains(words), "{flag}: {text}");
    }
}

#[test]
fn mistyped_names_get_a_suggestion() {
    let mut command = quorate();
    command.arg("--isten-client-urls=http://127.0.0.1:1");
    let (code, text) = run_to_exit(command);
    assert!(code == Some(2) && text.contains("did you mean --listen-client-urls?"), "{text}");
    // No initial member has this name, so the process exits after its first log lines.
    let mut command = Server::single().with_instead("--name=stranger").command();
    command.env("ETCD_INITAL_CLUSTER", "a=http://127.0.0.1:1");
    let (code, text) = run_to_exit(command);
    assert!(code == Some(1) && text.contains("did you mean ETCD_INITIAL_CLUSTER?"), "{text}");
    let directory = tempfile::tempdir().unwrap();
    let (path, data) = (directory.path().join("etcd.yml"), directory.path().join("data"));
    let keys = "initial-cluster: a=http://127.0.0.1:1\npeer-transport-security:\n  certfile: a";
    fs::write(&path, format!("data-dir: {}\n{keys}\n", data.display())).unwrap();
    let mut command = quorate();
    command.arg("--config-file").arg(&path);
    let (code, text) = run_to_exit(command);
    let expected = "line 4: the key peer-transport-security.certfile is not known: did you mean \
                    peer-transport-security.cert-file?";
    assert!(code == Some(1) && text.contains(expected), "{text}");
}

#[test]
fn listen_metrics_urls_serves_metrics_and_health() {
    let mut servers = Server::cluster(2);
    let metrics = servers.remove(1).client_url.clone();
    let mut server = servers.remove(0).with(&format!("--listen-metrics-urls={metrics}"));
    // The helper listed two initial members, but only this one runs.
    let alone = format!("--initial-cluster=m0={}", server.peer_url);
    server = server.with(&alone);
    server.run();
    let (status, body) = crate::common::http_get(&metrics, "/metrics");
    assert!(status == 200 && body.contains("etcd_server_has_leader 1"), "{body}");
    assert_eq!(crate::common::http_get(&metrics, "/health").0, 200);
}

#[test]
fn wal_can_have_its_own_directory() {
    let mut server = Server::single();
    let wal = server.data.with_file_name("log-disk");
    server = server.with(&format!("--wal-dir={}", wal.display()));
    server.run();
    let url = server.client_url.clone();
    let ctl = |words: &[&str]| {
        let mut command = quorate();
        command.args(["ctl", "--endpoints", &url]).args(words);
        run_to_exit(command).1
    };
    assert_eq!(ctl(&["put", "key", "value"]), "OK\n");
    assert!(!server.data.join("member/wal").exists() && fs::read_dir(&wal).unwrap().count() > 0);
    let other = Server::single().with(&format!("--wal-dir={}", wal.display()));
    let (code, text) = other.run_expecting_failure();
    assert!(code == Some(1) && text.contains("--wal-dir of its own"), "{text}");
    assert!(!other.data.join("member/store").exists(), "{text}");
    server.kill();
    server.run();
    assert_eq!(ctl(&["get", "key"]), "key\nvalue\n");
}

/// Both clusters have the same id, and entries of the same terms.
#[test]
fn wal_of_an_earlier_cluster_with_the_same_flags_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let flag = |kind, name| format!("--{kind}-dir={}/{name}-{kind}", directory.path().display());
    let mut server = Server::single();
    for name in ["old", "new"] {
        server = server.with_instead(&flag("data", name)).with_instead(&flag("wal", name));
        server.run();
        server.kill();
    }
    let server = server.with_instead(&flag("wal", "old"));
    let (code, text) = server.run_expecting_failure();
    assert!(code == Some(1) && text.contains("to another data directory"), "{text}");
    let server = server.without("--wal-dir");
    let (code, text) = server.run_expecting_failure();
    assert!(code == Some(1) && text.contains("set --wal-dir to the original location"), "{text}");
    let mut inside = server.with_instead(&flag("data", "third"));
    inside.run();
    inside.kill();
    let log = format!("{}/member/wal", flag("wal", "third").replace("third-wal", "third-data"));
    let server = inside.with_instead(&flag("data", "new")).with(&log);
    assert!(server.run_expecting_failure().1.contains("to another data directory"));
    server.with_instead(&flag("wal", "new")).run();
}

#[test]
fn log_defaults_to_etcd_json_without_a_terminal() {
    // An empty value unsets the flag.
    let mut server = Server::single().with_instead("--log-format=");
    let file = server.data.with_file_name("server.log");
    server = server.with(&format!("--log-outputs=stderr,{}", file.display()));
    server.run();
    for log in [server.log(), fs::read_to_string(&file).unwrap()] {
        for line in log.lines() {
            let line: serde_json::Value = serde_json::from_str(line).unwrap();
            let has_all = ["level", "ts", "caller", "msg"].iter().all(|key| line[key].is_string());
            assert!(has_all, "{line}");
        }
        assert!(
            log.contains("\"msg\":\"ready to serve client requests\",\"name\":\"m0\""),
            "{log}"
        );
    }
}

#[test]
fn startup_logs_the_configuration_and_member_id() {
    let mut server = Server::single();
    server.run();
    let log = server.log();
    let (data, peer) = (server.data.display(), &server.peer_url);
    for field in [
        "etcd-version=\"3.".to_owned(),
        format!("data-dir={data} heartbeat-interval=100ms election-timeout=1s"),
        format!("listen-client-urls=\"{}\"", server.client_url),
        format!("advertise-peer-urls=\"{peer}\""),
        "cluster-version=\"3.".to_owned(),
        "local-member-id=".to_owned(),
    ] {
        assert!(log.contains(&field), "{field}: {log}");
    }
}

#[test]
fn log_files_are_rotated_internally_or_externally() {
    let mut server = Server::single();
    let file = server.data.with_file_name("server.log");
    let moved = server.data.with_file_name("server.log.1");
    // Start with a file that has reached the size limit.
    fs::write(&file, "x".repeat(1 << 20)).unwrap();
    server = server.with(&format!("--log-outputs=stderr,{}", file.display()));
    server = server.with("--enable-log-rotation");
    server = server.with("--log-rotation-config-json={\"maxsize\": 1}");
    server.run();
    wait("the file", || fs::read_to_string(&file).ok()?.contains("ready to serve").then_some(()));
    assert!(fs::metadata(&file).unwrap().len() < 1 << 20);
    let names = fs::read_dir(server.data.parent().unwrap()).unwrap();
    let names = names.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let is_rotated = |name: &String| name.starts_with("server-20") && name.ends_with(".log");
    assert_eq!(names.filter(is_rotated).count(), 1);
    fs::rename(&file, &moved).unwrap();
    server.stop("TERM");
    let (before, after) = (fs::read_to_string(&moved).unwrap(), fs::read_to_string(&file).unwrap());
    assert!(before.contains("ready to serve") && !before.contains("SIGTERM"), "{before}");
    assert!(after.contains("stopping after SIGTERM"), "{after}");
}

#[tokio::test]
async fn host_whitelist_applies_to_http_but_not_grpc() {
    let mut server = Server::single().with("--host-whitelist=quorate.example,localhost");
    server.run();
    assert!(get_version(&server, "Host: quorate.example:2379").starts_with("HTTP/1.0 200"));
    let rejection = get_version(&server, "Host: evil.example");
    assert!(rejection.starts_with("HTTP/1.0 421"), "{rejection}");
    assert!(rejection.contains("--host-whitelist evil.example\n"), "{rejection}");
    // This client's authority is 127.0.0.1, which is not listed.
    server.client().await.put("key", "value").await.unwrap();
}

/// Requests `/version` with these headers, and returns the raw response.
fn get_version(server: &Server, headers: &str) -> String {
    let address = server.client_url.strip_prefix("http://").unwrap();
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET /version HTTP/1.0\r\n{headers}\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn url_password_is_redacted_in_logs_and_errors() {
    let url = "http://ann:secret@127.0.0.1:1";
    let mut server = Server::single().with_instead(&format!("--advertise-client-urls={url}"));
    server.run();
    server.stop("TERM");
    let log = server.log();
    assert!(log.contains("http://***@127.0.0.1:1") && !log.contains("secret"), "{log}");

    for (wrong, shown) in [
        ("http://ann:secret@127.0.0.1", "\"http://***@127.0.0.1\""),
        ("ann:secret@127.0.0.1:1", "\"***@127.0.0.1:1\""),
    ] {
        let flag = format!("--advertise-client-urls={wrong}");
        let (_, output) = Server::single().with_instead(&flag).run_expecting_failure();
        assert!(output.contains(shown) && !output.contains("secret"), "{output}");
    }
}

#[test]
fn the_default_data_directory_of_the_image_yields_to_every_other_setting() {
    for (flag, variable, expected) in [
        (None, None, "image"),
        (Some("--data-dir=flag"), None, "flag"),
        (None, Some("variable"), "variable"),
        (None, Some(""), "m0.etcd"),
        (Some("--config-file=config"), None, "default.etcd"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let mut server = Server::single().without("--data-dir");
        let Server { client_url, peer_url, .. } = &server;
        let config = format!(
            "listen-client-urls: {client_url}\nadvertise-client-urls: {client_url}\n\
             listen-peer-urls: {peer_url}\ninitial-advertise-peer-urls: {peer_url}\n\
             initial-cluster: default={peer_url}\n"
        );
        fs::write(directory.path().join("config"), config).unwrap();
        let mut command = server.command();
        command.current_dir(&directory).env("QUORATE_DEFAULT_DATA_DIR", "image");
        server.start_with(command.args(flag).envs(variable.map(|path| ("ETCD_DATA_DIR", path))));
        server.wait_ready();
        assert!(directory.path().join(expected).join("member").is_dir(), "{expected}");
    }
}
