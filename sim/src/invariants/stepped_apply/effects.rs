//! Compares the effects of a step with those of its entries, applied one by one without limits.

use std::fmt;

use quorate_core::api::etcdserverpb::TxnResponse;
use quorate_core::api::etcdserverpb::response_op::Response as OpResponse;
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::{Response, Unavailable};
use quorate_core::request::RequestOutcome;
use quorate_core::store::{AppliedStep, Applier, Effects, Record, Written};

use super::same;

/// The memory of a key-value in a response, besides its key and value, at most.
const KV_OVERHEAD: usize = 150;

/// A change, with a readable description.
#[derive(PartialEq)]
pub(crate) struct Event(pub Written);

impl fmt::Debug for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Written { at, record, previous } = &self.0;
        let value =
            |it: &Record| format!("\"{:.100}\"", it.view().value.escape_ascii().to_string());
        let (key, previous) = (record.key().escape_ascii(), previous.as_ref().map(value));
        let previous = previous.as_deref().unwrap_or("none");
        write!(f, "{key}={} at revision {} with previous value {previous}", value(record), at.main)
    }
}

pub(crate) fn compare(
    step: &AppliedStep,
    expected: &[Effects],
    limits: &Applier,
    is_awaited: bool,
) -> Result<(), String> {
    let (actual, all) = (&step.effects, || expected.iter());
    if step.lacks_previous && limits.has_watchers {
        return Err("omitted a previous value from its events; expected all of them".to_owned());
    }
    let event = |it: &Written| {
        let previous = it.previous.clone().filter(|_| !step.lacks_previous);
        Event(Written { previous, ..it.clone() })
    };
    let events = all().flat_map(|it| &it.events).map(event);
    same("gave watchers", actual.events.iter().map(event), events)?;
    same("wrote the row", &actual.rows, all().flat_map(|it| &it.rows))?;
    same("reported to consensus", &actual.facts, all().flat_map(|it| &it.facts))?;
    same("counted a lease's keys as", &actual.released, all().flat_map(|it| &it.released))?;
    let responses = || all().flat_map(|it| &it.answers);
    same("responded to", actual.answers.iter().map(|it| it.0), responses().map(|it| it.0))?;
    let mut awaited = actual.answers.iter().zip(responses()).filter(|_| is_awaited);
    awaited
        .try_for_each(|(actual, whole)| check_response(&actual.1, &whole.1, limits.response_bytes))
}

/// A response is complete, or fails because it exceeds `limit`.
fn check_response(
    actual: &RequestOutcome,
    whole: &RequestOutcome,
    limit: usize,
) -> Result<(), String> {
    let (mut kvs, mut may_have_ranges) = (Vec::new(), false);
    if let RequestOutcome::Applied(Ok(Response::Put(put))) = whole {
        kvs.extend(&put.prev_kv);
    } else if let RequestOutcome::Applied(Ok(Response::DeleteRange(delete))) = whole {
        kvs.extend(&delete.prev_kvs);
    } else if let RequestOutcome::Applied(Ok(Response::Txn(txn))) = whole {
        collect_kvs(txn, &mut kvs);
        may_have_ranges = true;
    }
    let bytes: usize = kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
    // A range also takes memory while it is read.
    let may_fail =
        bytes + kvs.len() * KV_OVERHEAD > limit || (may_have_ranges && limit < usize::MAX);
    if may_fail && *actual == RequestOutcome::Failed(Unavailable::AnswerTooLarge) {
        return Ok(());
    }
    same("returned", [actual], [whole])?;
    if bytes > limit {
        return Err(format!("returned {bytes} bytes in a response; expected at most {limit}"));
    }
    Ok(())
}

fn collect_kvs<'a>(txn: &'a TxnResponse, kvs: &mut Vec<&'a KeyValue>) {
    for response in txn.responses.iter().filter_map(|it| it.response.as_ref()) {
        match response {
            OpResponse::ResponseRange(range) => kvs.extend(&range.kvs),
            OpResponse::ResponsePut(put) => kvs.extend(&put.prev_kv),
            OpResponse::ResponseDeleteRange(delete) => kvs.extend(&delete.prev_kvs),
            OpResponse::ResponseTxn(nested) => collect_kvs(nested, kvs),
        }
    }
}
