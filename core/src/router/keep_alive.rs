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

use crate::planted::Bug;
use crate::types::{LeaseId, LeaseLife};

/// A stream may use the member's remaining request capacity divided by this.
const PARTS: usize = 128;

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
    pub const REAL: Self = Self { asked: 256, leases: 65_536 };
}

/// The state of one keep-alive stream.
#[derive(Debug)]
pub struct KeepAlives {
    limits: KeepAliveLimits,
    places: BTreeMap<LeaseId, Place>,
    /// Leases to renew, in order.
    waiting: VecDeque<LeaseId>,
    /// Renewals that were sent, in order.
    asked: VecDeque<Question>,
    /// Responses that the client has yet to read, in order.
    answers: VecDeque<KeptAlive>,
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
struct Question {
    lease: LeaseId,
    /// The store's revision when it was sent.
    revision: i64,
    /// The result, held until all earlier renewals have completed.
    life: Option<Option<LeaseLife>>,
}

/// The pending requests for one lease.
#[derive(Debug, Default)]
struct Place {
    /// The number of requests that the current renewal serves.
    covered: u64,
    /// The number of requests that arrived after it was sent, and need another renewal.
    later: u64,
    is_asked: bool,
}

impl KeepAlives {
    /// Creates an idle stream.
    #[must_use]
    pub fn new(limits: KeepAliveLimits, _: Option<Bug>) -> Self {
        let (waiting, asked, answers) = (VecDeque::new(), VecDeque::new(), VecDeque::new());
        Self { limits, places: BTreeMap::new(), waiting, asked, answers }
    }

    /// Whether another request may be read.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.places.len() < self.limits.leases
    }

    /// Queues a client's request to renew `lease`.
    pub fn request(&mut self, lease: LeaseId) {
        assert!(self.has_room(), "a request was read without a free slot");
        if let Some(place) = self.places.get_mut(&lease) {
            if place.is_asked {
                place.later += 1;
            } else {
                place.covered += 1;
            }
            return;
        }
        self.places.insert(lease, Place { covered: 1, ..Place::default() });
        self.waiting.push_back(lease);
    }

    /// Returns the next lease to renew, if one may be sent.
    ///
    /// The callbacks return the store's revision and the member's remaining request capacity.
    /// Beyond its first renewal, a stream uses only a small fraction of that capacity, so that it
    /// cannot starve other requests.
    pub fn question(
        &mut self,
        revision: impl FnOnce() -> i64,
        room: impl FnOnce() -> usize,
    ) -> Option<LeaseId> {
        let asked = self.asked.len();
        let may_ask = || asked == 0 || asked < self.limits.asked.min(room() / PARTS);
        let lease = self.waiting.pop_front_if(|_| may_ask())?;
        self.place(lease).is_asked = true;
        self.asked.push_back(Question { lease, revision: revision(), life: None });
        Some(lease)
    }

    /// Records the result of renewing `lease`.
    pub fn answered(&mut self, lease: LeaseId, life: Option<LeaseLife>) {
        let question = self.asked.iter_mut().find(|question| question.lease == lease);
        question.expect("the renewal is in flight").life = Some(life);
        while let Some(Question { lease, revision, life: Some(life) }) = self.asked.front() {
            self.answers.push_back(KeptAlive { lease: *lease, life: *life, revision: *revision });
            self.asked.pop_front();
        }
    }

    /// Whether a response is ready for the client.
    #[must_use]
    pub fn has_answer(&self) -> bool {
        !self.answers.is_empty()
    }

    /// Takes the next response. Call it when the client's stream can accept one.
    pub fn answer(&mut self) -> Option<KeptAlive> {
        let answer = *self.answers.front()?;
        let place = self.place(answer.lease);
        place.covered -= 1;
        if place.covered > 0 {
            return Some(answer);
        }
        self.answers.pop_front();
        if restart_place(self.place(answer.lease)) {
            self.places.remove(&answer.lease);
        } else {
            self.waiting.push_back(answer.lease);
        }
        Some(answer)
    }

    /// Whether every request has had its response.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.places.is_empty()
    }

    /// Whether a response for `lease` is pending.
    #[must_use]
    pub fn has(&self, lease: LeaseId) -> bool {
        self.places.contains_key(&lease)
    }

    /// Returns the number of leases with pending requests, which determines the stream's memory
    /// use.
    #[must_use]
    pub fn leases(&self) -> usize {
        let held = self.waiting.len() + self.asked.len() + self.answers.len();
        assert_eq!(held, self.places.len(), "each lease is in exactly one queue");
        held
    }

    fn place(&mut self, lease: LeaseId) -> &mut Place {
        self.places.get_mut(&lease).expect("a queued lease has a slot")
    }
}

/// Assigns a slot's later requests to its next renewal. Returns whether there are none.
fn restart_place(place: &mut Place) -> bool {
    *place = Place { covered: place.later, ..Place::default() };
    place.covered == 0
}
