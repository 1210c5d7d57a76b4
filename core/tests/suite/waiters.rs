//! Pending requests.

use quorate_testkit::waiters::world;

#[test]
fn waiters_respect_the_limits_and_get_one_response() {
    (0..300).for_each(world);
}
