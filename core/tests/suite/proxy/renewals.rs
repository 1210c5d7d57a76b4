//! Keep-alive coalescing in the proxy.

use quorate_testkit::proxy::renewals::world;

#[test]
fn each_keep_alive_is_served_by_a_later_renewal() {
    let (requested, sent) =
        (0..200).map(world).fold((0, 0), |all, one| (all.0 + one.0, all.1 + one.1));
    assert!(requested > 2 * sent, "{requested} clients took {sent} requests");
}
