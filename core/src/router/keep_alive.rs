//! A client's stream of keep-alives: the questions to the leader that wait, and the order of the
//! answers.
//!
//! ```text
//!   requests --read at once--> waiting --> asked: so many at a time --> answers --> the client,
//!      |                      one place                                            at its pace
//!      |                      for a lease                                              |
//!      +-- of a lease that has a place: counted there; one more question for all of them --+
//! ```
//! A client repeats its requests while it gets no answers: without a leader, it sends one for each
//! lease every half second. So a lease has one place, from its first request until the answer is
//! read, and repeated requests only add to a count. Each request still gets its answer, and the
//! memory of a stream is bounded by the number of its leases.
//!
//! Invariants:
//! - S1. A request is answered with the result of a question that was sent after the request
//!   arrived: only that shows that the lease was renewed since then.
//! - S2. Each request gets one answer, in the order of the questions.
//! - S3. A lease has one place. The number of places is limited: while all are taken, no request is read.
//!
//! Not here: how the leader answers a question (`member/lease.rs`); sockets.

use alloc::collections::{BTreeMap, VecDeque};

use crate::planted::Bug;
use crate::types::{LeaseId, LeaseLife};

/// Of the room that a member has left for calls, a stream takes one of so many parts.
const PARTS: usize = 128;

/// The limits of a stream of keep-alives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeepAliveLimits {
    /// Questions that are under way at a time: many leases of a client share one round trip to the
    /// leader.
    pub asked: usize,
    /// Leases that have a place.
    pub leases: usize,
}

impl KeepAliveLimits {
    /// Those of a real member.
    pub const REAL: Self = Self { asked: 256, leases: 65_536 };
}

/// One stream.
#[derive(Debug)]
pub struct KeepAlives {
    limits: KeepAliveLimits,
    places: BTreeMap<LeaseId, Place>,
    /// Leases to ask about, in order.
    waiting: VecDeque<LeaseId>,
    /// Questions that were sent, in order.
    asked: VecDeque<Question>,
    /// Answers to be read, in order.
    answers: VecDeque<KeptAlive>,
}

/// An answer to a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeptAlive {
    /// Of which lease.
    pub lease: LeaseId,
    /// Its TTL and what is left of it; none if it is gone.
    pub life: Option<LeaseLife>,
    /// The store's revision when the question was sent: if the answer says that the lease exists,
    /// it did at that revision.
    pub revision: i64,
}

/// A question that was sent.
#[derive(Debug)]
struct Question {
    lease: LeaseId,
    /// The store's revision at that moment.
    revision: i64,
    /// The answer, if it came before that to an older question.
    life: Option<Option<LeaseLife>>,
}

/// The requests for a lease that wait.
#[derive(Debug, Default)]
struct Place {
    /// Requests that are answered by the question that waits or is under way.
    covered: u64,
    /// Requests that arrived after it was sent: they need another one (S1).
    later: u64,
    /// Whether the question was sent.
    is_asked: bool,
}

impl KeepAlives {
    /// A stream without requests.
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

    /// The client asks to renew a lease.
    pub fn request(&mut self, lease: LeaseId) {
        assert!(self.has_room(), "S3: a request was read without a place for it");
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

    /// The next question to send, while the store is at `revision`, and so many more calls may wait at the member as
    /// `room` tells. Beyond its first question a stream takes a small part of that: so streams leave room for each
    /// other, and for other calls.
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

    /// The answer to the question about a lease.
    pub fn answered(&mut self, lease: LeaseId, life: Option<LeaseLife>) {
        let question = self.asked.iter_mut().find(|question| question.lease == lease);
        question.expect("an answer has its question").life = Some(life);
        while let Some(Question { lease, revision, life: Some(life) }) = self.asked.front() {
            self.answers.push_back(KeptAlive { lease: *lease, life: *life, revision: *revision });
            self.asked.pop_front();
        }
    }

    /// Whether there is an answer for the client.
    #[must_use]
    pub fn has_answer(&self) -> bool {
        !self.answers.is_empty()
    }

    /// The next answer for the client, whose stream has room for it.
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

    /// Whether every request was answered.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.places.is_empty()
    }

    /// Whether an answer about this lease is still to come.
    #[must_use]
    pub fn has(&self, lease: LeaseId) -> bool {
        self.places.contains_key(&lease)
    }

    /// Leases that have a place. The stream's memory grows with them.
    #[must_use]
    pub fn leases(&self) -> usize {
        let held = self.waiting.len() + self.asked.len() + self.answers.len();
        assert_eq!(held, self.places.len(), "S3: a lease is in one place");
        held
    }

    fn place(&mut self, lease: LeaseId) -> &mut Place {
        self.places.get_mut(&lease).expect("S3: a lease that waits has a place")
    }
}

/// The question of a place is answered: requests that arrived later are next. Returns whether there
/// are none.
fn restart_place(place: &mut Place) -> bool {
    *place = Place { covered: place.later, ..Place::default() };
    place.covered == 0
}
