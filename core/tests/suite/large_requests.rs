//! Admission of large requests.

use quorate_testkit::large_requests::world;

#[test]
fn large_requests_are_admitted_in_order_as_soon_as_they_fit() {
    (0..200).for_each(world);
}
