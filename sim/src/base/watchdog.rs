//! Names the seed or the plan of a run that is caught in an endless loop.
//!
//! ```text
//!   a run: step, step, step, st................
//!   a thread looks each second:   |   |   |   |   30 times no step --> the failure is printed, exit code 1
//! ```
//! Such a run never comes to a verdict, and its thread cannot be ended alone. This is the only judge that goes by the
//! machine's time. A look counts only when the process has had a second of processor time for each run, so one that is
//! suspended, or has a low priority on a busy machine, is not accused. Each minute one counts anyway, for a run that is blocked.
//!
//! Not here: runs that go on for ever with steps that end (`run/world/mod.rs`).

use std::cell::RefCell;
use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Once, PoisonError, Weak};
use std::time::Duration;
use std::{process, thread};

use crate::base::cpu_time::processor_time;
use crate::base::violation::{Invariant, Violation};

/// In seconds. The longest steps are those of the judges, whose budgets end far sooner.
const PATIENCE: u32 = 30;

/// After so many looks that did not count, the next one does.
const SKIPPED: u32 = 59;

static RUNS: Mutex<Vec<Watched>> = Mutex::new(Vec::new());

thread_local! {
    static STEPS: RefCell<Arc<AtomicU64>> = RefCell::default();
}

/// Makes the lines that tell which run has failed.
type Report = dyn Fn(Violation) -> String + Send + Sync;

/// A run is watched until this is dropped.
pub struct Guard {
    _report: Arc<Report>,
}

struct Watched {
    /// Gone when the run has ended.
    report: Weak<Report>,
    steps: Arc<AtomicU64>,
    /// The steps at the last look, and how many looks in a row have found no more.
    seen: u64,
    still: u32,
}

/// The last look that has counted: the processor time then, and how many have not counted since.
#[derive(Default)]
struct Looked {
    used: Duration,
    skipped: u32,
}

/// Watches the run that this thread begins.
pub fn watch(report: impl Fn(Violation) -> String + Send + Sync + 'static) -> Guard {
    static BEGUN: Once = Once::new();
    // Where there are no threads, nobody watches.
    BEGUN.call_once(|| drop(thread::Builder::new().spawn(keep_watch)));
    let report: Arc<Report> = Arc::new(report);
    RUNS.lock().unwrap_or_else(PoisonError::into_inner).push(Watched::new(&report));
    Guard { _report: report }
}

/// Work for another thread, whose steps count as those of this one.
pub fn elsewhere<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let steps = STEPS.with_borrow(Arc::clone);
    move || {
        STEPS.set(steps);
        work()
    }
}

/// The run of this thread takes a step.
pub fn step() {
    STEPS.with_borrow(|steps| steps.store(steps.load(Ordering::Relaxed) + 1, Ordering::Relaxed));
}

fn keep_watch() {
    let mut looked = Looked::default();
    loop {
        thread::sleep(Duration::from_secs(1));
        let mut runs = RUNS.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(report) = look(&mut runs, &mut looked, processor_time()) {
            // Past the test harness, which would drop what it has captured.
            let _ = writeln!(io::stdout(), "{report}");
            process::exit(1);
        }
    }
}

/// Looks at all runs, if they have `used` enough processor time since it last has `looked`, or nobody can tell. Returns the
/// report of one that stands still.
fn look(runs: &mut Vec<Watched>, looked: &mut Looked, used: Option<Duration>) -> Option<String> {
    runs.retain(|run| run.report.strong_count() > 0);
    let due = looked.used + Duration::from_secs(runs.len() as u64);
    if used.is_some_and(|used| used < due) && looked.skipped < SKIPPED {
        looked.skipped += 1;
        return None;
    }
    *looked = Looked { used: used.unwrap_or_default(), skipped: 0 };
    for run in runs.iter_mut() {
        let steps = run.steps.load(Ordering::Relaxed);
        run.still = if steps == run.seen { run.still + 1 } else { 0 };
        run.seen = steps;
    }
    let report =
        runs.iter().filter(|run| run.still >= PATIENCE).find_map(|run| run.report.upgrade())?;
    let what = format!("a step has not finished after {PATIENCE} s: probably an infinite loop");
    Some(report(Violation::new(Invariant::Liveness, what)))
}

impl Watched {
    fn new(report: &Arc<Report>) -> Self {
        let steps = STEPS.with_borrow(Arc::clone);
        let seen = steps.load(Ordering::Relaxed);
        Self { report: Arc::downgrade(report), steps, seen, still: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_run_that_stands_still_for_long_and_has_not_ended_is_named() {
        let report: Arc<Report> = Arc::new(|violation| violation.what);
        let mut runs = vec![Watched::new(&report)];
        let mut is_named =
            |looks| (0..looks).any(|_| look(&mut runs, &mut Looked::default(), None).is_some());
        assert!(!is_named(PATIENCE - 1));
        step();
        assert!(!is_named(PATIENCE));
        thread::spawn(elsewhere(step)).join().unwrap();
        assert!(!is_named(PATIENCE));
        assert!(is_named(1));
        drop(report);
        assert!(!is_named(1));
        assert!(runs.is_empty());
    }

    #[test]
    fn a_run_that_gets_less_of_a_processor_has_longer_but_not_for_ever() {
        let report: Arc<Report> = Arc::new(|violation| violation.what);
        for (percent, times) in [(100, 1), (5, 20), (0, 60)] {
            let (mut runs, mut looked) = (vec![Watched::new(&report)], Looked::default());
            let used = |second| Some(Duration::from_millis(10 * percent) * second);
            let named =
                (1..10_000).find(|second| look(&mut runs, &mut looked, used(*second)).is_some());
            assert_eq!(named, Some(times * PATIENCE));
        }
    }
}
