//! How a member that cannot serve anybody yet turns its clients away: so that each call reaches another
//! member, if its client knows one, and else is told why.
//!
//! ```text
//!   client --call--> not processed    libraries of gRPC ask the next member by themselves, also for a
//!                                     write: nothing can have happened
//!          --call--> the reason       the same call again at once: the client knows nobody else
//! ```
//! A library does so once, and only over connections that are open already. So a client that has just
//! connected here gets the time to connect to the others as well.
//!
//! With the reason at once, a client library would show its user the error of each write that happens to
//! go here first, for it cannot know that nothing was written.
//!
//! Not here: what the reason is, and how HTTP/2 says `not processed` (the server's `waiting.rs`).

use alloc::collections::BTreeMap;

use crate::types::Ticks;

/// How old a connection is when its client has reached the other members, too.
const SETTLED: Ticks = Ticks::from_millis(300);
/// A call that comes back comes back within this time.
const AT_ONCE: Ticks = Ticks::from_millis(1000);
/// So many calls are remembered. Whoever has more under way may be asked to repeat one in vain.
const MOST: usize = 1024;

/// The clients on one connection, which all know the same members.
#[derive(Debug, Default)]
pub struct TurningAway {
    /// What was not processed, by a digest of the call, and when.
    calls: BTreeMap<u64, Ticks>,
}

/// What to answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TurnedAway {
    /// That the call was not processed, after this time.
    Unprocessed(Ticks),
    /// Why no call is.
    Explained,
}

impl TurningAway {
    /// Answers a call with this digest, on a connection that is so old.
    pub fn call(&mut self, digest: u64, age: Ticks, now: Ticks) -> TurnedAway {
        let is_recent = |since: Ticks| now.0 - since.0 <= AT_ONCE.0;
        if self.calls.remove(&digest).is_some_and(is_recent) {
            return TurnedAway::Explained;
        }
        if self.calls.len() == MOST {
            self.calls.retain(|_, since| is_recent(*since));
        }
        if self.calls.len() < MOST {
            self.calls.insert(digest, now);
        }
        TurnedAway::Unprocessed(Ticks(SETTLED.0.saturating_sub(age.0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_call_that_comes_back_at_once_is_told_why() {
        let mut clients = TurningAway::default();
        let at_once = TurnedAway::Unprocessed(Ticks(0));
        for (digest, now, answer) in [
            (1, 0, at_once),
            (2, 0, at_once),
            (1, 1, TurnedAway::Explained),
            // A new one, which is only alike.
            (1, 2, at_once),
            (2, 101, at_once),
            (2, 201, TurnedAway::Explained),
        ] {
            assert_eq!(clients.call(digest, SETTLED, Ticks(now)), answer, "{digest} at {now}");
        }
        let new = clients.call(3, Ticks(SETTLED.0 - 7), Ticks(300));
        assert_eq!(new, TurnedAway::Unprocessed(Ticks(7)), "its client may know others soon");
    }

    #[test]
    fn a_flood_of_calls_takes_no_memory() {
        let mut clients = TurningAway::default();
        for digest in 0..5000 {
            let answer = clients.call(digest, SETTLED, Ticks(0));
            assert_eq!(answer, TurnedAway::Unprocessed(Ticks(0)));
        }
        assert_eq!(clients.calls.len(), MOST);
        clients.call(5000, SETTLED, Ticks(AT_ONCE.0 + 1));
        assert_eq!(clients.calls.len(), 1);
    }
}
