//! Drains client requests during a graceful shutdown.

use std::sync::atomic::{AtomicBool, Ordering};

use quorate_common::clock::TICK;
use quorate_core::member::RequestDrain;
use quorate_core::types::Ticks;

use super::queues::waiters::Waiters;

/// Drives the core's [`RequestDrain`].
#[derive(Default)]
pub(crate) struct Drain {
    /// Set during shutdown, so that new calls go to other members.
    rejects_calls: AtomicBool,
}

impl Drain {
    /// Whether new calls are rejected because the member is shutting down.
    pub(crate) fn rejects_calls(&self) -> bool {
        self.rejects_calls.load(Ordering::Relaxed)
    }

    /// Serves the requests that clients sent before they received GOAWAY, then rejects new ones and
    /// waits for the last responses.
    pub(crate) async fn finish_calls(&self, waiters: &Waiters) {
        Self::wait_for_calls(|| 0).await;
        self.rejects_calls.store(true, Ordering::Relaxed);
        Self::wait_for_calls(|| waiters.count()).await;
    }

    /// Waits for requests in transit, and for a bounded time until none is `pending`.
    async fn wait_for_calls(pending: impl Fn() -> usize) {
        let (mut calls, mut passed) = (RequestDrain::new(), Ticks(0));
        while calls.wait(passed, pending()) {
            passed = Ticks(1);
            tokio::time::sleep(TICK).await;
        }
    }
}
