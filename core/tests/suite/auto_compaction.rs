//! Automatic compaction.

use quorate_testkit::auto_compaction::world;

#[test]
fn history_goes_soon_after_its_retention_however_long_that_is() {
    assert!((0..200).map(world).sum::<usize>() > 1000);
}
