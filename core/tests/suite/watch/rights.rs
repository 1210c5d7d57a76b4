//! Watches under changing permissions.

use quorate_testkit::watch::permissions::world;

#[test]
fn a_watcher_hears_what_its_user_may_read_and_ends_with_that_right() {
    let ended: usize = (0..500).map(world).sum();
    assert!(ended > 100, "{ended}");
}
