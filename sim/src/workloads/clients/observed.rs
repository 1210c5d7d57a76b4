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
use crate::plan::RevisionRef;

/// The state that one client has observed.
#[derive(Debug)]
pub(crate) struct Observed {
    /// The newest revision.
    pub newest: i64,
    /// The last observed version of each key.
    kvs: BTreeMap<Bytes, KeyValue>,
    /// This client's most recent lease with a server-assigned ID.
    pub own_lease: Option<i64>,
}

/// The revisions observed by any client.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ObservedByAny {
    /// The newest revision.
    pub newest: i64,
    /// The newest revision that deleted something.
    pub tombstone: i64,
    /// The newest compaction revision.
    pub compacted: i64,
}

impl Observed {
    /// Creates the state of a client that has received no response yet.
    pub(crate) fn new() -> Self {
        Self { newest: 1, kvs: BTreeMap::new(), own_lease: None }
    }

    /// Returns the last observed version of `key`. A key that was never observed is treated as
    /// absent.
    pub(crate) fn kv(&self, key: &Bytes) -> KeyValue {
        self.kvs.get(key).cloned().unwrap_or_default()
    }

    /// Resolves a plan's relative revision.
    pub(crate) fn revision(&self, point: RevisionRef, observed_by_any: &ObservedByAny) -> i64 {
        match point {
            RevisionRef::Back(by) => (self.newest - i64::from(by)).max(1),
            RevisionRef::Ahead(by) => self.newest + i64::from(by),
            RevisionRef::Tombstone(by) => (observed_by_any.tombstone - i64::from(by)).max(1),
            RevisionRef::Mark(by) => (observed_by_any.compacted - i64::from(by)).max(1),
        }
    }

    /// Updates the observed state from a reply.
    pub(crate) fn observe(
        &mut self,
        call: &ApiRequest,
        reply: &Reply,
        observed_by_any: &mut ObservedByAny,
    ) {
        let Some(revision) = reply.revision() else { return };
        self.newest = self.newest.max(revision);
        observed_by_any.newest = observed_by_any.newest.max(revision);
        match reply {
            Reply::Put(response) => {
                if let ApiRequest::Put(put) = call {
                    self.observe_put(put, response, revision);
                }
            }
            Reply::DeleteRange(response) => {
                observed_by_any.observe_delete(response.deleted, revision);
            }
            Reply::Range(response) => {
                if let ApiRequest::Range(range) = call {
                    self.observe_range(range, &response.kvs);
                }
            }
            Reply::Txn(response) => {
                self.observe_txn(&response.responses, revision, observed_by_any);
            }
            Reply::Compact(_) => {
                if let ApiRequest::Compact(compact) = call {
                    observed_by_any.compacted = observed_by_any.compacted.max(compact.revision);
                }
            }
            Reply::LeaseGrant(response) => {
                if matches!(call, ApiRequest::LeaseGrant(grant) if grant.id == 0) {
                    self.own_lease = Some(response.id);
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

    fn observe_txn(
        &mut self,
        responses: &[ResponseOp],
        revision: i64,
        observed_by_any: &mut ObservedByAny,
    ) {
        for response in responses.iter().filter_map(|op| op.response.as_ref()) {
            match response {
                Inner::ResponseRange(range) => self.observe_kvs(&range.kvs),
                Inner::ResponsePut(_) => {}
                Inner::ResponseDeleteRange(delete) => {
                    observed_by_any.observe_delete(delete.deleted, revision);
                }
                Inner::ResponseTxn(txn) => {
                    self.observe_txn(&txn.responses, revision, observed_by_any);
                }
            }
        }
    }

    fn observe_range(&mut self, range: &RangeRequest, kvs: &[KeyValue]) {
        if range.revision > 0 || range.keys_only || range.count_only {
            return;
        }
        if kvs.is_empty() && range.range_end.is_empty() {
            self.kvs.remove(&range.key);
        }
        self.observe_kvs(kvs);
    }

    fn observe_kvs(&mut self, kvs: &[KeyValue]) {
        for kv in kvs {
            let known = self.kvs.get(&kv.key).map_or(0, |known| known.mod_revision);
            if kv.mod_revision >= known {
                self.kvs.insert(kv.key.clone(), kv.clone());
            }
        }
    }

    /// A put response has only the revision and possibly the previous key-value. The other fields
    /// are derived from these, or guessed.
    fn observe_put(&mut self, put: &PutRequest, response: &PutResponse, revision: i64) {
        let before = response.prev_kv.clone().unwrap_or_default();
        let kv = KeyValue {
            key: put.key.clone(),
            value: put.value.clone(),
            create_revision: if before.version > 0 { before.create_revision } else { revision },
            mod_revision: revision,
            version: before.version + 1,
            lease: put.lease,
        };
        self.kvs.insert(put.key.clone(), kv);
    }
}

impl ObservedByAny {
    fn observe_delete(&mut self, keys: i64, revision: i64) {
        if keys > 0 {
            self.tombstone = self.tombstone.max(revision);
        }
    }
}
