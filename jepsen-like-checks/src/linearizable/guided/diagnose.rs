//! Turns a mismatch between a response and the state into a specific diagnosis.
//!
//! The history and the state's undo log show whether the value was ever written, whether that write
//! was rejected, which acknowledged write is missing, and whether the response mixes revisions.
//! This is off the hot path, so it may be slow.

use super::super::{ContentFault, Fault, Flaw, OrderFault, Witness};
use super::gaps::{ObservedKv, for_each_kv};
use super::index::{HistoryIndex, Source};
use super::responses::{Mismatch, StoredEntry};
use super::store_state::StoreState;
use crate::history::{
    ByteString, KeyValue, Lease, Operation, Outcome, RangeRequest, Request, Response, Revision,
};

/// The response that did not match, and the revision whose state it should show.
pub(super) struct MismatchContext<'c, 'h> {
    pub(super) index: &'c HistoryIndex<'h>,
    pub(super) state: &'c StoreState<'h>,
    pub(super) source: Source,
    pub(super) at: i64,
    /// The writes that currently fill the gaps, by revision.
    pub(super) placed: &'c [(i64, Source)],
}

/// Reports a revision that no write can have created.
pub(super) fn no_writer(
    index: &HistoryIndex<'_>,
    revision: i64,
    observed: Option<ObservedKv<'_>>,
) -> Box<Fault> {
    if let Some(ObservedKv { op, kv, .. }) = observed
        && let Some(flaw) = check_origin(index, op, kv)
    {
        let op = index.witness(Source::Operation(op));
        return ContentFault { op, at: Revision(revision), flaw }.into();
    }
    let seen = index.roles.iter().filter_map(|role| role.revision());
    let lowest = seen.filter(|seen| *seen >= revision).min();
    let observers = index.roles.iter().zip(index.operations);
    let observers = observers.filter(|(role, _)| lowest.is_some() && role.revision() == lowest);
    let first =
        observers.map(|(_, operation)| operation).min_by_key(|observers| observers.returned());
    let reported = || index.lease_ends.iter().find(|end| end.revision >= Some(Revision(revision)));
    let witness = first.map(Witness::from).or_else(|| reported().map(Witness::from));
    let witness = witness.expect("gaps end at the newest revision in a response");
    OrderFault::NobodyWrote(Revision(revision), witness).into()
}

/// Diagnoses a key-value that was never put, or only by a rejected request.
fn check_origin(index: &HistoryIndex<'_>, op: usize, kv: &KeyValue) -> Option<Flaw> {
    let mut keys_only = false;
    for_each_kv(&index.operations[op], &mut |_, only| keys_only |= only);
    let wrote = |operation: &&Operation| {
        operation.request.puts().any(|put| {
            let value = keys_only || put.ignore_value || put.value == kv.value;
            put.key == kv.key && value
        })
    };
    // Fast path, because the search may hit many mismatches. The writer is usually the acknowledged
    // write at that revision, or an indeterminate one.
    let acknowledged =
        index.writes.binary_search_by_key(&kv.mod_revision.0, |write| write.revision);
    let acknowledged = acknowledged.ok().and_then(|at| match index.writes[at].source {
        Source::Operation(op) => Some(op),
        Source::RecordedEnd(_) | Source::AssumedEnd(_) => None,
    });
    let mut likely = acknowledged
        .into_iter()
        .chain(index.indeterminate_writes.iter().map(|unanswered| unanswered.op));
    if likely.any(|op| wrote(&&index.operations[op])) {
        return None;
    }
    let mut rejected = None;
    for operation in index.operations.iter().filter(wrote) {
        match operation.outcome {
            Outcome::Ok { .. } | Outcome::Unknown { .. } => return None,
            Outcome::Rejected { .. } => rejected = Some(operation),
        }
    }
    Some(match rejected {
        Some(operation) => Flaw::RejectedWriteSeen(kv.clone(), Witness::from(operation)),
        None => Flaw::NeverWritten(kv.clone()),
    })
}

impl MismatchContext<'_, '_> {
    /// Converts a mismatch into a violation report.
    pub(super) fn fault(&self, mismatch: Mismatch<'_>) -> Box<Fault> {
        let flaw = match mismatch {
            Mismatch::Kv(stored, seen) => self.diagnose_kv(stored, seen),
            Mismatch::PrevKv(stored, seen) => Flaw::WrongPrevKv(self.report(stored), seen.cloned()),
            Mismatch::Count(count, reported) => Flaw::WrongCount(int(count), reported),
            Mismatch::More(more) => Flaw::WrongMore(more),
            Mismatch::Deleted(count, reported) => Flaw::WrongDeleted(int(count), reported),
            Mismatch::Branch(holds) => Flaw::WrongBranch(holds),
            Mismatch::Header(expected, reported) => {
                Flaw::WrongHeader(Revision(expected), Revision(reported))
            }
            Mismatch::KeyNotFound(key) => Flaw::NothingKept(self.index.keys.bytes(key).into()),
            Mismatch::LeaseNotFound(lease) => Flaw::DeadLease(lease),
            Mismatch::LeaseExists(lease) => Flaw::AliveLease(lease),
            Mismatch::NothingAttached(lease) => Flaw::KeysOfLease(lease, self.attached(lease)),
            Mismatch::NoWriter => return no_writer(self.index, self.at, None),
        };
        ContentFault { op: self.index.witness(self.source), at: Revision(self.at), flaw }.into()
    }

    fn operation(&self) -> Option<&Operation> {
        match self.source {
            Source::Operation(op) => Some(&self.index.operations[op]),
            Source::RecordedEnd(_) | Source::AssumedEnd(_) => None,
        }
    }

    fn attached(&self, lease: Lease) -> Vec<ByteString> {
        let keys = self.state.attached(lease).into_iter().flatten();
        keys.map(|key| self.index.keys.bytes(*key).into()).collect()
    }

    /// Returns the key-values in the response, if the operation is a range request.
    fn returned_kvs(&self) -> &[KeyValue] {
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

    fn report(&self, stored: StoredEntry<'_>) -> Option<KeyValue> {
        stored.map(|(key, kv)| kv.to_key_value(self.index.keys.bytes(key)))
    }

    /// Returns the most specific diagnosis for a wrong key-value in a range response.
    fn diagnose_kv(&self, stored: StoredEntry<'_>, seen: Option<&KeyValue>) -> Flaw {
        self.invalid_list()
            .or_else(|| self.check_origin(seen?))
            .or_else(|| self.mixed_revisions())
            .or_else(|| seen.filter(|seen| seen.mod_revision.0 > self.at).cloned().map(newer))
            .or_else(|| self.lost_write(stored, seen))
            .or_else(|| wrong_metadata(stored, seen?))
            .unwrap_or_else(|| Flaw::WrongPair(self.report(stored), seen.cloned()))
    }

    fn check_origin(&self, seen: &KeyValue) -> Option<Flaw> {
        match self.source {
            Source::Operation(op) => check_origin(self.index, op, seen),
            Source::RecordedEnd(_) | Source::AssumedEnd(_) => None,
        }
    }

    /// Detects a result that is invalid in any state: too long, outside the range, or unsorted.
    fn invalid_list(&self) -> Option<Flaw> {
        let Request::Range(request) = &self.operation()?.request else { return None };
        let kvs = self.returned_kvs();
        let limit = max_kvs(request);
        if kvs.len() as u64 > limit {
            return Some(Flaw::TooManyPairs(kvs.len(), limit));
        }
        let keys = request.keys();
        if let Some(kv) = kvs.iter().find(|kv| !keys.contains(&kv.key)) {
            return Some(Flaw::OutsideRange(kv.clone()));
        }
        let disordered = kvs.windows(2).find(|two| two[1].key <= two[0].key);
        disordered.map(|two| Flaw::OutOfOrder(two[1].clone()))
    }

    /// Detects two key-values in the response that never existed at the same revision.
    fn mixed_revisions(&self) -> Option<Flaw> {
        let kvs = self.returned_kvs();
        let newer = kvs.iter().max_by_key(|kv| kv.mod_revision)?;
        kvs.iter().find_map(|older| {
            let key = self.index.keys.id(&older.key)?;
            let replaced = self.state.changed_after(key, older.mod_revision.0)?;
            (replaced <= newer.mod_revision.0 && older.key != newer.key).then(|| {
                let (older, newer) = (older.clone(), newer.clone());
                Flaw::MixedRevisions { older, replaced: Revision(replaced), newer }
            })
        })
    }

    /// Detects a put or delete that the response should reflect, but does not.
    fn lost_write(&self, stored: StoredEntry<'_>, seen: Option<&KeyValue>) -> Option<Flaw> {
        let revision = match (stored, seen) {
            (Some((_, kv)), None) => kv.modified,
            (Some((_, kv)), Some(seen)) if seen.mod_revision.0 < kv.modified => kv.modified,
            (None, Some(seen)) => {
                let key = self.index.keys.id(&seen.key)?;
                self.state.changed_after(key, seen.mod_revision.0)?
            }
            (Some(_) | None, _) => return None,
        };
        Some(Flaw::LostWrite(self.writer(revision)?, seen.cloned()))
    }

    fn writer(&self, revision: i64) -> Option<Witness> {
        let writes = &self.index.writes;
        let acknowledged = writes.binary_search_by_key(&revision, |write| write.revision).ok();
        let placed = self.placed.binary_search_by_key(&revision, |(revision, _)| *revision).ok();
        let by = acknowledged.map(|at| writes[at].source).or(placed.map(|at| self.placed[at].1))?;
        Some(Witness { revision: Some(Revision(revision)), ..self.index.witness(by) })
    }
}

/// Detects a wrong version or create revision in a key-value with the right mod revision.
fn wrong_metadata(stored: StoredEntry<'_>, seen: &KeyValue) -> Option<Flaw> {
    let (_, kv) = stored.filter(|(_, kv)| kv.modified == seen.mod_revision.0)?;
    if seen.version != kv.version {
        return Some(Flaw::WrongAlgebra("version", kv.version, seen.clone()));
    }
    (seen.create_revision.0 != kv.created)
        .then(|| Flaw::WrongAlgebra("create revision", kv.created, seen.clone()))
}

fn newer(kv: KeyValue) -> Flaw {
    Flaw::NewerThanRevision(kv)
}

/// Returns the maximum number of key-values that a range response may contain.
fn max_kvs(request: &RangeRequest) -> u64 {
    if request.count_only { 0 } else { request.limit.map_or(u64::MAX, std::num::NonZeroU64::get) }
}

fn int(size: usize) -> i64 {
    i64::try_from(size).unwrap_or(i64::MAX)
}
