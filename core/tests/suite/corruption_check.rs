//! The corruption check.

use quorate_testkit::corruption_check::world;

#[test]
fn a_member_is_reported_if_its_hash_differs_and_lacks_a_quorum() {
    let reported: usize = (0..300).map(world).sum();
    assert!(reported > 300, "{reported} were reported");
}
