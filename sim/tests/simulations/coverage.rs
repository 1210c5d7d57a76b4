//! Reports what a test has simulated.

use std::io::{self, Write as _};

use quorate_sim::base::counters::{Counter, Counters};
use quorate_sim::base::time::{Micros, SECOND};
use quorate_sim::search::sweep::Tally;

const FAULTS: [(&str, &[Counter]); 7] = [
    ("partitions", &[Counter::Partitions]),
    ("crashes", &[Counter::Crashes]),
    ("power losses", &[Counter::PowerLosses]),
    ("pauses", &[Counter::Pauses, Counter::Stalls]),
    (
        "disk faults",
        &[Counter::SlowDisks, Counter::DiskErrors, Counter::FullDisks, Counter::BitsFlipped],
    ),
    ("clock faults", &[Counter::ClockJumps, Counter::ClockDrifts]),
    ("randomly dropped messages", &[Counter::Lost]),
];

/// The totals of several runs.
pub(crate) struct Coverage {
    runs: u64,
    failed: usize,
    simulated: Micros,
    counters: Counters,
}

impl From<&Tally> for Coverage {
    fn from(tally: &Tally) -> Self {
        let (runs, failed) = (tally.runs, tally.failures.len());
        Self { runs, failed, simulated: tally.simulated, counters: tally.counters.clone() }
    }
}

impl Coverage {
    /// Writes directly to stderr, because the test harness hides a passing test's `eprintln!`.
    pub(crate) fn report(&self, subject: &str) {
        let Self { runs, failed, simulated, counters } = self;
        let faults = FAULTS.map(|(name, kinds)| {
            let count: u64 = kinds.iter().map(|kind| counters.get(*kind)).sum();
            format!("{name} {count}")
        });
        let time = match simulated / SECOND {
            seconds @ ..3600 => format!("{seconds} s"),
            seconds => format!("{:.1} hours", seconds as f64 / 3600.0),
        };
        let text = format!(
            "Simulated {subject}: runs {runs}, failed {failed}, simulated time {time}\n  faults: {}\n",
            faults.join(", ")
        );
        io::stderr().write_all(text.as_bytes()).expect("stderr is writable");
    }
}
