//! Checks that revision order agrees with real-time order, in one chronological sweep.
//!
//! Each operation gets a position: a write at its revision, and a read just after the write whose
//! state it observed.
//!
//! ```text
//! 2w 2r 2r 3w 4w 4r 5w ...        w: the write of that revision, r: a read of its state
//! ```
//!
//! The orders agree if and only if no operation has a lower position than one that returned before
//! it was invoked. So the sweep only tracks the highest position that has returned.
//!
//! A serializable read may be stale, so its own position is not checked. But it proves that its
//! revision existed when it returned, which constrains later operations. An indeterminate write has
//! no position; the sweep records its earliest possible revision.

use super::super::{OrderFault, Rejection};
use super::index::{By, HistoryIndex};
use super::role::Role;
use crate::history::{Micros, Operation, Request, Revision};
use crate::model::kv::Refused;
use crate::suffix_min::SuffixMin;

/// A point in revision order: a revision's write, or just after it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    revision: i64,
    behind: bool,
}

/// The return of an operation or a recorded lease expiration, which proves that its position was
/// reached.
struct Return {
    at: Micros,
    place: Place,
    by: By,
}

struct Begin {
    at: Micros,
    op: usize,
}

/// The bounds that real time places on operations whose position is unknown.
pub(super) struct Order {
    /// For each operation, the highest revision that had returned before it began; 1 if none had.
    floors: Vec<i64>,
    /// The time at which each revision was first observed. Only computed if there is a revocation,
    /// which cannot have created a revision that was observed before its invocation.
    seen: SuffixMin<i64, Micros>,
    /// By invocation time, the lowest revision that any operation from then on started from. Only
    /// computed if a request failed with a "compacted" error.
    ceilings: SuffixMin<Micros, i64>,
}

impl Order {
    /// Returns the earliest revision that an indeterminate operation can have created.
    pub(super) fn earliest(&self, op: usize) -> i64 {
        // Above all that had returned before it began, and above revision 1, the empty store.
        self.floors[op].saturating_add(1)
    }

    /// Returns the highest revision known to exist when an operation was invoked.
    pub(super) fn floor(&self, op: usize) -> i64 {
        self.floors[op]
    }

    /// Returns an upper bound on the store's revision at time `at`, based on later operations.
    pub(super) fn ceiling(&self, at: Micros) -> i64 {
        self.ceilings.after(&at).unwrap_or(i64::MAX)
    }

    /// Whether `revision` or a higher one was observed before the given time.
    pub(super) fn is_seen_before(&self, revision: i64, begun: Micros) -> bool {
        // Observing a higher revision proves that this one exists.
        self.seen.from(&revision).is_some_and(|first| first < begun)
    }
}

/// Checks that revisions and times agree on the order of all operations.
pub(super) fn check(index: &HistoryIndex<'_>) -> Result<Order, Box<Rejection>> {
    let (returns, begins) = index.passes.two(|| returns(index), || begins(index));
    let mut returned = returns.iter().peekable();
    let mut highest: Option<&Return> = None;
    // Indexed by operation, although the sweep is in chronological order.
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
        // Only a new highest revision adds information.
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

/// Returns the completed operations and recorded expirations in chronological order.
fn returns(index: &HistoryIndex<'_>) -> Vec<Return> {
    let mut returns = Vec::with_capacity(index.operations.len());
    for (op, operation) in index.operations.iter().enumerate() {
        let role = index.roles[op];
        if let (Some(revision), Some(at)) = (role.revision(), operation.returned()) {
            // A revocation may have created its revision, in which case it is the write.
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

/// Returns the invocations of all operations but serializable reads, in chronological order.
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

/// Checks an operation against the highest position that had returned before its invocation.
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
