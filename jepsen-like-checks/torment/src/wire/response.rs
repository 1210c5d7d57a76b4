//! Converts gRPC responses to history types without validating them, which is the checkers' job.

use history::{ByteString, Lease, Micros, Revision};
use quorate_checks::history;

use super::api::response_op::Response as Inner;
use super::api::{self, ResponseHeader};
use super::mvccpb::event::EventType;
use super::mvccpb::{Event, KeyValue};

/// Returns the revision in a header, or 0 if the header is missing.
pub(crate) fn revision(header: Option<&ResponseHeader>) -> Revision {
    Revision(header.map_or(0, |header| header.revision))
}

/// Converts the response to a put.
pub(crate) fn put_response(response: api::PutResponse) -> history::PutResponse {
    history::PutResponse {
        revision: revision(response.header.as_ref()),
        prev_kv: response.prev_kv.map(key_value),
    }
}

/// Converts the response to a range request.
pub(crate) fn range_response(response: api::RangeResponse) -> history::RangeResponse {
    history::RangeResponse {
        revision: revision(response.header.as_ref()),
        kvs: response.kvs.into_iter().map(key_value).collect(),
        more: response.more,
        count: response.count,
    }
}

/// Converts the response to a delete.
pub(crate) fn delete_response(response: api::DeleteRangeResponse) -> history::DeleteRangeResponse {
    history::DeleteRangeResponse {
        revision: revision(response.header.as_ref()),
        deleted: response.deleted,
        prev_kvs: response.prev_kvs.into_iter().map(key_value).collect(),
    }
}

/// Converts the response to a transaction.
pub(crate) fn txn_response(response: api::TxnResponse) -> history::TxnResponse {
    history::TxnResponse {
        revision: revision(response.header.as_ref()),
        succeeded: response.succeeded,
        responses: results(response.responses),
    }
}

/// Converts the response to a TTL query.
pub(crate) fn time_to_live(
    response: api::LeaseTimeToLiveResponse,
) -> history::LeaseTimeToLiveResponse {
    history::LeaseTimeToLiveResponse {
        revision: revision(response.header.as_ref()),
        ttl: response.ttl,
        granted_ttl: response.granted_ttl,
        keys: response.keys.into_iter().map(ByteString::from).collect(),
    }
}

/// Converts a watch response that arrived at time `at`.
pub(crate) fn watch_message(response: api::WatchResponse, at: Micros) -> history::WatchMessage {
    history::WatchMessage {
        at,
        revision: revision(response.header.as_ref()),
        watch_id: response.watch_id,
        created: response.created,
        canceled: response.canceled,
        compact_revision: (response.compact_revision > 0)
            .then_some(Revision(response.compact_revision)),
        cancel_reason: response.cancel_reason,
        fragment: response.fragment,
        events: response.events.into_iter().map(event).collect(),
    }
}

fn results(response: Vec<api::ResponseOp>) -> Vec<history::TxnResult> {
    // An empty response is dropped, and the checker then reports it as missing.
    response.into_iter().filter_map(|response| response.response).map(result).collect()
}

fn result(response: Inner) -> history::TxnResult {
    match response {
        Inner::ResponsePut(response) => history::TxnResult::Put(put_response(response)),
        Inner::ResponseRange(response) => history::TxnResult::Range(range_response(response)),
        Inner::ResponseDeleteRange(response) => {
            history::TxnResult::DeleteRange(delete_response(response))
        }
        Inner::ResponseTxn(response) => history::TxnResult::Txn(history::NestedResponse {
            succeeded: response.succeeded,
            responses: results(response.responses),
        }),
    }
}

fn key_value(kv: KeyValue) -> history::KeyValue {
    history::KeyValue {
        key: ByteString::from(kv.key),
        value: ByteString::from(kv.value),
        create_revision: Revision(kv.create_revision),
        mod_revision: Revision(kv.mod_revision),
        version: kv.version,
        lease: Lease::new(kv.lease),
    }
}

fn event(event: Event) -> history::WatchEvent {
    history::WatchEvent {
        kind: match event.r#type() {
            EventType::Put => history::EventKind::Put,
            EventType::Delete => history::EventKind::Delete,
        },
        kv: event.kv.map_or_else(history::KeyValue::default, key_value),
        prev_kv: event.prev_kv.map(key_value),
    }
}
