//! `--backup-url` with S3. Every process gets explicit credentials and a loopback endpoint.

use std::collections::HashSet;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs, io, thread};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::archive::{Archive, assert_contains, metric, wait_archived, wait_for_log};
use crate::common::cluster::{leader, put_with_retry};
use crate::common::ports::free_port;
use crate::common::tls::{LOCAL, TestCa};
use crate::common::writers::Writers;
use crate::common::{SOON, Server, run_to_exit, send_http, try_http_get, wait, wait_within};
use crate::ctl_revert::{ctl, revision};

/// Part of every credential.
const SECRET: &str = "hunter2";
/// The most objects that S3 lists in one response.
const PAGE: u64 = 1000;

fn archive_at(endpoint: String) -> Archive {
    let variables = vec![
        ("AWS_ENDPOINT_URL", endpoint),
        ("AWS_ACCESS_KEY_ID", format!("{SECRET}-id")),
        ("AWS_SECRET_ACCESS_KEY", format!("{SECRET}-key\n")),
    ];
    Archive { url: "s3://backups/some/cluster/".to_owned(), variables, ..Archive::local() }
}

/// Returns an archive whose endpoint accepts connections, but does not respond.
fn unserved() -> (TcpListener, Archive) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let archive = archive_at(format!("http://{}", listener.local_addr().unwrap()));
    (listener, archive)
}

#[test]
fn invalid_settings_fail_at_startup_without_showing_secrets() {
    let (_listener, archive) = unserved();
    let member = archive.configure(Server::single());
    for (setting, reason) in [
        ("--backup-url=s3://", "expected s3://bucket/prefix"),
        ("--backup-url=s3://id:hunter2/x@bucket", "AWS_SECRET_ACCESS_KEY"),
        ("--backup-url=s3://bucket/p?secret=hunter2", "AWS_SECRET_ACCESS_KEY"),
        ("--backup-url=s3://bucket/a/../b", "segment"),
        ("--backup-url=s3:/bucket", "expected a directory"),
        ("--backup-url=gs://bucket", "expected a directory"),
        ("--backup-url=file://relative", "expected a directory"),
        (&format!("--backup-url={}/b", member.data.display()), "outside --data-dir"),
        (&format!("--backup-url=file:///x/%2E%2E{}", member.data.display()), "outside --data-dir"),
        ("--backup-url= /backups", "expected a directory"),
        ("--backup-max-lag=0s", "at least 10ms"),
        ("--backup-retention=0s", "at least 1s"),
    ] {
        let mut command = archive.command(&member);
        command.arg(setting);
        let (code, output) = run_to_exit(command);
        assert_contains(&output, reason);
        assert!(code == Some(1) && !output.contains(SECRET) && !member.data.exists(), "{output}");
    }
}

#[test]
fn an_unusable_variable_fails_the_tools_and_shows_as_lag_in_a_member() {
    let (listener, _) = unserved();
    let archive = archive_at(format!("http://a:{SECRET}@{}", listener.local_addr().unwrap()));
    let member = archive.run_member(&[]);
    ctl(&member, "put a 1");
    wait_for_log(&member, "AWS_ENDPOINT_URL must be");
    assert!(metric(&member, "unarchived_age_seconds") > 0.0);
    let error = archive.utl(128, "list");
    assert_contains(&error, "AWS_ENDPOINT_URL must be");
    assert!(!(error + &member.log()).contains(SECRET));
}

#[test]
fn a_hung_endpoint_blocks_neither_startup_nor_clients_nor_shutdown() {
    let (listener, archive) = unserved();
    let mut member = archive.run_member(&[]);
    let _upload = listener.accept().unwrap();
    assert_eq!(ctl(&member, "put a 1; get a"), "OK\na\n1\n");
    assert!(metric(&member, "unarchived_age_seconds") > 0.0);
    assert!(member.stop("TERM").success());
    assert_contains(&member.log(), "not archived");
}

#[test]
fn an_error_that_echoes_the_credentials_is_reduced_to_its_code() {
    let (listener, mut archive) = unserved();
    archive.variables.push(("AWS_SESSION_TOKEN", format!("{SECRET}-token")));
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let request: String = lines.take_while(|line| !line.is_empty()).collect();
            let code = if request.contains(SECRET) { "SignatureDoesNotMatch" } else { "Unsigned" };
            let body = format!("<Error><Code>{code}</Code><Message>{request}</Message></Error>");
            let head = "HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length";
            write!(&stream, "{head}: {}\r\n\r\n{body}", body.len()).ok();
            thread::spawn(move || io::copy(&mut &stream, &mut io::sink()));
        }
    });
    let member = archive.run_member(&["--log-level=debug"]);
    wait_for_log(&member, "SignatureDoesNotMatch");
    let error = archive.utl(1, "list");
    assert_contains(&error, "403 Forbidden: SignatureDoesNotMatch");
    assert!(!(error + &member.log()).contains(SECRET));
}

#[test]
fn an_https_endpoint_is_reached_through_the_proxy() {
    let [endpoint, proxy] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let address = endpoint.local_addr().unwrap();
    let mut archive = archive_at(format!("https://{address}"));
    let url = format!("http://ann:{SECRET}@{}", proxy.local_addr().unwrap());
    archive.variables.push(("HTTPS_PROXY", url));
    let first_line =
        thread::spawn(move || BufReader::new(proxy.accept().unwrap().0).lines().next());
    let member = archive.run_member(&[]);
    wait_for_log(&member, "through HTTPS_PROXY");
    assert_eq!(first_line.join().unwrap().unwrap().unwrap(), format!("CONNECT {address} HTTP/1.1"));
    assert!(!member.log().contains(SECRET));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_https_proxy_gets_its_password_over_tls() {
    let (ca, endpoint) = (TestCa::new("proxy"), TcpListener::bind("127.0.0.1:0").unwrap());
    ca.issue("proxy", &LOCAL);
    let certificate = CertificateDer::from_pem_file(ca.path("proxy.crt")).unwrap();
    let key = PrivateKeyDer::from_pem_file(ca.path("proxy.key")).unwrap();
    let config = ServerConfig::builder_with_provider(default_provider().into());
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let tls = TlsAcceptor::from(Arc::new(config.with_single_cert(vec![certificate], key).unwrap()));
    let proxy = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();

    let address = endpoint.local_addr().unwrap();
    let mut archive = archive_at(format!("https://{address}"));
    let url = format!("https://ann:{SECRET}@{}", proxy.local_addr().unwrap());
    archive.variables.extend([("HTTPS_PROXY", url), ("AWS_CA_BUNDLE", ca.path("ca.crt"))]);
    let _member = archive.run_member(&[]);
    let (stream, mut request) = (proxy.accept().await.unwrap().0, Vec::new());
    let mut stream = tls.accept(stream).await.unwrap();
    while !request.ends_with(b"\r\n\r\n") {
        request.push(stream.read_u8().await.unwrap());
    }
    let request = String::from_utf8(request).unwrap();
    assert_contains(&request, &format!("CONNECT {address} HTTP/1.1"));
    assert_contains(&request, "Proxy-Authorization: Basic ");
    stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
    // The endpoint's own handshake follows inside the tunnel.
    tls.accept(stream).await.unwrap();
}

/// A SeaweedFS server on loopback, which serves S3 over TLS.
struct Seaweed {
    command: Command,
    process: Option<Child>,
    filer: String,
    plain: String,
    ca: TestCa,
}

impl Seaweed {
    fn new() -> (Self, Archive) {
        let (ca, https) = (TestCa::new("s3"), free_port());
        ca.issue("server", &LOCAL);
        let credentials = format!(r#"{{"accessKey":"{SECRET}-id","secretKey":"{SECRET}-key"}}"#);
        let user = format!(r#"{{"name":"a","credentials":[{credentials}],"actions":["Admin"]}}"#);
        fs::write(ca.path("s3.json"), format!(r#"{{"identities":[{user}]}}"#)).unwrap();
        let mut command = Command::new(env::var("WEED").expect("WEED is the path of `weed`"));
        let flags = "-logtostderr server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 \
            -master.telemetry=false -master.peers=none -master.volumeSizeLimitMB=64 -volume.max=50 \
            -volume.minFreeSpace=0 -filer.localSocket=filer.sock -s3 -s3.localSocket=s3.sock \
            -s3.config=s3.json -s3.port.iceberg=0 -s3.cert.file=server.crt -s3.key.file=server.key";
        command.args(flags.split(' ')).arg(format!("-s3.port.https={https}"));
        let [_, _, filer, plain] = ["master", "volume", "filer", "s3"].map(|service| {
            let port = free_port();
            command.arg(format!("-{service}.port={port}"));
            command.arg(format!("-{service}.port.grpc={}", free_port()));
            format!("http://127.0.0.1:{port}")
        });
        command.env_clear().current_dir(ca.path("")).stdout(Stdio::null());
        command.stderr(fs::File::create(ca.path("log")).unwrap());
        let mut archive = archive_at(format!("https://127.0.0.1:{https}"));
        archive.variables.push(("AWS_CA_BUNDLE", ca.path("ca.crt")));
        (Self { command, process: None, filer, plain, ca }, archive)
    }

    /// Waits until it can store a file in the bucket, outside the archive's prefix.
    fn run(&mut self) {
        self.process = Some(self.command.spawn().unwrap());
        wait_within(4 * SOON, "SeaweedFS", || {
            try_http_get(&self.plain, "/status").ok()?;
            let stored = send_http(&self.filer, "PUT /buckets/backups/some/cluster2/x", "", "x");
            stored.ok().filter(|(status, _)| *status == 201)
        });
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().ok();
            process.wait().ok();
        }
    }
}

impl Drop for Seaweed {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            eprintln!("{}", fs::read_to_string(self.ca.path("log")).unwrap_or_default());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs SeaweedFS: set WEED to its binary"]
async fn seaweedfs_restores_every_write_after_members_and_the_server_are_killed() {
    let (mut s3, mut archive) = Seaweed::new();
    s3.run();
    let mut members: Vec<_> =
        Server::cluster(3).into_iter().map(|it| archive.configure(it)).collect();
    let mut clients = Vec::new();
    for member in &mut members {
        member.start_with(&mut archive.command(member));
        clients.push(member.client().await);
    }
    members.iter().for_each(Server::wait_ready);
    members.iter().for_each(wait_archived);
    let writers = Writers::start(clients.clone(), "value", Duration::from_millis(50));
    let write_more = || {
        let count = writers.count();
        wait("more writes", || (writers.count() >= count + 30).then_some(()));
    };
    let mut moments = Vec::new();
    for is_outage in [false, true] {
        write_more();
        if is_outage {
            s3.kill();
            members.iter().for_each(|member| wait_for_log(member, "cannot archive to s3://"));
        }
        let victim = leader(&members).await;
        let victim = &mut members[victim];
        victim.kill();
        write_more();
        victim.run_command(archive.command(victim));
        moments.push(revision(victim));
    }
    s3.run();
    write_more();
    let acknowledged = writers.stop().await;
    let objects = |generation: &serde_json::Value| generation["objects"].as_u64().unwrap();
    let mut listed = 0;
    while listed <= PAGE {
        // A put that is archived before the next one adds an object on each member.
        for _ in 0..50 {
            put_with_retry(&clients[0], "filler", "").await;
            tokio::time::sleep(Duration::from_millis(30)).await;
            wait_archived(&members[0]);
        }
        let before =
            std::mem::replace(&mut listed, archive.generations().iter().map(objects).sum());
        assert!(listed > before, "the listing ends after {listed} objects");
    }
    for (member, client) in members.iter().zip(&clients) {
        put_with_retry(client, "last", "").await;
        wait_archived(member);
        assert!(!member.log().contains(SECRET));
    }
    let at = |moment: &i64| ctl(&members[0], &format!("get 0 z --rev {moment}"));
    let expected: Vec<_> = moments.iter().map(at).collect();
    let latest = clients[2].all().await;
    drop(members);

    let foreign = send_http(&s3.filer, "PUT /buckets/backups/some/cluster/Icon%0D", "", "x");
    assert_eq!(foreign.unwrap().0, 201);
    archive.utl(0, "verify");
    let list = archive.utl(0, "list");
    assert!(!list.contains("Gap") && !list.contains("Fork"), "{list}");
    for (moment, expected) in moments.iter().zip(expected) {
        assert!(ctl(&archive.restore(&format!("--revision {moment}")), "get 0 z") == expected);
    }
    let before = archive.generations().len();
    archive.utl(0, "prune --retention 0s --yes");
    assert!(archive.generations().len() < before);
    let restored = archive.restore("").client().await.all().await;
    let keys: HashSet<_> = restored.kvs.iter().map(|kv| &kv.key[..]).collect();
    assert!(restored == latest && acknowledged.iter().all(|key| keys.contains(key.as_bytes())));

    archive.variables.push(("AWS_SECRET_ACCESS_KEY", "wrong".to_owned()));
    assert_contains(&archive.utl(1, "list"), "SignatureDoesNotMatch");
    let other = TestCa::new("other");
    archive.variables.push(("AWS_CA_BUNDLE", other.path("ca.crt")));
    assert_contains(&archive.utl(1, "list"), "TLS handshake failed");
}
