//! Records which request fields a run has set.
//!
//! Each message is destructured exhaustively, so a new API field does not compile until it is
//! listed here. A test then requires that some plan sets it.

use std::collections::BTreeMap;

use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
};
use quorate_core::router::Request;

/// How often each field had a non-default value, by message type.
#[derive(Clone, Debug, Default)]
pub struct Fields(BTreeMap<&'static str, Vec<(&'static str, u64)>>);

macro_rules! note {
    ($fields:ident, $message:ident $ask:ident { $($field:ident),+ $(,)? }) => {{
        let $message { $($field),+ } = $ask;
        $fields.note(stringify!($message), &[$((stringify!($field), is_set($field))),+]);
    }};
}

impl Fields {
    fn note(&mut self, message: &'static str, fields: &[(&'static str, bool)]) {
        let fields = fields.iter().map(|(field, is_set)| (*field, u64::from(*is_set)));
        self.add(message, fields);
    }

    /// Returns the fields that no sent message ever set, as `message.field`.
    pub fn unset(&self) -> impl Iterator<Item = String> {
        let all = self.0.iter().flat_map(|(message, fields)| {
            fields.iter().map(move |(field, times)| (message, field, times))
        });
        all.filter(|(.., times)| **times == 0)
            .map(|(message, field, _)| format!("{message}.{field}"))
    }

    /// Adds the counts of another run.
    pub fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|(message, fields)| self.add(message, fields.iter().copied()));
    }

    /// Adds up how often the fields of a message were set. They always come in the same order.
    fn add(&mut self, message: &'static str, fields: impl Iterator<Item = (&'static str, u64)>) {
        let Some(known) = self.0.get_mut(message) else {
            self.0.insert(message, fields.collect());
            return;
        };
        known.iter_mut().zip(fields).for_each(|((_, times), (_, more))| *times += more);
    }

    /// Records the fields of a request.
    pub fn sent(&mut self, request: &Request) {
        match request {
            Request::Range(req) | Request::RangeStream(req) => self.range(req),
            Request::Put(req) => self.put(req),
            Request::DeleteRange(req) => self.delete(req),
            Request::Txn(req) => self.txn(req),
            Request::Compact(req) => note!(self, CompactionRequest req { revision, physical }),
            Request::LeaseGrant(req) => note!(self, LeaseGrantRequest req { ttl, id }),
            Request::LeaseRevoke(req) => note!(self, LeaseRevokeRequest req { id }),
            Request::TimeToLive(req) => note!(self, LeaseTimeToLiveRequest req { id, keys }),
            Request::HashKv(revision) => {
                self.note("HashKVRequest", &[("revision", is_set(revision))]);
            }
            // The other requests have one field, or are generated for a dedicated invariant.
            _ => {}
        }
    }

    /// Records the fields of a watch creation request.
    pub fn watch(&mut self, req: &WatchCreateRequest) {
        note!(self, WatchCreateRequest req {
            key,
            range_end,
            start_revision,
            progress_notify,
            filters,
            prev_kv,
            watch_id,
            fragment,
        });
    }

    fn range(&mut self, req: &RangeRequest) {
        note!(self, RangeRequest req {
            key,
            range_end,
            limit,
            revision,
            sort_order,
            sort_target,
            serializable,
            keys_only,
            count_only,
            min_mod_revision,
            max_mod_revision,
            min_create_revision,
            max_create_revision,
        });
    }

    fn put(&mut self, req: &PutRequest) {
        note!(self, PutRequest req { key, value, lease, prev_kv, ignore_value, ignore_lease });
    }

    fn delete(&mut self, req: &DeleteRangeRequest) {
        note!(self, DeleteRangeRequest req { key, range_end, prev_kv });
    }

    fn txn(&mut self, req: &TxnRequest) {
        note!(self, TxnRequest req { compare, success, failure });
        let TxnRequest { compare, success, failure } = req;
        for req in compare {
            note!(self, Compare req { result, target, key, range_end, target_union });
        }
        for RequestOp { request } in success.iter().chain(failure) {
            match request {
                Some(Op::RequestRange(req)) => self.range(req),
                Some(Op::RequestPut(req)) => self.put(req),
                Some(Op::RequestDeleteRange(req)) => self.delete(req),
                Some(Op::RequestTxn(req)) => self.txn(req),
                None => {}
            }
        }
    }
}

fn is_set<T: Default + PartialEq>(value: &T) -> bool {
    *value != T::default()
}
