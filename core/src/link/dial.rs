//! Dials a peer with backoff, rotating through its addresses, and deduplicates failure reports.
//!
//! ```text
//!   backoff --due--> dialing --reached--> handshake --accepted--> connected
//!      ^                |                     |                      |
//!      +--- longer -----+------ failed -------+---- closed early ----+
//!      +--- reset ------------------------ closed after 1 s or more -+
//! ```

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use core::ops::Range;

use super::{News, Output};
use crate::types::Ticks;

/// The initial and maximum backoff after a failure.
pub const PAUSES: (Ticks, Ticks) = (Ticks(5), Ticks(100));
/// The longest pause between two attempts at one address, with prompt redialing.
const REDIAL: Ticks = Ticks::from_millis(150);
/// The timeout for the peer's handshake response.
pub const ANSWER: Ticks = Ticks(300);

#[derive(Debug)]
pub(super) struct Dialler {
    addresses: usize,
    /// The index of the address to dial.
    address: usize,
    /// The number of the newest attempt.
    attempt: u64,
    phase: Phase,
    /// The latest consecutive attempts that were refused while no connection was open.
    refused: Range<u64>,
    pause: Ticks,
    pub is_prompt: bool,
    /// The last reported failure for each address. Cleared once a connection is stable.
    reported: BTreeMap<usize, String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// No attempt starts before this time.
    Resting(Ticks),
    /// An attempt is in progress. Holds the time at which it connected, if it has.
    Trying(Option<Ticks>),
}

pub(super) fn no_answer() -> String {
    format!("no handshake response within {} s", ANSWER.0 / 100)
}

impl Dialler {
    pub fn new(addresses: usize) -> Self {
        let (phase, pause) = (Phase::Resting(Ticks(0)), PAUSES.0);
        Self {
            addresses,
            address: 0,
            attempt: 0,
            refused: 0..0,
            phase,
            pause,
            is_prompt: false,
            reported: BTreeMap::new(),
        }
    }

    /// Begins the next attempt, if it is time.
    pub fn dial(&mut self, now: Ticks) -> Option<Output> {
        match self.phase {
            Phase::Resting(until) if until <= now && self.addresses > 0 => {
                self.attempt += 1;
                self.phase = Phase::Trying(None);
                Some(Output::Dial { attempt: self.attempt, address: self.address })
            }
            Phase::Resting(_) | Phase::Trying(_) => None,
        }
    }

    /// Returns when the next attempt starts, or the current one times out.
    pub fn due(&self) -> Option<Ticks> {
        match self.phase {
            Phase::Resting(until) => (self.addresses > 0).then_some(until),
            Phase::Trying(reached) => reached.map(|at| Ticks(at.0 + ANSWER.0)),
        }
    }

    pub fn is_trying(&self, attempt: u64) -> bool {
        self.attempt == attempt && self.is_busy()
    }

    pub fn is_busy(&self) -> bool {
        matches!(self.phase, Phase::Trying(_))
    }

    /// Whether the peer was last reported as unreachable.
    pub fn is_failing(&self) -> bool {
        !self.reported.is_empty()
    }

    pub fn on_reached(&mut self, attempt: u64, now: Ticks) {
        if self.is_trying(attempt) {
            self.phase = Phase::Trying(Some(now));
        }
    }

    /// Returns the current attempt if its handshake has timed out.
    pub fn overdue(&self, now: Ticks) -> Option<u64> {
        let late = matches!(self.phase, Phase::Trying(Some(at)) if now.0 - at.0 >= ANSWER.0);
        late.then_some(self.attempt)
    }

    /// Records a successful handshake. The next attempt still observes the backoff.
    pub fn on_dialled(&mut self, now: Ticks) {
        self.phase = Phase::Resting(Ticks(now.0 + self.pause.0));
    }

    /// Resets the backoff once a connection is stable. Returns the event to log, if any.
    pub fn on_good(&mut self) -> Option<News> {
        self.pause = PAUSES.0;
        (!core::mem::take(&mut self.reported).is_empty()).then_some(News::Reached)
    }

    /// Records that an attempt failed, or that its connection closed early. Returns the address and
    /// reason, unless they were already reported.
    pub fn fail(&mut self, now: Ticks, why: String) -> Option<(usize, String)> {
        let address = self.address;
        self.address = (address + 1) % self.addresses.max(1);
        self.rest(now);
        let before = self.reported.insert(address, why.clone());
        (before.as_ref() != Some(&why)).then_some((address, why))
    }

    /// Records that the latest attempt was refused. Returns whether every address has now refused.
    pub fn on_refused(&mut self) -> bool {
        let first =
            if self.refused.end == self.attempt { self.refused.start } else { self.attempt };
        self.refused = first..self.attempt + 1;
        self.refused.end - first >= self.addresses as u64
    }

    pub fn forget_refusals(&mut self) {
        self.refused.start = self.refused.end;
    }

    /// Schedules the next attempt, and doubles the backoff.
    pub fn rest(&mut self, now: Ticks) {
        if self.is_prompt {
            // The addresses are tried in turn, so they share the pause.
            self.pause = self.pause.min(Ticks((REDIAL.0 / self.addresses.max(1) as u64).max(1)));
        }
        self.phase = Phase::Resting(Ticks(now.0 + self.pause.0));
        self.pause = Ticks(self.pause.0 * 2).min(PAUSES.1);
    }

    /// Starts over with a new number of addresses, which may be zero.
    pub fn readdress(&mut self, addresses: usize, now: Ticks) {
        (self.addresses, self.address, self.pause) = (addresses, 0, PAUSES.0);
        self.forget_refusals();
        self.hurry(now);
    }

    /// Shortens the current wait, because the next attempt will probably succeed.
    pub fn hurry(&mut self, now: Ticks) {
        if let Phase::Resting(until) = &mut self.phase {
            *until = (*until).min(Ticks(now.0 + PAUSES.0.0));
        }
    }
}
