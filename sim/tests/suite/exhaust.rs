//! Model checking exhausts the states of small clusters, and detects faulty members.

use quorate_sim::base::violation::Invariant;
use quorate_sim::search::model_check::{Bounds, Budget, Report, search};

fn within(budget: Budget) -> Bounds {
    Bounds { members: 3, budget, lying_disks: false, states: 10_000_000, seconds: 600 }
}

fn broken(report: &Report) -> Option<Invariant> {
    report.violation.as_ref().map(|(violation, _)| violation.invariant)
}

/// State counts are deterministic. A change to the core may shift them, but a large drop means that
/// the search no longer reaches its scenario.
#[test]
fn everything_holds_in_two_elections_with_a_crash_and_a_put() {
    let budget = Budget { timeouts: 2, crashes: 1, ..Budget::default() };
    let report = search(&within(budget), None);
    assert!(report.is_exhausted && report.violation.is_none(), "{report}");
    assert!(report.states > 20_000, "{report}");
}

#[test]
fn everything_holds_while_a_member_is_removed() {
    let budget = Budget { timeouts: 1, puts: 1, removals: 1, ..Budget::default() };
    let report = search(&within(budget), None);
    assert!(report.is_exhausted && report.violation.is_none(), "{report}");
}

#[test]
fn everything_holds_while_a_client_reads_through_an_election() {
    let report = search(&within(Budget { timeouts: 2, reads: 1, ..Budget::default() }), None);
    assert!(report.is_exhausted && report.violation.is_none(), "{report}");
    assert!(report.states > 20_000, "{report}");
}

#[test]
fn everything_holds_while_a_member_gets_a_snapshot() {
    let report = search(&within(Budget { timeouts: 2, discards: 1, ..Budget::default() }), None);
    assert!(report.is_exhausted && report.violation.is_none(), "{report}");
    assert!(report.counts.snapshots > 0, "{report}");
}

#[test]
fn a_disk_that_forgets_a_vote_is_found_by_the_shortest_path() {
    let budget = Budget { timeouts: 2, crashes: 1, ..Budget::default() };
    let report = search(&Bounds { lying_disks: true, ..within(budget) }, None);
    assert_eq!(broken(&report), Some(Invariant::ElectionSafety), "{report}");
}

#[cfg(planted)]
#[test]
fn planted_bugs_are_found() {
    use quorate_sim::base::bug::Bug;

    let crash = Budget { timeouts: 2, crashes: 1, ..Budget::default() };
    let removals = Budget { timeouts: 1, removals: 2, ..Budget::default() };
    let reads = Budget { timeouts: 2, reads: 1, ..Budget::default() };
    let snapshots = Budget { timeouts: 2, discards: 1, ..Budget::default() };
    let put = Budget { timeouts: 2, puts: 1, ..Budget::default() };
    let bugs = [
        (Bug::ProposedAgainAtOnce, put, Invariant::AppliedOnce),
        (Bug::ReadWithoutQuorum, reads, Invariant::Linearizability),
        (Bug::ReadBeforeOwnEntry, reads, Invariant::Linearizability),
        (Bug::SnapshotOverNewerLog, snapshots, Invariant::Assertion),
        (Bug::VoteBeforeDurable, crash, Invariant::ElectionSafety),
        (Bug::AppendBeforeSync, crash, Invariant::LeaderCompleteness),
        (Bug::ChangeWithoutJoint, removals, Invariant::Membership),
    ];
    for (bug, budget, expected) in bugs {
        let report = search(&within(budget), Some(bug));
        assert_eq!(broken(&report), Some(expected), "{bug}: {report}");
    }
}
