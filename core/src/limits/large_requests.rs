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
const RETRY_INTERVAL: Ticks = Ticks::from_millis(20);
const ADMISSION_TIMEOUT: Ticks = Ticks::from_millis(5000);

/// The budget for large requests in progress.
#[derive(Debug)]
pub struct LargeRequests {
    limit: usize,
    reserved: usize,
    /// The sizes of waiting requests, by ticket number.
    waiting: BTreeMap<u64, usize>,
    last: u64,
}

/// A waiting or admitted large request. It must be released with [`LargeRequests::leave`].
#[derive(Debug)]
pub struct Ticket {
    number: u64,
    bytes: usize,
}

/// The admission decision for a large request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LargeRequestAdmission {
    /// The request may be read.
    Enter,
    /// Check again after this delay.
    Wait(Ticks),
    /// Reject the request, which has waited too long.
    Refuse(Unavailable),
}

impl LargeRequests {
    /// Creates a budget of `limit` bytes.
    #[must_use]
    pub const fn new(limit: usize) -> Self {
        Self { limit, reserved: 0, waiting: BTreeMap::new(), last: 0 }
    }

    /// Whether a request of this size is subject to the budget.
    #[must_use]
    pub const fn is_large(bytes: usize) -> bool {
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
    pub fn admission(&self, ticket: &Ticket, waited: Ticks) -> LargeRequestAdmission {
        if !self.waiting.contains_key(&ticket.number) {
            LargeRequestAdmission::Enter
        } else if waited < ADMISSION_TIMEOUT {
            LargeRequestAdmission::Wait(RETRY_INTERVAL)
        } else {
            LargeRequestAdmission::Refuse(Unavailable::TooManyRequests)
        }
    }

    /// Releases a request that has completed, or was rejected or canceled.
    #[expect(clippy::needless_pass_by_value, reason = "it can leave only once")]
    pub fn leave(&mut self, ticket: Ticket) {
        if self.waiting.remove(&ticket.number).is_none() {
            self.reserved =
                self.reserved.checked_sub(ticket.bytes).expect("the request was admitted");
        }
        self.admit();
    }

    /// Admits waiting requests in arrival order while they fit.
    fn admit(&mut self) {
        while let Some(first) = self.waiting.first_entry()
            && (self.reserved == 0 || self.reserved + first.get() <= self.limit)
        {
            self.reserved += first.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const WAIT: LargeRequestAdmission = LargeRequestAdmission::Wait(RETRY_INTERVAL);

    fn admissions<const N: usize>(
        requests: &LargeRequests,
        tickets: [&Ticket; N],
    ) -> [LargeRequestAdmission; N] {
        tickets.map(|ticket| requests.admission(ticket, RETRY_INTERVAL))
    }

    #[test]
    fn large_requests_wait_until_admitted_or_timed_out() {
        let mut requests = LargeRequests::new(10_000);
        assert!(!LargeRequests::is_large(SMALL) && LargeRequests::is_large(SMALL + 1));
        let [alone, a, b, c] = [50_000, 5000, 5000, 1].map(|bytes| requests.arrive(bytes).unwrap());
        assert_eq!(admissions(&requests, [&alone, &a]), [LargeRequestAdmission::Enter, WAIT]);
        assert_eq!(
            requests.admission(&a, ADMISSION_TIMEOUT),
            LargeRequestAdmission::Refuse(Unavailable::TooManyRequests)
        );
        requests.leave(alone);
        assert_eq!(
            admissions(&requests, [&a, &b, &c]),
            [LargeRequestAdmission::Enter, LargeRequestAdmission::Enter, WAIT]
        );
    }

    #[test]
    fn requests_are_admitted_in_arrival_order() {
        let mut requests = LargeRequests::new(10_000);
        let [_admitted, large, small] =
            [6000, 9000, 4000].map(|bytes| requests.arrive(bytes).unwrap());
        assert_eq!(admissions(&requests, [&large, &small]), [WAIT; 2]);
        requests.leave(large);
        assert_eq!(admissions(&requests, [&small]), [LargeRequestAdmission::Enter]);
    }

    #[test]
    fn each_waiting_request_is_charged_one_window() {
        let mut requests = LargeRequests::new(1);
        for bytes in [10 * REQUEST_WINDOW, SMALL + 1] {
            let tickets: Vec<_> = (0..10_000).map_while(|_| requests.arrive(bytes).ok()).collect();
            assert_eq!(tickets.len(), 1 + UNREAD_BYTES / REQUEST_WINDOW);
            tickets.into_iter().rev().for_each(|ticket| requests.leave(ticket));
            assert_eq!((requests.reserved, requests.waiting.len()), (0, 0));
        }
    }
}
