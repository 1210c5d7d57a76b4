//! Plans with clients that take locks.
//!
//! Some seeds have them, independently of the rest of their plan. The search for a planted lock bug
//! enables them for every seed. For most other bugs they are disabled, so that a log bug is
//! not found only through a lock.

use super::Plan;
use crate::base::bug::Bug;
use crate::base::keyed_rng::KeyedRng;

/// One in this many seeds has lock clients.
const ONE_IN: u64 = 5;

impl Plan {
    /// Adds lock clients if the bug needs them, and otherwise removes them unless it needs worlds.
    pub(crate) fn with_lock_clients_for(mut self, bug: Bug) -> Self {
        if bug.needs_locks() {
            return self.with_lock_clients();
        }
        if !bug.needs_worlds() {
            (self.settings.lock_clients, self.settings.election_observers) = (0, 0);
            self.settings.repeated_lock_requests = false;
        }
        self
    }

    /// Adds lock clients if the seed selects them.
    pub(super) fn with_drawn_lock_clients(self) -> Self {
        let is_drawn = KeyedRng::new(self.settings.seed, "locks").named("drawn").below(ONE_IN) == 0;
        if is_drawn { self.with_lock_clients() } else { self }
    }

    /// Adds a few lock clients and election observers, unless the plan uses authentication.
    #[must_use]
    pub fn with_lock_clients(mut self) -> Self {
        if !self.settings.auth {
            let rng = KeyedRng::new(self.settings.seed, "locks");
            self.settings.lock_clients = 2 + rng.named("clients").below(4);
            self.settings.election_observers = rng.named("observers").below(4);
            self.settings.repeated_lock_requests = rng.named("again").below(2) == 1;
        }
        self
    }
}
