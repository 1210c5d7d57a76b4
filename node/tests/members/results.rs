//! Results and log messages that deployment tools expect from etcd.

use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::response_op::Response as OpResponse;
use quorate_core::api::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, HashKvRequest, LeaseGrantRequest, PutRequest,
    RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
};
use quorate_core::api::mvccpb::{Event, KeyValue};

use crate::common::cluster::{assert_equal, put_with_retry, started};
use crate::common::etcd::{Etcd, free_address};
use crate::common::watch::{Stream, from, prefix};
use crate::common::{Client, SOON, Server, wait};
use crate::membership::{grow, id_of};
use crate::peers::Handshake;

fn put(key: &'static str, lease: i64) -> RequestOp {
    let put = PutRequest {
        key: key.into(),
        value: "v".into(),
        lease,
        prev_kv: true,
        ..Default::default()
    };
    RequestOp { request: Some(Op::RequestPut(put)) }
}

fn delete(key: &'static str, end: &'static str) -> RequestOp {
    let delete = DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv: true };
    RequestOp { request: Some(Op::RequestDeleteRange(delete)) }
}

fn txn(success: Vec<RequestOp>) -> TxnRequest {
    TxnRequest { success, ..Default::default() }
}

/// Returns the hash and the compact revision.
async fn hash(client: &mut Client, revision: i64) -> (u32, i64) {
    let hash = client.maintenance.hash_kv(HashKvRequest { revision }).await.unwrap().into_inner();
    (hash.hash, hash.compact_revision)
}

async fn compact(client: &mut Client, revision: i64) {
    client.kv.compact(CompactionRequest { revision, physical: true }).await.unwrap();
}

fn wait_for_log(member: &Server, text: &str) {
    wait(text, || member.log().contains(text).then_some(()));
}

/// Runs transactions that repeat keys. Returns their `prev_kv`s and each revision's keys, the watch
/// events, and each revision's hash.
async fn repeat_keys(url: &str) -> (Vec<Vec<KeyValue>>, Vec<Event>, Vec<(u32, i64)>) {
    const EVENTS: usize = 15;
    let nested = |it| RequestOp { request: Some(Op::RequestTxn(txn(vec![it]))) };
    let all = |start| from(start, WatchCreateRequest { prev_kv: true, ..prefix("k") });
    let mut client = Client::connect(url).await;
    client.lease.lease_grant(LeaseGrantRequest { id: 7, ttl: 3600 }).await.unwrap();
    let mut live = Stream::open_with_request(url, false, Some(all(0))).await.unwrap();
    assert!(live.next().await.unwrap().created);
    let (mut seen, mut hashes) = (Vec::new(), Vec::new());
    for list in [
        vec![put("k1", 7), put("k2", 7)],
        vec![delete("k", "\0"), put("k2", 0)],
        vec![put("k2", 7), put("k3", 7), delete("k2", "\0")],
        vec![put("k4", 0)],
        vec![delete("k4", "\0"), put("k4", 7), delete("k4", "\0")],
        vec![nested(put("k5", 0)), nested(delete("k5", ""))],
    ] {
        for response in client.kv.txn(txn(list)).await.unwrap().into_inner().responses {
            seen.push(match response.response.unwrap() {
                OpResponse::ResponsePut(put) => put.prev_kv.into_iter().collect(),
                OpResponse::ResponseDeleteRange(delete) => delete.prev_kvs,
                OpResponse::ResponseRange(_) | OpResponse::ResponseTxn(_) => Vec::new(),
            });
        }
    }
    for revision in 2..=7 {
        let range =
            RangeRequest { key: "k".into(), range_end: "l".into(), revision, ..Default::default() };
        seen.push(client.range(range).await.unwrap().kvs);
        hashes.push(hash(&mut client, revision).await);
    }
    let events = live.events(EVENTS).await;
    live.watch(all(2)).await;
    assert_eq!(live.events(EVENTS).await, events, "a watcher that catches up");
    (seen, events, hashes)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_may_put_and_delete_a_key_as_in_etcd() {
    let mut server = Server::single();
    server.run();
    let ours = repeat_keys(&server.client_url).await;
    server.kill();
    server.run();
    assert_eq!(hash(&mut server.client().await, 7).await, ours.2[5]);
    if let Some(etcd) = Etcd::start("a_transaction_may_put_and_delete_a_key_as_in_etcd") {
        assert_eq!(ours, repeat_keys(&format!("http://{}", etcd.endpoint)).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_txn_that_repeats_a_key_waits_for_the_upgrade_and_then_excludes_older_members() {
    let mut members = started(&[]);
    let replace = || txn(vec![delete("k", "\0"), put("k", 0)]);
    let mut client = members[0].client().await;
    put_with_retry(&client, "k", "old").await;
    let mut older = Handshake::between(&members[2], &members[0]).await;
    older.feature_level = 0;
    members[2].kill();
    // A handshake of the killed process may still be in the member's queue, and override ours.
    assert_equal(&members[..2]).await;
    put_with_retry(&client, "k", "old").await;
    assert!(older.send(&members[0].peer_url).1.starts_with("HTTP/1.1 101 "));
    let rejected = client.kv.txn(replace()).await.unwrap_err();
    assert_eq!(rejected.message(), "etcdserver: duplicate key given in txn request");

    members[2].start();
    let begin = std::time::Instant::now();
    while let Err(status) = client.kv.txn(replace()).await {
        assert!(begin.elapsed() < SOON, "{status}");
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    assert_equal(&members).await;
    let mut older = Handshake::between(&members[2], &members[0]).await;
    older.feature_level = 0;
    members[2].kill();
    assert!(older.send(&members[0].peer_url).1.starts_with("HTTP/1.1 412 "));
}

#[tokio::test]
async fn the_hash_at_a_revision_survives_compactions_until_a_restart() {
    let mut server = Server::single();
    server.run();
    let mut client = server.client().await;
    // Enough changes for hashing to take several steps.
    for value in 0..30 {
        let puts = (0..100).map(|key: u8| {
            let put = PutRequest {
                key: vec![b'k', key].into(),
                value: vec![value].into(),
                ..Default::default()
            };
            RequestOp { request: Some(Op::RequestPut(put)) }
        });
        client.kv.txn(txn(puts.collect())).await.unwrap();
    }
    let mut hashes = Vec::new();
    for revision in [4, 30] {
        hashes.push(hash(&mut client, revision).await);
        compact(&mut client, revision).await;
    }
    assert_eq!([hash(&mut client, 4).await, hash(&mut client, 30).await], *hashes);
    assert_eq!((hashes[0].1, hashes[1].1), (-1, 4));
    wait_for_log(&server, "finished scheduled compaction");
    server.kill();
    server.run();
    assert_eq!(hash(&mut server.client().await, 30).await.1, 30);
}

/// LO-6 needs the put: it stops an earlier, canceled request from deleting the key.
#[tokio::test]
async fn a_repeated_lock_puts_its_key_again_and_keeps_its_fencing_token() {
    let mut server = Server::single();
    server.run();
    let mut client = server.client().await;
    client.lease.lease_grant(LeaseGrantRequest { id: 7, ttl: 3600 }).await.unwrap();
    for _ in 0..2 {
        assert_eq!(server.post("/v3/lock/lock", r#"{"name":"bA==","lease":7}"#).0, 200);
    }
    let [key] = &client.all().await.kvs[..] else { panic!("one key") };
    assert_eq!((key.create_revision, key.mod_revision), (2, 3));
}

#[tokio::test(flavor = "multi_thread")]
async fn roles_snapshots_and_membership_changes_are_logged_as_in_etcd() {
    let mut members = vec![Server::single().with("--snapshot-count=1")];
    members[0].run();
    let first = id_of(&members[0]).await;
    wait_for_log(&members[0], &format!("{first} became leader at term "));
    grow(&mut members, "second", "--learner");
    let second = id_of(&members[1]).await;
    wait_for_log(&members[1], &format!("{second} became follower at term "));
    wait_for_log(&members[1], &format!("raft.node: {second} elected leader {first} at term "));
    let decimal = u64::from_str_radix(&second, 16).unwrap();
    let change = |what: &str, more: &str| {
        let (path, body) =
            (format!("/v3/cluster/member/{what}"), format!(r#"{{"ID":"{decimal}"{more}}}"#));
        wait(what, || (members[0].post(&path, &body).0 == 200).then_some(()));
    };
    let urls = format!(r#","peerURLs":["{}","http://{}"]"#, members[1].peer_url, free_address());
    change("update", &urls);
    change("promote", "");
    for text in ["added member", "updated member", "promote member", "saved snapshot"] {
        wait_for_log(&members[0], text);
    }
}
