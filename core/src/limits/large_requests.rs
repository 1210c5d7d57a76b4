//! Back-pressure for large requests of clients.
//!
//! ```text
//!   its length has come --> room? --yes--> it is received, decoded, carried out, answered: room again
//!                             | \---no---> it waits for its turn, and its client cannot send more than a window of it
//!                             \----------> still none after a while, or too many wait: refused
//! ```
//! A request takes several times its size of memory until it is answered, and clients may begin as many
//! as they like and end none. So the large ones share a limit. It counts whole requests from their
//! beginning on: if it counted what has come of them, all could wait for each other. Small ones never
//! wait: other clients get through whatever one of them does.
//!
//! Invariants:
//! - V1. Large requests are admitted while they have at most `limit` bytes together. One that is larger
//!   is admitted when there is no other.
//! - V2. They are admitted in the order in which they came.
//! - V3. Of those that wait, clients can send at most [`UNREAD_BYTES`]: a window each, whatever length they have announced. A connection must take more than that, or the
//!   admitted ones could not come whole, and nothing else would get through.
//!
//! Not here: how large one request may be (`request.rs`), how many may wait (`router/waiters.rs`).

use alloc::collections::BTreeMap;

use crate::api::Unavailable;
use crate::types::Ticks;

/// Bytes that large requests may have in a real member.
pub const RECEIVING_BYTES: usize = 32 << 20;
/// Bytes that a client may send of a request before it is read,
pub const REQUEST_WINDOW: usize = 256 << 10;
/// and of all requests that wait.
pub const UNREAD_BYTES: usize = 192 << 20;
/// A request of at most this size is small.
const SMALL: usize = 16 << 10;
/// A large request that has not come whole by then is refused: it keeps others waiting.
pub const RECEIVING_TIME: Ticks = Ticks::from_millis(30_000);
/// Between two attempts to get room, and for how long to go on.
const PAUSE: Ticks = Ticks::from_millis(20);
const PATIENCE: Ticks = Ticks::from_millis(5000);

/// The large requests that are under way.
#[derive(Debug)]
pub struct Receiving {
    limit: usize,
    taken: usize,
    /// The sizes of those that wait, by their numbers.
    waiting: BTreeMap<u64, usize>,
    last: u64,
}

/// A large request that waits or is admitted. It counts until [`Receiving::leave`].
#[derive(Debug)]
pub struct Ticket {
    number: u64,
    bytes: usize,
}

/// Whether there is room for a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Room {
    /// Yes.
    Enter,
    /// Not now: ask again after this time.
    Wait(Ticks),
    /// No, for too long.
    Refuse(Unavailable),
}

impl Receiving {
    /// Nothing is under way. `limit` is in bytes.
    #[must_use]
    pub const fn new(limit: usize) -> Self {
        Self { limit, taken: 0, waiting: BTreeMap::new(), last: 0 }
    }

    /// Whether requests of this size are counted at all.
    #[must_use]
    pub const fn counts(bytes: usize) -> bool {
        bytes > SMALL
    }

    /// A large request begins.
    pub fn arrive(&mut self, bytes: usize) -> Result<Ticket, Unavailable> {
        if self.waiting.len() >= UNREAD_BYTES / REQUEST_WINDOW {
            return Err(Unavailable::TooManyRequests); // V3
        }
        self.last += 1;
        self.waiting.insert(self.last, bytes);
        self.admit();
        Ok(Ticket { number: self.last, bytes })
    }

    /// Whether a request may be read that has `waited` so long.
    #[must_use]
    pub fn room(&self, ticket: &Ticket, waited: Ticks) -> Room {
        if !self.waiting.contains_key(&ticket.number) {
            Room::Enter
        } else if waited < PATIENCE {
            Room::Wait(PAUSE)
        } else {
            Room::Refuse(Unavailable::TooManyRequests)
        }
    }

    /// A large request is answered or refused, or its client has gone.
    #[expect(clippy::needless_pass_by_value, reason = "it can leave only once")]
    pub fn leave(&mut self, ticket: Ticket) {
        if self.waiting.remove(&ticket.number).is_none() {
            self.taken = self.taken.checked_sub(ticket.bytes).expect("V1: it had room");
        }
        self.admit();
    }

    /// V1 and V2.
    fn admit(&mut self) {
        while let Some(first) = self.waiting.first_entry()
            && (self.taken == 0 || self.taken + first.get() <= self.limit)
        {
            self.taken += first.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const WAIT: Room = Room::Wait(PAUSE);

    fn rooms<const N: usize>(all: &Receiving, tickets: [&Ticket; N]) -> [Room; N] {
        tickets.map(|ticket| all.room(ticket, PAUSE))
    }

    #[test]
    fn large_requests_wait_for_each_other_but_not_for_ever() {
        let mut all = Receiving::new(10_000);
        assert!(!Receiving::counts(SMALL) && Receiving::counts(SMALL + 1));
        let [alone, a, b, c] = [50_000, 5000, 5000, 1].map(|bytes| all.arrive(bytes).unwrap());
        assert_eq!(rooms(&all, [&alone, &a]), [Room::Enter, WAIT]);
        assert_eq!(all.room(&a, PATIENCE), Room::Refuse(Unavailable::TooManyRequests));
        all.leave(alone);
        assert_eq!(rooms(&all, [&a, &b, &c]), [Room::Enter, Room::Enter, WAIT]);
    }

    #[test]
    fn a_later_request_that_would_fit_does_not_pass_an_earlier_one_until_that_leaves() {
        let mut all = Receiving::new(10_000);
        let [_admitted, large, small] = [6000, 9000, 4000].map(|bytes| all.arrive(bytes).unwrap());
        assert_eq!(rooms(&all, [&large, &small]), [WAIT; 2]);
        all.leave(large);
        assert_eq!(rooms(&all, [&small]), [Room::Enter]);
    }

    #[test]
    fn requests_that_wait_count_with_what_their_clients_can_send() {
        let mut all = Receiving::new(1);
        for bytes in [10 * REQUEST_WINDOW, SMALL + 1] {
            let tickets: Vec<_> = (0..10_000).map_while(|_| all.arrive(bytes).ok()).collect();
            assert_eq!(tickets.len(), 1 + UNREAD_BYTES / REQUEST_WINDOW);
            tickets.into_iter().rev().for_each(|ticket| all.leave(ticket));
            assert_eq!((all.taken, all.waiting.len()), (0, 0));
        }
    }
}
