//! A member whose values exceed its cache, under a memory cap that the kernel enforces.

use std::fs;
use std::process::Command;

use prost::Message;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::*;
use tonic::Code;

use crate::common::raw::{Connection, Stream};
use crate::common::{Client, Server, files, wait};

/// The limit on the member's writable memory, including thread stacks and untouched pages.
const CAP_KIB: u64 = 512 << 10;
const KEYS: usize = 48;
const VALUE: usize = 500_000;

fn run_capped(member: &mut Server) {
    let (server, mut shell) = (member.command(), Command::new("sh"));
    shell.arg("-c").arg(format!("ulimit -d {CAP_KIB} && exec \"$0\" \"$@\""));
    shell.arg(server.get_program()).args(server.get_args());
    shell.env("MIMALLOC_ARENA_RESERVE", "32MiB"); // It would map 1 GiB at once.
    member.run_command(shell);
}

fn value(n: usize) -> String {
    format!("{n:02}").repeat(VALUE / 2)
}

/// Starts a member with 24 MB of values, none of which is in memory.
async fn evicted(response_bytes: usize) -> (Server, Client) {
    let responses = format!("--response-memory-bytes={response_bytes}");
    let mut member = Server::single().with("--value-cache-bytes=0").with(&responses);
    run_capped(&mut member);
    let client = member.client().await;
    for n in 0..KEYS {
        client.put(&format!("k{n:02}"), &value(n)).await.unwrap();
    }
    let is_empty = || member.get("/metrics").1.contains("quorate_value_cache_bytes 0\n");
    wait("eviction", || is_empty().then_some(()));
    (member, client)
}

fn all() -> RangeRequest {
    RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

fn delete_all(prev_kv: bool) -> DeleteRangeRequest {
    DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv }
}

fn txn(operations: impl IntoIterator<Item = Op>) -> TxnRequest {
    let success = operations.into_iter().map(|it| RequestOp { request: Some(it) }).collect();
    TxnRequest { success, ..Default::default() }
}

fn assert_whole(response: &RangeResponse) {
    assert!(response.kvs.iter().map(|kv| kv.value.clone()).eq((0..KEYS).map(value)));
}

/// Sends a request on its own connection, and reads nothing.
async fn send(member: &Server, method: &str, request: &impl Message) -> Stream {
    let mut stream = Connection::open(&member.client_url).await.stream(method).await;
    stream.send(request);
    stream.finish();
    stream
}

async fn watch(member: &Server, end: &'static str, prev_kv: bool) -> Stream {
    let (key, range_end) = ("k".into(), end.into());
    let create = WatchCreateRequest { key, range_end, prev_kv, ..Default::default() };
    let mut stream = Connection::open(&member.client_url).await.stream("Watch/Watch").await;
    stream.send(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
    assert!(stream.next::<WatchResponse>().await.unwrap().created);
    stream
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_historical_ranges_stay_on_disk_and_survive_a_compaction() {
    let (mut member, _) = evicted(1 << 20).await;
    member.kill();
    run_capped(&mut member);
    let mut client = member.client().await;
    let deleted = client.kv.delete_range(delete_all(false)).await.unwrap().into_inner();
    let revision = deleted.header.unwrap().revision;
    let old = RangeRequest { revision: revision - 1, ..all() };
    let mut unread = Vec::new();
    for _ in 0..40 {
        let mut stream = send(&member, "KV/Range", &old).await;
        stream.accepted().await.unwrap();
        unread.push(stream);
    }
    let mut twice = send(&member, "KV/Txn", &txn(vec![Op::RequestRange(old); 2])).await;
    twice.accepted().await.unwrap();
    client.kv.compact(CompactionRequest { revision, physical: false }).await.unwrap();
    assert_whole(&unread[0].next().await.unwrap());
    let responses = twice.next::<TxnResponse>().await.unwrap().responses;
    assert!(responses.len() == 2 && responses[0] == responses[1]);
    let Some(response_op::Response::ResponseRange(range)) = &responses[0].response else {
        panic!("not a range")
    };
    assert_whole(range);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_responses_fail_clearly_and_their_writes_take_effect() {
    let (member, mut client) = evicted(4 << 20).await;
    let sorted = RangeRequest { sort_order: range_request::SortOrder::Descend.into(), ..all() };
    let last = client.range(RangeRequest { limit: 1, ..sorted.clone() }).await.unwrap();
    assert!(last.kvs[0].value == value(KEYS - 1));
    let put = Op::RequestPut(PutRequest { key: "written".into(), ..Default::default() });
    let ranges = vec![Op::RequestRange(all()); 100].into_iter().chain([put]);
    let mut greedy = watch(&member, "l", true).await;
    let (mut plain, mut narrow) =
        (watch(&member, "l", false).await, watch(&member, "k02", true).await);
    for error in [
        client.range(sorted).await.map(drop),
        client.kv.txn(txn(ranges)).await.map(drop),
        client.kv.delete_range(delete_all(true)).await.map(drop),
    ]
    .map(Result::unwrap_err)
    {
        assert_eq!(error.code(), Code::ResourceExhausted);
        assert!(error.message().contains("--response-memory-bytes"), "{error}");
    }
    let left: Vec<_> = client.all().await.kvs.into_iter().map(|kv| kv.key).collect();
    assert_eq!(left, ["written"]);

    let canceled: WatchResponse = greedy.next().await.unwrap();
    assert!(canceled.canceled && canceled.cancel_reason.contains("--response-memory-bytes"));
    assert_eq!(plain.next::<WatchResponse>().await.unwrap().events.len(), KEYS);
    let events = narrow.next::<WatchResponse>().await.unwrap().events;
    assert!(events.into_iter().map(|event| event.prev_kv.unwrap().value).eq((0..2).map(value)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_lease_lists_hold_their_share_until_the_client_leaves() {
    let mut member = Server::single().with("--response-memory-bytes=5000000");
    run_capped(&mut member);
    let mut client = member.client().await;
    client.lease.lease_grant(LeaseGrantRequest { id: 7, ttl: 600 }).await.unwrap();
    for n in 0..4 {
        let put = PutRequest { key: value(n).into(), lease: 7, ..Default::default() };
        client.kv.put(put).await.unwrap();
    }
    let (request, mut unread) = (LeaseTimeToLiveRequest { id: 7, keys: true }, Vec::new());
    for _ in 0..2 {
        let mut stream = send(&member, "Lease/LeaseTimeToLive", &request).await;
        stream.accepted().await.unwrap();
        unread.push(stream);
    }
    let error = client.lease.lease_time_to_live(request).await.map(drop).unwrap_err();
    assert_eq!(error.code(), Code::ResourceExhausted);
    client.lease.lease_leases(LeaseLeasesRequest {}).await.expect("a small list is exempt");
    drop(unread);
    let fits = || member.post("/v3/lease/timetolive", r#"{"ID":7,"keys":true}"#).0 == 200;
    wait("the memory to be released", || fits().then_some(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kept_values_do_not_accumulate_in_memory() {
    let (_member, mut client) = evicted(1 << 20).await;
    let keep =
        |key: String| PutRequest { key: key.into(), ignore_value: true, ..Default::default() };
    // These are proposed while the value is small, and each copies the large one.
    client.put("grows", "").await.unwrap();
    let large = PutRequest { key: "grows".into(), value: value(0).into(), ..Default::default() };
    let puts = [large].into_iter().chain(vec![keep("grows".into()); 1200]).map(|put| {
        let mut kv = client.kv.clone();
        tokio::spawn(async move { kv.put(put).await })
    });
    for put in puts.collect::<Vec<_>>() {
        if let Err(status) = put.await.unwrap() {
            let overloaded = ["etcdserver: too many requests", "etcdserver: request timed out"];
            assert!(overloaded.contains(&status.message()), "{status}");
        }
    }
    crate::common::cluster::put_somehow(&client, "after", "").await;
    assert!(client.get("grows").await.unwrap() == Some(value(0)));
    client.kv.put(keep("k07".into())).await.unwrap();
    assert!(client.get("k07").await.unwrap() == Some(value(7)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_read_stops_the_member() {
    let (mut member, mut client) = evicted(1 << 20).await;
    client.maintenance.defragment(DefragmentRequest {}).await.unwrap();
    let tables = member.data.join("member/store/keyspaces/1/tables");
    for table in files(&tables).keys() {
        fs::write(tables.join(table), "").unwrap();
    }
    assert!(client.range(all()).await.is_err());
    assert!(!member.end().success());
    assert!(member.log().contains("cannot read revision"), "{}", member.log());
}
