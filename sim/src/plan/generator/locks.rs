//! Plans with clients that take locks.
//!
//! Some seeds draw them. Whether a seed does is a fate of its own, so the rest of its plan is the same either
//! way. Bugs about locks are hunted with them by every seed, and all others without them: what finds a bug
//! about the log must not be a lock.

use super::Plan;
use crate::base::bug::Bug;
use crate::base::fate::Fate;

/// One in so many seeds has clients that take locks.
const DRAWN: u64 = 5;

impl Plan {
    /// Adds lock clients if the bug needs them, and removes them for any other released bug.
    pub(crate) fn with_lock_clients_for(mut self, bug: Bug) -> Self {
        if bug.needs_locks() {
            return self.with_lock_clients();
        }
        if bug.is_in_format2() {
            (self.settings.lock_clients, self.settings.election_observers) = (0, 0);
            self.settings.repeated_lock_requests = false;
        }
        self
    }

    /// The same plan with lock clients if its seed draws them.
    pub(super) fn with_drawn_lock_clients(self) -> Self {
        let is_drawn = Fate::new(self.settings.seed, "locks").named("drawn").below(DRAWN) == 0;
        if is_drawn { self.with_lock_clients() } else { self }
    }

    /// The same plan with a few clients that take locks, and some that observe them, unless its clients
    /// are users with rights.
    #[must_use]
    pub fn with_lock_clients(mut self) -> Self {
        if !self.settings.auth {
            let fate = Fate::new(self.settings.seed, "locks");
            self.settings.lock_clients = 2 + fate.named("clients").below(4);
            self.settings.election_observers = fate.named("observers").below(4);
            self.settings.repeated_lock_requests = fate.named("again").below(2) == 1;
        }
        self
    }
}
