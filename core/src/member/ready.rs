//! Readiness: when a started member begins to serve clients.
//!
//! ```text
//!   start --> CatchUp --> a leader is known --> a quorum confirms it --> applied --> ready
//!                              ^                       |
//!                              +---- another leader ---+
//! ```
//! A member that starts knows no leader, and its store may be older than what it served before. It
//! becomes *ready* when its first read index is confirmed and applied: then it holds everything
//! that was acknowledged before it started. So no client sees an older state than the member served
//! before the restart (KV-22).
//!
//! The read index is requested as for any read (`reads.rs`), but without a deadline, because the
//! other members may be down for days.

use super::Member;

impl Member {
    /// Handles the driver's one-time request to be notified when the member is ready.
    pub(super) fn on_catch_up(&mut self, n: u64) {
        assert!(self.catching_up.is_none(), "a member catches up once, with its first request");
        self.catching_up = Some(n);
        self.reads.enqueue(n);
    }

    /// Requeues read `n` after a leader change if it is the catch-up read, and returns whether it
    /// is.
    pub(super) fn retry_catch_up(&mut self, n: u64) -> bool {
        let is_catch_up = self.catching_up == Some(n);
        if is_catch_up {
            self.reads.enqueue(n);
        }
        is_catch_up
    }
}
