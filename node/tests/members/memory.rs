//! Clients that try to exhaust a member's memory, one technique per test. The member must stay
//! below a bound, keep serving other clients, and release the memory afterwards.

use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::task::JoinHandle;

use crate::common::raw::{Connection, Stream};
use crate::common::{Client, SOON, Server, http_post, try_http_get, wait};
use crate::users::Caller;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::response_op::Response as OpResponse;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::*;

/// The memory limit for a debug build, which starts at 35 MiB.
const MAX_MIB: u64 = 300;
/// Close to the maximum value size.
const LARGE: usize = 1_500_000;

/// A member under attack, and a well-behaved client that keeps writing.
struct Trial {
    member: Server,
    client: Client,
    witness: JoinHandle<()>,
}

impl Trial {
    async fn begin() -> Self {
        let mut member = Server::single();
        member.run();
        Self::of(member).await
    }

    async fn of(member: Server) -> Self {
        let client = member.client().await;
        let other = member.client().await;
        let witness = tokio::spawn(async move {
            loop {
                let put = tokio::time::timeout(SOON, other.put("witness", ""));
                put.await.expect("others are answered").expect("others are served");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
        Self { member, client, witness }
    }

    fn end(self) {
        assert!(!self.witness.is_finished(), "others were not served");
        self.witness.abort();
        let peak = self.member.peak_memory();
        println!("{peak} MiB");
        assert!(peak < MAX_MIB, "{peak} MiB");
    }
}

/// Builds a large transaction that changes nothing, so that only the request path uses memory.
fn idle_txn() -> TxnRequest {
    let put = PutRequest { key: "k".into(), value: vec![7; LARGE].into(), ..Default::default() };
    let never = compare::TargetUnion::Version(7);
    let compare = Compare { key: "k".into(), target_union: Some(never), ..Default::default() };
    let success = vec![RequestOp { request: Some(Op::RequestPut(put)) }];
    TxnRequest { compare: vec![compare], success, failure: vec![] }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn hundreds_of_large_requests_at_once_take_turns() {
    // The allocator would keep freed memory for seconds, and the Raft log the applied requests.
    let mut member =
        Server::single().with("--snapshot-count=1").with("--snapshot-catchup-entries=1");
    let mut command = member.command();
    command.env("MIMALLOC_PURGE_DELAY", "0");
    member.run_command(command);
    let trial = Trial::of(member).await;
    let txn = idle_txn();
    let all = (0..300).map(|_| {
        let (mut kv, txn) = (trial.client.kv.clone(), txn.clone());
        tokio::spawn(async move { kv.txn(txn).await })
    });
    let mut rejected = 0;
    for txn in all.collect::<Vec<_>>() {
        match txn.await.unwrap() {
            Ok(_) => {}
            Err(status) => {
                assert_eq!(status.message(), "etcdserver: too many requests");
                rejected += 1;
            }
        }
    }
    // On a slow machine, the last requests time out waiting for admission.
    assert!(rejected < 250, "{rejected}");
    trial.end();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn idle_member_releases_the_memory_of_a_burst() {
    let mut member = Server::single();
    member.run();
    assert_eq!(member.huge_memory(), 0, "not even from before `main`");
    let before = member.own_memory();
    let mut connection = Connection::open(&member.client_url).await;
    let part = Bytes::from(vec![7; LARGE]);
    let mut streams = Vec::new();
    for _ in 0..20 {
        let mut stream = connection.stream("KV/Put").await;
        stream.begin(LARGE + 1000, &part);
        streams.push(stream);
    }
    let burst = wait("the burst", || Some(member.own_memory()).filter(|now| *now > before + 20));
    drop((streams, connection));
    wait("its memory", || (member.own_memory() < before.midpoint(burst)).then_some(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn incomplete_requests_use_bounded_memory() {
    let trial = Trial::begin().await;
    let part = Bytes::from(vec![7; LARGE]);
    let mut open: Vec<(Connection, Vec<Stream>)> = Vec::new();
    for _ in 0..4 {
        let mut connection = Connection::open(&trial.member.client_url).await;
        let mut streams = Vec::new();
        for _ in 0..100 {
            let mut stream = connection.stream("KV/Put").await;
            stream.begin(LARGE + 1000, &part);
            streams.push(stream);
        }
        open.push((connection, streams));
    }
    tokio::time::sleep(Duration::from_secs(2)).await;
    trial.end();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn unread_watches_use_bounded_memory() {
    let trial = Trial::begin().await;
    let mut open: Vec<(Connection, Vec<Stream>)> = Vec::new();
    let create =
        WatchCreateRequest { key: "w".into(), range_end: "x".into(), ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    for _ in 0..6 {
        let mut connection = Connection::open(&trial.member.client_url).await;
        let mut streams = Vec::new();
        for _ in 0..500 {
            let mut stream = connection.stream("Watch/Watch").await;
            stream.send(&create);
            streams.push(stream);
        }
        open.push((connection, streams));
    }
    let value = "v".repeat(1000);
    for n in 0..400 {
        trial.client.put(&format!("w{n}"), &value).await.unwrap();
    }
    trial.end();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn unread_large_responses_use_bounded_memory() {
    let trial = Trial::begin().await;
    let value = "v".repeat(LARGE / 3);
    for n in 0..40 {
        trial.client.put(&format!("r{n}"), &value).await.unwrap();
    }
    let range = RangeRequest { key: "r".into(), range_end: "s".into(), ..Default::default() };
    let mut connection = Connection::open(&trial.member.client_url).await;
    let mut streams = Vec::new();
    let success = vec![RequestOp { request: Some(Op::RequestRange(range.clone())) }; 2];
    let txn = TxnRequest { success, ..Default::default() };
    for method in ["KV/Range", "KV/RangeStream", "KV/Txn"].repeat(100) {
        let mut stream = connection.stream(method).await;
        match method {
            "KV/Txn" => stream.send(&txn),
            _ => stream.send(&range),
        }
        stream.finish();
        streams.push(stream);
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    let read = trial.client.range(range).await.unwrap();
    assert_eq!(read.kvs.len(), 40);
    let response = trial.client.kv.clone().txn(txn).await.unwrap().into_inner();
    assert_eq!(response.responses.len(), 2);
    for part in response.responses {
        let Some(OpResponse::ResponseRange(part)) = part.response else { panic!("no range") };
        assert!(part.kvs == read.kvs, "the transaction has read something else");
    }
    trial.end();
}

/// Half of the clients never read their response, and half never finish their request.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn stalled_json_clients_use_bounded_memory() {
    let trial = Trial::begin().await;
    let value = "v".repeat(LARGE / 3);
    for n in 0..40 {
        trial.client.put(&format!("r{n}"), &value).await.unwrap();
    }
    let address = trial.member.client_url.strip_prefix("http://").unwrap();
    let range = r#"{"key":"cg==","range_end":"cw=="}"#;
    let endless = format!("{{\"value\":\"{}", "A".repeat(LARGE));
    let mut open = Vec::new();
    for n in 0..200 {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_write_timeout(Some(Duration::from_millis(50))).unwrap();
        let (path, text, length) = match n % 2 {
            0 => ("range", range, range.len()),
            _ => ("put", endless.as_str(), 2 * LARGE),
        };
        let head = format!("POST /v3/kv/{path} HTTP/1.1\r\nHost: x\r\nContent-Length: {length}");
        // The write may time out, because the member applies backpressure.
        let _ = stream.write_all(format!("{head}\r\n\r\n{text}").as_bytes());
        open.push(stream);
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    let (status, _) = http_post(&trial.member.client_url, "/v3/kv/range", r#"{"key":"YQ=="}"#);
    assert_eq!(status, 200);
    trial.end();
}

/// Encodes a transaction nested to this depth.
fn nested(levels: usize) -> Bytes {
    let mut txn: Vec<u8> = Vec::new();
    let within = |tag: u8, inner: &[u8]| {
        let mut out = vec![tag];
        prost::encoding::encode_varint(inner.len() as u64, &mut out);
        [&out, inner].concat()
    };
    for _ in 0..levels {
        txn = within(0x12, &within(0x22, &txn)); // `success`, then `request_txn`
    }
    txn.into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn deeply_nested_transactions_are_rejected() {
    let trial = Trial::begin().await;
    let mut connection = Connection::open(&trial.member.client_url).await;
    for (levels, answer) in
        [(45, None), (46, Some("too many operations")), (5000, Some("recursion"))]
    {
        let mut stream = connection.stream("KV/Txn").await;
        let txn = nested(levels);
        stream.begin(txn.len(), &txn);
        stream.finish();
        match stream.next::<TxnResponse>().await {
            Ok(_) => assert_eq!(answer, None, "{levels} levels"),
            Err(end) => {
                let text = end.message();
                assert!(answer.is_some_and(|answer| text.contains(answer)), "{levels}: {text}");
            }
        }
    }
    trial.end();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn garbage_on_both_ports_does_not_affect_other_clients() {
    let trial = Trial::begin().await;
    let prefixes: [&[u8]; 3] = [
        &[0x16, 3, 1, 0xff, 0xff],
        b"GET / HTTP/1.1\r\nx: ",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0",
    ];
    for url in [&trial.member.client_url, &trial.member.peer_url] {
        let address = url.strip_prefix("http://").unwrap();
        let mut open = Vec::new();
        for n in 0..60_u8 {
            let mut stream = TcpStream::connect(address).unwrap();
            stream.set_write_timeout(Some(Duration::from_millis(200))).unwrap();
            let mut sent = stream.write_all(prefixes[usize::from(n) % 3]);
            for _ in 0..40 {
                // Keep sending until a write fails.
                sent = sent.and_then(|()| stream.write_all(&[b'a' + n % 20; 50_000]));
            }
            open.push(stream);
        }
        assert_eq!(try_http_get(&trial.member.client_url, "/health").unwrap().0, 200);
    }
    trial.end();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn huge_user_names_use_bounded_memory_and_do_not_block_authentication() {
    let trial = Trial::begin().await;
    let caller = Caller::connect(&trial.member.client_url);
    let (name, password) = ("root".to_owned(), "secret".to_owned());
    let add = AuthUserAddRequest { name: name.clone(), password, ..Default::default() };
    let _: AuthUserAddResponse = caller.unary("Auth/UserAdd", add).await.unwrap();
    let grant = AuthUserGrantRoleRequest { user: name.clone(), role: name };
    let _: AuthUserGrantRoleResponse = caller.unary("Auth/UserGrantRole", grant).await.unwrap();
    trial.witness.abort();
    let _: AuthEnableResponse =
        caller.unary("Auth/AuthEnable", AuthEnableRequest {}).await.unwrap();
    let huge = "n".repeat(LARGE);
    let all = (0..200).map(|_| {
        let (caller, huge) = (caller.clone(), huge.clone());
        tokio::spawn(async move { caller.authenticate(&huge, "").await.err().unwrap() })
    });
    let all = all.collect::<Vec<_>>();
    let begin = Instant::now();
    while let Err(status) = caller.authenticate("root", "secret").await {
        assert!(begin.elapsed() < SOON, "{status}");
    }
    let peak = trial.member.peak_memory();
    println!("{peak} MiB");
    all.iter().for_each(JoinHandle::abort);
    assert!(peak < MAX_MIB, "{peak} MiB");
}
