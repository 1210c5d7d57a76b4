//! Locks under random interleavings.

use quorate_testkit::lock::world::run;

#[test]
fn no_waiter_misses_its_turn_in_any_interleaving() {
    let sum = |sum: [usize; 2], own: [usize; 2]| [sum[0] + own[0], sum[1] + own[1]];
    let [waiting, replaced] = (0..200).map(run).fold([0; 2], sum);
    assert!(waiting > 500 && replaced > 50, "{waiting} have waited, {replaced} were replaced");
}
