//! Automatic compaction.

use quorate_testkit::auto_compaction::world;

#[test]
fn history_is_compacted_soon_after_any_retention_period() {
    assert!((0..200).map(world).sum::<usize>() > 1000);
}
