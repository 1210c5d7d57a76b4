//! Names the seed of a run that is caught in an endless loop.
//!
//! ```text
//!   a run: step, step, step, st................
//!   a thread looks each second:   |   |   |   |   30 times no step --> the failure is printed, exit code 1
//! ```
//! Such a run never comes to a verdict, and its thread cannot be ended alone. This is the only judge that goes by the
//! machine's time. It counts its own looks, so a process that is suspended meanwhile is not accused.
//!
//! Not here: runs that go on for ever with steps that end (`world/mod.rs`).

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Once, PoisonError, Weak};
use std::time::Duration;
use std::{process, thread};

use quorate_core::planted::Bug;

use crate::run::Engine;
use crate::sweep::Failure;
use crate::verdict::{Invariant, Violation};

/// In seconds. The longest steps are those of the judges, whose budgets end far sooner.
const PATIENCE: u32 = 30;

static RUNS: Mutex<Vec<Watched>> = Mutex::new(Vec::new());

thread_local! {
    static STEPS: Arc<AtomicU64> = Arc::default();
}

/// A run is watched until this is dropped.
pub struct Guard {
    _failure: Arc<Failure>,
}

struct Watched {
    /// What to print; gone when the run has ended.
    failure: Weak<Failure>,
    steps: Arc<AtomicU64>,
    /// The steps at the last look, and how many looks in a row have found no more.
    seen: u64,
    still: u32,
}

/// Watches the run that this thread begins.
pub fn watch(seed: u64, engine: Engine, planted: Option<Bug>) -> Guard {
    static BEGUN: Once = Once::new();
    // Where there are no threads, nobody watches.
    BEGUN.call_once(|| drop(thread::Builder::new().spawn(keep_watch)));
    let what = format!("a step has not ended after {PATIENCE} s of real time: an endless loop");
    let violation = Violation { invariant: Invariant::Liveness, what };
    let failure = Arc::new(Failure { seed, engine, planted, violation });
    RUNS.lock().unwrap_or_else(PoisonError::into_inner).push(Watched::new(&failure));
    Guard { _failure: failure }
}

/// The run of this thread takes a step.
pub fn step() {
    STEPS.with(|steps| steps.store(steps.load(Ordering::Relaxed) + 1, Ordering::Relaxed));
}

fn keep_watch() {
    loop {
        thread::sleep(Duration::from_secs(1));
        if let Some(failure) = look(&mut RUNS.lock().unwrap_or_else(PoisonError::into_inner)) {
            // Past the test harness, which would drop what it has captured.
            let _ = writeln!(io::stdout(), "{}", failure.with_replay());
            process::exit(1);
        }
    }
}

/// Looks at all runs once. Returns the failure of one that stands still.
fn look(runs: &mut Vec<Watched>) -> Option<Arc<Failure>> {
    runs.retain(|run| run.failure.strong_count() > 0);
    for run in runs.iter_mut() {
        let steps = run.steps.load(Ordering::Relaxed);
        run.still = if steps == run.seen { run.still + 1 } else { 0 };
        run.seen = steps;
    }
    runs.iter().filter(|run| run.still >= PATIENCE).find_map(|run| run.failure.upgrade())
}

impl Watched {
    fn new(failure: &Arc<Failure>) -> Self {
        let steps = STEPS.with(Arc::clone);
        let seen = steps.load(Ordering::Relaxed);
        Self { failure: Arc::downgrade(failure), steps, seen, still: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_run_that_stands_still_for_long_and_has_not_ended_is_named() {
        let violation = Violation { invariant: Invariant::Liveness, what: String::new() };
        let failure = Arc::new(Failure { seed: 7, engine: Engine::Raw, planted: None, violation });
        let mut runs = vec![Watched::new(&failure)];
        let mut named = |looks| (0..looks).find_map(|_| look(&mut runs)).map(|it| it.seed);
        assert_eq!(named(PATIENCE - 1), None);
        step();
        assert_eq!(named(PATIENCE), None);
        assert_eq!(named(1), Some(7));
        drop(failure);
        assert_eq!(named(1), None);
        assert!(runs.is_empty());
    }
}
