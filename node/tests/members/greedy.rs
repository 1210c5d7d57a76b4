//! A client that uses too many resources harms only itself, not other clients or the member.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use crate::common::cluster::{leader, started};
use crate::common::raw::{Connection, Stream};
use crate::common::{Server, send_http, try_http_get, wait};
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest, PutResponse,
    WatchCancelRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use quorate_core::api::v3lockpb::{LockRequest, LockResponse};

const KEEP_ALIVE: &str = "Lease/LeaseKeepAlive";
const WATCH: &str = "Watch/Watch";

/// A watch that shows whether a shared connection is still alive.
struct Witness(Stream);

impl Witness {
    async fn open(connection: &mut Connection) -> Self {
        let mut stream = connection.stream(WATCH).await;
        let key = "witness".into();
        let create = WatchCreateRequest { key, ..WatchCreateRequest::default() };
        stream.send(&request(RequestUnion::CreateRequest(create)));
        let created: WatchResponse = stream.next().await.unwrap();
        assert!(created.created && !created.canceled);
        Self(stream)
    }

    /// Writes the watched key, and asserts that the event arrives.
    async fn assert_alive(&mut self, member: &Server) {
        let revision = member.client().await.put("witness", "").await.unwrap();
        let response: WatchResponse = self.0.next().await.expect("the connection lives");
        assert_eq!(response.events[0].kv.as_ref().unwrap().mod_revision, revision);
    }
}

fn request(union: RequestUnion) -> WatchRequest {
    WatchRequest { request_union: Some(union) }
}

#[tokio::test(flavor = "multi_thread")]
async fn burst_of_forty_thousand_keep_alives_gets_all_responses() {
    const LEASES: i64 = 2000;
    const TIMES: i64 = 20;
    let mut member = Server::single();
    member.run();
    let client = member.client().await;
    client.lease.clone().lease_grant(LeaseGrantRequest { id: 7, ttl: 600 }).await.unwrap();
    let mut connection = Connection::open(&member.client_url).await;
    let mut witness = Witness::open(&mut connection).await;
    let mut stream = connection.stream(KEEP_ALIVE).await;
    for id in (0..TIMES).flat_map(|_| 1..=LEASES) {
        stream.send(&LeaseKeepAliveRequest { id });
    }
    let mut responses: BTreeMap<i64, i64> = BTreeMap::new();
    for _ in 0..LEASES * TIMES {
        let response: LeaseKeepAliveResponse = stream.next().await.unwrap();
        assert_eq!(response.ttl, if response.id == 7 { 600 } else { 0 });
        *responses.entry(response.id).or_default() += 1;
    }
    assert_eq!(responses, (1..=LEASES).map(|id| (id, TIMES)).collect());
    witness.assert_alive(&member).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keep_alives_beyond_the_stream_capacity_get_all_responses() {
    let mut member = Server::single();
    member.run();
    let mut connection = Connection::open(&member.client_url).await;
    let mut stream = connection.stream(KEEP_ALIVE).await;
    (1..=75_000).for_each(|id| stream.send(&LeaseKeepAliveRequest { id }));
    for id in 1..=75_000 {
        assert_eq!(stream.next::<LeaseKeepAliveResponse>().await.unwrap().id, id);
    }
}

/// Mimics etcd's client with 1,250 leases, which resends every keep-alive twice a second.
#[tokio::test(flavor = "multi_thread")]
async fn keep_alives_without_a_leader_end_their_stream_and_not_the_connection() {
    let mut members = started(&[]);
    let leader_index = leader(&members).await;
    let follower = (leader_index + 1) % 3;
    let mut connection = Connection::open(&members[follower].client_url).await;
    let mut witness = Witness::open(&mut connection).await;
    let mut stream = connection.stream(KEEP_ALIVE).await;
    members[leader_index].kill();
    members[(leader_index + 2) % 3].kill();
    for _ in 0..15 {
        (1..=1250).for_each(|id| stream.send(&LeaseKeepAliveRequest { id }));
        tokio::time::sleep(Duration::from_millis(400)).await;
    }
    let end = loop {
        match stream.next::<LeaseKeepAliveResponse>().await {
            // This was served before the quorum was lost.
            Ok(response) => assert_eq!(response.ttl, 0),
            Err(end) => break end,
        }
    };
    assert_eq!(end.message(), "etcdserver: no leader");
    members[leader_index].start();
    wait("a leader", || members[follower].get("/readyz").1.contains("ok").then_some(()));
    witness.assert_alive(&members[follower]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_watch_stream_does_not_affect_its_connection() {
    let mut member = Server::single();
    member.run();
    let mut connection = Connection::open(&member.client_url).await;
    let mut witness = Witness::open(&mut connection).await;
    let mut stream = connection.stream(WATCH).await;
    let cancel = WatchCancelRequest { watch_id: 77 };
    for _ in 0..60_000 {
        stream.send(&request(RequestUnion::CancelRequest(cancel)));
    }
    let create = WatchCreateRequest { key: "witness".into(), ..WatchCreateRequest::default() };
    for _ in 0..20_000 {
        stream.send(&request(RequestUnion::CreateRequest(create.clone())));
    }
    witness.assert_alive(&member).await;
    let created: WatchResponse = stream.next().await.unwrap();
    assert!(created.created);
}

/// Together, these requests exceed the budget for large requests.
#[tokio::test(flavor = "multi_thread")]
async fn stream_releases_its_reservation_after_each_request() {
    let mut member = Server::single();
    member.run();
    let mut connection = Connection::open(&member.client_url).await;
    let create = WatchCreateRequest { key: vec![7; 2_000_000].into(), ..Default::default() };
    let (create, mut streams) = (request(RequestUnion::CreateRequest(create)), Vec::new());
    for _ in 0..18 {
        let mut stream = connection.stream(WATCH).await;
        stream.send(&create);
        assert!(stream.next::<WatchResponse>().await.unwrap().created);
        streams.push(stream);
    }
}

/// Each waiting call holds its lock name in memory.
#[tokio::test(flavor = "multi_thread")]
async fn lock_calls_keep_their_reservation_while_the_member_is_not_ready() {
    let mut member = Server::cluster(3).remove(0);
    member.start();
    wait("its port", || member.try_get("/livez").ok());
    let mut connection = Connection::open(&member.client_url).await;
    let lock = LockRequest { name: vec![7; 2_000_000].into(), lease: 1 };
    let mut calls = Vec::new();
    for _ in 0..18 {
        let mut call = connection.stream("/v3lockpb.Lock/Lock").await;
        call.send(&lock);
        call.finish();
        calls.push(Box::pin(async move { call.next::<LockResponse>().await }));
    }
    let (first, ..) = futures_util::future::select_all(calls).await;
    assert_eq!(first.unwrap_err().message(), "etcdserver: too many requests");
}

/// Clients cannot avoid such frames: they are in flight when a request is rejected early.
#[test]
fn frames_on_closed_streams_do_not_close_the_connection() {
    const PING: u8 = 6;
    const GO_AWAY: u8 = 7;
    let frame = |kind: u8, flags: u8, stream: u32, body: &[u8]| {
        [&[0, 0, body.len() as u8, kind, flags], &stream.to_be_bytes()[..], body].concat()
    };
    let mut member = Server::single();
    member.run();
    let mut socket = TcpStream::connect(&member.client_url["http://".len()..]).unwrap();
    // SETTINGS, and a `GET /` that implicitly closes all streams with lower IDs.
    let begin = [frame(4, 0, 0, b""), frame(1, 5, 99_999, b"\x82\x86\x84\x01\x01h")].concat();
    socket.write_all(&[b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &begin[..]].concat()).unwrap();
    for streams in (0..2000).collect::<Vec<u32>>().chunks(100) {
        let late = streams.iter().flat_map(|stream| frame(0, 0, 2 * stream + 1, &[7; 255]));
        socket.write_all(&late.chain(frame(PING, 0, 0, &[0; 8])).collect::<Vec<_>>()).unwrap();
        let mut head = [0; 9];
        while head[3] != PING {
            socket.read_exact(&mut head).unwrap();
            let mut body = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
            socket.read_exact(&mut body).unwrap();
            assert_ne!(head[3], GO_AWAY, "{}", String::from_utf8_lossy(&body));
        }
    }
}

/// Otherwise the first message could stay in memory indefinitely, without a reservation.
#[tokio::test(flavor = "multi_thread")]
async fn second_message_fails_a_unary_call() {
    let mut member = Server::single();
    member.run();
    let mut connection = Connection::open(&member.client_url).await;
    let mut stream = connection.stream("KV/Put").await;
    let value = vec![7; 1_000_000].into();
    stream.send(&PutRequest { key: "k".into(), value, ..Default::default() });
    stream.send(&PutRequest::default());
    let end = stream.next::<PutResponse>().await.unwrap_err().message();
    assert!(end.contains("accepts one message"), "{end}");
    assert_eq!(member.client().await.get("k").await.unwrap(), None);
}

/// Any web page can make a browser POST plain text, and a read-only proxy forwards every GET.
#[tokio::test(flavor = "multi_thread")]
async fn grpc_requires_post_and_its_content_type() {
    let mut member = Server::single();
    member.run();
    let put = |method, kind| {
        let (request_line, kind) =
            (format!("{method} /etcdserverpb.KV/Put"), format!("Content-Type: {kind}"));
        send_http(&member.client_url, &request_line, &kind, "\0\0\0\0\x03\n\x01k").unwrap().0
    };
    assert_eq!([put("POST", "text/plain"), put("GET", "application/grpc")], [404; 2]);
    assert_eq!(member.client().await.get("k").await.unwrap(), None);
}

/// Leaked client connections must leave descriptors for the WAL and the backend.
#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_cannot_exhaust_file_descriptors() {
    let mut member = Server::single().with_file_limit(160);
    member.run();
    let client = member.client().await;
    client.put("early", "").await.unwrap();
    let address = member.client_url.strip_prefix("http://").unwrap();
    let idle: Vec<TcpStream> = (0..400).map(|_| TcpStream::connect(address).unwrap()).collect();
    let value = "v".repeat(1_000_000);
    for n in 0..30 {
        client.put(&format!("k{n}"), &value).await.expect("the next WAL segment can be created");
    }
    let warning = "rejecting new connections for clients";
    assert_eq!(member.log().matches(warning).count(), 1, "the warning is logged once");
    drop(idle);
    let metrics = || try_http_get(&member.client_url, "/metrics").ok();
    let (_, body) = wait("a free connection slot", metrics);
    let count = body.lines().find_map(|line| {
        line.strip_prefix("quorate_network_client_connections_refused_total ")?.parse::<u64>().ok()
    });
    assert!(count.unwrap() > 300, "{count:?}");
    client.put("late", "").await.unwrap();
}
