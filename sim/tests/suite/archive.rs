//! The alert about a missing backup.

use quorate_sim::plan::types::Plan;
use quorate_sim::run::{Engine, simulate};

/// A base arrives after its process has crashed, and replaces the last one that was seen to complete.
#[test]
fn a_generation_that_retention_has_removed_is_not_missing() {
    for seed in [452_863_339, 452_863_884] {
        let plan = Plan::draw(seed);
        assert!(plan.settings.continuous_backup, "seed {seed} no longer archives");
        assert_eq!(simulate(plan, Engine::Raw, None, None).verdict, Ok(()), "seed {seed}");
    }
}
