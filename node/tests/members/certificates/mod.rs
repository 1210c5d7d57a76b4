//! The certificate chains of `shapes.txt`, presented to every TLS endpoint and to etcd.

pub(crate) mod issue;
pub(crate) mod table;

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::Arc;

use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection, StreamOwned,
    SupportedProtocolVersion,
};

use self::issue::Keys;
use self::table::{Files, SHAPES, Shape};
use crate::common::dns::Dns;
use crate::common::etcd::{self, free_address};
use crate::common::front::ProxyProcess;
use crate::common::tls::{members, secure};
use crate::common::{SOON, Server, quorate, run_to_exit, wait};

/// A member with mTLS on both ports, not yet started.
fn member(files: &Files) -> Server {
    let flags = [files.flags(""), files.flags("peer-")].concat();
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    members(1, &flags).remove(0).with("--experimental-peer-skip-client-san-verification")
}

/// Returns whether the server at `url` responds to a client with this chain.
fn serves(url: &str, client: &Shape, version: &'static SupportedProtocolVersion) -> bool {
    let mut roots = RootCertStore::empty();
    let root = CertificateDer::from_pem_slice(Shape::named("plain").trusted.as_bytes());
    roots.add(root.unwrap()).unwrap();
    let config = ClientConfig::builder_with_provider(default_provider().into())
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots)
        .with_client_cert_resolver(client.resolver());
    let session = ClientConnection::new(Arc::new(config), "127.0.0.1".try_into().unwrap());
    let socket = TcpStream::connect(url.trim_start_matches("http://")).unwrap();
    socket.set_nodelay(true).unwrap();
    socket.set_read_timeout(Some(SOON)).unwrap();
    let mut stream = StreamOwned::new(session.unwrap(), socket);
    let sent = stream.write_all(b"GET /version HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n");
    sent.and_then(|()| stream.read_exact(&mut [0; 12])).is_ok()
}

/// Returns whether `ctl` or etcdctl completes a handshake with this server.
fn trusts(server: &Shape, ctl: Command) -> bool {
    let files = Files::new(server, &[server.clone(), Shape::named("plain").clone()]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let mut command = get(ctl, &format!("https://{}", listener.local_addr().unwrap()), &files);
    let mut client = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let (socket, _) = wait("the client to dial", || listener.accept().ok());
    let is_trusted = handshake(server, socket);
    client.kill().unwrap();
    client.wait().unwrap();
    is_trusted
}

fn handshake(server: &Shape, mut socket: TcpStream) -> bool {
    let config = ServerConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(server.resolver());
    let mut session = ServerConnection::new(Arc::new(config)).unwrap();
    socket.set_read_timeout(Some(SOON)).unwrap();
    // An error after the handshake does not matter.
    session.complete_io(&mut socket).ok();
    !session.is_handshaking()
}

/// Asserts that exactly the rows with these results are accepted.
#[track_caller]
fn assert_accepts(results: &[&str], accepts: impl Fn(&Shape) -> bool) {
    assert!(SHAPES.len() >= 40);
    let wrong = SHAPES.iter().filter(|it| accepts(it) != results.contains(&it.result.as_str()));
    let wrong: Vec<_> = wrong.map(|it| (&it.name, &it.result)).collect();
    assert!(wrong.is_empty(), "unexpected results: {wrong:?}");
}

fn get(mut ctl: Command, url: &str, files: &Files) -> Command {
    ctl.args(["--endpoints", url, "--cacert", &files.ca, "get", "k"]);
    ctl
}

fn ctl() -> Command {
    let mut command = quorate();
    command.arg("ctl");
    command
}

#[test]
fn both_ports_verify_client_certificates() {
    let files = Files::new(Shape::named("plain"), &SHAPES);
    let mut server = member(&files);
    server.run();
    let wrong_key = Shape { key: Keys::default().pem("other"), ..Shape::named("plain").clone() };
    for version in [&TLS12, &TLS13] {
        for url in [&server.client_url, &server.peer_url] {
            assert_accepts(&["valid", "client"], |shape| serves(url, shape, version));
            assert!(!serves(url, &wrong_key, version));
        }
    }
}

#[test]
fn both_proxies_verify_client_certificates() {
    let files = Files::new(Shape::named("plain"), &SHAPES);
    let mut server = Server::single();
    server.run();
    let (flags, address, mut command) = (files.flags(""), free_address(), quorate());
    command.arg("--proxy=on").args(&flags);
    command.arg(format!("--listen-client-urls=https://{address}"));
    command.arg(format!("--initial-cluster=m0={}", server.peer_url));
    let flags = flags.each_ref().map(String::as_str);
    for proxy in [
        ProxyProcess::run(command, address),
        ProxyProcess::start("grpc-proxy", &[&server.client_url], &flags),
    ] {
        assert_accepts(&["valid", "client"], |shape| serves(&proxy.url(), shape, &TLS13));
    }
}

#[test]
fn ctl_verifies_server_certificates() {
    assert_accepts(&["valid", "server"], |shape| trusts(shape, ctl()));
}

#[test]
fn certificates_against_etcd() {
    if !etcd::is_installed("certificates_against_etcd") {
        return;
    }
    let files = Files::new(Shape::named("plain"), &SHAPES);
    let mut server = member(&files).into_etcd();
    server.run();
    for url in [&server.client_url, &server.peer_url] {
        assert_accepts(&["valid", "client", "weak"], |shape| serves(url, shape, &TLS12));
    }
    assert_accepts(&["valid", "server", "weak"], |shape| trusts(shape, Command::new("etcdctl")));
}

/// `--proxy` dials each URL in `--initial-cluster`, and logs each failure.
#[test]
fn a_rejection_names_its_cause() {
    let files = Files::new(Shape::named("plain"), &SHAPES);
    let rejected = SHAPES.iter().filter(|shape| !shape.reason.is_empty());
    let servers: Vec<_> = rejected.map(|shape| (shape, listen(shape))).collect();
    let cluster: Vec<_> =
        servers.iter().map(|(_, port)| format!("m{port}=https://127.0.0.1:{port}")).collect();
    let mut proxy = Server::single()
        .with("--proxy=on")
        .with(&format!("--peer-trusted-ca-file={}", files.ca))
        .with_instead(&format!("--initial-cluster={}", cluster.join(",")));
    proxy.start();
    for (shape, port) in servers {
        let url = format!("127.0.0.1:{port}: ");
        let line = wait(&shape.name, || {
            proxy.log().lines().find(|it| it.contains(&url)).map(str::to_owned)
        });
        assert!(line.contains(&shape.reason), "{}: {line}", shape.name);
    }
}

/// Presents a chain to every client of the returned port.
fn listen(server: &'static Shape) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for socket in listener.incoming() {
            handshake(server, socket.unwrap());
        }
    });
    port
}

#[test]
fn members_and_proxies_reject_invalid_servers() {
    let files = Files::new(Shape::named("plain"), &SHAPES);
    for name in ["expired CA", "path length exceeded", "issuer without keyCertSign"] {
        let shape = Shape::named(name);
        let port = listen(shape);
        let url = format!("https://127.0.0.1:{port}");

        let server = member(&files);
        let cluster = format!("--initial-cluster=m0={},m1={url}", secure(&server.peer_url));
        let mut server = server.with_instead(&cluster);
        server.start();
        wait(name, || server.log().contains(&shape.reason).then_some(()));

        let proxy = ProxyProcess::start("grpc-proxy", &[&url], &["--cacert", &files.ca]);
        assert_eq!(crate::common::http_get(&proxy.url(), "/health").0, 503);
        wait(name, || proxy.log().contains(&shape.reason).then_some(()));

        let (dns, mut gateway) = (Dns::start(), quorate());
        dns.set("_etcd-client-ssl._tcp.example.test", &[("localhost", port)]);
        gateway.args(["gateway", "start", "--discovery-srv=example.test"]);
        gateway.args(["--listen-addr", &free_address(), "--trusted-ca-file", &files.ca]);
        gateway.arg(format!("--discovery-dns={}", dns.address));
        let (code, text) = run_to_exit(gateway);
        assert!(code == Some(1) && text.contains(&shape.reason), "{name}: {text}");
    }
}

#[test]
fn a_member_and_ctl_can_present_what_etcd_accepts() {
    let files = Files::new(Shape::named("critical policies"), &SHAPES);
    let client = Files::new(Shape::named("v1 leaf"), &[]);
    let mut server = member(&files);
    server.run();
    let mut command = get(ctl(), &secure(&server.client_url), &files);
    command.args(["--cert", &client.cert, "--key", &client.key]);
    assert_eq!(run_to_exit(command), (Some(0), String::new()));
}

#[test]
fn host_names_match_as_in_etcd() {
    let rows = [
        ("valid", "ab.etcd"),
        ("valid", "AB.Etcd"),
        ("valid", "*.etcd"),
        ("valid", "under_score,DNS:ab.etcd"),
        ("invalid", "etcd"),
        ("invalid", "*"),
        ("invalid", "*.*"),
        ("invalid", "ab.*"),
        ("invalid", "a*.etcd"),
        ("invalid", "*.ab.etcd"),
        ("invalid", "*.etcd.test"),
    ];
    let mut keys = Keys::default();
    let shape = |(number, (result, name))| {
        Shape::new(
            &mut keys,
            number,
            &format!("{result} | {name} | ca > subjectAltName=DNS:{name}"),
        )
    };
    let shapes: Vec<_> = rows.into_iter().enumerate().map(shape).collect();
    let files = Files::new(Shape::named("plain"), &shapes);
    let ours = || member(&files).with("--peer-cert-allowed-hostname=ab.etcd");
    let etcd =
        etcd::is_installed("host_names_match_as_in_etcd, for etcd").then(|| ours().into_etcd());
    for mut server in [ours()].into_iter().chain(etcd) {
        server.run();
        for shape in &shapes {
            let is_served = serves(&server.peer_url, shape, &TLS12);
            assert_eq!(is_served, shape.result == "valid", "{}", shape.name);
        }
    }
}

#[test]
fn only_the_first_sixteen_intermediates_are_considered() {
    let shapes = [15, 16].map(|unrelated| {
        let padding = "ca self > ".repeat(unrelated);
        let row = format!("valid | padded | ca > ca cn=i key=i > {padding} issuer=i signer=i");
        Shape::new(&mut Keys::default(), unrelated, &row)
    });
    let files = Files::new(Shape::named("plain"), &shapes);
    let mut server = member(&files);
    server.run();
    assert_eq!(shapes.map(|shape| serves(&server.client_url, &shape, &TLS13)), [true, false]);
}
