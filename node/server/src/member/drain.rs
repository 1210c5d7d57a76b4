//! Drains client requests during a graceful shutdown.

use std::sync::atomic::{AtomicBool, Ordering};

use quorate_common::clock::TICK;
use quorate_core::member::LastCalls;
use quorate_core::types::Ticks;

use super::queues::waiters::Waiters;

/// Drives the core's [`LastCalls`].
#[derive(Default)]
pub struct Drain {
    /// Set during shutdown, so that new calls go to other members.
    turns_away: AtomicBool,
}

impl Drain {
    /// Whether new calls are rejected because the member is shutting down.
    pub fn turns_away(&self) -> bool {
        self.turns_away.load(Ordering::Relaxed)
    }

    /// Serves the requests that clients sent before they received GOAWAY, then rejects new ones and
    /// waits for the last responses.
    pub async fn finish_calls(&self, waiters: &Waiters) {
        Self::wait_for_calls(|| 0).await;
        self.turns_away.store(true, Ordering::Relaxed);
        Self::wait_for_calls(|| waiters.count()).await;
    }

    /// Waits for requests in transit, and for a bounded time until none is `pending`.
    async fn wait_for_calls(pending: impl Fn() -> usize) {
        let (mut calls, mut passed) = (LastCalls::new(), Ticks(0));
        while calls.wait(passed, pending()) {
            passed = Ticks(1);
            tokio::time::sleep(TICK).await;
        }
    }
}
