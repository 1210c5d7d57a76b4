//! Continuous backup to a destination that loses objects.

use quorate_sim::plan::Plan;
use quorate_sim::run::{Engine, simulate};

fn assert_passes(seed: u64) {
    let plan = Plan::draw(seed);
    assert!(plan.settings.continuous_backup, "seed {seed} no longer archives");
    assert_eq!(simulate(plan, Engine::Raw, None, None).verdict, Ok(()), "seed {seed}");
}

/// A base arrives after its process has crashed, and replaces the last one that was seen to complete.
#[test]
fn a_generation_that_retention_has_removed_is_not_missing() {
    assert_passes(452_863_339);
    assert_passes(452_863_884);
}

#[test]
fn a_defective_copy_of_the_latest_state_is_not_named_as_another_history() {
    assert_passes(1_185_028_478);
}

#[test]
fn a_volume_is_unmounted_between_a_listing_and_its_deletes() {
    assert_passes(1_185_025_960);
}
