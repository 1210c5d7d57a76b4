//! Pending requests.

use quorate_testkit::waiters::world;

#[test]
fn whoever_waits_has_room_and_is_told_once() {
    (0..300).for_each(world);
}
