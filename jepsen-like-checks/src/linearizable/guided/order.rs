//! Revision order against real-time order: one sweep over the moments of the history.
//!
//! Revisions say in which order the operations took effect; times say which of them returned before
//! others began. Where both speak they must agree. So each operation gets a place, a write at its
//! revision, a read right behind the write whose state it shows:
//!
//! ```text
//! places    2w 2r 2r 3w 4w 4r 5w ...        w: the write of that revision, r: reads of its state
//! ```
//!
//! An order that agrees with time exists exactly if no operation has a lower place than one that
//! returned before it was invoked. So it is enough to remember the highest place that has returned.
//!
//! A serializable read may be stale, so its own place is not checked. But it proves that its
//! revision existed when it returned, so operations that begin later are checked against it. An
//! unanswered write has no place; the sweep notes the earliest revision that it can have made.
//!
//! Not here: whether the answers show what was there (`search.rs`).

use super::super::{OrderFault, Rejection};
use super::index::{By, HistoryIndex};
use super::role::Role;
use crate::history::{Micros, Operation, Request, Revision};
use crate::model::kv::Refused;
use crate::suffix_min::SuffixMin;

/// A revision, and whether it is the place behind the write of it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    revision: i64,
    behind: bool,
}

/// An operation that returned, or a recorded lease end: from then on its place is known to exist.
struct Return {
    at: Micros,
    place: Place,
    by: By,
}

/// An operation that begins.
struct Begin {
    at: Micros,
    op: usize,
}

/// What the times say about operations whose place is not known.
pub(super) struct Order {
    /// For each operation, the highest revision that had returned before it began; 1 if none had.
    floors: Vec<i64>,
    /// For each revision that some answer shows, when the first such answer returned. Only if there
    /// is a revoke: it cannot have made a revision that somebody saw before it began.
    seen: SuffixMin<i64, Micros>,
    /// When operations with a place were invoked, each with the lowest revision of it and all later
    /// ones. Only if something was refused because of a compaction.
    ceilings: SuffixMin<Micros, i64>,
}

impl Order {
    /// The earliest revision that an unanswered operation can have made.
    pub(super) fn earliest(&self, op: usize) -> i64 {
        // Above all that had returned before it began, and above revision 1, the empty store.
        self.floors[op].saturating_add(1)
    }

    /// The highest revision that surely existed when an operation began.
    pub(super) fn floor(&self, op: usize) -> i64 {
        self.floors[op]
    }

    /// The highest revision that can have existed at a moment, as operations tell that began after
    /// it.
    pub(super) fn ceiling(&self, at: Micros) -> i64 {
        self.ceilings.after(&at).unwrap_or(i64::MAX)
    }

    /// Whether somebody had seen a revision, or a higher one, before an operation began.
    pub(super) fn is_seen_before(&self, revision: i64, begun: Micros) -> bool {
        // Whoever saw a higher revision knew that this one existed.
        self.seen.from(&revision).is_some_and(|first| first < begun)
    }
}

/// Checks that revisions and times agree on the order of all operations.
pub(super) fn check(index: &HistoryIndex<'_>) -> Result<Order, Box<Rejection>> {
    let (returns, begins) = index.passes.two(|| returns(index), || begins(index));
    let mut returned = returns.iter().peekable();
    let mut highest: Option<&Return> = None;
    // Indexed by operation, while the sweep meets them in the order of time.
    let mut floors = vec![1; index.operations.len()];
    for begin in &begins {
        while let Some(over) = returned.next_if(|over| over.at < begin.at) {
            if highest.is_none_or(|highest| highest.place < over.place) {
                highest = Some(over);
            }
        }
        let Some(highest) = highest else { continue };
        check_place(index, highest, begin.op)?;
        floors[begin.op] = highest.place.revision;
    }
    // Both take a pass over everything, and few histories need them.
    let revoked = index.lease_changes.iter().any(|lease_change| !lease_change.begins);
    let seen = if revoked { seen(&returns) } else { Vec::new() };
    let asked = index.refused.iter().any(|(_, reason)| *reason == Refused::Compacted);
    let ceilings = if asked { ceilings(index, &begins) } else { Vec::new() };
    Ok(Order { floors, seen: SuffixMin::of(seen), ceilings: SuffixMin::of(ceilings) })
}

fn seen(returns: &[Return]) -> Vec<(i64, Micros)> {
    let mut seen: Vec<(i64, Micros)> = Vec::new();
    for over in returns {
        // Only an answer with a new highest revision says something new.
        if seen.last().is_none_or(|(highest, _)| *highest < over.place.revision) {
            seen.push((over.place.revision, over.at));
        }
    }
    seen
}

fn ceilings(index: &HistoryIndex<'_>, begins: &[Begin]) -> Vec<(Micros, i64)> {
    let ceiling = |begin: &Begin| match index.roles[begin.op] {
        Role::Write(revision) => Some((begin.at, revision - 1)),
        Role::Read(revision) => Some((begin.at, revision)),
        Role::SerializableRead(_)
        | Role::RefusedAsFuture(_)
        | Role::UnansweredWrite
        | Role::Irrelevant => None,
    };
    begins.iter().filter_map(ceiling).collect()
}

/// What returned, in the order of time.
fn returns(index: &HistoryIndex<'_>) -> Vec<Return> {
    let mut returns = Vec::with_capacity(index.operations.len());
    for (op, operation) in index.operations.iter().enumerate() {
        let role = index.roles[op];
        if let (Some(revision), Some(at)) = (role.revision(), operation.returned()) {
            // A revoke may have made its revision, so it need not be behind the write of it.
            let makes = matches!(operation.request, Request::LeaseRevoke(_));
            let behind = !(matches!(role, Role::Write(_)) || makes && !index.is_written(revision));
            let by = By::Operation(op);
            returns.push(Return { at, place: Place { revision, behind }, by });
        }
    }
    for (number, end) in index.lease_ends.iter().enumerate() {
        if let Some(Revision(revision)) = end.revision {
            let by = By::RecordedEnd(number);
            returns.push(Return { at: end.at, place: Place { revision, behind: false }, by });
        }
    }
    returns.sort_by_key(|end| end.at);
    returns
}

/// The operations whose place is checked, in the order in which they began.
fn begins(index: &HistoryIndex<'_>) -> Vec<Begin> {
    let checked = index.roles.iter().map(|role| !matches!(role, Role::SerializableRead(_)));
    let all = index.operations.iter().enumerate().zip(checked);
    let begin = |((op, operation), checked): ((usize, &Operation), bool)| {
        checked.then_some(Begin { at: operation.invoked, op })
    };
    let mut begins: Vec<Begin> = all.filter_map(begin).collect();
    begins.sort_by_key(|begin| begin.at);
    begins
}

/// Checks an operation against the highest place that had returned before it began.
fn check_place(
    index: &HistoryIndex<'_>,
    highest: &Return,
    op: usize,
) -> Result<(), Box<Rejection>> {
    let (earlier, later) = (|| index.witness(highest.by), || index.witness(By::Operation(op)));
    let fault = match index.roles[op] {
        Role::Write(revision) if (Place { revision, behind: false }) < highest.place => {
            if highest.place.behind {
                OrderFault::ReadFromFuture { read: earlier(), write: later() }
            } else {
                OrderFault::WriteOrder { earlier: earlier(), later: later() }
            }
        }
        Role::Read(revision) if (Place { revision, behind: true }) < highest.place => {
            OrderFault::StaleRead { earlier: earlier(), read: later() }
        }
        Role::RefusedAsFuture(asked) if asked <= highest.place.revision => {
            OrderFault::UnjustRefusal { earlier: earlier(), read: later() }
        }
        Role::Write(_) | Role::Read(_) | Role::RefusedAsFuture(_) => return Ok(()),
        Role::SerializableRead(_) | Role::UnansweredWrite | Role::Irrelevant => return Ok(()),
    };
    Err(fault.into())
}
