//! Custom request limits: a request within them survives forwarding, replication, snapshots and
//! restarts.

use std::time::{Duration, Instant};

use tonic::Code;

use crate::common::cluster::{assert_equal, leader, start_all, started};
use crate::common::{SOON, Server, wait};
use crate::snapshot::compacted_index;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use quorate_core::request::LARGEST_REQUEST_BYTES;

/// Builds a transaction of `count` puts, with values of `bytes` bytes.
fn puts(count: usize, bytes: usize) -> TxnRequest {
    let value = bytes::Bytes::from(vec![b'v'; bytes]);
    let put = |n| PutRequest { key: format!("k{n}").into(), value: value.clone(), ..put() };
    let put = |n: usize| RequestOp { request: Some(Op::RequestPut(put(n))) };
    TxnRequest { success: (0..count).map(put).collect(), ..TxnRequest::default() }
}

fn put() -> PutRequest {
    PutRequest::default()
}

/// Only the follower that receives the requests has the raised limits. They must still reach the
/// leader, every WAL, and a lagging member's snapshot, and be readable after a restart.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_requests_replicate_to_members_with_a_lower_limit() {
    const OPS: usize = 4000;
    // Use long timeouts, since this tests sizes and not speed.
    let flags = [
        "--heartbeat-interval=500",
        "--election-timeout=5000",
        "--snapshot-count=2",
        "--snapshot-catchup-entries=1",
    ];
    let with_flags = |member| flags.into_iter().fold(member, Server::with);
    let mut members: Vec<Server> = Server::cluster(3).into_iter().map(with_flags).collect();
    start_all(&mut members);
    let leader_index = leader(&members).await;
    members.swap(leader_index, 0);
    // Restart the second member with higher limits, and stop the third.
    members[1].stop("TERM");
    let generous = members.remove(1).with("--max-txn-ops=4000");
    members.insert(1, generous.with(&format!("--max-request-bytes={LARGEST_REQUEST_BYTES}")));
    members[1].run();
    members[2].kill();

    let client = members[1].client().await;
    let value_len = LARGEST_REQUEST_BYTES - 200;
    client.put("large", &"x".repeat(value_len)).await.unwrap();
    client.kv.clone().txn(puts(OPS, value_len / OPS - 40)).await.unwrap();
    let many = client.kv.clone().txn(puts(OPS + 1, 0)).await.unwrap_err();
    assert_eq!(many.message(), "etcdserver: too many operations in txn request");
    let large = client.put("large", &"x".repeat(LARGEST_REQUEST_BYTES)).await.unwrap_err();
    assert_eq!(large.message(), "etcdserver: request is too large");
    let default_client = members[0].client().await;
    let error = default_client.kv.clone().txn(puts(129, 0)).await.unwrap_err();
    assert_eq!((error.code(), error.message()), (Code::InvalidArgument, many.message()));

    let large = client.status().await.unwrap().raft_index;
    let begin = Instant::now();
    while members[..2].iter().any(|member| compacted_index(member) < large) {
        assert!(begin.elapsed() < SOON, "the Raft log was not truncated");
        client.put("small", "").await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    members[2].start();
    wait("a snapshot", || members[2].log().contains("stored a snapshot").then_some(()));
    assert_equal(&members).await;

    for member in &mut members {
        member.kill();
        member.run();
    }
    assert_equal(&members).await;
    let value = members[2].client().await.get("large").await.unwrap();
    assert_eq!(value.map(|value| value.len()), Some(value_len));
}

/// Builds a nested transaction with `times * times` ranges.
fn ranges(times: usize, keys_only: bool) -> TxnRequest {
    let range =
        RangeRequest { key: "k".into(), range_end: "l".into(), keys_only, ..Default::default() };
    let repeated = |request| TxnRequest {
        success: vec![RequestOp { request: Some(request) }; times],
        ..TxnRequest::default()
    };
    repeated(Op::RequestTxn(repeated(Op::RequestRange(range))))
}

/// These responses encode to 4 GiB and 400 MiB, but hold only references to their keys.
#[tokio::test(flavor = "multi_thread")]
async fn the_ranges_of_a_transaction_take_little_memory_on_any_member() {
    let members = started(&["--response-memory-bytes=2147483647"]);
    let client = members[0].client().await;
    client.put(&"k".repeat(1 << 20), "").await.unwrap();
    let error = client.kv.clone().txn(ranges(64, false)).await.unwrap_err();
    assert_eq!(error.code(), Code::Internal, "gRPC cannot carry 4 GiB");
    assert!(error.message().contains("was applied"), "{error}");
    let mut kv = client.kv.clone().max_decoding_message_size(1 << 20);
    assert_eq!(kv.txn(ranges(20, true)).await.unwrap_err().code(), Code::OutOfRange);
    assert_equal(&members).await;
    let peaks: Vec<u64> = members.iter().map(Server::peak_memory).collect();
    assert!(peaks.iter().all(|peak| *peak < 200), "{peaks:?} MiB");
}

#[tokio::test]
async fn request_limits_can_be_lower_than_etcds_defaults() {
    let mut member = Server::single().with("--max-request-bytes=100").with("--max-txn-ops=1");
    member.run();
    let client = member.client().await;
    client.put("a", "small").await.unwrap();
    let large = client.put("a", &"x".repeat(100)).await.unwrap_err();
    assert_eq!(large.message(), "etcdserver: request is too large");
    let many = client.kv.clone().txn(puts(2, 0)).await.unwrap_err();
    assert_eq!(many.message(), "etcdserver: too many operations in txn request");
}

#[tokio::test]
async fn a_limit_above_the_maximum_is_reduced_with_a_warning() {
    let mut member = Server::single().with("--max-request-bytes=104857600");
    member.run();
    assert!(member.log().contains("exceeds the maximum of 33554432 (32 MiB)"), "{}", member.log());
    let large = member.client().await.put("a", &"x".repeat(LARGEST_REQUEST_BYTES)).await;
    assert_eq!(large.unwrap_err().message(), "etcdserver: request is too large");
}
