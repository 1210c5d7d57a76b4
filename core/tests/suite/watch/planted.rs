//! Enables each planted watch bug in turn. The model must detect it, and name the violated
//! guarantee.

use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_core::planted::Bug;
use quorate_testkit::watch::model::play;

/// Each bug, and the guarantees that the checker may report for it.
const BUGS: [(Bug, &[&str]); 11] = [
    (Bug::ProgressOvertakesEvents, &["bookmarkable"]),
    (Bug::InstallRepeatsTheLast, &["unique", "bookmarkable"]),
    (Bug::InstallSkipsTheGap, &["reliable", "bookmarkable"]),
    (Bug::StarvedWatcherSkips, &["reliable", "bookmarkable"]),
    (Bug::FutureWatchHearsEarly, &["filter"]),
    (Bug::LargeTransactionToldTwice, &["unique"]),
    (Bug::CancelUnknownEndsZero, &["reliable", "cancel"]),
    (Bug::WatchFromNowStartsLate, &["reliable"]),
    (Bug::PreviousAtItsOwnRevision, &["prev-kv"]),
    (Bug::FragmentNotMarked, &["atomic"]),
    (Bug::FilterIgnoredInThePast, &["filter"]),
];

const SEEDS: u64 = 200;

#[test]
fn the_checker_names_the_guarantee_that_each_bug_violates() {
    let mut wrong = Vec::new();
    for (bug, guarantees) in BUGS {
        match (0..SEEDS).find_map(|seed| failure(seed, bug)) {
            Some((seed, text))
                if guarantees.iter().any(|guarantee| text.starts_with(guarantee)) =>
            {
                println!("{bug:<32} seed {seed:<4} {text}");
            }
            Some((seed, text)) => wrong.push(format!("{bug} in seed {seed}: {text}")),
            None => wrong.push(format!("{bug} was not found")),
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

fn failure(seed: u64, bug: Bug) -> Option<(u64, String)> {
    Bug::activate(Some(bug));
    let panic = catch_unwind(AssertUnwindSafe(|| play(seed))).err()?;
    let text = panic.downcast_ref::<String>().cloned();
    let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
    let text = text.unwrap_or_default();
    Some((seed, text.lines().next().unwrap_or_default().to_owned()))
}
