//! Compares responses with the replayed state.
//!
//! A range response has key-values, a count and the `more` flag. Put and delete responses have the
//! previous key-values. The response and the state are compared in key order:
//!
//! ```text
//! state      a=1    b=2    d=4
//! response   a=1    c=3           first mismatch: b is missing
//! ```
//!
//! Each operation of a transaction sees the effects of the preceding ones, so they are checked and
//! applied one at a time.

use super::index::{Change, HistoryIndex, Observation, ReadExchange, Source, Write};
use super::keys::{KeyId, Span};
use super::state_dependent;
use super::store_state::{StoreState, StoredKv};
use super::txn_keys::TxnKeyCursor;
use crate::history::{
    DeleteRangeRequest, DeleteRangeResponse, Exchange, KeyValue, Lease, PutRequest, PutResponse,
    RangeRequest, RangeResponse, Revision, TxnOperation, TxnRequest, TxnResult,
};

/// A key and its stored key-value, if it exists.
pub(super) type StoredEntry<'h> = Option<(KeyId, StoredKv<'h>)>;

/// The first difference between a response and the state.
#[derive(Clone, Copy, Debug)]
pub(super) enum Mismatch<'h> {
    /// The next key-value in the state, and the next one in the response.
    Kv(StoredEntry<'h>, Option<&'h KeyValue>),
    /// The key-value before a write, and the `as_prev_kv_mismatch` in its response.
    PrevKv(StoredEntry<'h>, Option<&'h KeyValue>),
    /// The expected and the returned `count`.
    Count(usize, i64),
    /// The expected value of `more`.
    More(bool),
    /// The expected and the returned number of deleted keys.
    Deleted(usize, i64),
    /// The expected value of a transaction's `succeeded`.
    Branch(bool),
    /// The expected and the returned header revision of an operation in a transaction.
    Header(i64, i64),
    /// A put with `ignore_value` or `ignore_lease` succeeded, but this key does not exist.
    KeyNotFound(KeyId),
    /// A write uses this lease, which does not exist.
    LeaseNotFound(Lease),
    /// A grant creates this lease, which already exists.
    LeaseExists(Lease),
    /// Removing this lease reportedly created a revision, but it had no keys.
    NothingAttached(Lease),
    /// No remaining write can have created the revision.
    NoWriter,
}

/// Checks the response to a request that changed nothing.
pub(super) fn check_observation<'h>(
    index: &HistoryIndex<'h>,
    state: &mut StoreState<'h>,
    observation: &Observation<'h>,
) -> Result<(), Mismatch<'h>> {
    match observation.exchange {
        ReadExchange::Range(request, response) => {
            check_range(index, state, observation.span, request, response)
        }
        ReadExchange::Delete(request, response) => {
            check_delete(index, state, observation.span, request, response)
        }
        ReadExchange::Txn(request, response) => {
            let response = (response.succeeded, &response.responses[..]);
            TxnCheck::new(index, state, (observation.at, observation.op), (request, response))
                .run(request, response)
        }
    }
}

/// Checks the response to an acknowledged write against the preceding state, and applies the write.
pub(super) fn check_write<'h>(
    index: &HistoryIndex<'h>,
    state: &mut StoreState<'h>,
    write: &Write<'h>,
) -> Result<(), Mismatch<'h>> {
    let Write { revision, source, change, span } = *write;
    let exchange = match source {
        Source::Operation(op) => index.operations[op].exchange().map(|exchange| (op, exchange)),
        Source::RecordedEnd(_) | Source::AssumedEnd(_) => None,
    };
    match (exchange, change) {
        (Some((_, Exchange::Put(request, response))), _) => {
            check_put(index, state, (revision, span.from), request, response)
        }
        (Some((_, Exchange::DeleteRange(request, response))), Change::Delete(_)) => {
            check_delete(index, state, span, request, response)?;
            state.apply(revision, change);
            Ok(())
        }
        (Some((op, Exchange::Txn(request, response))), _) => {
            let response = (response.succeeded, &response.responses[..]);
            TxnCheck::new(index, state, (revision - 1, op), (request, response))
                .run(request, response)
        }
        (_, Change::RemoveLease(lease)) => match state.apply(revision, change) {
            0 => Err(Mismatch::NothingAttached(lease)),
            _ => Ok(()),
        },
        // The change comes from the request, and a response always has its request's kind.
        (_, Change::Put { .. } | Change::Delete(_) | Change::Txn(_) | Change::PartialPut(_)) => {
            Ok(())
        }
    }
}

fn check_put<'h>(
    index: &HistoryIndex<'h>,
    state: &mut StoreState<'h>,
    (revision, key): (i64, KeyId),
    request: &'h PutRequest,
    response: &'h PutResponse,
) -> Result<(), Mismatch<'h>> {
    let stored = state.get(key);
    let shown = stored.filter(|_| request.prev_kv).map(|kv| (key, kv));
    check_kv(index, shown, response.prev_kv.as_ref(), false).map_err(as_prev_kv_mismatch)?;
    let change =
        state_dependent::resolve_put(key, stored, request).ok_or(Mismatch::KeyNotFound(key))?;
    state.apply(revision, change);
    Ok(())
}

/// A transaction's `succeeded` flag and the responses to its operations.
type TxnResults<'h> = (bool, &'h [TxnResult]);

/// Checks a transaction while applying it.
struct TxnCheck<'c, 'h> {
    index: &'c HistoryIndex<'h>,
    state: &'c mut StoreState<'h>,
    /// The revision before the transaction.
    base: i64,
    cursor: TxnKeyCursor<'c>,
    /// The number of correct branch choices that remain before a wrong one, or `None` if all are
    /// correct.
    correct_branches: Option<usize>,
    wrote: bool,
}

impl<'c, 'h> TxnCheck<'c, 'h> {
    fn new(
        index: &'c HistoryIndex<'h>,
        state: &'c mut StoreState<'h>,
        (base, op): (i64, usize),
        (request, response): (&'h TxnRequest, TxnResults<'h>),
    ) -> Self {
        let mut correct_branches = 0;
        let all = branches_match(
            state,
            &mut index.txn_keys.cursor(op),
            request,
            response,
            &mut correct_branches,
        );
        let (cursor, correct_branches) =
            (index.txn_keys.cursor(op), (!all).then_some(correct_branches));
        Self { index, state, base, cursor, correct_branches, wrote: false }
    }

    fn run(
        &mut self,
        request: &'h TxnRequest,
        (succeeded, response): TxnResults<'h>,
    ) -> Result<(), Mismatch<'h>> {
        self.cursor.skip_compares(&request.compare);
        if self.correct_branches == Some(0) {
            return Err(Mismatch::Branch(!succeeded));
        }
        self.correct_branches = self.correct_branches.map(|correct_branches| correct_branches - 1);
        // The index has verified that the response has the same shape as the request.
        request
            .branch(succeeded)
            .iter()
            .zip(response)
            .try_for_each(|(request, response)| self.run_operation(request, response))
    }

    fn run_operation(
        &mut self,
        request: &'h TxnOperation,
        response: &'h TxnResult,
    ) -> Result<(), Mismatch<'h>> {
        if let (TxnOperation::Txn(request), TxnResult::Txn(response)) = (request, response) {
            return self.run(request, (response.succeeded, &response.responses));
        }
        let span = self.cursor.next_span();
        let header = match (request, response) {
            (TxnOperation::Put(request), TxnResult::Put(response)) => {
                assert!(span.is_one(), "the key of an acknowledged put has an ID");
                check_put(self.index, self.state, (self.base + 1, span.from), request, response)?;
                self.wrote = true;
                response.revision
            }
            (TxnOperation::Range(request), TxnResult::Range(response)) => {
                // A range at an old revision is checked as a separate observation.
                if request.revision.is_none() {
                    check_range(self.index, self.state, span, request, response)?;
                }
                response.revision
            }
            (TxnOperation::DeleteRange(request), TxnResult::DeleteRange(response)) => {
                check_delete(self.index, self.state, span, request, response)?;
                if response.deleted > 0 {
                    self.state.apply(self.base + 1, Change::Delete(span));
                    self.wrote = true;
                }
                response.revision
            }
            // The index has verified that the response has the same shape as the request.
            (
                TxnOperation::Put(_)
                | TxnOperation::Range(_)
                | TxnOperation::DeleteRange(_)
                | TxnOperation::Txn(_),
                _,
            ) => return Ok(()),
        };
        let expected = self.base + i64::from(self.wrote);
        if header == Revision(expected) {
            Ok(())
        } else {
            Err(Mismatch::Header(expected, header.0))
        }
    }
}

/// Whether the compares select the branches that the response reports. Counts the correct choices
/// before the first wrong one.
fn branches_match(
    state: &StoreState<'_>,
    cursor: &mut TxnKeyCursor<'_>,
    request: &TxnRequest,
    (succeeded, response): TxnResults<'_>,
    correct_branches: &mut usize,
) -> bool {
    let mut holds = true;
    for compare in &request.compare {
        let keys = cursor.next_span();
        holds = holds && state_dependent::compare_holds(state, compare, keys);
    }
    if holds != succeeded {
        return false;
    }
    *correct_branches += 1;
    request.branch(succeeded).iter().zip(response).all(|(request, response)| {
        if let (TxnOperation::Txn(request), TxnResult::Txn(response)) = (request, response) {
            return branches_match(
                state,
                cursor,
                request,
                (response.succeeded, &response.responses),
                correct_branches,
            );
        }
        cursor.next_span();
        true
    })
}

fn check_range<'h>(
    index: &HistoryIndex<'h>,
    state: &StoreState<'h>,
    span: Span,
    request: &RangeRequest,
    response: &'h RangeResponse,
) -> Result<(), Mismatch<'h>> {
    let count = state.count(span);
    let max = request.limit.and_then(|limit| usize::try_from(limit.get()).ok());
    let max = max.unwrap_or(usize::MAX);
    let more = if request.count_only {
        check_kvs(index, std::iter::empty(), &response.kvs, request.keys_only)?;
        false
    } else if request.is_filtered() {
        let matching = state
            .list(span)
            .filter(|(_, kv)| request.admits(Revision(kv.created), Revision(kv.modified)));
        let matching: Vec<_> = matching.collect();
        let shown = matching.len().min(max);
        check_kvs(index, matching[..shown].iter().copied(), &response.kvs, request.keys_only)?;
        shown < matching.len()
    } else {
        check_kvs(index, state.list(span).take(count.min(max)), &response.kvs, request.keys_only)?;
        max < count
    };
    if i64::try_from(count) != Ok(response.count) {
        return Err(Mismatch::Count(count, response.count));
    }
    if more == response.more { Ok(()) } else { Err(Mismatch::More(more)) }
}

fn check_delete<'h>(
    index: &HistoryIndex<'h>,
    state: &StoreState<'h>,
    span: Span,
    request: &DeleteRangeRequest,
    response: &'h DeleteRangeResponse,
) -> Result<(), Mismatch<'h>> {
    let count = state.count(span);
    if i64::try_from(count) != Ok(response.deleted) {
        return Err(Mismatch::Deleted(count, response.deleted));
    }
    let listed = if request.prev_kv { count } else { 0 };
    check_kvs(index, state.list(span).take(listed), &response.prev_kvs, false)
        .map_err(as_prev_kv_mismatch)
}

fn check_kvs<'h>(
    index: &HistoryIndex<'h>,
    stored: impl Iterator<Item = (KeyId, StoredKv<'h>)>,
    response: &'h [KeyValue],
    keys_only: bool,
) -> Result<(), Mismatch<'h>> {
    let mut response = response.iter();
    for stored in stored {
        check_kv(index, Some(stored), response.next(), keys_only)?;
    }
    check_kv(index, None, response.next(), keys_only)
}

fn check_kv<'h>(
    index: &HistoryIndex<'h>,
    stored: StoredEntry<'h>,
    response: Option<&'h KeyValue>,
    keys_only: bool,
) -> Result<(), Mismatch<'h>> {
    let (Some((key, kv)), Some(returned)) = (stored, response) else {
        return if stored.is_none() && response.is_none() {
            Ok(())
        } else {
            Err(Mismatch::Kv(stored, response))
        };
    };
    match index.keys.bytes(key).cmp(&returned.key) {
        std::cmp::Ordering::Less => Err(Mismatch::Kv(stored, None)),
        std::cmp::Ordering::Greater => Err(Mismatch::Kv(None, response)),
        std::cmp::Ordering::Equal if kv_matches(returned, &kv, keys_only) => Ok(()),
        std::cmp::Ordering::Equal => Err(Mismatch::Kv(stored, response)),
    }
}

fn kv_matches(returned: &KeyValue, kv: &StoredKv<'_>, keys_only: bool) -> bool {
    let value = if keys_only { returned.value.is_empty() } else { returned.value == *kv.value };
    value
        && returned.mod_revision.0 == kv.modified
        && returned.create_revision.0 == kv.created
        && returned.version == kv.version
        && returned.lease == kv.lease
}

fn as_prev_kv_mismatch(mismatch: Mismatch<'_>) -> Mismatch<'_> {
    match mismatch {
        Mismatch::Kv(stored, response) => Mismatch::PrevKv(stored, response),
        Mismatch::PrevKv(..)
        | Mismatch::Count(..)
        | Mismatch::More(_)
        | Mismatch::Deleted(..)
        | Mismatch::Branch(_)
        | Mismatch::Header(..)
        | Mismatch::KeyNotFound(_)
        | Mismatch::LeaseNotFound(_)
        | Mismatch::LeaseExists(_)
        | Mismatch::NothingAttached(_)
        | Mismatch::NoWriter => mismatch,
    }
}
