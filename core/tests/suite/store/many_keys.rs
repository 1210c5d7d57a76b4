//! The key index with many keys.

use quorate_testkit::store::many_keys::world;

#[test]
fn counts_at_old_revisions_are_correct_while_index_pages_merge() {
    (0..300).for_each(world);
}
