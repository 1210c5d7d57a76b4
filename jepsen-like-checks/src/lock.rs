//! Checks mutual exclusion and fencing for locks.
//!
//! ```text
//! revision      5          9        12          15
//! client 1      acquires                        put under the lost lock: a violation
//! client 2                 waits    acquires
//! ```
//!
//! The rules, with their labels in reports:
//!
//! - When a lock is acquired, its key exists, and from then on no older key of that lock does (K1).
//! - A holder writes nothing under a lock after the next holder has acquired it (K2).
//!
//! If the history contains the put of a lock's key, the first rule is also checked against the
//! known changes of later revisions. A revision with unknown changes may have deleted the key,
//! unless a later read returns it.
//!
//! A client that is paused beyond its lease's TTL may still *believe* that it holds the lock. So
//! the rules use revisions instead of time. A client that guards its writes with its fencing token
//! cannot violate the second rule.

use std::collections::BTreeMap;
use std::fmt;

use crate::history::{
    EventKind, Exchange, HeldLock, History, Lease, OpNumber, Operation, Request, Response, Revision,
};
use crate::linearizable::Witness;
use crate::watch::proven_changes::{ProvenChanges, RevisionChanges};

/// The kinds of lock violation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[non_exhaustive]
pub enum Rule {
    /// The lock had two holders, or was acquired with a deleted key.
    OneHolder,
    /// A former holder wrote after the next one had acquired the lock.
    Fenced,
}

impl Rule {
    /// All rules.
    pub const ALL: &'static [Self] = &[Self::OneHolder, Self::Fenced];

    /// Returns the rule's name in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::OneHolder => "K1: a lock has one holder",
            Self::Fenced => "K2: nothing is written under a lock that another one holds",
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A lock violation: two facts that cannot both be true.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Fault {
    /// The violated rule.
    pub rule: Rule,
    /// The lock acquisition that violates the rule.
    pub lock: HeldLock,
    /// The earlier fact.
    pub earlier: Witness,
    /// The later fact, which contradicts the earlier one.
    pub later: Witness,
    /// A description of the contradiction.
    pub what: String,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rule, lock, earlier, later, what } = self;
        write!(f, "{rule}: lock {}: {what}: {earlier}, then {later}", lock.key)
    }
}

impl std::error::Error for Fault {}

/// Statistics that show how much was checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Counters {
    /// Locks.
    pub locks: usize,
    /// Writes under a lock that were checked against the next holder.
    pub fenced: usize,
}

impl fmt::Display for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { locks, fenced } = self;
        write!(f, "{locks} locks: {fenced} fenced writes checked against the next holder")
    }
}

/// Checks all locks of a history.
///
/// # Errors
/// Returns the first violation found.
pub fn check(history: &History) -> Result<Counters, Box<Fault>> {
    let mut counters = Counters::default();
    if history.locks().is_empty() {
        return Ok(counters);
    }
    let changes = ProvenChanges::new(history);
    let operations: BTreeMap<OpNumber, &Operation> =
        history.operations().iter().map(|operation| (operation.number, operation)).collect();
    let (ends, last_reads) = (LeaseRemovals::of(history), find_last_reads(history));
    let mut names: BTreeMap<&[u8], Vec<&HeldLock>> = BTreeMap::new();
    for lock in history.locks() {
        counters.locks += 1;
        ends.check(lock)?;
        check_not_removed(lock, &changes)?;
        names.entry(lock.name()).or_default().push(lock);
    }
    for locks in names.values_mut() {
        locks.sort_by_key(|lock| lock.created);
        check_holders(locks, &operations, (&changes, &last_reads), &mut counters)?;
    }
    Ok(counters)
}

/// Checks each holder of one lock against the earliest acquisition with a higher fencing token.
fn check_holders(
    locks: &[&HeldLock],
    operations: &BTreeMap<OpNumber, &Operation>,
    (changes, last_reads): (&ProvenChanges<'_>, &LastReads<'_>),
    counters: &mut Counters,
) -> Result<(), Box<Fault>> {
    let mut next: Option<&HeldLock> = None;
    for holders in locks.chunk_by(|one, other| one.created == other.created).rev() {
        check_one_key(holders)?;
        for (lock, next) in holders.iter().filter_map(|lock| Some((*lock, next?))) {
            check_holder(lock, next, operations, counters)?;
            check_removed(lock, next, changes)?;
            check_not_read_later(lock, next, last_reads)?;
        }
        let first = holders.iter().copied().chain(next).min_by_key(|lock| lock.revision);
        next = first;
    }
    Ok(())
}

/// Checks that acquisitions with the same token have the same key, as when a holder locks again.
fn check_one_key(holders: &[&HeldLock]) -> Result<(), Box<Fault>> {
    let Some([one, other]) = holders.array_windows().find(|[one, other]| one.key != other.key)
    else {
        return Ok(());
    };
    let what = format!("two keys acquired the lock with the same fencing token {}", one.created.0);
    Err(fault(Rule::OneHolder, one, witness(one), witness(other), what))
}

fn check_holder(
    lock: &HeldLock,
    next: &HeldLock,
    operations: &BTreeMap<OpNumber, &Operation>,
    counters: &mut Counters,
) -> Result<(), Box<Fault>> {
    if lock.revision >= next.revision {
        let what = format!(
            "at revision {}, the lock had two holders, with tokens {} and {}",
            lock.revision.0, lock.created.0, next.created.0,
        );
        return Err(fault(Rule::OneHolder, lock, witness(next), witness(lock), what));
    }
    let guarded = lock.operations.iter().filter_map(|number| operations.get(number));
    for (operation, wrote) in
        guarded.filter_map(|operation| Some((operation, operation.response()?.written_revision()?)))
    {
        counters.fenced += 1;
        if wrote > next.revision {
            let what = format!(
                "the holder of token {} wrote at revision {}, but since revision {} token {} had \
                 held the lock",
                lock.created.0, wrote.0, next.revision.0, next.created.0,
            );
            return Err(fault(Rule::Fenced, lock, witness(next), Witness::from(*operation), what));
        }
    }
    Ok(())
}

/// Checks that the lock's key was not deleted before the acquisition.
fn check_not_removed(lock: &HeldLock, changes: &ProvenChanges<'_>) -> Result<(), Box<Fault>> {
    let mut before = changes.between(after(lock.created), lock.revision);
    let removal = before.find(|(_, proven)| changes_key(proven, lock, EventKind::Delete));
    let Some((removed, _)) = removal else { return Ok(()) };
    let what = format!(
        "the lock key created at revision {} was deleted at revision {}, but acquired the lock at \
         revision {}",
        lock.created.0, removed.0, lock.revision.0,
    );
    Err(fault(Rule::OneHolder, lock, witness(lock), witness(lock), what))
}

/// Checks that some revision may have deleted the lock's key before the next acquisition.
fn check_removed(
    lock: &HeldLock,
    next: &HeldLock,
    changes: &ProvenChanges<'_>,
) -> Result<(), Box<Fault>> {
    let created = changes.of_revision(lock.created);
    let is_put_known = created.is_some_and(|proven| changes_key(proven, lock, EventKind::Put));
    let keeps_key = |revision| {
        changes.of_revision(Revision(revision)).is_some_and(|proven| {
            proven.proof_of_completeness.is_some() && !changes_key(proven, lock, EventKind::Delete)
        })
    };
    if !is_put_known || !(after(lock.revision).0..=next.revision.0).all(keeps_key) {
        return Ok(());
    }
    let what = format!(
        "the key of token {} had not been deleted when token {} acquired the lock at revision {}",
        lock.created.0, next.created.0, next.revision.0,
    );
    Err(fault(Rule::OneHolder, lock, witness(lock), witness(next), what))
}

/// The latest read that returned each lock key, by key and create revision.
type LastReads<'h> = BTreeMap<(&'h [u8], Revision), Option<(Revision, &'h Operation)>>;

fn find_last_reads(history: &History) -> LastReads<'_> {
    let mut last_reads: LastReads<'_> =
        history.locks().iter().map(|lock| ((&lock.key[..], lock.created), None)).collect();
    let parts = history.operations().iter().flat_map(|it| it.parts().map(move |part| (it, part)));
    for (operation, part) in parts {
        let (Exchange::Range(request, result), Some(response)) = (part, operation.response())
        else {
            continue;
        };
        // A transaction may remove the key after it has read it.
        let before = response.written_revision().map(|made| Revision(made.0.saturating_sub(1)));
        let at = request.revision.or(before).unwrap_or(response.revision());
        for kv in &result.kvs {
            if let Some(last) = last_reads.get_mut(&(&kv.key[..], kv.create_revision)) {
                *last = last.filter(|(newest, _)| *newest >= at).or(Some((at, operation)));
            }
        }
    }
    last_reads
}

/// Checks that no read returns the lock's key at or after the next acquisition.
fn check_not_read_later(
    lock: &HeldLock,
    next: &HeldLock,
    last_reads: &LastReads<'_>,
) -> Result<(), Box<Fault>> {
    let last = last_reads[&(&lock.key[..], lock.created)];
    let Some((at, read)) = last.filter(|(at, _)| *at >= next.revision) else { return Ok(()) };
    let what = format!(
        "the key of token {} still existed at revision {}, but token {} had acquired the lock at \
         revision {}",
        lock.created.0, at.0, next.created.0, next.revision.0,
    );
    Err(fault(Rule::OneHolder, lock, witness(next), Witness::from(read), what))
}

fn changes_key(proven: &RevisionChanges<'_>, lock: &HeldLock, kind: EventKind) -> bool {
    proven.changes.iter().any(|change| change.kind == kind && *change.key == lock.key)
}

fn after(revision: Revision) -> Revision {
    Revision(revision.0.saturating_add(1))
}

fn fault(
    rule: Rule,
    lock: &HeldLock,
    earlier: Witness,
    later: Witness,
    what: String,
) -> Box<Fault> {
    Box::new(Fault { rule, lock: lock.clone(), earlier, later, what })
}

fn witness(lock: &HeldLock) -> Witness {
    Witness {
        number: None,
        client: Some(lock.client),
        asked: format!("lock {}", lock.key),
        invoked: lock.invoked,
        returned: Some(lock.returned),
        revision: Some(lock.revision),
    }
}

/// The revisions at which each lease expired or was revoked.
struct LeaseRemovals(BTreeMap<Lease, Vec<(Revision, Witness)>>);

impl LeaseRemovals {
    fn of(history: &History) -> Self {
        let mut all: BTreeMap<Lease, Vec<(Revision, Witness)>> = BTreeMap::new();
        for end in history.lease_ends() {
            let known = end.revision.map(|revision| (revision, Witness::from(end)));
            all.entry(end.lease).or_default().extend(known);
        }
        for operation in history.operations() {
            if let (Request::LeaseRevoke(revoke), Some(Response::LeaseRevoke(result))) =
                (&operation.request, operation.response())
            {
                let end = (result.revision, Witness::from(operation));
                all.entry(revoke.lease).or_default().push(end);
            }
        }
        Self(all)
    }

    /// Checks that the lock was not acquired after its key had been deleted with its lease.
    fn check(&self, lock: &HeldLock) -> Result<(), Box<Fault>> {
        let ends = self.0.get(&lock.lease).into_iter().flatten();
        let mut before = ends.filter(|(end, _)| lock.created < *end && *end <= lock.revision);
        let Some((end, ended)) = before.next() else { return Ok(()) };
        let what = format!(
            "the lock key created at revision {} was deleted with its lease at revision {}, but \
             acquired the lock at revision {}",
            lock.created.0, end.0, lock.revision.0,
        );
        Err(fault(Rule::OneHolder, lock, ended.clone(), witness(lock), what))
    }
}
