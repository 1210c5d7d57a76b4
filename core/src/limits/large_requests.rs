//! Backpressure for large client requests.
//!
//! ```text
//!   length known --> fits? --yes--> receive, decode, execute, respond, release
//!                      | \---no---> wait; the client can send only one flow-control window
//!                      \----------> reject if no request progresses, or if too many wait
//! ```
//! A request occupies several times its size in memory until it completes, and a client can start
//! any number without finishing them. Large requests therefore share a budget. Each reserves its
//! full size up front, because partial reservations could deadlock. Small requests never wait, so
//! one client cannot block the others.
//!
//! A reservation cannot be taken back, so a slow client can hold the whole budget for a long time.
//! Clients that hold little then use reserves, for which that client does not qualify.
//!
//! Invariants:
//! - Requests in the shared pool total at most `limit` bytes. A larger one is admitted to it alone.
//!   Each of the three reserves adds a quarter.
//! - A connection's requests are admitted in arrival order. The one that holds least is next.
//! - Timeouts measure the time without progress.
//! - A connection's waiting requests buffer at most [`UNREAD_BYTES`]: one window each, whatever
//!   their length. Its window must be larger than that, or they would block all its other
//!   requests, including admitted ones. All connections together buffer at most a quarter more.

use alloc::collections::BTreeMap;
use core::mem;
use core::net::IpAddr;

use crate::api::Unavailable;
use crate::audit;
use crate::types::Ticks;

/// The server's budget for large requests, in bytes.
pub const RECEIVING_BYTES: usize = 32 << 20;
/// The bytes of a request that a client may send before the server reads it.
pub const REQUEST_WINDOW: usize = 256 << 10;
/// The maximum bytes buffered for waiting requests, except on connections that have few.
pub const UNREAD_BYTES: usize = 192 << 20;
/// A request of at most this size is small.
const SMALL: usize = 16 << 10;
/// How long a large request, which blocks others, may be incomplete without progress.
pub const RECEIVING_TIME: Ticks = Ticks::from_millis(30_000);
const RETRY_INTERVAL: Ticks = Ticks::from_millis(20);
const ADMISSION_TIMEOUT: Ticks = Ticks::from_millis(5000);
/// A connection progresses whenever it has delivered this much, so keep-alives are not enough.
const PROGRESS_BYTES: u64 = 8 << 10;
/// How many large requests may wait. Connections with few waiting may exceed it by a quarter.
const MAX_WAITING: usize = UNREAD_BYTES / REQUEST_WINDOW;
/// How many requests of a connection may still wait after others have filled the queue.
const FEW_WAITING: usize = 16;

/// The budget for large requests in progress.
#[derive(Debug)]
pub struct LargeRequests {
    limit: usize,
    /// The reserved bytes of each [`Pool`].
    reserved: [usize; 4],
    /// The pools of admitted requests, by ticket number.
    admitted: BTreeMap<u64, Pool>,
    /// The sizes of each connection's waiting requests, by ticket number.
    waiting: BTreeMap<Option<Uploader>, BTreeMap<u64, usize>>,
    held: BTreeMap<Holder, usize>,
    /// Increases whenever an admitted request progresses or completes.
    progress: u64,
    last: u64,
}

/// The connection that a request arrives on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Uploader {
    /// The connection's number.
    pub connection: u64,
    /// The client's address, or `None` for a Unix socket.
    pub host: Option<IpAddr>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Holder {
    Connection(u64),
    Host(Option<IpAddr>),
}

#[derive(Clone, Copy, Debug)]
enum Pool {
    Shared,
    /// The reserve for connections that hold little.
    Connections,
    /// The reserve for their requests of up to one window, which are buffered even while they wait.
    Short,
    /// The reserve for hosts that hold little, because a slow one may have many connections.
    Hosts,
}

/// A waiting or admitted large request. It must be released with [`LargeRequests::leave`].
#[derive(Debug)]
pub struct Ticket {
    number: u64,
    bytes: usize,
    from: Option<Uploader>,
    /// The budget's progress at the last poll, and for how long that has not changed.
    progress: u64,
    idle: Ticks,
}

/// Measures how long the connection of an incomplete request has made no progress.
#[derive(Debug)]
pub struct UploadTimer {
    received: u64,
    idle: Ticks,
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

impl UploadTimer {
    /// The time between calls of [`LargeRequests::is_stalled`].
    pub const INTERVAL: Ticks = Ticks::from_millis(1000);

    /// Starts the timer on a connection that has delivered `received` bytes.
    #[must_use]
    pub const fn new(received: u64) -> Self {
        Self { received, idle: Ticks(0) }
    }
}

impl Uploader {
    fn holders(self) -> [Holder; 2] {
        [Holder::Connection(self.connection), Holder::Host(self.host)]
    }
}

impl LargeRequests {
    /// Creates a budget of `limit` bytes.
    #[must_use]
    pub const fn new(limit: usize) -> Self {
        Self {
            limit,
            reserved: [0; 4],
            admitted: BTreeMap::new(),
            waiting: BTreeMap::new(),
            held: BTreeMap::new(),
            progress: 0,
            last: 0,
        }
    }

    /// Whether a request of this size is subject to the budget.
    #[must_use]
    pub const fn is_large(bytes: usize) -> bool {
        bytes > SMALL
    }

    /// Queues a large request, and admits it if it fits. Requests of unknown origin share one queue,
    /// and use no reserve.
    pub fn arrive(&mut self, from: Option<Uploader>, bytes: usize) -> Result<Ticket, Unavailable> {
        self.last += 1;
        let ticket =
            Ticket { number: self.last, bytes, from, progress: self.progress, idle: Ticks(0) };
        self.waiting.entry(from).or_default().insert(ticket.number, bytes);
        self.admit();
        let Some(queue) = self.waiting.get(&from) else { return Ok(ticket) };
        let extra = if queue.len() <= FEW_WAITING { MAX_WAITING / 4 } else { 0 };
        if self.waiting.values().map(BTreeMap::len).sum::<usize>() > MAX_WAITING + extra {
            self.leave(ticket);
            return Err(Unavailable::TooManyRequests);
        }
        Ok(ticket)
    }

    /// Decides whether a request may be read. It keeps waiting while admitted requests progress.
    pub fn poll(&self, ticket: &mut Ticket) -> LargeRequestAdmission {
        if mem::replace(&mut ticket.progress, self.progress) < self.progress {
            ticket.idle = Ticks(0);
        }
        let admission = self.admission(ticket, ticket.idle);
        ticket.idle.0 += RETRY_INTERVAL.0;
        admission
    }

    /// Decides whether an incomplete request has timed out. `received` is the total of its whole
    /// connection, because the client chooses the order in which it sends its streams.
    pub fn is_stalled(&mut self, timer: &mut UploadTimer, received: u64) -> bool {
        timer.idle.0 += UploadTimer::INTERVAL.0;
        if received >= timer.received + PROGRESS_BYTES {
            *timer = UploadTimer::new(received);
            self.progress += 1;
        }
        timer.idle >= RECEIVING_TIME
    }

    /// Decides whether a request may be read, given how long it has `waited`.
    #[must_use]
    pub fn admission(&self, ticket: &Ticket, waited: Ticks) -> LargeRequestAdmission {
        if self.admitted.contains_key(&ticket.number) {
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
        let Ticket { number, bytes, from, .. } = ticket;
        if let Some(pool) = self.admitted.remove(&number) {
            self.progress += 1;
            self.account(from, pool, |held| held - bytes);
        } else {
            self.dequeue(from, number);
        }
        self.admit();
    }

    fn admit(&mut self) {
        while let Some((from, number, pool)) = self.next() {
            let bytes = self.dequeue(from, number);
            self.admitted.insert(number, pool);
            self.account(from, pool, |held| held + bytes);
        }
        self.check_invariants();
    }

    fn check_invariants(&self) {
        let [shared, reserves @ ..] = self.reserved;
        assert!(reserves.iter().all(|bytes| *bytes <= self.limit / 4), "a reserve is exceeded");
        assert!(shared > 0 || self.waiting.is_empty(), "a request waits for an empty pool");
        if audit::is_due(self.last, || self.admitted.len()) {
            let sharing = self.admitted.values().filter(|pool| matches!(pool, Pool::Shared));
            assert!(shared <= self.limit || sharing.count() == 1, "the shared pool is exceeded");
            let is_released = self.reserved == [0; 4] && self.held.is_empty();
            assert!(is_released || !self.admitted.is_empty(), "a reservation has leaked");
        }
    }

    /// Returns the request to admit next, if one fits.
    fn next(&self) -> Option<(Option<Uploader>, u64, Pool)> {
        let first_of_each = self.waiting.iter().filter_map(|(from, queue)| {
            let (number, bytes) = queue.first_key_value()?;
            let held = from.map_or(0, |from| self.held_by(Holder::Connection(from.connection)));
            Some((held, *number, *bytes, *from))
        });
        // No request overtakes this one in the shared pool, so smaller ones cannot starve it.
        let (_, number, bytes, from) = first_of_each.clone().min()?;
        let shared = self.reserved[Pool::Shared as usize];
        if shared == 0 || shared + bytes <= self.limit {
            return Some((from, number, Pool::Shared));
        }
        first_of_each
            .filter_map(|(_, number, bytes, from)| {
                Some((from, number, self.reserve_for(from?, bytes)?))
            })
            .min_by_key(|(_, number, _)| *number)
    }

    /// Returns a reserve for which a request qualifies, and in which it fits.
    fn reserve_for(&self, from: Uploader, bytes: usize) -> Option<Pool> {
        // A connection or a host qualifies while it holds at most an eighth of the budget.
        let holds_little = |holder| self.held_by(holder) + bytes <= self.limit / 8;
        let [connection, host] = from.holders();
        let qualifies = |pool: &Pool| match pool {
            Pool::Shared => false,
            Pool::Connections => holds_little(connection),
            Pool::Short => bytes <= REQUEST_WINDOW && holds_little(connection),
            Pool::Hosts => holds_little(host) || self.held_by(host) == 0,
        };
        let fits = |pool: &Pool| self.reserved[*pool as usize] + bytes <= self.limit / 4;
        [Pool::Connections, Pool::Short, Pool::Hosts].into_iter().filter(fits).find(qualifies)
    }

    fn held_by(&self, holder: Holder) -> usize {
        self.held.get(&holder).copied().unwrap_or(0)
    }

    /// Changes the totals of a pool, a connection and its host.
    fn account(&mut self, from: Option<Uploader>, pool: Pool, change: impl Fn(usize) -> usize) {
        self.reserved[pool as usize] = change(self.reserved[pool as usize]);
        for holder in from.into_iter().flat_map(Uploader::holders) {
            match change(self.held_by(holder)) {
                0 => self.held.remove(&holder),
                held => self.held.insert(holder, held),
            };
        }
    }

    /// Removes a waiting request, and returns its size.
    fn dequeue(&mut self, from: Option<Uploader>, number: u64) -> usize {
        let queue = self.waiting.get_mut(&from).expect("the request is waiting");
        let bytes = queue.remove(&number).expect("the request is waiting");
        if queue.is_empty() {
            self.waiting.remove(&from);
        }
        bytes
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
        let [alone, a, b, c] =
            [50_000, 5000, 5000, 1].map(|bytes| requests.arrive(None, bytes).unwrap());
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
            [6000, 9000, 4000].map(|bytes| requests.arrive(None, bytes).unwrap());
        assert_eq!(admissions(&requests, [&large, &small]), [WAIT; 2]);
        requests.leave(large);
        assert_eq!(admissions(&requests, [&small]), [LargeRequestAdmission::Enter]);
    }

    #[test]
    fn each_waiting_request_is_charged_one_window() {
        let mut requests = LargeRequests::new(1);
        for bytes in [10 * REQUEST_WINDOW, SMALL + 1] {
            let tickets: Vec<_> =
                (0..10_000).map_while(|_| requests.arrive(None, bytes).ok()).collect();
            assert_eq!(tickets.len(), 1 + UNREAD_BYTES / REQUEST_WINDOW);
            tickets.into_iter().rev().for_each(|ticket| requests.leave(ticket));
            assert_eq!((requests.reserved, requests.waiting.len()), ([0; 4], 0));
        }
    }
}
