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

use super::super::{Fault, OrderFault};
use super::index::{HistoryIndex, Source};
use super::role::Role;
use crate::history::{Micros, Operation, Request, Revision};
use crate::model::kv::RejectReason;
use crate::suffix_min::SuffixMin;

/// A point in revision order: a revision's write, or just after it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    revision: i64,
    after_write: bool,
}

/// The return of an operation or a recorded lease expiration, which proves that its position was
/// reached.
struct Return {
    at: Micros,
    position: Position,
    source: Source,
}

struct Invocation {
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
    pub(super) fn is_seen_before(&self, revision: i64, invoked: Micros) -> bool {
        // Observing a higher revision proves that this one exists.
        self.seen.from(&revision).is_some_and(|first| first < invoked)
    }
}

/// Checks that revisions and times agree on the order of all operations.
pub(super) fn check(index: &HistoryIndex<'_>) -> Result<Order, Box<Fault>> {
    let (returns, invocations) = index.passes.join(|| returns(index), || sorted_invocations(index));
    let mut returned = returns.iter().peekable();
    let mut highest: Option<&Return> = None;
    // Indexed by operation, although the sweep is in chronological order.
    let mut floors = vec![1; index.operations.len()];
    for invocation in &invocations {
        while let Some(finished) = returned.next_if(|finished| finished.at < invocation.at) {
            if highest.is_none_or(|highest| highest.position < finished.position) {
                highest = Some(finished);
            }
        }
        let Some(highest) = highest else { continue };
        check_position(index, highest, invocation.op)?;
        floors[invocation.op] = highest.position.revision;
    }
    // Both take a pass over everything, and few histories need them.
    let revoked = index.lease_changes.iter().any(|lease_change| !lease_change.is_grant);
    let seen = if revoked { seen(&returns) } else { Vec::new() };
    let has_compacted_error =
        index.rejected.iter().any(|(_, reason)| *reason == RejectReason::Compacted);
    let ceilings = if has_compacted_error { ceilings(index, &invocations) } else { Vec::new() };
    Ok(Order { floors, seen: SuffixMin::of(seen), ceilings: SuffixMin::of(ceilings) })
}

fn seen(returns: &[Return]) -> Vec<(i64, Micros)> {
    let mut seen: Vec<(i64, Micros)> = Vec::new();
    for finished in returns {
        // Only a new highest revision adds information.
        if seen.last().is_none_or(|(highest, _)| *highest < finished.position.revision) {
            seen.push((finished.position.revision, finished.at));
        }
    }
    seen
}

fn ceilings(index: &HistoryIndex<'_>, invocations: &[Invocation]) -> Vec<(Micros, i64)> {
    let ceiling = |invocation: &Invocation| match index.roles[invocation.op] {
        Role::Write(revision) => Some((invocation.at, revision - 1)),
        Role::Read(revision) => Some((invocation.at, revision)),
        Role::SerializableRead(_)
        | Role::RejectedAsFuture(_)
        | Role::IndeterminateWrite
        | Role::Irrelevant => None,
    };
    invocations.iter().filter_map(ceiling).collect()
}

/// Returns the completed operations and recorded expirations in chronological order.
fn returns(index: &HistoryIndex<'_>) -> Vec<Return> {
    let mut returns = Vec::with_capacity(index.operations.len());
    for (op, operation) in index.operations.iter().enumerate() {
        let role = index.roles[op];
        if let (Some(revision), Some(at)) = (role.revision(), operation.returned()) {
            // A revocation may have created its revision, in which case it is the write.
            let is_revoke = matches!(operation.request, Request::LeaseRevoke(_));
            let after_write =
                !(matches!(role, Role::Write(_)) || is_revoke && !index.is_written(revision));
            let source = Source::Operation(op);
            returns.push(Return { at, position: Position { revision, after_write }, source });
        }
    }
    for (number, end) in index.lease_ends.iter().enumerate() {
        if let Some(Revision(revision)) = end.revision {
            let source = Source::RecordedEnd(number);
            returns.push(Return {
                at: end.at,
                position: Position { revision, after_write: false },
                source,
            });
        }
    }
    returns.sort_by_key(|end| end.at);
    returns
}

/// Returns the invocations of all operations but serializable reads, in chronological order.
fn sorted_invocations(index: &HistoryIndex<'_>) -> Vec<Invocation> {
    let checked = index.roles.iter().map(|role| !matches!(role, Role::SerializableRead(_)));
    let all = index.operations.iter().enumerate().zip(checked);
    let invocation = |((op, operation), checked): ((usize, &Operation), bool)| {
        checked.then_some(Invocation { at: operation.invoked, op })
    };
    let mut invocations: Vec<Invocation> = all.filter_map(invocation).collect();
    invocations.sort_by_key(|invocation| invocation.at);
    invocations
}

/// Checks an operation against the highest position that had returned before its invocation.
fn check_position(index: &HistoryIndex<'_>, highest: &Return, op: usize) -> Result<(), Box<Fault>> {
    let (earlier, later) =
        (|| index.witness(highest.source), || index.witness(Source::Operation(op)));
    let fault = match index.roles[op] {
        Role::Write(revision) if (Position { revision, after_write: false }) < highest.position => {
            if highest.position.after_write {
                OrderFault::ReadFromFuture { read: earlier(), write: later() }
            } else {
                OrderFault::WriteOrder { earlier: earlier(), later: later() }
            }
        }
        Role::Read(revision) if (Position { revision, after_write: true }) < highest.position => {
            OrderFault::StaleRead { earlier: earlier(), read: later() }
        }
        Role::RejectedAsFuture(requested) if requested <= highest.position.revision => {
            OrderFault::UnjustRejection { earlier: earlier(), read: later() }
        }
        Role::Write(_) | Role::Read(_) | Role::RejectedAsFuture(_) => return Ok(()),
        Role::SerializableRead(_) | Role::IndeterminateWrite | Role::Irrelevant => return Ok(()),
    };
    Err(fault.into())
}
