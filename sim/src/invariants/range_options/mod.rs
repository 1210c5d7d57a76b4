//! Sorting, filters and limits select the right key-values of a range (KV-12 to KV-15).
//!
//! The history checkers cover plain ranges, so the expected result is computed naively from one.

pub(crate) mod compares;

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use quorate_core::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_core::api::etcdserverpb::response_op::Response as OpResponse;
use quorate_core::api::etcdserverpb::{Compare, RangeRequest, RangeResponse, ResponseHeader};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::{Failure, RequestError};
use quorate_core::router::Response;
use quorate_core::store::{RecordResponse, Step};

use crate::base::counters::Counter;
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::checker::{Check, Checker};
use crate::cluster::hooks::CallResult;
use crate::cluster::origin::CallOrigin;
use crate::cluster::{Cluster, Name};

/// The pending reads, by call number.
#[derive(Debug, Default)]
pub(crate) struct RangeOptions {
    pending: BTreeMap<u32, FieldRead>,
}

/// A pending read.
#[derive(Clone, Debug)]
pub(crate) struct FieldRead {
    range: RangeRequest,
    /// The compares, if the read is part of a transaction.
    compares: Vec<Compare>,
}

impl Checker for RangeOptions {
    fn on_range_probe(
        &mut self,
        _: &Cluster,
        _: usize,
        number: u32,
        range: &RangeRequest,
        compares: &[Compare],
    ) -> Check {
        self.pending
            .insert(number, FieldRead { range: range.clone(), compares: compares.to_vec() });
        Ok(())
    }

    /// Compares the result of a read with the expected one. The member's store has not changed
    /// since the read.
    fn on_response(
        &mut self,
        cluster: &Cluster,
        member: usize,
        origin: CallOrigin,
        actual: &CallResult,
    ) -> Check {
        let CallOrigin::FieldRead(number) = origin else { return Ok(()) };
        let Some(FieldRead { range: request, compares }) = self.pending.remove(&number) else {
            return Ok(());
        };
        let (found, revision) = match actual.clone() {
            Ok(Response::Range(found)) => {
                let (response, revision) = (found.response(), found.revision());
                assert_eq!(found.pairs(), response.kvs.len());
                check_encoded(&found, response.header, &response);
                (response, revision)
            }
            Ok(Response::Txn(found)) => {
                let (txn, revision) = (found.response(), found.revision());
                check_encoded(&found, txn.header, &txn);
                check_compares(cluster, member, &compares, (revision, txn.succeeded))?;
                let first = txn.responses.into_iter().next().and_then(|it| it.response);
                let Some(OpResponse::ResponseRange(found)) = first else { return Ok(()) };
                (found, revision)
            }
            Ok(other) => panic!("unexpected response to a range: {other:?}"),
            // Its revision may have been compacted since it was chosen.
            Err(Failure::Unavailable(_) | Failure::Refused(RequestError::Compacted)) => {
                return Ok(());
            }
            Err(Failure::Refused(RequestError::FutureRevision)) if request.revision > 0 => {
                return Ok(());
            }
            Err(Failure::Refused(RequestError::Corrupt)) if cluster.is_corrupt(member) => {
                return Ok(());
            }
            Err(Failure::Refused(error)) => panic!("{request:?} is rejected: {error}"),
        };
        let at = if request.revision > 0 { request.revision } else { revision };
        let Some(all) = all_kvs(cluster, member, (&request.key, &request.range_end), at) else {
            return Ok(());
        };
        cluster.out.tally(Counter::FieldReads, 1);
        let expected = expected(&request, all);
        let same =
            (&found.kvs, found.more, found.count) == (&expected.kvs, expected.more, expected.count);
        if !same {
            let what = format!(
                "{} responds to range {} at revision {at} with {}",
                Name(member),
                wording::brief(&request),
                wording::contrast(
                    &RangeResponse { header: None, ..found },
                    &RangeResponse { header: None, ..expected }
                )
            );
            return Violation::of(Invariant::RangeResults, what);
        }
        Ok(())
    }
}

/// Returns all key-values of a range at a revision, unless that is compacted.
fn all_kvs(
    cluster: &Cluster,
    member: usize,
    (key, range_end): (&Bytes, &Bytes),
    revision: i64,
) -> Option<RangeResponse> {
    let (key, range_end) = (key.clone(), range_end.clone());
    let all = RangeRequest { key, range_end, revision, ..RangeRequest::default() };
    match cluster.hosts[member].store()?.range(&all, None, usize::MAX) {
        Ok(Step::Done(all)) => Some(all),
        Ok(Step::More(_)) | Err(_) => None,
    }
}

/// Checks a transaction's `succeeded` flag against its compares at the revision that it read.
fn check_compares(
    cluster: &Cluster,
    member: usize,
    compares: &[Compare],
    (at, actual): (i64, bool),
) -> Check {
    let holds = |compare: &Compare| {
        let all = all_kvs(cluster, member, (&compare.key, &compare.range_end), at)?;
        Some(compares::holds(compare, &all.kvs))
    };
    let each: Option<Vec<bool>> = compares.iter().map(holds).collect();
    let expected = each.map(|each| each.into_iter().all(|holds| holds));
    if expected.is_some_and(|expected| expected != actual) {
        let what = format!(
            "{} evaluates the compares {} to {actual} at revision {at}; expected {}",
            Name(member),
            wording::brief(&compares),
            !actual
        );
        return Violation::of(Invariant::RangeResults, what);
    }
    Ok(())
}

/// Checks that encoding a response by copying its records yields the regular encoding.
fn check_encoded(
    found: &impl RecordResponse,
    header: Option<ResponseHeader>,
    response: &impl Message,
) {
    let (length, mut bytes) = (found.encoded_len(header), Vec::new());
    found.encode(header, &mut bytes);
    assert_eq!(
        (length, bytes),
        (response.encoded_len(), response.encode_to_vec()),
        "the encoded response differs"
    );
}

/// Computes the expected response to a request from all key-values of its range.
pub(crate) fn expected(request: &RangeRequest, all: RangeResponse) -> RangeResponse {
    let (count, mut kvs) = (all.count, all.kvs);
    if request.count_only {
        return RangeResponse { header: None, kvs: Vec::new(), more: false, count };
    }
    let within = |it: i64, min: i64, max: i64| it >= min && (max == 0 || it <= max);
    kvs.retain(|kv| {
        within(kv.mod_revision, request.min_mod_revision, request.max_mod_revision)
            && within(kv.create_revision, request.min_create_revision, request.max_create_revision)
    });
    let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
    kvs.sort_by(|one, other| {
        let order = compare(request.sort_target(), one, other);
        if request.sort_order() == SortOrder::Descend { order.reverse() } else { order }
    });
    let more = limit.is_some_and(|limit| kvs.len() > limit);
    kvs.truncate(limit.unwrap_or(usize::MAX));
    if request.keys_only {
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
