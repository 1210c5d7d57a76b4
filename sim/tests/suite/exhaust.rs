//! Model checking exhausts the states of small clusters, and detects faulty members.

use quorate_sim::base::violation::Invariant;
use quorate_sim::search::model_check::{Bounds, Budget, Report, search};

fn bounds(budget: Budget) -> Bounds {
    Bounds { members: 3, budget, lying_disks: false, states: 10_000_000, seconds: 600 }
}

fn violated_invariant(report: &Report) -> Option<Invariant> {
    report.violation.as_ref().map(|(violation, _)| violation.invariant)
}

/// State counts are deterministic. A change to the core may shift them, but a large drop means that
/// the search no longer reaches its scenario.
#[test]
fn invariants_hold_in_two_elections_with_a_crash() {
    let budget = Budget { timeouts: 2, crashes: 1, ..Budget::default() };
    let report = search(&bounds(budget), None);
    assert!(report.is_exhausted && report.violation.is_none(), "{report}");
    assert!(report.states > 20_000, "{report}");
}

#[test]
fn invariants_hold_while_a_member_is_removed() {
    let budget = Budget { timeouts: 1, puts: 1, removals: 1, ..Budget::default() };
    let report = search(&bounds(budget), None);
    assert!(report.is_exhausted && report.violation.is_none(), "{report}");
}

#[test]
fn invariants_hold_for_a_read_during_an_election() {
    let report = search(&bounds(Budget { timeouts: 2, reads: 1, ..Budget::default() }), None);
    assert!(report.is_exhausted && report.violation.is_none(), "{report}");
    assert!(report.states > 20_000, "{report}");
}

#[test]
fn invariants_hold_during_a_snapshot_transfer() {
    let report = search(&bounds(Budget { timeouts: 2, discards: 1, ..Budget::default() }), None);
    assert!(report.is_exhausted && report.violation.is_none(), "{report}");
    assert!(report.counts.snapshots > 0, "{report}");
}

#[test]
fn a_disk_that_forgets_a_vote_is_found_by_the_shortest_path() {
    let budget = Budget { timeouts: 2, crashes: 1, ..Budget::default() };
    let report = search(&Bounds { lying_disks: true, ..bounds(budget) }, None);
    assert_eq!(violated_invariant(&report), Some(Invariant::ElectionSafety), "{report}");
}

#[cfg(planted)]
#[test]
fn planted_bugs_are_found() {
    let crash = Budget { timeouts: 2, crashes: 1, ..Budget::default() };
    let removals = Budget { timeouts: 1, removals: 2, ..Budget::default() };
    let reads = Budget { timeouts: 2, reads: 1, ..Budget::default() };
    let snapshots = Budget { timeouts: 2, discards: 1, ..Budget::default() };
    let put = Budget { timeouts: 2, puts: 1, ..Budget::default() };
    let bugs = [
        ("proposed-again-at-once", put, Invariant::AppliedOnce),
        ("read-without-quorum", reads, Invariant::Linearizability),
        ("read-before-own-entry", reads, Invariant::Linearizability),
        ("snapshot-over-newer-log", snapshots, Invariant::Assertion),
        ("vote-before-durable", crash, Invariant::ElectionSafety),
        ("append-before-sync", crash, Invariant::LeaderCompleteness),
        ("change-without-joint", removals, Invariant::Membership),
    ];
    for (bug, budget, expected) in bugs {
        let report = search(&bounds(budget), Some(bug.parse().unwrap()));
        assert_eq!(violated_invariant(&report), Some(expected), "{bug}: {report}");
    }
}
