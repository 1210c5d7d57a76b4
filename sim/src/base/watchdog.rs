//! Detects a run that is stuck in an infinite loop, and reports its seed or plan.
//!
//! A thread polls each run's step counter once a second. After 30 polls without progress, it prints
//! the failure and exits with code 1, because the stuck thread cannot be stopped alone. This is the
//! only check that uses real time.
//!
//! A poll is skipped until the process has used one second of CPU time per run, so that a suspended
//! or starved process is not blamed. One poll per minute happens regardless, to catch a blocked
//! run.

use std::cell::RefCell;
use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Once, PoisonError, Weak};
use std::time::Duration;
use std::{process, thread};

use crate::base::cpu_time::cpu_time;
use crate::base::violation::{Invariant, Violation};

/// The longest steps are the history checkers, whose budgets run out far sooner.
const TIMEOUT_SECONDS: u32 = 30;

/// The maximum number of consecutive polls to skip.
const MAX_SKIPPED_POLLS: u32 = 59;

static RUNS: Mutex<Vec<Watched>> = Mutex::new(Vec::new());

thread_local! {
    static STEPS: RefCell<Arc<AtomicU64>> = RefCell::default();
}

/// Formats the failure report for a run.
type Report = dyn Fn(Violation) -> String + Send + Sync;

/// A run is watched until this is dropped.
pub struct Guard {
    _report: Arc<Report>,
}

struct Watched {
    /// Dangling once the run has finished.
    report: Weak<Report>,
    steps: Arc<AtomicU64>,
    /// The step count at the last poll.
    last_steps: u64,
    stalled_polls: u32,
}

/// The CPU time at the last poll, and the number of polls skipped since.
#[derive(Default)]
struct LastPoll {
    cpu_time: Duration,
    skipped: u32,
}

/// Starts monitoring the run on the current thread.
pub fn watch(report: impl Fn(Violation) -> String + Send + Sync + 'static) -> Guard {
    static STARTED: Once = Once::new();
    // On platforms without threads, there is no watchdog.
    STARTED.call_once(|| drop(thread::Builder::new().spawn(run_watchdog)));
    let report: Arc<Report> = Arc::new(report);
    RUNS.lock().unwrap_or_else(PoisonError::into_inner).push(Watched::new(&report));
    Guard { _report: report }
}

/// Wraps `work` for another thread, so that its steps count toward the current thread's run.
pub(crate) fn share_step_counter<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let steps = STEPS.with_borrow(Arc::clone);
    move || {
        STEPS.set(steps);
        work()
    }
}

/// Records that the current thread's run has made progress.
pub(crate) fn step() {
    STEPS.with_borrow(|steps| steps.store(steps.load(Ordering::Relaxed) + 1, Ordering::Relaxed));
}

fn run_watchdog() {
    let mut last_poll = LastPoll::default();
    loop {
        thread::sleep(Duration::from_secs(1));
        let mut runs = RUNS.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(report) = poll(&mut runs, &mut last_poll, cpu_time()) {
            // Bypass the test harness's output capture, which would be lost on exit.
            let _ = writeln!(io::stdout(), "{report}");
            process::exit(1);
        }
    }
}

/// Polls all runs, unless too little CPU time has passed since the last poll. Returns the report of
/// a stuck run.
fn poll(
    runs: &mut Vec<Watched>,
    last_poll: &mut LastPoll,
    cpu_time: Option<Duration>,
) -> Option<String> {
    runs.retain(|run| run.report.strong_count() > 0);
    let due = last_poll.cpu_time + Duration::from_secs(runs.len() as u64);
    if cpu_time.is_some_and(|cpu_time| cpu_time < due) && last_poll.skipped < MAX_SKIPPED_POLLS {
        last_poll.skipped += 1;
        return None;
    }
    *last_poll = LastPoll { cpu_time: cpu_time.unwrap_or_default(), skipped: 0 };
    for run in runs.iter_mut() {
        let steps = run.steps.load(Ordering::Relaxed);
        run.stalled_polls = if steps == run.last_steps { run.stalled_polls + 1 } else { 0 };
        run.last_steps = steps;
    }
    let report = runs
        .iter()
        .filter(|run| run.stalled_polls >= TIMEOUT_SECONDS)
        .find_map(|run| run.report.upgrade())?;
    let what =
        format!("a step has not finished after {TIMEOUT_SECONDS} s: probably an infinite loop");
    Some(report(Violation::new(Invariant::Liveness, what)))
}

impl Watched {
    fn new(report: &Arc<Report>) -> Self {
        let steps = STEPS.with_borrow(Arc::clone);
        let last_steps = steps.load(Ordering::Relaxed);
        Self { report: Arc::downgrade(report), steps, last_steps, stalled_polls: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unfinished_run_without_progress_is_reported() {
        let report: Arc<Report> = Arc::new(|violation| violation.what);
        let mut runs = vec![Watched::new(&report)];
        let mut is_reported =
            |polls| (0..polls).any(|_| poll(&mut runs, &mut LastPoll::default(), None).is_some());
        assert!(!is_reported(TIMEOUT_SECONDS - 1));
        step();
        assert!(!is_reported(TIMEOUT_SECONDS));
        thread::spawn(share_step_counter(step)).join().unwrap();
        assert!(!is_reported(TIMEOUT_SECONDS));
        assert!(is_reported(1));
        drop(report);
        assert!(!is_reported(1));
        assert!(runs.is_empty());
    }

    #[test]
    fn a_starved_run_gets_a_longer_but_finite_timeout() {
        let report: Arc<Report> = Arc::new(|violation| violation.what);
        for (percent, times) in [(100, 1), (5, 20), (0, 60)] {
            let (mut runs, mut last_poll) = (vec![Watched::new(&report)], LastPoll::default());
            let cpu_time = |second| Some(Duration::from_millis(10 * percent) * second);
            let reported_at = (1..10_000)
                .find(|second| poll(&mut runs, &mut last_poll, cpu_time(*second)).is_some());
            assert_eq!(reported_at, Some(times * TIMEOUT_SECONDS));
        }
    }
}
