//! Locks under random interleavings.

use quorate_testkit::lock::world::run;

#[test]
fn no_waiter_misses_its_turn_in_any_interleaving() {
    let sum = |sum: [usize; 2], counts: [usize; 2]| [sum[0] + counts[0], sum[1] + counts[1]];
    // `run` asserts the property for one seed, and counts the cases that it covered.
    let [waiting, recreated] = (0..200).map(run).fold([0; 2], sum);
    assert!(
        waiting > 500 && recreated > 50,
        "too little coverage: {waiting} waiting calls, {recreated} uses of a recreated key"
    );
}
