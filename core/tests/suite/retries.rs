//! State machines that retry.

use quorate_testkit::retries::world;

#[test]
fn retries_are_neither_early_nor_late() {
    (0..2000).for_each(world);
}
