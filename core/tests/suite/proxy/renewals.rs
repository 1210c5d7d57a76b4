//! Keep-alive coalescing in the proxy.

use quorate_testkit::proxy::renewals::world;

#[test]
fn a_client_is_answered_by_a_request_that_was_sent_after_its_own_came() {
    let (asked, sent) = (0..200).map(world).fold((0, 0), |all, one| (all.0 + one.0, all.1 + one.1));
    assert!(asked > 2 * sent, "{asked} clients took {sent} requests");
}
