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

use super::index::{Answer, By, Change, HistoryIndex, Observation, Write};
use super::keys::{KeyId, Span};
use super::state_dependent;
use super::store_state::{Pair, StoreState};
use super::txn_keys::TxnKeyCursor;
use crate::history::{
    DeleteRangeRequest, DeleteRangeResponse, Exchange, KeyValue, Lease, PutRequest, PutResponse,
    RangeRequest, RangeResponse, Revision, TxnOperation, TxnRequest, TxnResult,
};

/// A key and its stored key-value, if it exists.
pub(super) type Held<'h> = Option<(KeyId, Pair<'h>)>;

/// The first difference between a response and the state.
#[derive(Clone, Copy, Debug)]
pub(super) enum Mismatch<'h> {
    /// The next key-value in the state, and the next one in the response.
    Pair(Held<'h>, Option<&'h KeyValue>),
    /// The key-value before a write, and the `prev_kv` in its response.
    PrevKv(Held<'h>, Option<&'h KeyValue>),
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
    NothingKept(KeyId),
    /// A write uses this lease, which does not exist.
    Dead(Lease),
    /// A grant creates this lease, which already exists.
    Alive(Lease),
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
    match observation.answer {
        Answer::Range(asked, told) => range(index, state, observation.span, asked, told),
        Answer::Delete(asked, told) => delete(index, state, observation.span, asked, told),
        Answer::Txn(asked, told) => {
            let told = (told.succeeded, &told.responses[..]);
            Txn::new(index, state, (observation.at, observation.op), (asked, told)).run(asked, told)
        }
    }
}

/// Checks the response to an acknowledged write against the preceding state, and applies the write.
pub(super) fn check_write<'h>(
    index: &HistoryIndex<'h>,
    state: &mut StoreState<'h>,
    write: &Write<'h>,
) -> Result<(), Mismatch<'h>> {
    let Write { revision, by, change, span } = *write;
    let exchange = match by {
        By::Operation(op) => index.operations[op].exchange().map(|exchange| (op, exchange)),
        By::RecordedEnd(_) | By::AssumedEnd(_) => None,
    };
    match (exchange, change) {
        (Some((_, Exchange::Put(asked, told))), _) => {
            put(index, state, (revision, span.from), asked, told)
        }
        (Some((_, Exchange::DeleteRange(asked, told))), Change::Delete(_)) => {
            delete(index, state, span, asked, told)?;
            state.apply(revision, change);
            Ok(())
        }
        (Some((op, Exchange::Txn(asked, told))), _) => {
            let told = (told.succeeded, &told.responses[..]);
            Txn::new(index, state, (revision - 1, op), (asked, told)).run(asked, told)
        }
        (_, Change::End(lease)) => match state.apply(revision, change) {
            0 => Err(Mismatch::NothingAttached(lease)),
            _ => Ok(()),
        },
        // The change comes from the request, and a response always has its request's kind.
        (_, Change::Put { .. } | Change::Delete(_) | Change::Txn(_) | Change::KeepingPut(_)) => {
            Ok(())
        }
    }
}

fn put<'h>(
    index: &HistoryIndex<'h>,
    state: &mut StoreState<'h>,
    (revision, key): (i64, KeyId),
    asked: &'h PutRequest,
    told: &'h PutResponse,
) -> Result<(), Mismatch<'h>> {
    let held = state.get(key);
    let shown = held.filter(|_| asked.prev_kv).map(|pair| (key, pair));
    same(index, shown, told.prev_kv.as_ref(), false).map_err(prev_kv)?;
    let change =
        state_dependent::resolve_put(key, held, asked).ok_or(Mismatch::NothingKept(key))?;
    state.apply(revision, change);
    Ok(())
}

/// A transaction's `succeeded` flag and the responses to its operations.
type TxnAnswer<'h> = (bool, &'h [TxnResult]);

/// Checks a transaction while applying it.
struct Txn<'c, 'h> {
    index: &'c HistoryIndex<'h>,
    state: &'c mut StoreState<'h>,
    /// The revision before the transaction.
    base: i64,
    cursor: TxnKeyCursor<'c>,
    /// The number of correct branch choices that remain before a wrong one, or `None` if all are
    /// correct.
    right: Option<usize>,
    wrote: bool,
}

impl<'c, 'h> Txn<'c, 'h> {
    fn new(
        index: &'c HistoryIndex<'h>,
        state: &'c mut StoreState<'h>,
        (base, op): (i64, usize),
        (asked, told): (&'h TxnRequest, TxnAnswer<'h>),
    ) -> Self {
        let mut right = 0;
        let all = follows(state, &mut index.txn_keys.of(op), asked, told, &mut right);
        let (cursor, right) = (index.txn_keys.of(op), (!all).then_some(right));
        Self { index, state, base, cursor, right, wrote: false }
    }

    fn run(
        &mut self,
        asked: &'h TxnRequest,
        (succeeded, told): TxnAnswer<'h>,
    ) -> Result<(), Mismatch<'h>> {
        self.cursor.skip_compares(&asked.compare);
        if self.right == Some(0) {
            return Err(Mismatch::Branch(!succeeded));
        }
        self.right = self.right.map(|right| right - 1);
        // The index has verified that the response has the same shape as the request.
        asked.branch(succeeded).iter().zip(told).try_for_each(|(asked, told)| self.one(asked, told))
    }

    fn one(&mut self, asked: &'h TxnOperation, told: &'h TxnResult) -> Result<(), Mismatch<'h>> {
        if let (TxnOperation::Txn(asked), TxnResult::Txn(told)) = (asked, told) {
            return self.run(asked, (told.succeeded, &told.responses));
        }
        let span = self.cursor.next_span();
        let header = match (asked, told) {
            (TxnOperation::Put(asked), TxnResult::Put(told)) => {
                assert!(span.is_one(), "the key of an acknowledged put has an ID");
                put(self.index, self.state, (self.base + 1, span.from), asked, told)?;
                self.wrote = true;
                told.revision
            }
            (TxnOperation::Range(asked), TxnResult::Range(told)) => {
                // A range at an old revision is checked as a separate observation.
                if asked.revision.is_none() {
                    range(self.index, self.state, span, asked, told)?;
                }
                told.revision
            }
            (TxnOperation::DeleteRange(asked), TxnResult::DeleteRange(told)) => {
                delete(self.index, self.state, span, asked, told)?;
                if told.deleted > 0 {
                    self.state.apply(self.base + 1, Change::Delete(span));
                    self.wrote = true;
                }
                told.revision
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
fn follows(
    state: &StoreState<'_>,
    cursor: &mut TxnKeyCursor<'_>,
    asked: &TxnRequest,
    (succeeded, told): TxnAnswer<'_>,
    right: &mut usize,
) -> bool {
    let mut holds = true;
    for compare in &asked.compare {
        let keys = cursor.next_span();
        holds = holds && state_dependent::compare_holds(state, compare, keys);
    }
    if holds != succeeded {
        return false;
    }
    *right += 1;
    asked.branch(succeeded).iter().zip(told).all(|(asked, told)| {
        if let (TxnOperation::Txn(asked), TxnResult::Txn(told)) = (asked, told) {
            return follows(state, cursor, asked, (told.succeeded, &told.responses), right);
        }
        cursor.next_span();
        true
    })
}

fn range<'h>(
    index: &HistoryIndex<'h>,
    state: &StoreState<'h>,
    span: Span,
    asked: &RangeRequest,
    told: &'h RangeResponse,
) -> Result<(), Mismatch<'h>> {
    let count = state.count(span);
    let most = asked.limit.and_then(|limit| usize::try_from(limit.get()).ok());
    let most = most.unwrap_or(usize::MAX);
    let more = if asked.count_only {
        list(index, std::iter::empty(), &told.kvs, asked.keys_only)?;
        false
    } else if asked.is_filtered() {
        let admitted = state
            .list(span)
            .filter(|(_, pair)| asked.admits(Revision(pair.created), Revision(pair.modified)));
        let admitted: Vec<_> = admitted.collect();
        let shown = admitted.len().min(most);
        list(index, admitted[..shown].iter().copied(), &told.kvs, asked.keys_only)?;
        shown < admitted.len()
    } else {
        list(index, state.list(span).take(count.min(most)), &told.kvs, asked.keys_only)?;
        most < count
    };
    if i64::try_from(count) != Ok(told.count) {
        return Err(Mismatch::Count(count, told.count));
    }
    if more == told.more { Ok(()) } else { Err(Mismatch::More(more)) }
}

fn delete<'h>(
    index: &HistoryIndex<'h>,
    state: &StoreState<'h>,
    span: Span,
    asked: &DeleteRangeRequest,
    told: &'h DeleteRangeResponse,
) -> Result<(), Mismatch<'h>> {
    let count = state.count(span);
    if i64::try_from(count) != Ok(told.deleted) {
        return Err(Mismatch::Deleted(count, told.deleted));
    }
    let listed = if asked.prev_kv { count } else { 0 };
    list(index, state.list(span).take(listed), &told.prev_kvs, false).map_err(prev_kv)
}

fn list<'h>(
    index: &HistoryIndex<'h>,
    held: impl Iterator<Item = (KeyId, Pair<'h>)>,
    told: &'h [KeyValue],
    keys_only: bool,
) -> Result<(), Mismatch<'h>> {
    let mut told = told.iter();
    for held in held {
        same(index, Some(held), told.next(), keys_only)?;
    }
    same(index, None, told.next(), keys_only)
}

fn same<'h>(
    index: &HistoryIndex<'h>,
    held: Held<'h>,
    told: Option<&'h KeyValue>,
    keys_only: bool,
) -> Result<(), Mismatch<'h>> {
    let (Some((key, pair)), Some(seen)) = (held, told) else {
        return if held.is_none() && told.is_none() {
            Ok(())
        } else {
            Err(Mismatch::Pair(held, told))
        };
    };
    match index.keys.bytes(key).cmp(&seen.key) {
        std::cmp::Ordering::Less => Err(Mismatch::Pair(held, None)),
        std::cmp::Ordering::Greater => Err(Mismatch::Pair(None, told)),
        std::cmp::Ordering::Equal if shows(seen, &pair, keys_only) => Ok(()),
        std::cmp::Ordering::Equal => Err(Mismatch::Pair(held, told)),
    }
}

fn shows(seen: &KeyValue, pair: &Pair<'_>, keys_only: bool) -> bool {
    let value = if keys_only { seen.value.is_empty() } else { seen.value == *pair.value };
    value
        && seen.mod_revision.0 == pair.modified
        && seen.create_revision.0 == pair.created
        && seen.version == pair.version
        && seen.lease == pair.lease
}

fn prev_kv(mismatch: Mismatch<'_>) -> Mismatch<'_> {
    match mismatch {
        Mismatch::Pair(held, told) => Mismatch::PrevKv(held, told),
        Mismatch::PrevKv(..)
        | Mismatch::Count(..)
        | Mismatch::More(_)
        | Mismatch::Deleted(..)
        | Mismatch::Branch(_)
        | Mismatch::Header(..)
        | Mismatch::NothingKept(_)
        | Mismatch::Dead(_)
        | Mismatch::Alive(_)
        | Mismatch::NothingAttached(_)
        | Mismatch::NoWriter => mismatch,
    }
}
