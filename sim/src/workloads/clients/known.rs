//! The state that clients have observed, used to resolve relative references in a plan, such as
//! "the newest delete".
//!
//! This knowledge may be stale, so a comparison against it fails if another client was faster.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::api::etcdserverpb::response_op::Response as Inner;
use quorate_core::api::etcdserverpb::{PutRequest, PutResponse, RangeRequest, ResponseOp};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::router::Request as ApiRequest;

use crate::cluster::reply::Reply;
use crate::plan::types::RevisionRef;

/// The state that one client has observed.
#[derive(Debug)]
pub struct Known {
    /// The newest revision.
    pub newest: i64,
    /// The last observed version of each key.
    pairs: BTreeMap<Bytes, KeyValue>,
    /// This client's most recent lease with a server-assigned ID.
    pub own: Option<i64>,
}

/// The revisions observed by any client.
#[derive(Clone, Copy, Debug, Default)]
pub struct KnownToAny {
    /// The newest revision.
    pub newest: i64,
    /// The newest revision that deleted something.
    pub tombstone: i64,
    /// The newest compaction revision.
    pub mark: i64,
}

impl Known {
    /// Creates the state of a client that has received no response yet.
    pub fn new() -> Self {
        Self { newest: 1, pairs: BTreeMap::new(), own: None }
    }

    /// Returns the last observed version of `key`. A key that was never observed is treated as
    /// absent.
    pub fn pair(&self, key: &Bytes) -> KeyValue {
        self.pairs.get(key).cloned().unwrap_or_default()
    }

    /// Resolves a plan's relative revision.
    pub fn revision(&self, point: RevisionRef, known_to_any: &KnownToAny) -> i64 {
        match point {
            RevisionRef::Back(by) => (self.newest - i64::from(by)).max(1),
            RevisionRef::Ahead(by) => self.newest + i64::from(by),
            RevisionRef::Tombstone(by) => (known_to_any.tombstone - i64::from(by)).max(1),
            RevisionRef::Mark(by) => (known_to_any.mark - i64::from(by)).max(1),
        }
    }

    /// Updates the observed state from a reply.
    pub fn learn(&mut self, call: &ApiRequest, reply: &Reply, known_to_any: &mut KnownToAny) {
        let Some(revision) = reply.revision() else { return };
        self.newest = self.newest.max(revision);
        known_to_any.newest = known_to_any.newest.max(revision);
        match reply {
            Reply::Put(answer) => {
                if let ApiRequest::Put(put) = call {
                    self.wrote(put, answer, revision);
                }
            }
            Reply::DeleteRange(answer) => known_to_any.removed(answer.deleted, revision),
            Reply::Range(answer) => {
                if let ApiRequest::Range(range) = call {
                    self.read(range, &answer.kvs);
                }
            }
            Reply::Txn(answer) => self.learn_txn(&answer.responses, revision, known_to_any),
            Reply::Compact(_) => {
                if let ApiRequest::Compact(compact) = call {
                    known_to_any.mark = known_to_any.mark.max(compact.revision);
                }
            }
            Reply::LeaseGrant(answer) => {
                if matches!(call, ApiRequest::LeaseGrant(grant) if grant.id == 0) {
                    self.own = Some(answer.id);
                }
            }
            Reply::LeaseRevoke(_)
            | Reply::KeepAlive(_)
            | Reply::TimeToLive(_)
            | Reply::Leases(_)
            | Reply::Auth(_)
            | Reply::Moved
            | Reply::Failed(_)
            | Reply::Lost
            | Reply::NoMember => {}
        }
    }

    fn learn_txn(
        &mut self,
        responses: &[ResponseOp],
        revision: i64,
        known_to_any: &mut KnownToAny,
    ) {
        for response in responses.iter().filter_map(|op| op.response.as_ref()) {
            match response {
                Inner::ResponseRange(range) => self.saw(&range.kvs),
                Inner::ResponsePut(_) => {}
                Inner::ResponseDeleteRange(delete) => {
                    known_to_any.removed(delete.deleted, revision);
                }
                Inner::ResponseTxn(txn) => self.learn_txn(&txn.responses, revision, known_to_any),
            }
        }
    }

    fn read(&mut self, range: &RangeRequest, pairs: &[KeyValue]) {
        if range.revision > 0 || range.keys_only || range.count_only {
            return;
        }
        if pairs.is_empty() && range.range_end.is_empty() {
            self.pairs.remove(&range.key);
        }
        self.saw(pairs);
    }

    fn saw(&mut self, pairs: &[KeyValue]) {
        for pair in pairs {
            let known = self.pairs.get(&pair.key).map_or(0, |known| known.mod_revision);
            if pair.mod_revision >= known {
                self.pairs.insert(pair.key.clone(), pair.clone());
            }
        }
    }

    /// A put response has only the revision and possibly the previous key-value. The other fields
    /// are derived from these, or guessed.
    fn wrote(&mut self, put: &PutRequest, answer: &PutResponse, revision: i64) {
        let before = answer.prev_kv.clone().unwrap_or_default();
        let pair = KeyValue {
            key: put.key.clone(),
            value: put.value.clone(),
            create_revision: if before.version > 0 { before.create_revision } else { revision },
            mod_revision: revision,
            version: before.version + 1,
            lease: put.lease,
        };
        self.pairs.insert(put.key.clone(), pair);
    }
}

impl KnownToAny {
    fn removed(&mut self, keys: i64, revision: i64) {
        if keys > 0 {
            self.tombstone = self.tombstone.max(revision);
        }
    }
}
