//! Random watch histories.

use quorate_testkit::watch::checker::Counts;
use quorate_testkit::watch::model::play;

#[test]
fn watch_guarantees_hold_for_random_histories() {
    let mut all = Counts::default();
    for seed in 0..1000 {
        let counts = std::panic::catch_unwind(|| play(seed));
        let counts = counts.unwrap_or_else(|_| panic!("seed {seed}"));
        all.events += counts.events;
        all.progress += counts.progress;
        all.fragments += counts.fragments;
        all.compacted += counts.compacted;
        all.canceled += counts.canceled;
        all.previous += counts.previous;
        all.together += counts.together;
    }
    // Make sure that every scenario was exercised.
    let Counts { events, progress, fragments, compacted, canceled, previous, together } = all;
    for count in [events, progress, fragments, compacted, canceled, previous, together] {
        assert!(count > 500, "too little of something happened: {all:?}");
    }
}
