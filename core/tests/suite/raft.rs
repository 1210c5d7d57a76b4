//! Raft under random interleavings.

use quorate_testkit::raft::world;

#[test]
fn raft_invariants_hold_in_any_interleaving() {
    let sum = |sum: [u64; 3], own: [u64; 3]| [0, 1, 2].map(|at| sum[at] + own[at]);
    let [entries, terms, snapshots] = (0..300).map(world).fold([0; 3], sum);
    assert!(entries > 3000 && terms > 1500 && snapshots > 300, "{entries} {terms} {snapshots}");
}
