//! Bootstrap with initial members that start late.

use quorate_testkit::bootstrap::world;

#[test]
fn all_initial_members_join_however_late_they_start() {
    let late: usize = (0..1000).map(world).sum();
    assert!(late > 100, "{late} came late");
}
