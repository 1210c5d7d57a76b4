//! Plans with clients that take locks.
//!
//! Some seeds draw them. Whether a seed does is a fate of its own, so the rest of its plan is the same either
//! way. Bugs about locks are hunted with them by every seed, and all others without them: what finds a bug
//! about the log must not be a lock.

use quorate_core::planted::Bug;

use super::Plan;
use super::{Density, draw};
use crate::base::fate::Fate;

/// One in so many seeds has clients that take locks.
const DRAWN: u64 = 5;

impl Plan {
    /// The plan of a seed, to be run with this planted bug.
    #[must_use]
    pub fn of(seed: u64, planted: Option<Bug>) -> Self {
        match planted {
            None => Self::draw(seed),
            // The recorded seeds assume plans without fast failover.
            Some(_) => draw(seed, Density::of_seed(seed)).for_hunting(planted),
        }
    }

    /// The same plan, to be run with this planted bug: it has lock clients only if the bug is about locks.
    #[must_use]
    pub fn for_hunting(mut self, planted: Option<Bug>) -> Self {
        match planted {
            None => self,
            Some(bug) if is_about_locks(bug) => self.with_lock_clients(),
            Some(_) => {
                (self.settings.lock_clients, self.settings.election_observers) = (0, 0);
                self
            }
        }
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

fn is_about_locks(bug: Bug) -> bool {
    matches!(
        bug,
        Bug::LockWithoutOwnKey
            | Bug::LockAfterOneDelete
            | Bug::LeaveByNameAlone
            | Bug::WaitFromOwnKey
            | Bug::WriteWithoutToken
            | Bug::NextCandidateLeads
            | Bug::OlderLeaderNotTold
            | Bug::ObserverSkipsMessage
            | Bug::UntoldLockStays
            | Bug::AbandonedCallBegins
            | Bug::WaitEndsWithLeader
    )
}
