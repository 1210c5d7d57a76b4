//! Turns a mismatch between a response and the state into a specific diagnosis.
//!
//! The history and the state's undo log show whether the value was ever written, whether that write
//! was rejected, which acknowledged write is missing, and whether the response mixes revisions.
//! This is off the hot path, so it may be slow.

use super::super::{ContentFault, Flaw, OrderFault, Rejection, Witness};
use super::answers::{Held, Mismatch};
use super::gaps::{SeenPair, each_shown};
use super::index::{By, HistoryIndex};
use super::store_state::StoreState;
use crate::history::{
    ByteString, KeyValue, Lease, Operation, Outcome, RangeRequest, Request, Response, Revision,
};

/// The response that did not match, and the revision whose state it should show.
pub(super) struct MismatchContext<'c, 'h> {
    pub(super) index: &'c HistoryIndex<'h>,
    pub(super) state: &'c StoreState<'h>,
    pub(super) by: By,
    pub(super) at: i64,
    /// The writes that currently fill the gaps, by revision.
    pub(super) placed: &'c [(i64, By)],
}

/// Reports a revision that no write can have created.
pub(super) fn no_writer(
    index: &HistoryIndex<'_>,
    revision: i64,
    seen_pair: Option<SeenPair<'_>>,
) -> Box<Rejection> {
    if let Some(SeenPair { op, pair, .. }) = seen_pair
        && let Some(flaw) = origin(index, op, pair)
    {
        let op = index.witness(By::Operation(op));
        return ContentFault { op, at: Revision(revision), flaw }.into();
    }
    let seen = index.roles.iter().filter_map(|role| role.revision());
    let lowest = seen.filter(|seen| *seen >= revision).min();
    let showing = index.roles.iter().zip(index.operations);
    let showing = showing.filter(|(role, _)| lowest.is_some() && role.revision() == lowest);
    let first = showing.map(|(_, operation)| operation).min_by_key(|showing| showing.returned());
    let told = || index.lease_ends.iter().find(|end| end.revision >= Some(Revision(revision)));
    let witness = first.map(Witness::from).or_else(|| told().map(Witness::from));
    let witness = witness.expect("gaps end at the newest revision in a response");
    OrderFault::NobodyWrote(Revision(revision), witness).into()
}

/// Diagnoses a key-value that was never put, or only by a rejected request.
fn origin(index: &HistoryIndex<'_>, op: usize, pair: &KeyValue) -> Option<Flaw> {
    let mut keys_only = false;
    each_shown(&index.operations[op], &mut |_, only| keys_only |= only);
    let wrote = |operation: &&Operation| {
        operation.request.puts().any(|put| {
            let value = keys_only || put.ignore_value || put.value == pair.value;
            put.key == pair.key && value
        })
    };
    // Fast path, because the search may hit many mismatches. The writer is usually the acknowledged
    // write at that revision, or an indeterminate one.
    let answered = index.writes.binary_search_by_key(&pair.mod_revision.0, |write| write.revision);
    let answered = answered.ok().and_then(|at| match index.writes[at].by {
        By::Operation(op) => Some(op),
        By::RecordedEnd(_) | By::AssumedEnd(_) => None,
    });
    let mut likely =
        answered.into_iter().chain(index.unanswered_writes.iter().map(|unanswered| unanswered.op));
    if likely.any(|op| wrote(&&index.operations[op])) {
        return None;
    }
    let mut refused = None;
    for operation in index.operations.iter().filter(wrote) {
        match operation.outcome {
            Outcome::Ok { .. } | Outcome::Unknown { .. } => return None,
            Outcome::Refused { .. } => refused = Some(operation),
        }
    }
    Some(match refused {
        Some(operation) => Flaw::RefusedWriteSeen(pair.clone(), Witness::from(operation)),
        None => Flaw::NeverWritten(pair.clone()),
    })
}

impl MismatchContext<'_, '_> {
    /// Converts a mismatch into a violation report.
    pub(super) fn rejection(&self, mismatch: Mismatch<'_>) -> Box<Rejection> {
        let flaw = match mismatch {
            Mismatch::Pair(held, seen) => self.pair(held, seen),
            Mismatch::PrevKv(held, seen) => Flaw::WrongPrevKv(self.report(held), seen.cloned()),
            Mismatch::Count(count, told) => Flaw::WrongCount(int(count), told),
            Mismatch::More(more) => Flaw::WrongMore(more),
            Mismatch::Deleted(count, told) => Flaw::WrongDeleted(int(count), told),
            Mismatch::Branch(holds) => Flaw::WrongBranch(holds),
            Mismatch::Header(expected, told) => {
                Flaw::WrongHeader(Revision(expected), Revision(told))
            }
            Mismatch::NothingKept(key) => Flaw::NothingKept(self.index.keys.bytes(key).into()),
            Mismatch::Dead(lease) => Flaw::DeadLease(lease),
            Mismatch::Alive(lease) => Flaw::AliveLease(lease),
            Mismatch::NothingAttached(lease) => Flaw::KeysOfLease(lease, self.attached(lease)),
            Mismatch::NoWriter => return no_writer(self.index, self.at, None),
        };
        ContentFault { op: self.index.witness(self.by), at: Revision(self.at), flaw }.into()
    }

    fn operation(&self) -> Option<&Operation> {
        match self.by {
            By::Operation(op) => Some(&self.index.operations[op]),
            By::RecordedEnd(_) | By::AssumedEnd(_) => None,
        }
    }

    fn attached(&self, lease: Lease) -> Vec<ByteString> {
        let keys = self.state.attached(lease).into_iter().flatten();
        keys.map(|key| self.index.keys.bytes(*key).into()).collect()
    }

    /// Returns the key-values in the response, if the operation is a range request.
    fn told(&self) -> &[KeyValue] {
        match self.operation().and_then(Operation::response) {
            Some(Response::Range(range)) => &range.kvs,
            Some(
                Response::Put(_)
                | Response::DeleteRange(_)
                | Response::Txn(_)
                | Response::Compact(_)
                | Response::LeaseGrant(_)
                | Response::LeaseRevoke(_)
                | Response::LeaseKeepAlive(_)
                | Response::LeaseTimeToLive(_)
                | Response::LeaseLeases(_),
            )
            | None => &[],
        }
    }

    fn report(&self, held: Held<'_>) -> Option<KeyValue> {
        held.map(|(key, pair)| pair.report(self.index.keys.bytes(key)))
    }

    /// Returns the most specific diagnosis for a wrong key-value in a range response.
    fn pair(&self, held: Held<'_>, seen: Option<&KeyValue>) -> Flaw {
        self.list()
            .or_else(|| self.origin(seen?))
            .or_else(|| self.mixed())
            .or_else(|| seen.filter(|seen| seen.mod_revision.0 > self.at).cloned().map(newer))
            .or_else(|| self.lost(held, seen))
            .or_else(|| wrong_number(held, seen?))
            .unwrap_or_else(|| Flaw::WrongPair(self.report(held), seen.cloned()))
    }

    fn origin(&self, seen: &KeyValue) -> Option<Flaw> {
        match self.by {
            By::Operation(op) => origin(self.index, op, seen),
            By::RecordedEnd(_) | By::AssumedEnd(_) => None,
        }
    }

    /// Detects a result that is invalid in any state: too long, outside the range, or unsorted.
    fn list(&self) -> Option<Flaw> {
        let Request::Range(asked) = &self.operation()?.request else { return None };
        let pairs = self.told();
        let most = most(asked);
        if pairs.len() as u64 > most {
            return Some(Flaw::TooManyPairs(pairs.len(), most));
        }
        let keys = asked.keys();
        if let Some(pair) = pairs.iter().find(|pair| !keys.contains(&pair.key)) {
            return Some(Flaw::OutsideRange(pair.clone()));
        }
        let disordered = pairs.windows(2).find(|two| two[1].key <= two[0].key);
        disordered.map(|two| Flaw::OutOfOrder(two[1].clone()))
    }

    /// Detects two key-values in the response that never existed at the same revision.
    fn mixed(&self) -> Option<Flaw> {
        let pairs = self.told();
        let newer = pairs.iter().max_by_key(|pair| pair.mod_revision)?;
        pairs.iter().find_map(|older| {
            let key = self.index.keys.number(&older.key)?;
            let replaced = self.state.changed_after(key, older.mod_revision.0)?;
            (replaced <= newer.mod_revision.0 && older.key != newer.key).then(|| {
                let (older, newer) = (older.clone(), newer.clone());
                Flaw::MixedRevisions { older, replaced: Revision(replaced), newer }
            })
        })
    }

    /// Detects a put or delete that the response should reflect, but does not.
    fn lost(&self, held: Held<'_>, seen: Option<&KeyValue>) -> Option<Flaw> {
        let revision = match (held, seen) {
            (Some((_, pair)), None) => pair.modified,
            (Some((_, pair)), Some(seen)) if seen.mod_revision.0 < pair.modified => pair.modified,
            (None, Some(seen)) => {
                let key = self.index.keys.number(&seen.key)?;
                self.state.changed_after(key, seen.mod_revision.0)?
            }
            (Some(_) | None, _) => return None,
        };
        Some(Flaw::LostWrite(self.writer(revision)?, seen.cloned()))
    }

    fn writer(&self, revision: i64) -> Option<Witness> {
        let writes = &self.index.writes;
        let answered = writes.binary_search_by_key(&revision, |write| write.revision).ok();
        let placed = self.placed.binary_search_by_key(&revision, |(revision, _)| *revision).ok();
        let by = answered.map(|at| writes[at].by).or(placed.map(|at| self.placed[at].1))?;
        Some(Witness { revision: Some(Revision(revision)), ..self.index.witness(by) })
    }
}

/// Detects a wrong version or create revision in a key-value with the right mod revision.
fn wrong_number(held: Held<'_>, seen: &KeyValue) -> Option<Flaw> {
    let (_, pair) = held.filter(|(_, pair)| pair.modified == seen.mod_revision.0)?;
    if seen.version != pair.version {
        return Some(Flaw::WrongAlgebra("version", pair.version, seen.clone()));
    }
    (seen.create_revision.0 != pair.created)
        .then(|| Flaw::WrongAlgebra("create revision", pair.created, seen.clone()))
}

fn newer(pair: KeyValue) -> Flaw {
    Flaw::NewerThanRevision(pair)
}

/// Returns the maximum number of key-values that a range response may contain.
fn most(asked: &RangeRequest) -> u64 {
    if asked.count_only { 0 } else { asked.limit.map_or(u64::MAX, std::num::NonZeroU64::get) }
}

fn int(size: usize) -> i64 {
    i64::try_from(size).unwrap_or(i64::MAX)
}
