//! Finds the faults that a failure needs, by running its seed with ever fewer of them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use quorate_sim::run::world::session::ddmin;

use crate::errors::PANIC_AT;
use crate::journal::{FaultKey, Journal};

/// Returns the report of the smallest run that fails like `message`. `run` allows only some faults,
/// and returns the message and the journal if the application fails before the deadline.
pub(crate) fn shrink(
    message: &str,
    journal: Journal,
    limit: Duration,
    run: impl Fn(BTreeSet<FaultKey>, Instant) -> Option<(String, Journal)>,
) -> String {
    let (deadline, all, mut smallest) = (Instant::now() + limit, journal.keys(), journal);
    let total = smallest.faults.len();
    ddmin(all, |keys| {
        let failure = (Instant::now() < deadline)
            .then(|| run(keys.iter().copied().collect(), deadline))
            .flatten()
            .filter(|(other, _)| signature(other) == signature(message));
        failure.map(|(_, journal)| smallest = journal).is_some()
    });
    let left = smallest.faults.len();
    smallest.report(&if Instant::now() < deadline {
        format!("Faults that matter ({left} of {total}, in a shrunk run)")
    } else {
        format!("Faults that remain ({left} of {total}; shrinking stopped after {limit:?})")
    })
}

/// Returns what equal failures have in common: a panic's location, or an error without its numbers.
fn signature(message: &str) -> String {
    match message.split_once(": ") {
        Some((location, _)) if location.starts_with(PANIC_AT) => location.to_owned(),
        _ => message.lines().next().unwrap_or_default().replace(|it: char| it.is_numeric(), ""),
    }
}
