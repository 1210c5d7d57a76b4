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

use super::{LinkNotice, Output};
use crate::types::Ticks;

/// The initial backoff after a failure.
pub const MIN_BACKOFF: Ticks = Ticks::from_millis(50);
/// The longest pause between two attempts at one address. A member must reach a stale sole voter
/// while that [listens](crate::startup::LISTEN).
pub const MAX_BACKOFF: Ticks = Ticks::from_millis(150);
/// The timeout for the peer's handshake response.
pub const HANDSHAKE_TIMEOUT: Ticks = Ticks(300);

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
    backoff: Ticks,
    handshake_timeout: Ticks,
    /// Whether the peer has responded since the last failure. A dead connection can stay open.
    has_responded: bool,
    /// The last reported failure for each address. Cleared once a connection is stable.
    reported: BTreeMap<usize, String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// No attempt starts before this time.
    Backoff(Ticks),
    /// An attempt is in progress. Holds the time at which it connected, if it has.
    Dialing(Option<Ticks>),
}

impl Dialler {
    pub(crate) fn new(addresses: usize, handshake_timeout: Ticks) -> Self {
        let (phase, backoff) = (Phase::Backoff(Ticks(0)), MIN_BACKOFF);
        Self {
            addresses,
            address: 0,
            attempt: 0,
            refused: 0..0,
            phase,
            backoff,
            handshake_timeout,
            has_responded: false,
            reported: BTreeMap::new(),
        }
    }

    /// Begins the next attempt, if it is time.
    pub(crate) fn dial(&mut self, now: Ticks) -> Option<Output> {
        match self.phase {
            Phase::Backoff(until) if until <= now && self.addresses > 0 => {
                self.attempt += 1;
                self.phase = Phase::Dialing(None);
                Some(Output::Dial { attempt: self.attempt, address: self.address })
            }
            Phase::Backoff(_) | Phase::Dialing(_) => None,
        }
    }

    /// Returns when the next attempt starts, or the current one times out.
    pub(crate) fn due(&self) -> Option<Ticks> {
        match self.phase {
            Phase::Backoff(until) => (self.addresses > 0).then_some(until),
            Phase::Dialing(reached) => reached.map(|at| Ticks(at.0 + self.handshake_timeout.0)),
        }
    }

    pub(crate) fn is_trying(&self, attempt: u64) -> bool {
        self.attempt == attempt && self.is_busy()
    }

    pub(crate) fn is_busy(&self) -> bool {
        matches!(self.phase, Phase::Dialing(_))
    }

    /// Whether the peer was last reported as unreachable.
    pub(crate) fn is_failing(&self) -> bool {
        !self.reported.is_empty()
    }

    pub(crate) fn on_reached(&mut self, attempt: u64, now: Ticks) {
        if self.is_trying(attempt) {
            self.phase = Phase::Dialing(Some(now));
        }
    }

    /// Returns the current attempt if its handshake has timed out.
    pub(crate) fn overdue(&self, now: Ticks) -> Option<u64> {
        let timeout = self.handshake_timeout;
        let late = matches!(self.phase, Phase::Dialing(Some(at)) if now.0 - at.0 >= timeout.0);
        late.then_some(self.attempt)
    }

    pub(crate) fn timeout_reason(&self) -> String {
        format!("no handshake response within {} s", self.handshake_timeout.0 / 100)
    }

    pub(crate) fn on_response(&mut self) {
        self.has_responded = true;
    }

    /// Records a successful handshake. The next attempt still observes the backoff.
    pub(crate) fn on_dialled(&mut self, now: Ticks) {
        self.on_response();
        self.phase = Phase::Backoff(Ticks(now.0 + self.backoff.0));
    }

    /// Resets the backoff once a connection is stable. Returns the event to log, if any.
    pub(crate) fn on_stable(&mut self) -> Option<LinkNotice> {
        self.backoff = MIN_BACKOFF;
        if !self.has_responded || self.reported.is_empty() {
            return None;
        }
        self.reported.clear();
        Some(LinkNotice::Reached)
    }

    /// Records that an attempt failed, or that its connection closed early. Returns the address and
    /// reason, unless they were already reported.
    pub(crate) fn fail(&mut self, now: Ticks, reason: String) -> Option<(usize, String)> {
        let address = self.address;
        self.has_responded = false;
        self.address = (address + 1) % self.addresses.max(1);
        self.back_off(now);
        let before = self.reported.insert(address, reason.clone());
        (before.as_ref() != Some(&reason)).then_some((address, reason))
    }

    /// Records that the latest attempt was refused. Returns whether every address has now refused.
    pub(crate) fn on_refused(&mut self) -> bool {
        let first =
            if self.refused.end == self.attempt { self.refused.start } else { self.attempt };
        self.refused = first..self.attempt + 1;
        self.refused.end - first >= self.addresses as u64
    }

    pub(crate) fn forget_refusals(&mut self) {
        self.refused.start = self.refused.end;
    }

    /// Schedules the next attempt, and doubles the backoff.
    pub(crate) fn back_off(&mut self, now: Ticks) {
        // The addresses are tried in turn, so they share the pause.
        let longest = (MAX_BACKOFF.0 / self.addresses.max(1) as u64).max(1);
        let pause = self.backoff.0.min(longest);
        self.phase = Phase::Backoff(Ticks(now.0 + pause));
        self.backoff = Ticks(2 * pause);
    }

    /// Starts over with a new number of addresses, which may be zero.
    pub(crate) fn set_addresses(&mut self, addresses: usize, now: Ticks) {
        (self.addresses, self.address, self.backoff) = (addresses, 0, MIN_BACKOFF);
        self.forget_refusals();
        self.dial_soon(now);
    }

    /// Shortens the current wait, because the next attempt will probably succeed.
    pub(crate) fn dial_soon(&mut self, now: Ticks) {
        if let Phase::Backoff(until) = &mut self.phase {
            *until = (*until).min(Ticks(now.0 + MIN_BACKOFF.0));
        }
    }
}
