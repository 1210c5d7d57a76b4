//! Backpressure for large client requests.
//!
//! ```text
//!   length known --> fits? --yes--> receive, decode, execute, respond, release
//!                      | \---no---> wait; the client can send only one flow-control window
//!                      \----------> reject after a timeout, or if too many wait
//! ```
//! A request occupies several times its size in memory until it completes, and a client can start
//! any number without finishing them. Large requests therefore share a budget. Each reserves its
//! full size up front, because partial reservations could deadlock. Small requests never wait, so
//! one client cannot block the others.
//!
//! Invariants:
//! - Admitted requests total at most `limit` bytes. A request above the limit is admitted alone.
//! - Requests are admitted in arrival order.
//! - Waiting requests buffer at most [`UNREAD_BYTES`]: one window each, whatever their announced
//!   length. A connection's window must be larger than that, or waiting requests would block all
//!   others, including admitted ones.

use alloc::collections::BTreeMap;

use crate::api::Unavailable;
use crate::types::Ticks;

/// The server's budget for large requests, in bytes.
pub const RECEIVING_BYTES: usize = 32 << 20;
/// The bytes of a request that a client may send before the server reads it.
pub const REQUEST_WINDOW: usize = 256 << 10;
/// The maximum bytes buffered for all waiting requests.
pub const UNREAD_BYTES: usize = 192 << 20;
/// A request of at most this size is small.
const SMALL: usize = 16 << 10;
/// The timeout for receiving a large request, which blocks others meanwhile.
pub const RECEIVING_TIME: Ticks = Ticks::from_millis(30_000);
const PAUSE: Ticks = Ticks::from_millis(20);
const PATIENCE: Ticks = Ticks::from_millis(5000);

/// The budget for large requests in progress.
#[derive(Debug)]
pub struct Receiving {
    limit: usize,
    taken: usize,
    /// The sizes of waiting requests, by ticket number.
    waiting: BTreeMap<u64, usize>,
    last: u64,
}

/// A waiting or admitted large request. It must be released with [`Receiving::leave`].
#[derive(Debug)]
pub struct Ticket {
    number: u64,
    bytes: usize,
}

/// The admission decision for a large request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Room {
    /// The request may be read.
    Enter,
    /// Check again after this delay.
    Wait(Ticks),
    /// Reject the request, which has waited too long.
    Refuse(Unavailable),
}

impl Receiving {
    /// Creates a budget of `limit` bytes.
    #[must_use]
    pub const fn new(limit: usize) -> Self {
        Self { limit, taken: 0, waiting: BTreeMap::new(), last: 0 }
    }

    /// Whether a request of this size is subject to the budget.
    #[must_use]
    pub const fn counts(bytes: usize) -> bool {
        bytes > SMALL
    }

    /// Queues a large request, and admits it if it fits.
    pub fn arrive(&mut self, bytes: usize) -> Result<Ticket, Unavailable> {
        if self.waiting.len() >= UNREAD_BYTES / REQUEST_WINDOW {
            return Err(Unavailable::TooManyRequests);
        }
        self.last += 1;
        self.waiting.insert(self.last, bytes);
        self.admit();
        Ok(Ticket { number: self.last, bytes })
    }

    /// Decides whether a request may be read, given how long it has `waited`.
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

    /// Releases a request that has completed, or was rejected or canceled.
    #[expect(clippy::needless_pass_by_value, reason = "it can leave only once")]
    pub fn leave(&mut self, ticket: Ticket) {
        if self.waiting.remove(&ticket.number).is_none() {
            self.taken = self.taken.checked_sub(ticket.bytes).expect("the request was admitted");
        }
        self.admit();
    }

    /// Admits waiting requests in arrival order while they fit.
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
