//! Reads that use every field of a range: orders, filters, limits, revisions.
//!
//! ```text
//!   next to some calls of clients --Range, or a transaction with it--> any member --> answer
//!                                                                                       |  the same?
//!   all pairs of that revision, from the same store --filtered, sorted, cut off naively--+
//! ```
//! Some such transactions compare ranges of keys first, and then the right one of their lists must be taken.
//!
//! The judges of histories know reads in the order of keys, and judge what clients read that way. So here it
//! is enough to see that the other fields pick the right ones of these pairs (KV-12 to KV-15).

pub(super) mod compares;

use std::cmp::Ordering;

use bytes::Bytes;
use prost::Message;
use quorate_core::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::response_op::Response as Answered;
use quorate_core::api::etcdserverpb::{
    Compare, RangeRequest, RangeResponse, RequestOp, ResponseHeader, TxnRequest,
};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::{Failure, Refusal};
use quorate_core::router::{Request, Response};
use quorate_core::store::{InParts, Step};

use super::calls::CallOrigin;
use super::clients::key_name;
use super::{Name, World};
use crate::counters::Counter;
use crate::fate::Fate;
use crate::verdict::{Invariant, Violation};

/// Keys that they are about.
const KEYS: u64 = 12;

/// A read that was asked for.
#[derive(Clone, Debug)]
pub struct FieldRead {
    range: RangeRequest,
    /// What a transaction with it compares.
    compares: Vec<Compare>,
}

impl World {
    /// Sometimes sends such a read next to the call of this number.
    pub(super) fn read_fields_sometimes(&mut self, member: usize, number: u32) {
        let fate = self.fate("read-fields").of(u64::from(number));
        let every = self.plan.settings.field_reads;
        if every == 0 || fate.below(every) > 0 {
            return;
        }
        let revision = self.hosts[member].store().map_or(0, |store| store.revision());
        let range = draw(fate, revision);
        let in_txn = fate.named("txn").below(4) == 0;
        let compares = if in_txn { compares::draw(fate, revision) } else { Vec::new() };
        let read = FieldRead { range: range.clone(), compares: compares.clone() };
        self.field_reads.insert(number, read);
        let request = if in_txn {
            let success = vec![RequestOp { request: Some(Op::RequestRange(range)) }];
            Request::Txn(TxnRequest { compare: compares, success, ..TxnRequest::default() })
        } else {
            Request::Range(range)
        };
        let call = self.call_of_operator(request);
        self.put_call(member, CallOrigin::FieldRead(number), call);
    }

    /// Such a read was answered, right after its member has looked at its store.
    pub(super) fn judge_field_read(
        &mut self,
        member: usize,
        number: u32,
        told: Result<Response, Failure>,
    ) {
        let Some(FieldRead { range: asked, compares }) = self.field_reads.remove(&number) else {
            return;
        };
        let (found, revision) = match told {
            Ok(Response::Range(found)) => {
                let (response, revision) = (found.response(), found.revision());
                assert_eq!(found.pairs(), response.kvs.len());
                check_encoded(found, response.header, &response);
                (response, revision)
            }
            Ok(Response::Txn(found)) => {
                let (txn, revision) = (found.response(), found.revision());
                check_encoded(found, txn.header, &txn);
                self.judge_compares(member, &compares, (revision, txn.succeeded));
                let first = txn.responses.into_iter().next().and_then(|it| it.response);
                let Some(Answered::ResponseRange(found)) = first else { return };
                (found, revision)
            }
            Ok(other) => panic!("a range is answered with {other:?}"),
            // It may have been compacted since it was the present one.
            Err(Failure::Unavailable(_) | Failure::Refused(Refusal::Compacted)) => return,
            Err(Failure::Refused(Refusal::FutureRevision)) if asked.revision > 0 => return,
            Err(Failure::Refused(why)) => panic!("{asked:?} is refused: {why}"),
        };
        let at = if asked.revision > 0 { asked.revision } else { revision };
        let Some(all) = self.all_pairs(member, (&asked.key, &asked.range_end), at) else { return };
        self.counters.count(Counter::FieldReads);
        let expected = expected(&asked, all);
        let same =
            (&found.kvs, found.more, found.count) == (&expected.kvs, expected.more, expected.count);
        if !same {
            let what = format!(
                "{} answers {asked:?} with {found:?}, which should be {expected:?}",
                Name(member)
            );
            self.fail(Violation { invariant: Invariant::ReadFields, what });
        }
    }

    /// All pairs of a range at a revision, unless that is compacted.
    fn all_pairs(
        &self,
        member: usize,
        (key, range_end): (&Bytes, &Bytes),
        revision: i64,
    ) -> Option<RangeResponse> {
        let (key, range_end) = (key.clone(), range_end.clone());
        let all = RangeRequest { key, range_end, revision, ..RangeRequest::default() };
        match self.hosts[member].store()?.range(&all, None, usize::MAX) {
            Ok(Step::Done(all)) => Some(all),
            Ok(Step::More(_)) | Err(_) => None,
        }
    }

    /// A transaction has read at a revision, and says whether its compares hold.
    fn judge_compares(&mut self, member: usize, compares: &[Compare], (at, told): (i64, bool)) {
        let holds = |compare: &Compare| {
            let all = self.all_pairs(member, (&compare.key, &compare.range_end), at)?;
            Some(compares::holds(compare, &all.kvs))
        };
        let each: Option<Vec<bool>> = compares.iter().map(holds).collect();
        let expected = each.map(|each| each.into_iter().all(|holds| holds));
        if expected.is_some_and(|expected| expected != told) {
            let what = format!("{} says {told} of {compares:?} at revision {at}", Name(member));
            self.fail(Violation { invariant: Invariant::ReadFields, what });
        }
    }
}

/// A member copies the records of an answer, in parts. A client must get the message that they stand for.
fn check_encoded(
    mut found: impl InParts,
    mut header: Option<ResponseHeader>,
    response: &impl Message,
) {
    /// A few pairs.
    const PART: usize = 64;
    let (length, mut bytes) = (found.encoded_len(header), Vec::new());
    while !found.take_part(header.take(), PART, &mut bytes) {}
    assert_eq!(
        (length, bytes),
        (response.encoded_len(), response.encode_to_vec()),
        "a client reads another answer"
    );
}

fn draw(fate: Fate, newest: i64) -> RangeRequest {
    let number = |name: &str, below: u64| fate.named(name).below(below).cast_signed();
    let key = key_name(fate.named("key").below(KEYS) as u8);
    let range_end = match number("end", 6) {
        0 => Vec::new().into(),
        1 => key_name(fate.named("last").below(KEYS) as u8),
        _ => vec![0].into(),
    };
    // Mostly one bound, so that something is left.
    let bound = |name: &str| {
        let used = number(name, 6) == 0;
        if used {
            (newest - fate.named(name).named("at").below(20).cast_signed()).max(0)
        } else {
            0
        }
    };
    RangeRequest {
        key,
        range_end,
        limit: [0, 0, 1, 2, 3, 7][number("limit", 6) as usize],
        revision: if number("old", 3) == 0 { (newest - number("revision", 6)).max(0) } else { 0 },
        sort_order: number("order", 3) as i32,
        sort_target: number("target", 5) as i32,
        serializable: number("serializable", 2) == 0,
        keys_only: number("keys-only", 6) == 0,
        count_only: number("count-only", 8) == 0,
        min_mod_revision: bound("min-mod"),
        max_mod_revision: bound("max-mod"),
        min_create_revision: bound("min-create"),
        max_create_revision: bound("max-create"),
    }
}

/// What a read finds, by all pairs of its range.
pub(super) fn expected(ask: &RangeRequest, all: RangeResponse) -> RangeResponse {
    let (count, mut kvs) = (all.count, all.kvs);
    if ask.count_only {
        return RangeResponse { header: None, kvs: Vec::new(), more: false, count };
    }
    let within = |it: i64, min: i64, max: i64| it >= min && (max == 0 || it <= max);
    kvs.retain(|kv| {
        within(kv.mod_revision, ask.min_mod_revision, ask.max_mod_revision)
            && within(kv.create_revision, ask.min_create_revision, ask.max_create_revision)
    });
    let limit = usize::try_from(ask.limit).ok().filter(|limit| *limit > 0);
    let bounds = [
        ask.min_mod_revision,
        ask.max_mod_revision,
        ask.min_create_revision,
        ask.max_create_revision,
    ];
    // The exception of KV-14.
    if ask.sort_order() == SortOrder::None
        && ask.sort_target() != SortTarget::Key
        && bounds == [0; 4]
    {
        kvs.truncate(limit.map_or(usize::MAX, |limit| limit + 1));
    }
    kvs.sort_by(|one, other| {
        let order = compare(ask.sort_target(), one, other);
        if ask.sort_order() == SortOrder::Descend { order.reverse() } else { order }
    });
    let more = limit.is_some_and(|limit| kvs.len() > limit);
    kvs.truncate(limit.unwrap_or(usize::MAX));
    if ask.keys_only {
        kvs.iter_mut().for_each(|kv| kv.value.clear());
    }
    RangeResponse { header: None, kvs, more, count }
}

fn compare(target: SortTarget, one: &KeyValue, other: &KeyValue) -> Ordering {
    match target {
        SortTarget::Key => one.key.cmp(&other.key),
        SortTarget::Version => one.version.cmp(&other.version),
        SortTarget::Create => one.create_revision.cmp(&other.create_revision),
        SortTarget::Mod => one.mod_revision.cmp(&other.mod_revision),
        SortTarget::Value => one.value.cmp(&other.value),
    }
}
