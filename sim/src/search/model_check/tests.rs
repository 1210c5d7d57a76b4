use std::collections::BTreeSet;

use super::{Bounds, Budget, Search};

/// Returns the number of visited states, and the distinct combinations of member summaries.
fn explore(budget: Budget, is_exact: bool) -> (usize, BTreeSet<String>) {
    let bounds = Bounds { members: 3, budget, lying_disks: false, states: 0, seconds: 0 };
    let mut search = Search::new(&bounds);
    search.table.is_exact = is_exact;
    let (mut front, mut seen) = (vec![search.first.clone()], BTreeSet::new());
    while let Some(cluster) = front.pop() {
        let nodes = cluster.nodes.iter().map(|node| search.table.node(*node).to_string());
        seen.insert(nodes.collect::<Vec<_>>().join("; "));
        assert!(search.expand(&cluster, |after| front.push(after)).is_none());
    }
    (search.parents.len(), seen)
}

#[test]
fn omitting_counters_reduces_states_without_missing_any() {
    compare_with_counters(1);
}

#[test]
#[ignore = "long: run `make test-long`"]
fn omitting_counters_reduces_states_without_missing_any_at_length() {
    compare_with_counters(2);
}

fn compare_with_counters(timeouts: u8) {
    let elections = Budget { timeouts, crashes: 1, ..Budget::default() };
    let removal = Budget { timeouts: 1, puts: 1, removals: 1, ..Budget::default() };
    let reads = Budget { timeouts, reads: 1, ..Budget::default() };
    let snapshots = Budget { timeouts, discards: 1, ..Budget::default() };
    for budget in [elections, removal, reads, snapshots] {
        let ((few, seen), (many, all)) = (explore(budget, false), explore(budget, true));
        assert!(few < many, "{few} states, and {many} with counters");
        assert!(seen == all, "{} summaries, and {} with counters", seen.len(), all.len());
    }
}
