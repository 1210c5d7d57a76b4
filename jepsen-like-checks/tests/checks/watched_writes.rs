//! Watch events resolve writes of unknown outcome, and never change a verdict.

use std::mem::discriminant;

use quorate_checks::history::{History, Record, WatchEvent};
use quorate_checks::linearizable::guided::Passes;
use quorate_checks::linearizable::{Budget, Verdict, guided};

use crate::build::watching;
use crate::generate::{self, Shape};
use crate::mutate;

const BUDGET: Budget = Budget { steps: 200_000, states: 0 };

/// Many writes time out, and most values are overwritten before a read.
fn shape(operations: u64) -> Shape {
    Shape {
        clients: 10,
        operations,
        keys: 8,
        writes: 850,
        deletes: 100,
        unknown: 150,
        values: u64::MAX,
        pause: 60,
        txns: 150,
        leases: 50,
        expiries: 10,
        ..Shape::default()
    }
}

fn with_watch(history: &History, revisions: &[(u64, Vec<WatchEvent>)]) -> History {
    let watch = revisions.iter().fold(watching(1_000_000, "\0", "\0"), |watch, (_, events)| {
        watch.receives(events[0].revision().0, events)
    });
    let records = history.clone().into_records().into_iter();
    History::of(records.chain([Record::Watch(watch.watch())])).expect("well formed")
}

#[test]
fn events_decide_histories_that_responses_alone_do_not() {
    let mut undecided = 0;
    for seed in 0..20 {
        let (history, events) = generate::timeline(shape(2_000), seed);
        undecided += usize::from(matches!(
            guided::check(&history, BUDGET, Passes::InTurn),
            Verdict::Unknown(_)
        ));
        let verdict = guided::check(&with_watch(&history, &events), BUDGET, Passes::InTurn);
        assert!(matches!(verdict, Verdict::Linearizable(_)), "seed {seed}: {verdict}");
    }
    assert!(undecided >= 5, "too easy: only {undecided} need the events");
}

#[test]
fn neither_correct_nor_wrong_events_change_a_verdict() {
    let shape = Shape { keys: 3, unknown: 300, ..shape(25) };
    let mut illegal = 0;
    for seed in 0..2_000 {
        let (legal, correct) = generate::timeline(shape, seed);
        let (_, wrong) = generate::timeline(shape, seed + 1);
        for history in [mutate::corrupted(&legal, seed, 2), legal] {
            let expected = guided::check(&history, BUDGET, Passes::InTurn);
            illegal += usize::from(matches!(expected, Verdict::Illegal(_)));
            for events in [&correct, &wrong] {
                let verdict = guided::check(&with_watch(&history, events), BUDGET, Passes::InTurn);
                assert_eq!(
                    discriminant(&verdict),
                    discriminant(&expected),
                    "seed {seed}: {verdict}"
                );
            }
        }
    }
    assert!(illegal > 400, "too easy: {illegal} illegal histories");
}
