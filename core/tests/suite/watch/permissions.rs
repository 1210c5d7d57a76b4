//! Watches under changing permissions.

use quorate_testkit::watch::permissions::world;

#[test]
fn a_watcher_receives_events_until_its_permission_is_revoked() {
    let ended: usize = (0..500).map(world).sum();
    assert!(ended > 100, "{ended}");
}
