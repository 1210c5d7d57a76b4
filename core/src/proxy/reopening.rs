//! When a stream to a member that has ended is opened again, for the clients that share it.
//!
//! ```text
//!   lost --> at once --> 50 ms --> 100 ms --> .. --> 1 s --> 1 s --> ..      clients notice nothing
//!              needs a leader, and members report none -----> given up
//!   refused -----------------------------------------------> given up      clients are told why
//! ```
//! Clients that need a leader want to be told when there is none: then they look for another cluster's
//! end, or give up a role. An unreachable member says nothing about the leader, so, as in etcd, their
//! streams wait for it.
//!
//! Not here: which member is next (`endpoints.rs`).

use crate::types::Ticks;

/// How a stream has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StreamEnd {
    /// The member has gone or cannot serve now. Another one may.
    Lost,
    /// The member does not serve these clients, and no other one will.
    Refused,
}

/// The state of a stream that is opened again and again.
#[derive(Clone, Copy, Debug)]
pub struct Reopening {
    needs_leader: bool,
    /// How often it has ended since it worked last.
    failures: u32,
    /// How many of those failures count toward giving up.
    leaderless: u32,
    /// The remaining time for an election; none if the stream was not disconnected since it worked.
    grace: Option<Ticks>,
}

/// The first pause, which doubles, and the longest one.
const PAUSES: (Ticks, Ticks) = (Ticks::from_millis(50), Ticks::from_millis(1000));

/// How long members may report no leader after a disconnection: a restart needs an election.
const ELECTION_GRACE: Ticks = Ticks::from_millis(3000);

impl Reopening {
    /// A stream for clients that need a leader or not.
    #[must_use]
    pub const fn new(needs_leader: bool) -> Self {
        Self { needs_leader, failures: 0, leaderless: 0, grace: None }
    }

    /// A message has come over it.
    pub const fn worked(&mut self) {
        *self = Self::new(self.needs_leader);
    }

    /// It has ended, where there are so many members. Returns the pause until it is opened again; none
    /// if its clients' streams are to end.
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

    /// The member is unreachable, stopping or starting. Returns the pause until the next attempt.
    pub fn disconnected(&mut self) -> Ticks {
        self.grace.get_or_insert(ELECTION_GRACE);
        self.back_off()
    }

    fn back_off(&mut self) -> Ticks {
        let (first, longest) = PAUSES;
        let pause = match self.failures {
            0 => Ticks(0),
            more => Ticks(first.0.saturating_mul(1 << (more - 1).min(16))),
        };
        self.failures = self.failures.saturating_add(1);
        pause.min(longest)
    }
}
