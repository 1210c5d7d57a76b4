//! Converts gRPC responses to history types without validating them, which is the checkers' job.

use quorate_checks::history as said;
use said::{ByteString, Lease, Micros, Revision};

use super::api::response_op::Response as Inner;
use super::api::{self, ResponseHeader};
use super::mvccpb::event::EventType;
use super::mvccpb::{Event, KeyValue};

/// Returns the revision in a header, or 0 if the header is missing.
pub fn revision(header: Option<&ResponseHeader>) -> Revision {
    Revision(header.map_or(0, |header| header.revision))
}

/// Converts the response to a put.
pub fn put_done(told: api::PutResponse) -> said::PutResponse {
    said::PutResponse { revision: revision(told.header.as_ref()), prev_kv: told.prev_kv.map(pair) }
}

/// Converts the response to a range request.
pub fn range_done(told: api::RangeResponse) -> said::RangeResponse {
    said::RangeResponse {
        revision: revision(told.header.as_ref()),
        kvs: told.kvs.into_iter().map(pair).collect(),
        more: told.more,
        count: told.count,
    }
}

/// Converts the response to a delete.
pub fn delete_done(told: api::DeleteRangeResponse) -> said::DeleteRangeResponse {
    said::DeleteRangeResponse {
        revision: revision(told.header.as_ref()),
        deleted: told.deleted,
        prev_kvs: told.prev_kvs.into_iter().map(pair).collect(),
    }
}

/// Converts the response to a transaction.
pub fn txn_done(told: api::TxnResponse) -> said::TxnResponse {
    said::TxnResponse {
        revision: revision(told.header.as_ref()),
        succeeded: told.succeeded,
        responses: results(told.responses),
    }
}

/// Converts the response to a TTL query.
pub fn time_to_live(told: api::LeaseTimeToLiveResponse) -> said::LeaseTimeToLiveResponse {
    said::LeaseTimeToLiveResponse {
        revision: revision(told.header.as_ref()),
        ttl: told.ttl,
        granted_ttl: told.granted_ttl,
        keys: told.keys.into_iter().map(ByteString::from).collect(),
    }
}

/// Converts a watch response that arrived at time `at`.
pub fn watch_message(told: api::WatchResponse, at: Micros) -> said::WatchMessage {
    said::WatchMessage {
        at,
        revision: revision(told.header.as_ref()),
        watch_id: told.watch_id,
        created: told.created,
        canceled: told.canceled,
        compact_revision: (told.compact_revision > 0).then_some(Revision(told.compact_revision)),
        cancel_reason: told.cancel_reason,
        fragment: told.fragment,
        events: told.events.into_iter().map(event).collect(),
    }
}

fn results(told: Vec<api::ResponseOp>) -> Vec<said::TxnResult> {
    // An empty response is dropped, and the checker then reports it as missing.
    told.into_iter().filter_map(|told| told.response).map(result).collect()
}

fn result(told: Inner) -> said::TxnResult {
    match told {
        Inner::ResponsePut(told) => said::TxnResult::Put(put_done(told)),
        Inner::ResponseRange(told) => said::TxnResult::Range(range_done(told)),
        Inner::ResponseDeleteRange(told) => said::TxnResult::DeleteRange(delete_done(told)),
        Inner::ResponseTxn(told) => said::TxnResult::Txn(said::NestedResponse {
            succeeded: told.succeeded,
            responses: results(told.responses),
        }),
    }
}

fn pair(kv: KeyValue) -> said::KeyValue {
    said::KeyValue {
        key: ByteString::from(kv.key),
        value: ByteString::from(kv.value),
        create_revision: Revision(kv.create_revision),
        mod_revision: Revision(kv.mod_revision),
        version: kv.version,
        lease: Lease::new(kv.lease),
    }
}

fn event(event: Event) -> said::WatchEvent {
    said::WatchEvent {
        kind: match event.r#type() {
            EventType::Put => said::EventKind::Put,
            EventType::Delete => said::EventKind::Delete,
        },
        kv: event.kv.map_or_else(said::KeyValue::default, pair),
        prev_kv: event.prev_kv.map(pair),
    }
}
