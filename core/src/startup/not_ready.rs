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
const CONNECT_GRACE: Ticks = Ticks::from_millis(300);
/// An identical request within this time is treated as a retry.
const RETRY_WINDOW: Ticks = Ticks::from_millis(1000);
/// The maximum number of tracked requests. Retries of further ones are not recognized.
const MAX_CALLS: usize = 1024;

/// Detects retries on one connection, whose clients all have the same endpoints.
#[derive(Debug, Default)]
pub struct NotReadyResponder {
    /// When each request was rejected as not processed, by its digest.
    calls: BTreeMap<u64, Ticks>,
}

/// How to reject a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NotReadyResponse {
    /// After this delay, signal that the request was not processed.
    Unprocessed(Ticks),
    /// Return an error that explains why the member is not ready.
    Explained,
}

impl NotReadyResponder {
    /// Decides how to reject the request with this `digest`, given the connection's `age`.
    pub fn call(&mut self, digest: u64, age: Ticks, now: Ticks) -> NotReadyResponse {
        let is_recent = |since: Ticks| now.0 - since.0 <= RETRY_WINDOW.0;
        if self.calls.remove(&digest).is_some_and(is_recent) {
            return NotReadyResponse::Explained;
        }
        if self.calls.len() == MAX_CALLS {
            self.calls.retain(|_, since| is_recent(*since));
        }
        if self.calls.len() < MAX_CALLS {
            self.calls.insert(digest, now);
        }
        NotReadyResponse::Unprocessed(Ticks(CONNECT_GRACE.0.saturating_sub(age.0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_immediate_retry_gets_the_reason() {
        let mut responder = NotReadyResponder::default();
        let at_once = NotReadyResponse::Unprocessed(Ticks(0));
        for (digest, now, response) in [
            (1, 0, at_once),
            (2, 0, at_once),
            (1, 1, NotReadyResponse::Explained),
            // A new request that happens to be identical.
            (1, 2, at_once),
            (2, 101, at_once),
            (2, 201, NotReadyResponse::Explained),
        ] {
            assert_eq!(
                responder.call(digest, CONNECT_GRACE, Ticks(now)),
                response,
                "{digest} at {now}"
            );
        }
        let new = responder.call(3, Ticks(CONNECT_GRACE.0 - 7), Ticks(300));
        assert_eq!(new, NotReadyResponse::Unprocessed(Ticks(7)), "its client may know others soon");
    }

    #[test]
    fn a_flood_of_calls_takes_bounded_memory() {
        let mut responder = NotReadyResponder::default();
        for digest in 0..5000 {
            let response = responder.call(digest, CONNECT_GRACE, Ticks(0));
            assert_eq!(response, NotReadyResponse::Unprocessed(Ticks(0)));
        }
        assert_eq!(responder.calls.len(), MAX_CALLS);
        responder.call(5000, CONNECT_GRACE, Ticks(RETRY_WINDOW.0 + 1));
        assert_eq!(responder.calls.len(), 1);
    }
}
