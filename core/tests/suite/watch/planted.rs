//! Enables each planted watch bug in turn. The model must detect it, and name the violated
//! guarantee.

use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_core::switch;
use quorate_testkit::watch::model::play;

/// Each bug, and the guarantees that the checker may report for it.
const BUGS: [(&'static str, &[&str]); 11] = [
    ("progress-overtakes-events", &["bookmarkable"]),
    ("install-repeats-the-last", &["unique", "bookmarkable"]),
    ("install-skips-the-gap", &["reliable", "bookmarkable"]),
    ("starved-watcher-skips", &["reliable", "bookmarkable"]),
    ("future-watch-hears-early", &["filter"]),
    ("large-transaction-told-twice", &["unique"]),
    ("cancel-unknown-ends-zero", &["reliable", "cancel"]),
    ("watch-from-now-starts-late", &["reliable"]),
    ("previous-at-its-own-revision", &["prev-kv"]),
    ("fragment-not-marked", &["atomic"]),
    ("filter-ignored-in-the-past", &["filter"]),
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

fn failure(seed: u64, bug: &'static str) -> Option<(u64, String)> {
    switch::activate(Some(bug));
    let panic = catch_unwind(AssertUnwindSafe(|| play(seed))).err()?;
    let text = panic.downcast_ref::<String>().cloned();
    let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
    let text = text.unwrap_or_default();
    Some((seed, text.lines().next().unwrap_or_default().to_owned()))
}
