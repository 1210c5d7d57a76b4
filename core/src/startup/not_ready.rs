//! Rejects requests while a member cannot serve yet, so that clients fail over if they can, and
//! otherwise see the reason.
//!
//! ```text
//!   first attempt    --> "not processed"   gRPC libraries retry on another member, even a write
//!   immediate retry  --> the reason        the client evidently has no other endpoint
//! ```
//! Libraries retry only once, and only over connections that are already open. The response on a
//! new connection is therefore delayed, while the client connects to the other members.
//!
//! Returning the reason immediately would fail every write that arrives here first, because the
//! library could not know that it had no effect.

use alloc::collections::BTreeMap;

use crate::types::Ticks;

/// The time that a new client gets to connect to the other members.
const SETTLED: Ticks = Ticks::from_millis(300);
/// An identical request within this time is treated as a retry.
const AT_ONCE: Ticks = Ticks::from_millis(1000);
/// The maximum number of tracked requests. Retries of further ones are not recognized.
const MOST: usize = 1024;

/// Detects retries on one connection, whose clients all have the same endpoints.
#[derive(Debug, Default)]
pub struct TurningAway {
    /// When each request was rejected as not processed, by its digest.
    calls: BTreeMap<u64, Ticks>,
}

/// How to reject a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TurnedAway {
    /// After this delay, signal that the request was not processed.
    Unprocessed(Ticks),
    /// Return an error that explains why the member is not ready.
    Explained,
}

impl TurningAway {
    /// Decides how to reject the request with this `digest`, given the connection's `age`.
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
            // A new request that happens to be identical.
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
