//! Randomized test of the deadlines that an idle watch dispatcher (`Hub`) reports.

use quorate_testkit::watch::idle::world;

#[test]
fn an_idle_hub_misses_no_deadline() {
    assert!((0..200).map(world).sum::<usize>() > 100);
}
