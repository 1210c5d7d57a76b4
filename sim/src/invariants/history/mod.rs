//! Checks after a run that the clients' history is linearizable.
//!
//! The main checker uses the revisions in responses to guide its search. If it exceeds its budget,
//! it retries with the outcomes of timed-out requests taken from the Raft log. Every tenth seed
//! also runs the search of Wing, Gong and Lowe, which ignores revisions and may be inconclusive.
//! Both checkers are in `jepsen-like-checks/`.
//!
//! The guarantees of watches, leases and locks are checked first (`guarantees.rs`), because their
//! violations are more specific.

mod guarantees;

use quorate_checks::explain::{self, Explanation};
use quorate_checks::history::{History, Operation, Record};
use quorate_checks::linearizable::guided::Passes;
use quorate_checks::linearizable::{Budget, Undecided, Verdict, guided, wgl};
use quorate_checks::revision::{endpoints, sessions};

use crate::base::counters::{Counter, Counters};
use crate::base::violation::{Invariant, Violation};
use crate::plan::Plan;
use crate::workloads::lane_of_session;

/// The budget of the guided checker for one history.
const BUDGET: Budget = Budget { steps: 1_000_000, states: 20_000 };
/// The Wing-Gong-Lowe checker runs on seeds that are multiples of this.
const WGL_SEED_INTERVAL: u64 = 10;
/// The budget of the Wing-Gong-Lowe checker.
const WGL_BUDGET: Budget = Budget { steps: 100_000, states: 20_000 };

/// Builds the history of a run from its records.
pub(crate) fn history(records: Vec<Record>) -> Result<History, Violation> {
    History::of(records).or_else(|(location, error)| {
        Violation::of(Invariant::Linearizability, format!("malformed record, {location}: {error}"))
    })
}

/// Checks a client history. `reveal` fills in unknown outcomes from the Raft log.
pub(crate) fn check(
    history: &History,
    plan: &Plan,
    counters: &mut Counters,
    reveal: impl FnOnce(&[Operation]) -> Vec<Operation>,
) -> Result<(), Violation> {
    guarantees::watches(history, counters)?;
    guarantees::leases(history, plan, counters)?;
    guarantees::locks(history, counters)?;
    match check_guided(history) {
        Verdict::Linearizable(_) => {}
        verdict @ Verdict::Illegal(_) => return not_linearizable(verdict.to_string()),
        Verdict::Unknown(_) => {
            counters.count(Counter::HistoriesRechecked);
            match check_guided(&with_log_outcomes(history, reveal)?) {
                Verdict::Linearizable(_) => {}
                Verdict::Unknown(reason) => return undecided(reason),
                verdict @ Verdict::Illegal(_) => {
                    return not_linearizable(format!(
                        "with the outcomes from the Raft log: {verdict}"
                    ));
                }
            }
        }
    }
    if plan.settings.seed.is_multiple_of(WGL_SEED_INTERVAL) {
        return check_wgl(history, counters);
    }
    Ok(())
}

/// Checks the history of an application. Nothing bounds its size or concurrency, so the search
/// has the large budget of `quorate-check`.
pub(crate) fn check_application(
    history: &History,
    plan: &Plan,
    counters: &mut Counters,
) -> Result<(), Violation> {
    guarantees::watches(history, counters)?;
    guarantees::leases(history, plan, counters)?;
    match check_within(history, Budget::default()) {
        verdict @ Verdict::Illegal(_) => not_linearizable(verdict.to_string()),
        Verdict::Unknown(reason) => undecided(reason),
        Verdict::Linearizable(_) => Ok(()),
    }
}

/// A watcher that gets the same events endlessly also misses its deadline for the later ones.
/// Returns what its responses violate in that case, and otherwise `violation`.
pub(crate) fn cause_of_delay(history: &History, violation: Violation) -> Violation {
    use Invariant::{Liveness, WatchOrdered, WatchReliable, WatchUnique};
    if matches!(violation.invariant, WatchReliable | Liveness)
        && let Err(cause) = guarantees::watches(history, &mut Counters::default())
        && matches!(cause.invariant, WatchUnique | WatchOrdered)
    {
        return cause;
    }
    violation
}

/// Explains how a history violates an invariant. Returns `None` if the history does not show the
/// violation, or only with outcomes from the Raft log.
#[must_use]
pub(crate) fn explain(history: &History, plan: &Plan, violated: Invariant) -> Option<Explanation> {
    let (found, finding) =
        guarantees::first_violation(history, plan).or_else(|| order_violation(history))?;
    if found != violated {
        return None;
    }
    let mut history = history.clone();
    history.name_clients(|session| lane_of_session(&plan.settings, session.0));
    Some(explain::explain(&history, &finding))
}

fn order_violation(history: &History) -> Option<(Invariant, explain::Violation)> {
    match check_guided(history) {
        Verdict::Illegal(fault) => {
            Some((Invariant::Linearizability, explain::Violation::Order(fault)))
        }
        Verdict::Linearizable(_) | Verdict::Unknown(_) => None,
    }
}

/// Returns the history with its unknown outcomes filled in from the Raft log.
fn with_log_outcomes(
    history: &History,
    reveal: impl FnOnce(&[Operation]) -> Vec<Operation>,
) -> Result<History, Violation> {
    let operations = reveal(history.operations()).into_iter().map(Record::Operation);
    let mut records = history.clone().into_records();
    records.retain(|record| !matches!(record, Record::Operation(_)));
    self::history(operations.chain(records).collect())
}

fn check_guided(history: &History) -> Verdict {
    check_within(history, BUDGET)
}

fn check_within(history: &History, budget: Budget) -> Verdict {
    // Each boot of a member is a separate endpoint, because its store may be older after a restart.
    match sessions(history).and_then(|_| endpoints(history)) {
        Ok(_) => guided::check(history, budget, Passes::InTurn),
        Err(fault) => Verdict::Illegal(fault),
    }
}

fn check_wgl(history: &History, counters: &mut Counters) -> Result<(), Violation> {
    match wgl::check(history, WGL_BUDGET) {
        Verdict::Illegal(fault) => {
            return not_linearizable(format!("the second checker reports: {fault}"));
        }
        Verdict::Linearizable(_) => counters.count(Counter::CrossChecks),
        Verdict::Unknown(_) => {}
    }
    Ok(())
}

fn not_linearizable(what: String) -> Result<(), Violation> {
    Violation::of(Invariant::Linearizability, what)
}

fn undecided(reason: Undecided) -> Result<(), Violation> {
    Violation::of(Invariant::Undecided, format!("linearizability is undecided: {reason}"))
}
