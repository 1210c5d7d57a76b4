//! Token expiry.

use quorate_testkit::tokens::world;

#[test]
fn a_token_is_valid_as_long_as_it_is_used() {
    (0..200).for_each(world);
}
