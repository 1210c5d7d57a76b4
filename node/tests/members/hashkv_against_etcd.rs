//! The same history has the same HashKV in Quorate and etcd (KV-32).
//!
//! Quorate follows etcd 3.6, but Debian ships 3.4:
//! - 3.4 rejects the compact revision itself, so only later revisions are compared.
//! - 3.4 removes a tombstone at the compact revision. 3.6 keeps it but does not hash it, so the
//!   hashes agree.
//! - 3.4 hashes whatever compaction has not removed yet, so every compaction here is physical.
//!
//! `core/tests/suite/store/history.rs` tests the behavior specific to 3.6.

use bytes::Bytes;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, HashKvRequest, LeaseGrantRequest, LeaseRevokeRequest,
    PutRequest, RequestOp, TxnRequest,
};
use quorate_core::random::Random;

use crate::common::etcd::Etcd;
use crate::common::{Client, Server};

/// A step of a history.
#[derive(Clone, Debug)]
enum Step {
    Put(PutRequest),
    Delete(DeleteRangeRequest),
    Txn(TxnRequest),
    Grant(i64),
    Revoke(i64),
    Compact(i64),
}

impl Client {
    /// Executes a step, and returns the revision or the error message.
    async fn execute(&mut self, step: Step) -> Result<i64, String> {
        let header = match step {
            Step::Put(put) => self.kv.put(put).await.map(|response| response.into_inner().header),
            Step::Delete(delete) => {
                self.kv.delete_range(delete).await.map(|response| response.into_inner().header)
            }
            Step::Txn(txn) => self.kv.txn(txn).await.map(|response| response.into_inner().header),
            Step::Grant(id) => {
                let grant = LeaseGrantRequest { id, ttl: 3600 };
                self.lease.lease_grant(grant).await.map(|response| response.into_inner().header)
            }
            Step::Revoke(id) => {
                let revoke = LeaseRevokeRequest { id };
                self.lease.lease_revoke(revoke).await.map(|response| response.into_inner().header)
            }
            Step::Compact(revision) => {
                let compaction = CompactionRequest { revision, physical: true };
                self.kv.compact(compaction).await.map(|response| response.into_inner().header)
            }
        };
        header.map(|header| header.unwrap().revision).map_err(|status| status.message().to_owned())
    }

    /// Returns the hash, the compact revision and the current revision.
    async fn hash(&mut self, revision: i64) -> (u32, i64, i64) {
        let hash = self.maintenance.hash_kv(HashKvRequest { revision }).await.unwrap().into_inner();
        (hash.hash, hash.compact_revision, hash.header.unwrap().revision)
    }
}

/// Clients of both servers, and the state of their common history.
struct BothServers {
    theirs: Client,
    ours: Client,
    revision: i64,
    compacted: i64,
    deletes: Vec<i64>,
    compared: u32,
}

impl BothServers {
    async fn execute(&mut self, step: Step) {
        let theirs = self.theirs.execute(step.clone()).await;
        assert_eq!(self.ours.execute(step.clone()).await, theirs, "{step:?}");
        let Ok(revision) = theirs else { return };
        match step {
            Step::Compact(revision) => self.compacted = revision,
            Step::Delete(_) | Step::Revoke(_) if revision > self.revision => {
                self.deletes.push(revision);
            }
            Step::Put(_) | Step::Delete(_) | Step::Txn(_) | Step::Grant(_) | Step::Revoke(_) => {}
        }
        self.revision = revision;
    }

    /// Compares at every revision above the compact revision, and at 0.
    async fn compare(&mut self) {
        for revision in [0].into_iter().chain(self.compacted + 1..=self.revision) {
            let theirs = self.theirs.hash(revision).await;
            let ours = self.ours.hash(revision).await;
            let context = (revision, self.compacted, self.revision);
            assert_eq!(ours, theirs, "(revision, compacted, current) = {context:?}");
            self.compared += 1;
        }
    }
}

fn put(key: &str, value: &str, lease: i64) -> PutRequest {
    let (key, value) = (Bytes::copy_from_slice(key.as_bytes()), value.to_owned().into());
    PutRequest { key, value, lease, ..Default::default() }
}

fn delete(key: &str, end: &str) -> DeleteRangeRequest {
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    DeleteRangeRequest { key: bytes(key), range_end: bytes(end), prev_kv: false }
}

const KEYS: [&str; 6] = ["a", "aa", "b", "c", "d", "e"];

fn random_step(random: &mut Random, servers: &BothServers) -> Step {
    let key = KEYS[random.below(6) as usize];
    let value = "v".repeat(random.below(5) as usize);
    let lease = [0, 0, 7, 8][random.below(4) as usize];
    match random.below(20) {
        0..9 => Step::Put(put(key, &value, lease)),
        9..12 => Step::Delete(delete(key, "")),
        12 => Step::Delete(delete(key, "d")),
        13..16 => Step::Txn(TxnRequest {
            success: [
                Op::RequestPut(put("x", &value, 0)),
                Op::RequestDeleteRange(delete(key, "")),
                Op::RequestPut(put("y", "", 0)),
            ]
            .map(|request| RequestOp { request: Some(request) })
            .to_vec(),
            ..Default::default()
        }),
        16 => Step::Grant(random.below(3) as i64 + 6),
        17 => Step::Revoke(random.below(3) as i64 + 6),
        18 => Step::Compact(servers.deletes.last().copied().unwrap_or(1)),
        _ => Step::Compact(random.below(servers.revision as u64 + 1) as i64),
    }
}

#[tokio::test]
async fn equal_histories_have_equal_hashes() {
    let Some(etcd) = Etcd::start("equal_histories_have_equal_hashes") else { return };
    let mut server = Server::single();
    server.run();
    let theirs = Client::connect(&format!("http://{}", etcd.endpoint)).await;
    let ours = Client::connect(&server.client_url).await;
    let mut servers =
        BothServers { theirs, ours, revision: 1, compacted: 0, deletes: vec![], compared: 0 };
    servers.compare().await;
    let mut random = Random::new(1);
    for _ in 0..400 {
        let step = random_step(&mut random, &servers);
        servers.execute(step).await;
        if random.below(6) == 0 {
            servers.compare().await;
        }
    }
    // Delete every key, so that the hash depends on what was retained at the compact revision.
    servers.execute(Step::Compact(servers.revision)).await;
    servers.execute(Step::Delete(delete("a", "z"))).await;
    servers.compare().await;
    servers.execute(Step::Compact(servers.revision)).await;
    servers.execute(Step::Put(put("a", "again", 0))).await;
    servers.compare().await;
    assert!(servers.compared > 400 && servers.deletes.len() > 30, "{} compared", servers.compared);
}
