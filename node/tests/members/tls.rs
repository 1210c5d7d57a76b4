//! Client and peer TLS: certificate verification, certificate rotation and auto-TLS.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use rcgen::SerialNumber;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{
    ClientConfig, ClientConnection, HandshakeKind, RootCertStore, StreamOwned,
};

use crate::common::cluster::start_all;
use crate::common::front::ProxyProcess;
use crate::common::tls::{LOCAL, QUORATE, TestCa, members, params, secure};
use crate::common::{SOON, Server, etcd, quorate, run_to_exit, wait};

#[test]
fn members_and_clients_use_mtls() {
    let ca = TestCa::new("authority");
    ca.issue("member", &LOCAL);
    ca.issue("client", &[]);
    let mut flags = ca.mtls_flags("member").to_vec();
    flags.push("--experimental-initial-corrupt-check=true".to_owned());
    flags.push("--snapshot-count=10000".to_owned());
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let mut servers = members(3, &flags);
    start_all(&mut servers);
    let urls: Vec<String> = servers.iter().map(|server| secure(&server.client_url)).collect();
    let mut programs = vec![&QUORATE[..]];
    if etcd::is_installed("members_and_clients_use_mtls, for etcdctl") {
        programs.push(&["etcdctl"]);
    }
    for program in &programs {
        let put = ca.ctl(program, &urls[0], Some("client"), "put key value");
        assert_eq!(put, (Some(0), "OK\n".to_owned()));
        let get = ca.ctl(program, &urls[1], Some("client"), "get key");
        assert_eq!(get, (Some(0), "key\nvalue\n".to_owned()));
        let rejected = ca.ctl(program, &urls[2], None, "get key");
        assert_ne!(rejected.0, Some(0), "{}", rejected.1);
    }
    let other_ca = TestCa::new("stranger");
    other_ca.issue("client", &[]);
    fs::copy(ca.path("ca.crt"), other_ca.path("ca.crt")).unwrap();
    assert_ne!(other_ca.ctl(&QUORATE, &urls[0], Some("client"), "get key").0, Some(0));
    let plain = Command::new(QUORATE[0])
        .args(["ctl", "--command-timeout=1s", "--endpoints", &servers[1].client_url, "get", "key"])
        .status();
    assert!(!plain.unwrap().success());
    for (server, reason) in [
        (2, "presented no certificate"),
        (0, "the remote certificate is not from a trusted certificate authority"),
        (1, "the client uses plain HTTP, but the listen URL is https://"),
    ] {
        wait(reason, || servers[server].log().contains(reason).then_some(()));
    }
    // A restarted member reconnects to its peers, whichever side dials.
    servers[2].kill();
    servers[2].run();
    let get = ca.ctl(&QUORATE, &urls[2], Some("client"), "get key");
    assert_eq!(get, (Some(0), "key\nvalue\n".to_owned()));
}

#[test]
fn leaf_certificates_with_the_ca_flag_are_accepted_and_revoked_ones_rejected() {
    let ca = TestCa::new("authority");
    ca.issue_with_ca_flag("member", &LOCAL);
    ca.issue_with_ca_flag("client", &[]);
    let mut bad = params("bad", &[]);
    bad.serial_number = Some(SerialNumber::from(77u64));
    ca.issue_as("bad", bad);
    ca.issue_via_intermediate(77, "below-bad");
    ca.issue_via_intermediate(78, "below-good");
    ca.revoke(77);
    let other_ca = TestCa::new("stranger");
    other_ca.revoke(77);
    let path = |file| ca.path(file);
    let flags = [
        format!("--cert-file={}", path("member.crt")),
        format!("--key-file={}", path("member.key")),
        format!("--trusted-ca-file={}", path("ca.crt")),
        format!("--client-crl-file={}", path("revoked.pem")),
        format!("--peer-cert-file={}", path("member.crt")),
        format!("--peer-key-file={}", path("member.key")),
        format!("--peer-trusted-ca-file={}", path("ca.crt")),
        format!("--peer-crl-file={}", other_ca.path("revoked.pem")),
        "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_128_CBC_SHA"
            .into(),
    ];
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let mut servers = members(3, &flags);
    start_all(&mut servers);
    let log = servers[0].log();
    assert!(log.contains("ignoring unsupported TLS_RSA_WITH_AES_128_CBC_SHA"), "{log}");
    assert!(log.contains("CN=stranger") && !log.contains("CN=authority"), "{log}");
    let url = secure(&servers[0].client_url);
    for (good, bad) in [("client", "bad"), ("below-good", "below-bad")] {
        assert_eq!(ca.ctl(&QUORATE, &url, Some(good), "put a b").0, Some(0));
        let (code, text) = ca.ctl(&QUORATE, &url, Some(bad), "get a");
        assert!(
            code != Some(0) && text.contains("reports that our certificate was revoked"),
            "{text}"
        );
    }
    assert!(servers[0].log().contains("remote certificate was revoked"), "{}", servers[0].log());
}

#[test]
fn a_crl_is_reloaded_despite_an_invalid_key_and_an_invalid_crl_keeps_the_previous_one() {
    let ca = TestCa::new("authority");
    ca.issue("member", &LOCAL);
    for (name, serial) in [("ann", 7), ("bob", 8)] {
        issue_with_serial(&ca, name, serial);
    }
    ca.revoke(1);
    let (flags, crl) = (ca.mtls_flags("member"), ca.path("revoked.pem"));
    let member = members(1, &flags.each_ref().map(String::as_str)).remove(0);
    let mut member = member.with(&format!("--client-crl-file={crl}"));
    member.run();
    let url = secure(&member.client_url);
    let is_admitted = |name| ca.ctl(&QUORATE, &url, Some(name), "get a").0 == Some(0);
    assert!(is_admitted("ann"));

    fs::copy(ca.path("bob.key"), ca.path("member.key")).unwrap();
    ca.revoke(7);
    wait("the revocation", || (!is_admitted("ann")).then_some(()));
    fs::write(crl, "half a file").unwrap();
    wait("the warning", || {
        assert!(is_admitted("bob"));
        member.log().contains("cannot reload the revocation lists").then_some(())
    });
    assert!(!is_admitted("ann"));
}

fn issue_with_serial(ca: &TestCa, name: &str, serial: u64) {
    let mut certificate = params(name, &LOCAL);
    certificate.serial_number = Some(SerialNumber::from(serial));
    ca.issue_as(name, certificate);
}

fn client_config(ca: &TestCa, name: &str) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots.add(ca.issuer.der().clone()).unwrap();
    let own = CertificateDer::from_pem_file(ca.path(&format!("{name}.crt"))).unwrap();
    let key = PrivateKeyDer::from_pem_file(ca.path(&format!("{name}.key"))).unwrap();
    let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
    let config =
        config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
    Arc::new(config.with_client_auth_cert(vec![own], key).unwrap())
}

type Connection = StreamOwned<ClientConnection, TcpStream>;

fn connect(config: &Arc<ClientConfig>, url: &str) -> Connection {
    let session = ClientConnection::new(Arc::clone(config), "localhost".try_into().unwrap());
    let socket = TcpStream::connect(url.trim_start_matches("http://")).unwrap();
    socket.set_read_timeout(Some(SOON)).unwrap();
    StreamOwned::new(session.unwrap(), socket)
}

/// Sends a request whose response has no body, and returns the status.
fn exchange(connection: &mut Connection, line: &str, headers: &str) -> u16 {
    write!(connection, "{line} HTTP/1.1\r\nhost: m\r\n{headers}\r\n").unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        connection.read_exact(&mut byte).unwrap();
        head.extend(byte);
    }
    String::from_utf8(head).unwrap().split(' ').nth(1).unwrap().parse().unwrap()
}

#[test]
fn a_revoked_client_loses_its_open_connections() {
    let ca = TestCa::new("authority");
    for (name, serial) in [("member", 6), ("ann", 7), ("bob", 8)] {
        issue_with_serial(&ca, name, serial);
    }
    ca.revoke(1);
    let (flags, crl) = (ca.mtls_flags("member"), ca.path("revoked.pem"));
    let crl = format!("--client-crl-file={crl}");
    let mut member = members(1, &flags.each_ref().map(String::as_str)).remove(0).with(&crl);
    member.run();
    let [certificate, key, _, trusted, ..] = &flags;
    let proxy =
        ProxyProcess::start("grpc-proxy", &["127.0.0.1:1"], &[certificate, key, trusted, &crl]);
    let [mut ann, mut bob] = ["ann", "bob"].map(|name| {
        let config = client_config(&ca, name);
        [&member.client_url, &proxy.url()].map(|url| connect(&config, url))
    });
    for connection in ann.iter_mut().chain(&mut bob) {
        assert_eq!(exchange(connection, "HEAD /none", ""), 404);
    }
    let mut websocket = connect(&client_config(&ca, "ann"), &member.client_url);
    let upgrade = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-key: a2V5\r\n";
    assert_eq!(exchange(&mut websocket, "GET /v3/watch", upgrade), 101);

    ca.revoke(7);
    for connection in ann.iter_mut().chain([&mut websocket]) {
        let end = connection.read_to_end(&mut Vec::new()).map_err(|error| error.kind());
        assert_ne!(end, Err(ErrorKind::WouldBlock), "the connection is still open");
    }
    for connection in &mut bob {
        assert_eq!(exchange(connection, "HEAD /none", ""), 404);
    }
}

/// Only one member has the CRL, so it must also close the connection that it has dialed.
#[test]
fn a_revoked_peer_loses_its_connections_in_both_directions() {
    let ca = TestCa::new("authority");
    ca.revoke(1);
    let configure = |(server, serial): (Server, u64)| {
        let name = format!("member-{serial}");
        issue_with_serial(&ca, &name, serial);
        ca.mtls_flags(&name).iter().fold(server, |server, flag| server.with(flag))
    };
    let mut servers: Vec<_> = members(2, &[]).into_iter().zip(6..).map(configure).collect();
    let first = servers.remove(0).with(&format!("--peer-crl-file={}", ca.path("revoked.pem")));
    servers.insert(0, first);
    start_all(&mut servers);
    let url = secure(&servers[0].client_url);
    let has_quorum = || ca.ctl(&QUORATE, &url, Some("member-6"), "put k v").0 == Some(0);
    wait("a write", || has_quorum().then_some(()));
    ca.revoke(7);
    wait("the revocation", || servers[0].log().find("closing a connection: the remote cert"));
    wait("the loss of the quorum", || (!has_quorum()).then_some(()));
}

/// A client that resumes a session presents no certificate, so an expired one would go unnoticed.
#[test]
fn mtls_sessions_are_not_resumed() {
    let ca = TestCa::new("authority");
    ca.issue("member", &LOCAL);
    let flags = ca.mtls_flags("member");
    let mut servers = members(1, &flags.each_ref().map(String::as_str));
    start_all(&mut servers);
    let config = client_config(&ca, "member");
    for _ in 0..2 {
        let mut stream = connect(&config, &servers[0].client_url);
        stream.write_all(b"GET /version HTTP/1.1\r\nhost: m\r\n\r\n").unwrap();
        stream.read_exact(&mut [0; 12]).unwrap();
        assert_ne!(stream.conn.handshake_kind().unwrap(), HandshakeKind::Resumed);
    }
}

#[test]
fn one_port_serves_tls_and_plaintext() {
    let mut servers = members(1, &["--auto-tls", "--peer-auto-tls"]);
    let (plain, url) = (servers[0].client_url.clone(), secure(&servers[0].client_url));
    let both = format!("--listen-client-urls={plain},{url}");
    let server = servers.remove(0).with_instead(&both);
    servers.push(server);
    start_all(&mut servers);
    for url in [&plain, &url] {
        let mut command = quorate();
        command.args(["ctl", "--insecure-skip-tls-verify", "--endpoints", url, "put", "a", "b"]);
        assert_eq!(run_to_exit(command), (Some(0), "OK\n".to_owned()), "{url}");
    }
}

#[test]
fn a_renewed_certificate_takes_effect_without_a_restart() {
    let (old, new) = (TestCa::new("old"), TestCa::new("new"));
    old.issue("member", &LOCAL);
    new.issue("member", &LOCAL);
    let certificate = format!("--cert-file={}", old.path("member.crt"));
    let key = format!("--key-file={}", old.path("member.key"));
    let mut servers = members(1, &[&certificate, &key, "--peer-auto-tls"]);
    start_all(&mut servers);
    let url = secure(&servers[0].client_url);
    let healthy = |ca: &TestCa| ca.ctl(&QUORATE, &url, None, "get key").0 == Some(0);
    assert!(healthy(&old) && !healthy(&new));
    // The new certificate is not used until its key is in place.
    fs::copy(new.path("member.crt"), old.path("member.crt")).unwrap();
    wait("the bad files to be named", || {
        assert!(healthy(&old));
        servers[0].log().contains("does not belong to the certificate").then_some(())
    });
    fs::copy(new.path("member.key"), old.path("member.key")).unwrap();
    wait("the new certificate", || healthy(&new).then_some(()));
    assert!(!healthy(&old));
}

#[test]
fn auto_tls_generates_and_reuses_certificates() {
    let mut servers = members(3, &["--auto-tls", "--peer-auto-tls"]);
    start_all(&mut servers);
    let ctl = |server: &Server, line: &str| {
        let mut command = quorate();
        command.args(["ctl", "--insecure-skip-tls-verify", "--endpoints"]);
        command.arg(secure(&server.client_url)).args(line.split(' '));
        run_to_exit(command)
    };
    assert_eq!(ctl(&servers[0], "put key value"), (Some(0), "OK\n".to_owned()));
    assert_eq!(ctl(&servers[1], "get key").1, "key\nvalue\n");
    let key: PathBuf = servers[0].data.join("fixtures/client/key.pem");
    let before = fs::read(&key).unwrap();
    servers[0].kill();
    servers[0].run();
    assert_eq!(fs::read(&key).unwrap(), before, "a certificate is used again");
    assert_eq!(ctl(&servers[0], "get key").1, "key\nvalue\n");
}

#[test]
fn startup_explains_certificate_problems() {
    let ca = TestCa::new("authority");
    ca.issue("one", &LOCAL);
    ca.issue("two", &["elsewhere.example"]);
    fs::write(ca.path("empty"), "").unwrap();
    for (certificate, key, expected) in [
        ("one.crt", "missing", "missing: No such file"),
        ("one.crt", "two.key", "does not belong to the certificate"),
        ("one.crt", "one.crt", "contains a certificate, but no private key"),
        ("empty", "one.key", "contains no certificate"),
    ] {
        let certificate = format!("--cert-file={}", ca.path(certificate));
        let key = format!("--key-file={}", ca.path(key));
        let server = members(1, &[&certificate, &key, "--peer-auto-tls"]).remove(0);
        let (code, text) = server.run_expecting_failure();
        assert!(code == Some(1) && text.contains(expected), "{expected}: {text}");
        assert!(!server.data.exists(), "a failed start must create no files");
    }
    let (code, text) = members(1, &["--peer-auto-tls"]).remove(0).run_expecting_failure();
    assert!(code == Some(1) && text.contains("--cert-file and --key-file"), "{text}");
    let certificate = format!("--cert-file={}", ca.path("two.crt"));
    let key = format!("--key-file={}", ca.path("two.key"));
    let mut servers = members(1, &[&certificate, &key, "--peer-auto-tls"]);
    start_all(&mut servers);
    let log = servers[0].log();
    assert!(log.contains("is for elsewhere.example, not for 127.0.0.1"), "{log}");
}
