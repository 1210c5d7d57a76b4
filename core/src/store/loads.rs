//! Decides when clients' loads of evicted values run, and which of them are offered to the cache.
//!
//! ```text
//!   push --> queued --take--> read on a thread --> offer --> the step is repeated
//!              '--retry, after each MAX_QUEUE_TIME--> another thread
//! ```
//!
//! Most loads hit the page cache, and take less time than waking a thread. So one thread serves
//! all that are queued. A load that has not started soon gets another thread, so that a slow read
//! does not hold up other clients. A failed read is not retried: it stops the member.
//!
//! Invariants:
//! - Loads start in arrival order, except that a repeated one waits for all others.
//! - While a load is queued, at least one thread runs. The maximum is never exceeded.

use alloc::collections::VecDeque;
use core::num::NonZeroUsize;
use core::sync::atomic::{AtomicU8, Ordering::Relaxed};
use core::time::Duration;

use super::Values;

/// How long a load waits for a busy thread.
const MAX_QUEUE_TIME: Duration = Duration::from_millis(5);
/// The loads that bypass a full cache after each admission.
const BYPASSES: u8 = 7;

/// The loads that wait for a thread, and the number of threads.
#[derive(Debug)]
pub struct LoadQueue<T> {
    waiting: VecDeque<T>,
    repeated: VecDeque<T>,
    /// The number of loads that have left `waiting`.
    started: u64,
    threads: usize,
    max_threads: NonZeroUsize,
}

/// What the driver must do for a load that has not started.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub struct QueuedLoad {
    /// Whether to start a thread, which calls [`LoadQueue::take`] until that returns `None`.
    pub starts_thread: bool,
    /// When to call [`LoadQueue::retry`], unless the load has finished by then.
    pub retry_after: Duration,
    /// The number of earlier loads.
    position: u64,
}

impl<T> LoadQueue<T> {
    /// Creates an empty queue without threads.
    #[must_use]
    pub fn new(max_threads: NonZeroUsize) -> Self {
        let (waiting, repeated) = (VecDeque::new(), VecDeque::new());
        Self { waiting, repeated, started: 0, threads: 0, max_threads }
    }

    /// Queues a load.
    pub fn push(&mut self, load: T) -> QueuedLoad {
        let position = self.started + self.waiting.len() as u64;
        self.waiting.push_back(load);
        let starts_thread = self.threads == 0 && self.add_thread();
        QueuedLoad { starts_thread, retry_after: MAX_QUEUE_TIME, position }
    }

    /// Queues a [repeated](crate::limits::LoadKind) load, which is never retried. Returns whether to
    /// start a thread.
    pub fn push_repeated(&mut self, load: T) -> bool {
        self.repeated.push_back(load);
        self.threads == 0 && self.add_thread()
    }

    /// Tries to get another thread for a load. Returns `None` if the load has started.
    pub fn retry(&mut self, load: QueuedLoad) -> Option<QueuedLoad> {
        let is_queued = load.position >= self.started;
        is_queued.then(|| QueuedLoad { starts_thread: self.add_thread(), ..load })
    }

    /// Returns the next load for an idle thread. If there is none, that thread must exit.
    pub fn take(&mut self) -> Option<T> {
        if let Some(load) = self.waiting.pop_front() {
            self.started += 1;
            return Some(load);
        }
        let load = self.repeated.pop_front();
        assert!((1..=self.max_threads.get()).contains(&self.threads), "{} threads", self.threads);
        self.threads -= usize::from(load.is_none());
        load
    }

    fn add_thread(&mut self) -> bool {
        let is_allowed = self.threads < self.max_threads.get();
        self.threads += usize::from(is_allowed);
        is_allowed
    }
}

/// Lets most loads bypass a full cache. Admission needs the store's write lock, and a frequently
/// read value soon gets its turn.
#[derive(Debug, Default)]
pub struct CacheBypass(AtomicU8);

impl CacheBypass {
    /// Calls `admit` for a finished load, unless that load bypasses the cache. Values that are
    /// expensive to read again never do. `admit` returns the result of
    /// [`Store::cache`](super::Store::cache), or `None` if the store is locked.
    pub fn offer(&self, values: &Values, admit: impl FnOnce() -> Option<bool>) {
        if !values.costly().is_empty() {
            admit();
            return;
        }
        let bypasses = self.0.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok();
        if !bypasses && admit() == Some(true) {
            self.0.store(BYPASSES, Relaxed);
        }
    }
}
