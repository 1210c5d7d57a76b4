//! A slow reader receives the key-values of the revision at which its read began.
//!
//! The model keeps all history, so this also covers revisions that every member has compacted.

use prost::Message;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::response_op::Response as OpResponse;
use quorate_core::api::etcdserverpb::{
    Compare, RangeRequest, RangeResponse, RequestOp, ResponseOp, TxnResponse,
};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::{Failure, RequestError};
use quorate_core::router::Request;
use quorate_core::store::Store;

use super::keys::{Keys, header};
use crate::base::counters::Counter;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::Check;
use crate::cluster::slow_readers::{Interruption, SlowRead};
use crate::cluster::{Cluster, Name};
use crate::invariants::range_options::{self, compares};

pub(crate) fn check(
    keys: &Keys,
    cluster: &Cluster,
    member: usize,
    read: &SlowRead,
    result: &Result<(), Failure>,
) -> Check {
    let compacted = cluster.hosts[member].store().map_or(0, Store::compact_revision);
    // Until its response begins, a read of the current revision can start over.
    let current = read.announced.map_or(i64::MAX, |(revision, _)| revision);
    let is_compacted = ranges(&read.request).iter().any(|it| revision(it, current) < compacted);
    let difference = match (result, read.announced) {
        (Ok(()), Some((_, length))) if length != read.received.len() => {
            Some(format!("{} bytes; expected the announced {length}", read.received.len()))
        }
        (Ok(()), _) => {
            cluster.out.tally(Counter::ResponsesAcrossCompactions, u64::from(is_compacted));
            compare(keys, read, current)
                .unwrap_or_else(|reason| Some(format!("invalid bytes: {reason}")))
        }
        (Err(_), _) if read.interruption == Some(Interruption::ValuesRemoved) => {
            cluster.out.tally(Counter::ResponsesCompacted, 1);
            (!is_compacted || !read.is_unpinned).then(|| {
                format!("an error, because its values were removed with compact revision {compacted}; expected its pin to keep them")
            })
        }
        // `response_memory.rs` checks the cause.
        (Err(_), _) if read.interruption == Some(Interruption::Canceled) => None,
        (Err(Failure::Unavailable(_)), None) => None,
        (Err(Failure::Refused(RequestError::Compacted)), None) if is_compacted => None,
        (Err(Failure::Refused(RequestError::Corrupt)), _) if cluster.is_corrupt(member) => None,
        (Err(reason), _) => Some(format!(
            "the error \"{reason}\" after {} bytes, with compact revision {compacted}; expected the \
             whole response",
            read.received.len()
        )),
    };
    difference.map_or(Ok(()), |what| {
        let what = format!("{} sent slow reader {} {what}", Name(member), read.number);
        Violation::of(Invariant::RangeResults, what)
    })
}

/// Describes how a complete response differs from the model's.
fn compare(
    keys: &Keys,
    read: &SlowRead,
    current: i64,
) -> Result<Option<String>, prost::DecodeError> {
    let (requests, responses) = if let Request::Txn(txn) = &read.request {
        let TxnResponse { succeeded, responses, .. } = TxnResponse::decode(&read.received[..])?;
        let holds =
            |it: &Compare| compares::holds(it, &keys.within(&it.key, &it.range_end, current));
        let expected = txn.compare.iter().all(holds);
        if succeeded != expected {
            return Ok(Some(format!(
                "succeeded={succeeded} at revision {current}; expected {expected}"
            )));
        }
        let branch = if succeeded { &txn.success } else { &txn.failure };
        let responses = responses.into_iter().filter_map(range_response).collect();
        (branch.iter().filter_map(range_request).collect(), responses)
    } else {
        (ranges(&read.request), vec![RangeResponse::decode(&read.received[..])?])
    };
    if requests.len() != responses.len() {
        return Ok(Some(format!("{} ranges; expected {}", responses.len(), requests.len())));
    }
    Ok(requests.into_iter().zip(&responses).find_map(|(request, actual)| {
        let at = revision(request, current);
        let kvs = keys.within(&request.key, &request.range_end, at);
        let all = RangeResponse { count: kvs.len() as i64, kvs, ..RangeResponse::default() };
        let expected = range_options::expected(request, all);
        let (actual, expected) =
            difference(actual, &RangeResponse { header: header(current), ..expected })?;
        Some(format!("{actual} in a range at revision {at}; expected {expected}"))
    }))
}

fn difference(actual: &RangeResponse, expected: &RangeResponse) -> Option<(String, String)> {
    let describe = |it: &KeyValue| {
        let (key, value) = (it.key.escape_ascii(), it.value.escape_ascii().to_string());
        let KeyValue { mod_revision, version, lease, .. } = it;
        format!(
            "{key}=\"{value:.120}\" (revision {mod_revision}, version {version}, lease {lease})"
        )
    };
    let totals = |it: &RangeResponse| {
        let revision = it.header.map_or(0, |header| header.revision);
        format!(
            "{} of {} keys (more={}, header revision {revision})",
            it.kvs.len(),
            it.count,
            it.more
        )
    };
    match actual.kvs.iter().zip(&expected.kvs).find(|(actual, expected)| actual != expected) {
        Some((actual, expected)) => Some((describe(actual), describe(expected))),
        None => (actual != expected).then(|| (totals(actual), totals(expected))),
    }
}

fn revision(range: &RangeRequest, current: i64) -> i64 {
    if range.revision > 0 { range.revision } else { current }
}

/// Returns all ranges that a request may read.
fn ranges(request: &Request) -> Vec<&RangeRequest> {
    match request {
        Request::Range(range) => vec![range],
        Request::Txn(txn) => {
            txn.success.iter().chain(&txn.failure).filter_map(range_request).collect()
        }
        other => panic!("a slow reader sent {other:?}"),
    }
}

fn range_request(operation: &RequestOp) -> Option<&RangeRequest> {
    if let Some(Op::RequestRange(range)) = &operation.request { Some(range) } else { None }
}

fn range_response(operation: ResponseOp) -> Option<RangeResponse> {
    if let Some(OpResponse::ResponseRange(range)) = operation.response { Some(range) } else { None }
}
