//! Checks the guarantees of watches, leases and locks, and maps each to its invariant.
//!
//! ```text
//!   every watch --> fourteen guarantees
//!   every lease --> its lifetime and its keys, allowing for the plan's clock faults
//! ```

use quorate_checks::explain;
use quorate_checks::history::{History, Micros};
use quorate_checks::lease::{self, Bounds};
use quorate_checks::lock;
use quorate_checks::watch::{self, Guarantee};

use crate::base::counters::{Counter, Counters};
use crate::base::time::MILLI;
use crate::base::violation::{Invariant, Violation};
use crate::plan::{FaultKind, Plan};

/// How long a healthy cluster may take to remove a lease after its TTL has elapsed.
const SLACK: u64 = 10_000 * MILLI;
/// Clocks are read in whole ticks, so a time can be off by this much.
const STEP: u64 = 20 * MILLI;
/// Parts per million in one part per thousand.
const PPM_PER_MILLE: u64 = 1000;

/// A violated invariant, and the evidence.
type Violated = (Invariant, explain::Violation);

/// Checks all guarantees of watches.
pub(crate) fn watches(history: &History, counters: &mut Counters) -> Result<(), Violation> {
    let seen = check_watches(history).map_err(violation)?;
    counters.add(Counter::EventsConfirmed, seen.confirmed as u64);
    counters.add(Counter::EventsRequired, seen.required as u64);
    counters.add(Counter::CreationsChecked, seen.creations as u64);
    counters.add(Counter::PrevKvsChecked, seen.prev_kvs as u64);
    Ok(())
}

/// Checks all guarantees of leases.
pub(crate) fn leases(
    history: &History,
    plan: &Plan,
    counters: &mut Counters,
) -> Result<(), Violation> {
    let seen = check_leases(history, plan).map_err(violation)?;
    counters.add(Counter::LeaseEndsTimed, seen.deaths as u64);
    counters.add(Counter::RenewalsChecked, seen.renewals as u64);
    counters.add(Counter::LeaseReads, seen.reads as u64);
    counters.add(Counter::LeaseRemovals, seen.removals as u64);
    Ok(())
}

/// Checks all guarantees of locks.
pub(crate) fn locks(history: &History, counters: &mut Counters) -> Result<(), Violation> {
    let seen = check_locks(history).map_err(violation)?;
    counters.add(Counter::FencedWrites, seen.fenced as u64);
    Ok(())
}

/// Returns the first violated guarantee.
pub(crate) fn first_violation(history: &History, plan: &Plan) -> Option<Violated> {
    let leases = || check_leases(history, plan).err();
    check_watches(history).err().or_else(leases).or_else(|| check_locks(history).err())
}

fn check_watches(history: &History) -> Result<watch::Counters, Violated> {
    watch::check(history)
        .map_err(|fault| (guarantee(fault.guarantee), explain::Violation::Watch(fault)))
}

fn check_leases(history: &History, plan: &Plan) -> Result<lease::Counters, Violated> {
    let bounds = bounds(plan);
    let to_finding = |fault: Box<lease::Fault>| {
        (lease_rule(fault.rule), explain::Violation::Lease(fault, bounds))
    };
    lease::check(history, bounds).map_err(to_finding)
}

fn check_locks(history: &History) -> Result<lock::Counters, Violated> {
    lock::check(history).map_err(|fault| (lock_rule(fault.rule), explain::Violation::Lock(fault)))
}

fn violation((invariant, finding): Violated) -> Violation {
    Violation::new(invariant, finding.to_string())
}

/// Returns the tolerances for lease expiry. A lease may expire early by as much as any clock runs
/// fast or jumps ahead. Slow or stopped clocks only extend its life.
fn bounds(plan: &Plan) -> Bounds {
    let (mut fastest, mut ahead) = (0, 0);
    for fault in &plan.faults {
        match *fault.what.action() {
            FaultKind::Drift(_, ppm) => fastest = fastest.max(ppm),
            FaultKind::Jump(_, by) => ahead += by.max(0),
            FaultKind::Crash(_)
            | FaultKind::PowerLoss(_)
            | FaultKind::Stop(_)
            | FaultKind::IdleConnections(_)
            | FaultKind::Pause(_)
            | FaultKind::Stall(..)
            | FaultKind::SlowDisk(..)
            | FaultKind::FailingDisk(_)
            | FaultKind::FullDisk(_)
            | FaultKind::LowDiskSpace(_)
            | FaultKind::Wipe(_)
            | FaultKind::LoseBackend(_)
            | FaultKind::OldCopy(_)
            | FaultKind::Corrupt(..)
            | FaultKind::Isolate { .. }
            | FaultKind::Cut(..)
            | FaultKind::CutRoles(..)
            | FaultKind::Loss(..)
            | FaultKind::Duplicate(..)
            | FaultKind::Reorder(..)
            | FaultKind::Delay(..)
            | FaultKind::Undialable(_)
            | FaultKind::AddressChange(_)
            | FaultKind::OneWay(_)
            | FaultKind::Timeout(_)
            | FaultKind::Drop(_)
            | FaultKind::OnFollower(..)
            | FaultKind::Members(..) => {}
        }
    }
    let fast = u64::try_from(fastest).unwrap_or(0).div_ceil(PPM_PER_MILLE);
    let step = Micros(STEP + u64::try_from(ahead).unwrap_or(0));
    Bounds { fast, slow: 0, step, end: Micros(SLACK) }
}

fn guarantee(violated: Guarantee) -> Invariant {
    match violated {
        Guarantee::Created => Invariant::WatchCreated,
        Guarantee::Filter => Invariant::WatchFilter,
        Guarantee::Ordered => Invariant::WatchOrdered,
        Guarantee::Unique => Invariant::WatchUnique,
        Guarantee::Atomic => Invariant::WatchAtomic,
        Guarantee::Bookmarkable => Invariant::WatchBookmarkable,
        Guarantee::Resumable => Invariant::WatchResumable,
        Guarantee::Reliable => Invariant::WatchReliable,
        Guarantee::IsCreate => Invariant::WatchIsCreate,
        Guarantee::PrevKv => Invariant::WatchPrevKv,
        Guarantee::Content => Invariant::WatchContent,
        Guarantee::Fragment => Invariant::WatchFragment,
        Guarantee::Cancel => Invariant::WatchCancel,
        Guarantee::Compaction => Invariant::WatchCompaction,
    }
}

fn lease_rule(violated: lease::Rule) -> Invariant {
    match violated {
        lease::Rule::EndedEarly => Invariant::LeaseLives,
        lease::Rule::RenewedDead => Invariant::LeaseStaysDead,
        lease::Rule::Overdue => Invariant::LeaseExpires,
        lease::Rule::KeyLeft => Invariant::LeaseTakesKeys,
        lease::Rule::KeyTaken => Invariant::LeaseSparesKeys,
    }
}

fn lock_rule(violated: lock::Rule) -> Invariant {
    match violated {
        lock::Rule::OneHolder => Invariant::OneHolder,
        lock::Rule::Fenced => Invariant::Fenced,
        // The enum is non-exhaustive. Each new rule needs an invariant here.
        other => unreachable!("no invariant for {other}"),
    }
}
