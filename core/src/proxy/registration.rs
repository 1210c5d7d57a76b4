//! Advertises a running proxy, as a key attached to a lease.
//!
//! ```text
//!   Grant --lease--> Put --written--> Renew every third of the TTL
//!     ^               |                  |
//!     +---------------+------------------+  the lease is gone, or failures outlast its TTL
//! ```

use crate::types::{LeaseId, Ticks};

/// The next request for the driver.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Get a lease.
    Grant,
    /// Write the key with this lease.
    Put(LeaseId),
    /// Keep the lease alive.
    Renew(LeaseId),
}

/// The state of a registration.
#[derive(Clone, Copy, Debug)]
pub struct Registration {
    ttl: Ticks,
    next: Step,
    /// When `next` is due.
    at: Ticks,
    /// When the lease expires unless it is renewed.
    expires_at: Ticks,
}

const RETRY_DELAY: Ticks = Ticks::from_millis(1000);

impl Registration {
    /// Creates a registration that starts immediately, with the given lease TTL.
    #[must_use]
    pub const fn new(ttl: Ticks, now: Ticks) -> Self {
        Self { ttl, next: Step::Grant, at: now, expires_at: now }
    }

    /// Returns the next step, and when it is due.
    #[must_use]
    pub const fn next(&self) -> (Step, Ticks) {
        (self.next, self.at)
    }

    /// Records the success of a grant that was sent at `sent_at`.
    pub fn granted(&mut self, lease: LeaseId, sent_at: Ticks) {
        self.expires_at = Ticks(sent_at.0 + self.ttl.0);
        (self.next, self.at) = (Step::Put(lease), sent_at);
    }

    /// Records the success of a put or renewal that was sent at `sent_at`.
    pub fn worked(&mut self, sent_at: Ticks) {
        let (Step::Put(lease) | Step::Renew(lease)) = self.next else {
            panic!("no lease has been granted");
        };
        if matches!(self.next, Step::Renew(_)) {
            self.expires_at = Ticks(sent_at.0 + self.ttl.0);
        }
        (self.next, self.at) = (Step::Renew(lease), Ticks(sent_at.0 + self.ttl.0 / 3));
    }

    /// Starts over because the lease no longer exists.
    pub fn lost(&mut self, now: Ticks) {
        (self.next, self.at) = (Step::Grant, now);
    }

    /// Records that the last step failed. It is retried while the lease may still exist.
    pub fn failed(&mut self, now: Ticks) {
        if now >= self.expires_at {
            self.next = Step::Grant;
        }
        self.at = Ticks(now.0 + RETRY_DELAY.0);
    }
}
