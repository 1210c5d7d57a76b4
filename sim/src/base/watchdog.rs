//! Detects a run that loops or keeps allocating, and reports it with its backtrace.
//!
//! A thread polls each run's step counter. If a run exceeds its [`Limits`], the thread prints a
//! report and exits with code 1, because the stuck thread cannot be unwound. This is the only check
//! that uses real time.
//!
//! It counts the CPU time of the process, in equal shares for all runs. So a run is not blamed while
//! it is suspended, starved, or stopped in a debugger.

use std::cell::RefCell;
use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Once, PoisonError, Weak};
use std::time::Duration;
use std::{process, thread};

use serde::{Deserialize, Serialize};

use super::backtrace::{Backtrace, current_thread};
use super::usage::Usage;
use super::violation::{Invariant, Violation};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The most memory that a step may add to the process, or a run that has a time limit.
const MAX_GROWTH: u64 = 1 << 30;

static RUNS: Mutex<Vec<Watched>> = Mutex::new(Vec::new());

thread_local! {
    static PROGRESS: RefCell<Arc<Progress>> = RefCell::default();
}

/// The limits on the time of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Limits {
    /// The CPU time of one step.
    pub step: Duration,
    /// The CPU time of the whole run.
    pub run: Option<Duration>,
    /// The real time of one step, which catches a thread that is blocked.
    pub blocked: Option<Duration>,
}

impl Limits {
    /// For unattended runs. The longest steps are the history checkers, whose budgets run out far
    /// sooner.
    pub const SEARCH: Self =
        Self { step: Duration::from_secs(30), run: None, blocked: Some(Duration::from_mins(30)) };
    /// For a run that a person waits for, and whose output may wait for a pager. An unoptimized
    /// build needs more time.
    pub const REPLAY: Self = Self {
        step: Duration::from_secs(if cfg!(optimized) { 10 } else { 30 }),
        run: None,
        blocked: None,
    };
}

/// Formats the failure report for a run.
type Report = dyn Fn(Violation) -> String + Send + Sync;

/// A run is watched until this is dropped.
pub struct Guard {
    _report: Arc<Report>,
}

#[derive(Default)]
struct Progress {
    steps: AtomicU64,
    /// The thread that executes them.
    thread: AtomicUsize,
}

struct Watched {
    /// Dangling once the run has finished.
    report: Weak<Report>,
    limits: Limits,
    progress: Arc<Progress>,
    /// The step count at the last poll.
    last_steps: u64,
    step: Cost,
    run: Cost,
}

/// What a step or a run has used so far.
#[derive(Default)]
struct Cost {
    real_time: Duration,
    cpu_time: Duration,
    memory: u64,
}

/// Starts monitoring the run on the current thread.
pub fn watch(
    limits: Limits,
    report: impl Fn(Violation) -> String + Send + Sync + 'static,
) -> Guard {
    static STARTED: Once = Once::new();
    // On platforms without threads, there is no watchdog.
    STARTED.call_once(|| drop(thread::Builder::new().spawn(run_watchdog)));
    let report: Arc<Report> = Arc::new(report);
    RUNS.lock().unwrap_or_else(PoisonError::into_inner).push(Watched::new(limits, &report));
    Guard { _report: report }
}

/// Runs `work` on a new thread, whose steps count toward the current thread's run.
pub(crate) fn on_new_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> thread::Result<T> {
    let (progress, parent) = (PROGRESS.with_borrow(Arc::clone), current_thread());
    let thread = thread::spawn(move || {
        progress.thread.store(current_thread(), Ordering::Relaxed);
        PROGRESS.set(Arc::clone(&progress));
        let result = work();
        progress.thread.store(parent, Ordering::Relaxed);
        result
    });
    thread.join()
}

/// Records that the current thread's run has made progress.
pub(crate) fn step() {
    PROGRESS.with_borrow(|progress| {
        progress.steps.store(progress.steps.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
    });
}

fn run_watchdog() {
    let mut before = Usage::now();
    loop {
        thread::sleep(POLL_INTERVAL);
        let now = Usage::now();
        let cost = Cost {
            real_time: POLL_INTERVAL,
            cpu_time: now.cpu_time - before.cpu_time,
            memory: now.peak_memory - before.peak_memory,
        };
        before = now;
        let mut runs = RUNS.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(stuck) = poll(&mut runs, &cost) else { continue };
        let Some(report) = stuck.report.upgrade() else { continue };
        // Bypass the test harness's output capture, which would be lost on exit.
        let text = report(stuck.stop());
        let _ = writeln!(io::stdout(), "{text}");
        process::exit(1);
    }
}

/// Charges the cost of the last interval to the runs, and returns one that exceeds a limit.
fn poll<'a>(runs: &'a mut Vec<Watched>, cost: &Cost) -> Option<&'a Watched> {
    runs.retain(|run| run.report.strong_count() > 0);
    let share = Cost { cpu_time: cost.cpu_time / runs.len().max(1) as u32, ..*cost };
    for run in runs.iter_mut() {
        let steps = run.progress.steps.load(Ordering::Relaxed);
        run.run.add(&share);
        if steps == run.last_steps {
            run.step.add(&share);
        } else {
            run.last_steps = steps;
            run.step = Cost::default();
        }
    }
    runs.iter().find(|run| run.is_step_stuck() || run.is_too_long())
}

impl Cost {
    fn add(&mut self, other: &Self) {
        self.real_time += other.real_time;
        self.cpu_time += other.cpu_time;
        self.memory += other.memory;
    }
}

impl Watched {
    fn new(limits: Limits, report: &Arc<Report>) -> Self {
        let progress = PROGRESS.with_borrow(Arc::clone);
        progress.thread.store(current_thread(), Ordering::Relaxed);
        Self {
            report: Arc::downgrade(report),
            limits,
            last_steps: progress.steps.load(Ordering::Relaxed),
            progress,
            step: Cost::default(),
            run: Cost::default(),
        }
    }

    fn is_step_stuck(&self) -> bool {
        self.step.cpu_time >= self.limits.step
            || self.step.memory >= MAX_GROWTH
            || self.limits.blocked.is_some_and(|limit| self.step.real_time >= limit)
    }

    /// The current step has its own limits.
    fn is_too_long(&self) -> bool {
        self.limits.run.is_some_and(|limit| {
            self.run.cpu_time - self.step.cpu_time >= limit
                || self.run.memory - self.step.memory >= MAX_GROWTH
        })
    }

    /// Stops the run's thread. The text of the violation is the same wherever in a loop that
    /// happens, so that the shrinker recognizes the loop.
    fn stop(&self) -> Violation {
        let backtrace = Backtrace::of_stopped(self.progress.thread.load(Ordering::Relaxed));
        let outermost = backtrace.own_frames().into_iter().rfind(|frame| frame.is_in_core());
        let place = outermost.map_or_else(String::new, |frame| format!(" of {}", frame.function));
        let what = if self.is_step_stuck() {
            format!("a step{place} exceeds its limit on time or memory: probably an infinite loop")
        } else {
            "the run exceeds its limit on time or memory".to_owned()
        };
        Violation { backtrace, ..Violation::new(Invariant::Termination, what) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns after how many seconds a run is reported, if each has this cost.
    fn reported_after(limits: Limits, cost: &Cost, progress: impl Fn(u32)) -> Option<u32> {
        let report: Arc<Report> = Arc::new(|violation| violation.what);
        let mut runs = vec![Watched::new(limits, &report)];
        let found = (1..=2000).find(|second| {
            progress(*second);
            poll(&mut runs, cost).is_some()
        });
        drop(report);
        assert!(poll(&mut runs, cost).is_none() && runs.is_empty());
        found
    }

    fn cost(cpu_percent: u32, memory: u64) -> Cost {
        Cost { real_time: SECOND, cpu_time: SECOND * cpu_percent / 100, memory }
    }

    #[test]
    fn a_step_is_limited_by_cpu_time_and_memory_and_a_blocked_one_by_real_time() {
        for (cost, seconds) in
            [(cost(100, 0), 30), (cost(5, 0), 600), (cost(0, 0), 1800), (cost(100, 1 << 28), 4)]
        {
            assert_eq!(reported_after(Limits::SEARCH, &cost, |_| {}), Some(seconds));
        }
        assert_eq!(reported_after(Limits::REPLAY, &cost(0, 0), |_| {}), None);
    }

    #[test]
    fn a_run_that_makes_progress_has_only_its_own_limit() {
        assert_eq!(reported_after(Limits::SEARCH, &cost(100, 1 << 28), |_| step()), None);
        let limits = Limits { run: Some(SECOND * 7), ..Limits::SEARCH };
        assert_eq!(reported_after(limits, &cost(100, 0), |_| step()), Some(7));
        assert_eq!(reported_after(limits, &cost(100, 1 << 28), |_| step()), Some(4));
    }

    #[test]
    fn the_steps_of_a_new_thread_count() {
        let progress = |second| {
            if second == 20 {
                on_new_thread(step).unwrap();
            }
        };
        assert_eq!(reported_after(Limits::SEARCH, &cost(100, 0), progress), Some(50));
    }
}
