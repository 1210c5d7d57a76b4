//! The corruption check.

use quorate_testkit::corruption_check::world;

#[test]
fn a_member_is_named_if_it_is_contradicted_and_no_quorum_backs_it() {
    let named: usize = (0..300).map(world).sum();
    assert!(named > 300, "{named} were reported");
}
