//! Runs the seeds of `coverage` in one process for each processor.
//!
//! ```text
//!   worker 0: first seed, third seed ..  --"reached 17 18 40"--+
//!   worker 1: second, fourth ..          --"reached 17 93"-----+--> the counters that have moved
//! ```
//! Threads would share the counters, to which every branch writes, and wait for each other's caches.
//!
//! A worker is this program. After each seed it prints a line with the counters that no earlier one has moved. Its other
//! lines tell of failures, and are passed on.
//!
//! Not here: what the counters stand for.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader};
use std::num::NonZeroUsize;
use std::ops::Range;
use std::process::{Command, Stdio};
use std::{env, thread};

use clap::Args;
use indicatif::ProgressBar;
use quorate_reached::{Reached, places};
use quorate_sim::sweep::Sweep;
use quorate_sim::{Engine, Plan};

use crate::progress;

/// One in so many seeds is run once more as `make sim` does it, with somebody who reads each line.
const READ: u64 = 100;

/// How the line begins that a worker prints after each seed.
const REACHED: &str = "reached";

/// Which of the workers a process is.
#[derive(Args, Clone, Copy)]
pub struct Worker {
    /// Its number, from 0.
    #[arg(long, hide = true, required = false, requires = "workers")]
    worker: usize,
    /// How many there are.
    #[arg(long, hide = true, required = false, requires = "worker")]
    workers: NonZeroUsize,
}

/// What came of some seeds.
pub struct Outcome {
    /// The counters that have moved, numbered as in [`places`].
    pub reached: BTreeSet<usize>,
    /// Whether no seed has failed.
    pub passed: bool,
}

/// Has workers run the seeds, and prints their failures.
pub fn run(seeds: &Range<u64>) -> io::Result<Outcome> {
    let workers = thread::available_parallelism()?;
    let bar = &progress(seeds.end.saturating_sub(seeds.start), "seeds");
    let mut all = Outcome { reached: BTreeSet::new(), passed: true };
    thread::scope(|scope| {
        let start = |worker| scope.spawn(move || Worker { worker, workers }.follow(seeds, bar));
        for thread in (0..workers.get()).map(start).collect::<Vec<_>>() {
            let outcome = thread.join().expect("following a worker does not panic")?;
            all.reached.extend(outcome.reached);
            all.passed &= outcome.passed;
        }
        io::Result::Ok(())
    })?;
    bar.finish_and_clear();
    Ok(all)
}

impl Worker {
    /// Runs its share of the seeds in this process, and returns whether none has failed.
    pub fn work(self, seeds: &Range<u64>) -> bool {
        let (mut reached, mut passed) = (Reached::default(), true);
        let mut untold: Vec<usize> = (0..places().len()).collect();
        for seed in seeds.clone().skip(self.worker).step_by(self.workers.get()) {
            let tally = Sweep { threads: 1, ..Sweep::new(seed..seed + 1, Engine::Raw) }.run(|| {});
            tally.failures.iter().for_each(|failure| say!("{failure}"));
            passed &= tally.failures.is_empty();
            if (seed - seeds.start).is_multiple_of(READ) && !reads_the_same(seed) {
                say!("seed {seed} runs otherwise if somebody reads it");
                passed = false;
            }
            reached.take_up();
            let new = untold.extract_if(.., |counter| reached.has(*counter));
            say!("{REACHED} {}", new.map(|new| new.to_string()).collect::<Vec<_>>().join(" "));
        }
        passed
    }

    /// Starts its process, and reads what that prints until it ends.
    fn follow(self, seeds: &Range<u64>, bar: &ProgressBar) -> io::Result<Outcome> {
        let mut process = Command::new(env::current_exe()?)
            .args(["coverage", "--seeds", &format!("{seeds:?}")])
            .args(["--worker", &self.worker.to_string(), "--workers", &self.workers.to_string()])
            .stdout(Stdio::piped())
            .spawn()?;
        let mut reached = BTreeSet::new();
        for line in BufReader::new(process.stdout.take().expect("it is piped")).lines() {
            let line = line?;
            if let Some(counters) = counters(&line) {
                reached.extend(counters);
                bar.inc(1);
            } else {
                bar.suspend(|| say!("{line}"));
            }
        }
        let status = process.wait()?;
        match status.code() {
            Some(code @ (0 | 1)) => Ok(Outcome { reached, passed: code == 0 }),
            _ => Err(io::Error::other(format!("it ended with {status}"))),
        }
    }
}

/// The counters in a line of a worker, unless it tells of something else.
fn counters(line: &str) -> Option<Vec<usize>> {
    line.strip_prefix(REACHED)?.split_whitespace().map(|counter| counter.parse().ok()).collect()
}

/// Whether a run is the same if somebody reads what happens, and whether that can be read.
fn reads_the_same(seed: u64) -> bool {
    let reader = |line: &str| assert!(!line.contains('\n'), "{line:?} is more than a line");
    let run = |reader| quorate_sim::run(Plan::draw(seed), Engine::Raw, None, reader).hash;
    run(Some(Box::new(reader))) == run(None)
}

#[cfg(test)]
mod tests {
    use super::counters;

    #[test]
    fn a_failure_is_not_taken_for_counters() {
        assert_eq!(counters("reached 17 93"), Some(vec![17, 93]));
        assert_eq!(counters("reached "), Some(vec![]));
        assert_eq!(counters("reached 17 members"), None);
        assert_eq!(counters("  shrink: make shrink SEED=17"), None);
        assert_eq!(counters(""), None);
    }
}
