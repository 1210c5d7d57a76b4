//! Client requests under random interleavings.

use quorate_testkit::requests::checker::Counts;
use quorate_testkit::requests::world;

#[test]
fn client_guarantees_hold_in_any_interleaving() {
    let sum = |sum: [u64; 5], Counts { written, renewed, expired, failed, changes }| {
        [sum[0] + written, sum[1] + renewed, sum[2] + expired, sum[3] + failed, sum[4] + changes]
    };
    let sums = (0..200).map(world).fold([0; 5], sum);
    assert!(sums.iter().all(|sum| *sum > 50), "{sums:?}");
}
