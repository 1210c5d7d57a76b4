//! Decides when to reopen a shared upstream stream.
//!
//! ```text
//!   lost --> immediately --> 50 ms --> 100 ms .. 1 s --> 1 s ..     transparent to clients
//!              a leader is required, but there is none --> fail
//!   rejected --------------------------------------------> fail     clients get the error
//! ```
//! Clients that require a leader must learn when there is none, so that they can fail over or give
//! up a role. An unreachable member proves nothing about the leader, so, as in etcd, their streams
//! wait for it.

use crate::types::Ticks;

/// The reason why an upstream stream closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StreamEnd {
    /// The member is down or unavailable. Another one may work.
    Lost,
    /// The member rejected these clients, as any other would.
    Refused,
}

/// The retry state of an upstream stream.
#[derive(Clone, Copy, Debug)]
pub struct Reopening {
    needs_leader: bool,
    /// The number of consecutive failures.
    failures: u32,
    /// How many of those failures count toward giving up.
    leaderless: u32,
    /// The remaining time for an election; none if the stream was not disconnected since it worked.
    grace: Option<Ticks>,
}

/// The initial and maximum backoff.
const BACKOFF: (Ticks, Ticks) = (Ticks::from_millis(50), Ticks::from_millis(1000));

/// How long members may report no leader after a disconnection: a restart needs an election.
const ELECTION_GRACE: Ticks = Ticks::from_millis(3000);

impl Reopening {
    /// Creates the state for a stream whose clients may require a leader.
    #[must_use]
    pub const fn new(needs_leader: bool) -> Self {
        Self { needs_leader, failures: 0, leaderless: 0, grace: None }
    }

    /// Resets the backoff, after a message was received.
    pub const fn worked(&mut self) {
        *self = Self::new(self.needs_leader);
    }

    /// Handles a closed stream, given the number of `members`. Returns the delay before reopening
    /// it, or `None` if the clients' streams must fail.
    pub fn ended(&mut self, end: StreamEnd, members: usize) -> Option<Ticks> {
        if end == StreamEnd::Refused || (self.needs_leader && self.leaderless as usize > members) {
            *self = Self::new(self.needs_leader);
            return None;
        }
        let pause = self.back_off();
        match &mut self.grace {
            Some(Ticks(left @ 1..)) => *left = left.saturating_sub(pause.0),
            Some(_) | None => self.leaderless = self.leaderless.saturating_add(1),
        }
        Some(pause)
    }

    /// Handles an unreachable, stopping or starting member. Returns the delay before the next
    /// attempt.
    pub fn disconnected(&mut self) -> Ticks {
        self.grace.get_or_insert(ELECTION_GRACE);
        self.back_off()
    }

    fn back_off(&mut self) -> Ticks {
        let (first, longest) = BACKOFF;
        let pause = match self.failures {
            0 => Ticks(0),
            more => Ticks(first.0.saturating_mul(1 << (more - 1).min(16))),
        };
        self.failures = self.failures.saturating_add(1);
        pause.min(longest)
    }
}
