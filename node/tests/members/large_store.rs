//! A member whose values exceed its cache, under a memory cap that the kernel enforces.

use std::fs;
use std::process::Command;

use prost::Message;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::*;

use crate::common::raw::{Connection, Stream};
use crate::common::{Client, Server, files, wait};

/// The limit on the member's writable memory, including thread stacks and untouched pages.
const CAP_KIB: u64 = 512 << 10;
pub(crate) const KEYS: usize = 48;
const VALUE: usize = 500_000;

fn run_capped(member: &mut Server) {
    let (server, mut shell) = (member.command(), Command::new("sh"));
    shell.arg("-c").arg(format!("ulimit -d {CAP_KIB} && exec \"$0\" \"$@\""));
    shell.arg(server.get_program()).args(server.get_args());
    shell.env("MIMALLOC_ARENA_RESERVE", "32MiB"); // It would map 1 GiB at once.
    member.run_command(shell);
}

pub(crate) fn value(n: usize) -> String {
    format!("{n:02}").repeat(VALUE / 2)
}

/// Starts a member with 24 MB of values, none of which is in memory.
pub(crate) async fn evicted(response_bytes: usize) -> (Server, Client) {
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

pub(crate) fn all() -> RangeRequest {
    RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

/// Stores keys of 700 kB. Returns their list, which must reserve its full size.
pub(crate) async fn long_keys(client: &Client, count: usize) -> RangeRequest {
    for n in 0..count {
        client.put(&format!("x{n}{}", "x".repeat(700_000)), "").await.unwrap();
    }
    RangeRequest { key: "x".into(), range_end: "y".into(), keys_only: true, ..Default::default() }
}

pub(crate) fn delete_all(prev_kv: bool) -> DeleteRangeRequest {
    DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv }
}

fn txn(operations: impl IntoIterator<Item = Op>) -> TxnRequest {
    let success = operations.into_iter().map(|it| RequestOp { request: Some(it) }).collect();
    TxnRequest { success, ..Default::default() }
}

pub(crate) fn assert_whole(response: &RangeResponse) {
    assert!(response.kvs.iter().map(|kv| kv.value.clone()).eq((0..KEYS).map(value)));
}

/// Sends a request on its own connection, and reads nothing.
pub(crate) async fn send(member: &Server, method: &str, request: &impl Message) -> Stream {
    let mut stream = Connection::open(&member.client_url).await.stream(method).await;
    stream.send(request);
    stream.finish();
    stream
}

pub(crate) async fn watch(member: &Server, end: &'static str, prev_kv: bool) -> Stream {
    let (key, range_end) = ("k".into(), end.into());
    let create = WatchCreateRequest { key, range_end, prev_kv, ..Default::default() };
    let mut stream = Connection::open(&member.client_url).await.stream("Watch/Watch").await;
    stream.send(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
    assert!(stream.next::<WatchResponse>().await.unwrap().created);
    stream
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_historical_ranges_stay_on_disk_and_survive_a_compaction() {
    let (mut member, _) = evicted(128 << 20).await;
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
async fn responses_larger_than_their_memory_are_complete() {
    let (member, mut client) = evicted(1 << 20).await;
    let sorted = RangeRequest { sort_order: range_request::SortOrder::Descend.into(), ..all() };
    for target in [range_request::SortTarget::Key, range_request::SortTarget::Value] {
        let sorted = RangeRequest { sort_target: target.into(), ..sorted.clone() };
        let mut response = client.range(sorted).await.unwrap();
        response.kvs.reverse();
        assert_whole(&response);
    }
    assert_whole(&client.range(RangeRequest { min_mod_revision: 1, ..all() }).await.unwrap());
    let put = Op::RequestPut(PutRequest { key: "written".into(), ..Default::default() });
    let request = txn([Op::RequestRange(all()), put]);
    let response = send(&member, "KV/Txn", &request).await.next::<TxnResponse>().await.unwrap();
    let Some(response_op::Response::ResponseRange(range)) = &response.responses[0].response else {
        panic!("not a range")
    };
    assert_whole(range);

    let revision = client.kv.delete_range(delete_all(false)).await.unwrap().into_inner();
    let start_revision = revision.header.unwrap().revision;
    let (key, range_end) = ("k".into(), "l".into());
    let create =
        WatchCreateRequest { key, range_end, prev_kv: true, start_revision, ..Default::default() };
    let mut late = Connection::open(&member.client_url).await.stream("Watch/Watch").await;
    late.send(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
    assert!(late.next::<WatchResponse>().await.unwrap().created);
    let events = late.next::<WatchResponse>().await.unwrap().events;
    assert!(events.into_iter().map(|event| event.prev_kv.unwrap().value).eq((0..KEYS).map(value)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_whose_response_exceeds_grpc_says_that_it_was_applied() {
    let (_member, mut client) = evicted(1 << 20).await;
    let ranges = vec![Op::RequestRange(all()); 100];
    let large = (0..KEYS).map(|n| (format!("k{n:02}x"), value(n)));
    for (key, value) in large {
        client.put(&key, &value).await.unwrap();
    }
    let put = Op::RequestPut(PutRequest { key: "written".into(), ..Default::default() });
    let error = client.kv.txn(txn(ranges.into_iter().chain([put]))).await.map(drop).unwrap_err();
    assert_eq!(error.code(), tonic::Code::Internal);
    assert!(error.message().contains("was applied"), "{error}");
    assert!(client.get("written").await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_list_waits_for_the_memory_of_unread_ones() {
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
    let mut third = send(&member, "Lease/LeaseTimeToLive", &request).await;
    let waits = || member.get("/metrics").1.contains("quorate_responses_waiting 1\n");
    wait("the third list to wait", || waits().then_some(()));
    client.lease.lease_leases(LeaseLeasesRequest {}).await.expect("a small list does not wait");
    crate::ctl_status::wait_for_status(&member, 8, "slow clients hold its response memory");
    drop(unread);
    assert_eq!(third.next::<LeaseTimeToLiveResponse>().await.unwrap().keys.len(), 4);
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
    crate::common::cluster::put_with_retry(&client, "after", "").await;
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
    assert!(!member.wait_for_exit().success());
    assert!(member.log().contains("cannot read revision"), "{}", member.log());
}
