//! An idle watch hub.

use quorate_testkit::watch::idle::world;

#[test]
fn a_hub_sleeps_through_no_deadline() {
    assert!((0..200).map(world).sum::<usize>() > 100);
}
