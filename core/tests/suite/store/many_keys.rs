//! The key index with many keys.

use quorate_testkit::store::many_keys::world;

#[test]
fn the_past_is_counted_rightly_while_pages_of_the_index_join() {
    (0..300).for_each(world);
}
