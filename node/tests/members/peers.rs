//! Peer connections: the handshake, invalid messages, and reconnection.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crc32c::crc32c;
use tonic::transport::Endpoint;

use crate::common::cluster::{put_with_retry, start_all, started};
use crate::common::etcdserverpb::kv_client::KvClient;
use crate::common::ports::free_port;
use crate::common::proxy::Proxy;
use crate::common::writers::Writers;
use crate::common::{Client, SOON, Server, http_get, quorate, wait};
use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_core::raft::{self, Envelope, Message};
use quorate_core::types::{NodeId, Term};

/// The remedy for a peer that supports only older protocol versions.
const UPGRADE: &str = "upgrade through 0.6.0, or stop all members once";

/// The handshake that opens a peer connection.
#[derive(Clone)]
pub(crate) struct Handshake {
    cluster: u64,
    from: u64,
    to: u64,
    /// The sender's data directory and start.
    directory: String,
    versions: &'static str,
    pub feature_level: u64,
}

impl Handshake {
    /// Returns the handshake that the running process of `from` sends to `to`, as 0.6.0 writes it.
    pub(crate) async fn between(from: &Server, to: &Server) -> Self {
        let identity = fs::read_to_string(from.data.join("member/identity")).unwrap();
        let own = identity.lines().find_map(|line| line.strip_prefix("own ")).unwrap();
        let from = from.client().await.status().await.unwrap().header.unwrap();
        let to = to.client().await.status().await.unwrap().header.unwrap();
        Self {
            cluster: to.cluster_id,
            from: from.member_id,
            to: to.member_id,
            directory: own.split(' ').take(3).collect::<Vec<_>>().join("."),
            versions: "2-6",
            feature_level: 1,
        }
    }

    /// Sends the handshake to a peer URL. Returns the connection and the response head.
    pub(crate) fn send(&self, url: &str) -> (TcpStream, String) {
        let address = url.strip_prefix("http://").unwrap();
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(SOON)).unwrap();
        let Self { cluster, from, to, directory, versions, feature_level } = self;
        write!(
            stream,
            "GET /quorate/peer HTTP/1.1\r\nHost: {address}\r\nConnection: Upgrade\r\n\
             Upgrade: quorate-peer\r\nquorate-cluster: {cluster:x}\r\nquorate-from: {from:x}\r\n\
             quorate-to: {to:x}\r\nquorate-protocol: 2\r\nquorate-versions: {versions}\r\n\
             quorate-directory: {directory}\r\nquorate-joined: 1\r\n\
             quorate-evidence: voters= cut-off=\r\nquorate-release: 3.6\r\n\
             quorate-feature-level: {feature_level}\r\n\r\n"
        )
        .unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte).unwrap();
            head.push(byte[0]);
        }
        (stream, String::from_utf8(head).unwrap())
    }
}

/// Reads until the other side closes the connection.
fn rest(mut stream: TcpStream) -> String {
    let mut rest = Vec::new();
    stream.read_to_end(&mut rest).unwrap();
    String::from_utf8_lossy(&rest).into_owned()
}

/// Whether the other side keeps the connection open for 300 ms, whatever it sends.
fn stays_open(stream: &mut TcpStream) -> bool {
    let begin = Instant::now();
    stream.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    while begin.elapsed() < Duration::from_millis(300) {
        match stream.read(&mut [0; 4096]) {
            Ok(0) => return false,
            Ok(_) => {}
            Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
        }
    }
    stream.set_read_timeout(Some(SOON)).unwrap();
    true
}

/// Frames `content`. The first word of the header has its length, and the marks of a control frame.
fn frame(first_word: u32, content: &[u8]) -> Vec<u8> {
    let covered = [first_word, crc32c(content)].map(u32::to_be_bytes).concat();
    [&covered[..], &crc32c(&covered).to_be_bytes(), content].concat()
}

/// Starts three members and kills the last. Also returns a client of the first, and the handshake
/// that the killed member would send to it.
async fn without_one() -> (Vec<Server>, Client, Handshake) {
    let mut members = started(&[]);
    let client = members[0].client().await;
    let handshake = Handshake::between(&members[2], &members[0]).await;
    members[2].kill();
    (members, client, handshake)
}

#[tokio::test]
async fn invalid_handshakes_are_rejected_with_a_reason() {
    let (members, client, handshake) = without_one().await;
    let url = &members[0].peer_url;
    assert_eq!(http_get(url, "/anything"), (404, "404 page not found\n".to_owned()));
    let (status, text) = http_get(url, "/quorate/peer");
    assert_eq!(status, 505, "{text}");
    assert!(text.contains("HTTP/1.1"), "{text}");

    let assert_rejected = |handshake: Handshake, status: &str, text: &str| {
        let (mut stream, head) = handshake.send(url);
        assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{head}");
        let mut body = vec![0; text.len()];
        stream.read_exact(&mut body).unwrap();
        assert_eq!(String::from_utf8(body).unwrap(), text);
    };
    let Handshake { cluster, from, to, .. } = handshake;
    let build = |cluster, from, to| Handshake { cluster, from, to, ..handshake.clone() };
    assert_rejected(build(cluster ^ 1, from, to), "412", "cluster ID mismatch");
    assert_rejected(build(cluster, from, from), "412", "this is member ");
    assert_rejected(build(cluster, to, to), "503", "another process is already running");
    let newer = Handshake { versions: "8-9", ..handshake.clone() };
    assert_rejected(newer, "412", "this member supports Quorate peer protocol 6 to 7, not 8 to 9");
    let unidentified = Handshake { directory: String::new(), ..handshake.clone() };
    assert_rejected(unidentified, "400", "invalid handshake: malformed quorate-directory");
    assert!(members[0].log().contains("cluster ID mismatch"));

    let channel = Endpoint::from_shared(url.clone()).unwrap().connect().await.unwrap();
    let status = KvClient::new(channel).range(RangeRequest::default()).await.unwrap_err();
    assert_eq!(status.message(), "unknown service etcdserverpb.KV");
    put_with_retry(&client, "still", "there").await;
}

#[tokio::test]
async fn silent_connections_are_evicted_for_real_peers() {
    let (members, _, handshake) = without_one().await;
    let url = &members[0].peer_url;
    let connect = |_| TcpStream::connect(url.strip_prefix("http://").unwrap()).unwrap();
    let silent: Vec<TcpStream> = (0..200).map(connect).collect();
    let (_stream, head) = handshake.send(url);
    assert!(head.starts_with("HTTP/1.1 101 "), "{head}");
    let mut oldest = &silent[0];
    oldest.set_read_timeout(Some(SOON)).unwrap();
    assert_eq!(oldest.read(&mut [0]).unwrap(), 0, "it was closed");
}

#[tokio::test]
async fn an_old_release_that_dials_gets_the_remedy_which_is_logged_once() {
    let (members, client, handshake) = without_one().await;
    for versions in ["2-4", "2-5", "2-5"] {
        let (mut stream, head) =
            Handshake { versions, ..handshake.clone() }.send(&members[0].peer_url);
        assert!(head.starts_with("HTTP/1.1 412 "), "{head}");
        let mut body = Vec::new();
        while !body.ends_with(UPGRADE.as_bytes()) {
            let mut byte = [0];
            let read = stream.read_exact(&mut byte);
            assert!(read.is_ok(), "{read:?} after {}", String::from_utf8_lossy(&body));
            body.push(byte[0]);
        }
    }
    wait("the warning", || members[0].log().contains(UPGRADE).then_some(()));
    put_with_retry(&client, "still", "there").await;
    assert_eq!(members[0].log().matches(UPGRADE).count(), 1);
}

#[tokio::test]
async fn an_old_release_that_is_dialed_is_logged_once_and_shown_in_the_status() {
    let (members, _, _) = without_one().await;
    let text = "this member supports Quorate peer protocol 2 to 5, not 6";
    let response = format!("HTTP/1.1 412 No\r\nContent-Length: {}\r\n\r\n{text}", text.len());
    let dials = impostor(&members[2].peer_url, response);
    wait("the warning", || members[0].log().contains(UPGRADE).then_some(()));
    wait("more dials", || (dials.load(Ordering::Relaxed) >= 8).then_some(()));
    assert_eq!(members[0].log().matches(UPGRADE).count(), 1);
    let status = ["ctl", "status", "-w", "json", "--endpoints", &members[0].client_url];
    wait("the diagnosis", || {
        let output = quorate().args(status).output().unwrap();
        String::from_utf8_lossy(&output.stdout).contains("old_release").then_some(())
    });
}

#[tokio::test]
async fn invalid_message_closes_the_stream_with_a_reason() {
    let (members, client, handshake) = without_one().await;
    let close_reason = |bytes: &[u8]| {
        let (mut stream, head) = handshake.send(&members[0].peer_url);
        assert!(head.starts_with("HTTP/1.1 101 "), "{head}");
        stream.write_all(bytes).unwrap();
        rest(stream)
    };
    let framed = |from: u64| {
        let message = Message::HeartbeatResponse { read_round: 0 };
        let term = Term(1);
        let mut bytes = Vec::new();
        raft::encode(
            &Envelope { from: NodeId(from), to: NodeId(handshake.to), term, message },
            &mut bytes,
        );
        frame(u32::try_from(bytes.len()).unwrap(), &bytes)
    };
    let too_large = close_reason(&frame(0x7fff_ffff, &[]));
    assert!(too_large.contains("a peer message of 2147483647 bytes"), "{too_large}");
    let garbage = close_reason(&frame(3, &[0xff; 3]));
    assert!(garbage.contains("invalid peer message"), "{garbage}");
    let other = close_reason(&framed(handshake.from ^ 1));
    assert!(other.contains("wrong sender or recipient"), "{other}");
    assert!(members[0].log().contains("closed a peer stream: wrong sender or recipient"));

    // A valid stream stays open, even if it pauses within a length prefix.
    let (mut stream, _) = handshake.send(&members[0].peer_url);
    stream.write_all(&[framed(handshake.from), vec![0]].concat()).unwrap();
    assert!(stays_open(&mut stream), "the stream was closed");
    // A new handshake alone does not replace it, since the peer may have abandoned that attempt.
    let (mut newer, _) = handshake.send(&members[0].peer_url);
    assert!(stays_open(&mut stream), "a handshake alone closed the stream");
    // After the first message on the new connection, the old one drains and closes.
    newer.write_all(&framed(handshake.from)).unwrap();
    wait("the old stream to close", || (!stays_open(&mut stream)).then_some(()));
    put_with_retry(&client, "still", "there").await;
}

#[tokio::test]
async fn member_responds_on_the_connection_that_its_peer_opened() {
    let (members, _, handshake) = without_one().await;
    let (mut stream, head) = handshake.send(&members[0].peer_url);
    assert!(head.to_lowercase().contains("quorate-versions: 6-7"), "{head}");
    // Send a heartbeat frame with this side's ID for the connection.
    stream.write_all(&frame(0x8000_0008, &[7; 8])).unwrap();
    let mut header = [0; 12];
    stream.read_exact(&mut header).unwrap();
    assert_eq!(header[8..], crc32c(&header[..8]).to_be_bytes());
}

/// This happens where DNS publishes only ready members.
#[tokio::test]
async fn undialable_member_still_serves_and_is_logged() {
    let count = Mutex::new(0);
    let members = Server::cluster_by(3, |url| {
        let mut count = count.lock().unwrap();
        *count += 1;
        if *count < 3 { url.to_owned() } else { format!("http://127.0.0.1:{}", free_port()) }
    });
    let mut members =
        Vec::from_iter(members.into_iter().map(|it| it.with("--bootstrap-with-quorum")));
    start_all(&mut members);
    put_with_retry(&members[2].client().await, "through", "it").await;
    members[2].kill();
    members[2].run();
    put_with_retry(&members[2].client().await, "through", "it again").await;
    let logged = |member: &Server, text: &str| {
        wait(text, || member.log().contains(text).then_some(()));
    };
    for member in &members[..2] {
        logged(member, "cannot connect to peer: Connection refused");
        logged(member, "routing messages over the connection that the peer opened");
    }
    logged(&members[2], "peer is reachable, but has not connected to this member");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropped_connections_recover_without_losing_writes() {
    let proxies = Mutex::new(Vec::new());
    let mut members = Server::cluster_by(3, |url| {
        let proxy = Proxy::to(url.strip_prefix("http://").unwrap().to_owned());
        // Use a host name, which may also resolve to an address without a listener.
        let advertised = format!("http://{}", proxy.address.replace("127.0.0.1", "localhost"));
        proxies.lock().unwrap().push(proxy);
        advertised
    });
    start_all(&mut members);
    let proxies = proxies.into_inner().unwrap();
    let wait_connected = || {
        let connected = |member: &Server| {
            let metrics = member.get("/metrics").1;
            let active =
                metrics.lines().filter(|line| line.starts_with("etcd_network_active_peers{"));
            active.filter(|line| line.ends_with(" 1")).count() == 2
        };
        wait("all connections", || members.iter().all(connected).then_some(()));
    };
    let clients = [members[0].client().await, members[1].client().await, members[2].client().await];
    let twice = clients.iter().chain(&clients).cloned();
    let writers = Writers::start(twice, &"x".repeat(20_000), Duration::ZERO);
    for round in 0..12 {
        wait_connected();
        tokio::time::sleep(Duration::from_millis(100)).await;
        proxies[round % 3].disconnect_all();
    }
    wait("puts", || (writers.count() > 100).then_some(()));
    let acknowledged = writers.stop().await;
    wait_connected();
    let logs: String = members.iter().map(Server::log).collect();
    assert!(logs.contains(": connection closed"), "no connection was cut");
    assert!(!logs.contains("closed a peer stream"), "a peer message was corrupted");
    put_with_retry(&clients[0], "the", "end").await;
    for key in acknowledged {
        assert!(clients[0].get(&key).await.unwrap().is_some(), "{key} is lost");
    }
}

/// Starts a fake peer that responds to every handshake with these bytes, and disconnects.
/// Returns the number of handshakes.
fn impostor(url: &str, response: String) -> Arc<AtomicUsize> {
    let listener = TcpListener::bind(url.strip_prefix("http://").unwrap()).unwrap();
    let dials = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&dials);
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut head = [0; 4096];
            if stream.read(&mut head).is_ok_and(|bytes| bytes > 0) {
                stream.write_all(response.as_bytes()).ok();
                counter.fetch_add(1, Ordering::Relaxed);
            }
        }
    });
    dials
}

#[test]
fn failed_handshake_is_logged_with_its_reason() {
    let status_line = |what: &str| format!("HTTP/1.1 {what}");
    let switches = |to: &str| format!("HTTP/1.1 101 Go\r\nConnection: upgrade\r\nUpgrade: {to}");
    for (response, logged) in [
        (status_line("412 No\r\nContent-Length: 9\r\n\r\ntoo young"), "Failed: too young"),
        (status_line("200 OK\r\nContent-Length: 5\r\n\r\nhello"), "200 OK: hello"),
        (switches("quorate-peer\r\nquorate-versions: 6-6\r\n\r\n"), "quorate-directory is missing"),
        (switches("other\r\n\r\n"), "101 Switching Protocols"),
        ("what?\r\n\r\n".to_owned(), "invalid HTTP version parsed"),
    ] {
        let mut members = Server::cluster(2);
        start_all(&mut members);
        // The refused connection is logged first, and must not suppress the next error.
        members[1].kill();
        wait("a refused connection", || members[0].log().contains("refused").then_some(()));
        impostor(&members[1].peer_url, response);
        wait(logged, || members[0].log().contains(logged).then_some(()));
    }
}
