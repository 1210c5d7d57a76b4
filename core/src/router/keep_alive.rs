//! One client's keep-alive stream: coalesces its requests into renewals, and orders the responses.
//!
//! ```text
//!   requests --> waiting --> in flight (limited) --> responses --> client, at its own pace
//!      |                                                              |
//!      +-- lease already has a slot: counted, and renewed once more --+
//! ```
//! A client repeats its requests while it gets no responses: without a leader, one per lease every
//! half second. Each lease therefore has a single slot, from its first request until the response
//! is read, and repeats only increment a counter. A stream's memory is thus bounded by its number
//! of leases.
//!
//! Invariants:
//! - A response comes from a renewal that was sent after its request arrived. Only that proves that
//!   the lease was renewed since then.
//! - Each request gets one response, in the order of the renewals.
//! - Each lease has one slot. While all slots are in use, no request is read.

use alloc::collections::{BTreeMap, VecDeque};

use crate::types::{LeaseId, LeaseLife};

/// A stream may use the member's remaining request capacity divided by this.
const CAPACITY_DIVISOR: usize = 128;

/// The limits of a stream of keep-alives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeepAliveLimits {
    /// The maximum number of renewals in flight, which can share one round trip to the leader.
    pub asked: usize,
    /// The maximum number of leases with pending requests.
    pub leases: usize,
}

impl KeepAliveLimits {
    /// The production limits.
    pub const DEFAULT: Self = Self { asked: 256, leases: 65_536 };
}

/// The state of one keep-alive stream.
#[derive(Debug)]
pub struct KeepAlives {
    limits: KeepAliveLimits,
    slots: BTreeMap<LeaseId, Slot>,
    /// Leases to renew, in order.
    waiting: VecDeque<LeaseId>,
    /// Renewals that were sent, in order.
    in_flight: VecDeque<Renewal>,
    /// Responses that the client has yet to read, in order.
    responses: VecDeque<KeptAlive>,
}

/// A keep-alive response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeptAlive {
    /// The lease.
    pub lease: LeaseId,
    /// The granted and remaining TTL, or `None` if the lease does not exist.
    pub life: Option<LeaseLife>,
    /// The store's revision when the renewal was sent. If the lease exists, it also did at that
    /// revision.
    pub revision: i64,
}

/// A renewal in flight.
#[derive(Debug)]
struct Renewal {
    lease: LeaseId,
    /// The store's revision when it was sent.
    revision: i64,
    /// The result, held until all earlier renewals have completed.
    life: Option<Option<LeaseLife>>,
}

/// The pending requests for one lease.
#[derive(Debug, Default)]
struct Slot {
    /// The number of requests that the current renewal serves.
    covered: u64,
    /// The number of requests that arrived after it was sent, and need another renewal.
    later: u64,
    is_sent: bool,
}

impl KeepAlives {
    /// Creates an idle stream.
    #[must_use]
    pub fn new(limits: KeepAliveLimits) -> Self {
        let (waiting, in_flight, responses) = (VecDeque::new(), VecDeque::new(), VecDeque::new());
        Self { limits, slots: BTreeMap::new(), waiting, in_flight, responses }
    }

    /// Whether another request may be read.
    #[must_use]
    pub fn has_capacity(&self) -> bool {
        self.slots.len() < self.limits.leases
    }

    /// Queues a client's request to renew `lease`.
    pub fn request(&mut self, lease: LeaseId) {
        assert!(self.has_capacity(), "a request was read without a free slot");
        if let Some(slot) = self.slots.get_mut(&lease) {
            if slot.is_sent {
                slot.later += 1;
            } else {
                slot.covered += 1;
            }
            return;
        }
        self.slots.insert(lease, Slot { covered: 1, ..Slot::default() });
        self.waiting.push_back(lease);
        self.check_invariants();
    }

    /// Returns the next lease to renew, if one may be sent.
    ///
    /// The callbacks return the store's revision and the member's remaining request capacity.
    /// Beyond its first renewal, a stream uses only a small fraction of that capacity, so that it
    /// cannot starve other requests.
    pub fn next_renewal(
        &mut self,
        revision: impl FnOnce() -> i64,
        capacity: impl FnOnce() -> usize,
    ) -> Option<LeaseId> {
        let in_flight = self.in_flight.len();
        let may_send =
            || in_flight == 0 || in_flight < self.limits.asked.min(capacity() / CAPACITY_DIVISOR);
        let lease = self.waiting.pop_front_if(|_| may_send())?;
        self.slot(lease).is_sent = true;
        self.in_flight.push_back(Renewal { lease, revision: revision(), life: None });
        Some(lease)
    }

    /// Records the result of renewing `lease`.
    pub fn on_renewed(&mut self, lease: LeaseId, life: Option<LeaseLife>) {
        let renewal = self.in_flight.iter_mut().find(|renewal| renewal.lease == lease);
        renewal.expect("the renewal is in flight").life = Some(life);
        while let Some(Renewal { lease, revision, life: Some(life) }) = self.in_flight.front() {
            self.responses.push_back(KeptAlive { lease: *lease, life: *life, revision: *revision });
            self.in_flight.pop_front();
        }
        self.check_invariants();
    }

    /// Whether a response is ready for the client.
    #[must_use]
    pub fn has_response(&self) -> bool {
        !self.responses.is_empty()
    }

    /// Takes the next response. Call it when the client's stream can accept one.
    pub fn next_response(&mut self) -> Option<KeptAlive> {
        let response = *self.responses.front()?;
        let slot = self.slot(response.lease);
        slot.covered -= 1;
        if slot.covered > 0 {
            return Some(response);
        }
        self.responses.pop_front();
        if advance_slot(self.slot(response.lease)) {
            self.slots.remove(&response.lease);
        } else {
            self.waiting.push_back(response.lease);
        }
        self.check_invariants();
        Some(response)
    }

    /// Whether every request has had its response.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.slots.is_empty()
    }

    /// Whether a response for `lease` is pending.
    #[must_use]
    pub fn has(&self, lease: LeaseId) -> bool {
        self.slots.contains_key(&lease)
    }

    /// Returns the number of leases with pending requests, which determines the stream's memory
    /// use.
    #[must_use]
    pub fn leases(&self) -> usize {
        self.slots.len()
    }

    fn check_invariants(&self) {
        let held = self.waiting.len() + self.in_flight.len() + self.responses.len();
        assert_eq!(held, self.slots.len(), "each lease is in exactly one queue");
    }

    fn slot(&mut self, lease: LeaseId) -> &mut Slot {
        self.slots.get_mut(&lease).expect("a queued lease has a slot")
    }
}

/// Assigns a slot's later requests to its next renewal. Returns whether there are none.
fn advance_slot(slot: &mut Slot) -> bool {
    *slot = Slot { covered: slot.later, ..Slot::default() };
    slot.covered == 0
}
