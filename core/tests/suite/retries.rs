//! State machines that retry.

use quorate_testkit::retries::world;

#[test]
fn whoever_tries_again_is_neither_hasty_nor_idle() {
    (0..2000).for_each(world);
}
