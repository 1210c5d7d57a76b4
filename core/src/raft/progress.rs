//! The leader's view of one peer: what it holds, and how it is fed (Raft paper §5.3).
//!
//! ```text
//!              accepted                      rejected, or not heard
//!   Probe ----------------> Replicate ------------------------------------> Probe
//!   one append at a time,    a bounded number of appends under way,
//!   then asked by heartbeat  `next` runs ahead of `matched`
//!
//!   either -- the leader's log begins behind `next` --> Snapshot -- accepted --> Replicate
//!                                                          |
//!                                                          +--- given up --> Probe
//! ```
//! An append without an answer may be lost, or still on a slow link. Sending its entries again would fill such a
//! link with copies, each of which makes later appends late. So the peer is *asked*: it gets an append without
//! entries, which it accepts or rejects like any other. Only a peer that was not heard for an election timeout gets
//! entries again without being asked.
//!
//! A peer that may hold the entry at which the log begins is probed there before it gets a snapshot, and until
//! it accepts or rejects that.
//!
//! A peer that has installed a snapshot is catching up for as long as it
//! answers and is not too far behind (`retention.rs`).
//!
//! After a snapshot that the peer refused there is a pause, which doubles with each refusal in a
//! row: capturing and sending the whole state is expensive, and a refusal means that it was in
//! vain.
//!
//! Invariants:
//! - P1. `matched < next`. Late and repeated answers never move `matched` or `next` below that.
//! - P2. At most so many appends with entries as its window allows are under way to a peer, and no entry is sent
//!   while those under way fill its window.
//! - P3. A pause lasts between one election timeout and `LONGEST_PAUSE` of them.
//!
//! Not here: the chunks of a snapshot (`outgoing.rs`).

use alloc::collections::VecDeque;

use super::outgoing::{OutgoingSnapshot, Outlook};
use super::retention::Needed;
use crate::snap::OutgoingId;
use crate::types::{Index, Ticks};

/// Appends under way to one peer, at most, in a real member.
pub const MAX_IN_FLIGHT: usize = 256;
/// Bytes of commands under way to one peer, at most, in a real member.
pub const WINDOW_BYTES: usize = 8 << 20;

/// The longest pause after a refused snapshot, in election timeouts.
const LONGEST_PAUSE: u64 = 32;

/// What may be under way to one peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Window {
    /// Bytes of commands. A single append always goes.
    pub bytes: usize,
    /// Appends.
    pub appends: usize,
}

/// How a peer is fed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Feed {
    /// Its log is not known to match: one append at a time.
    Probe {
        /// One is under way.
        waiting: bool,
    },
    /// Its log matches up to `matched`: appends follow each other without waiting.
    Replicate,
    /// The next entry that it needs is gone from the leader's memory: it gets the state instead.
    Snapshot(OutgoingSnapshot),
}

/// The leader's view of one peer.
#[derive(Clone, Debug)]
pub struct Progress {
    /// The first entry to send next.
    pub next: Index,
    /// The last entry that the peer holds durably.
    pub matched: Index,
    /// The commit index in the last append to the peer.
    pub sent_commit: Index,
    /// The newest read round that it has echoed.
    pub round: u64,
    /// Whether it was heard from since the last quorum check, and before that one.
    pub recent: bool,
    pub heard: bool,
    /// Whether it was heard at all. A new leader takes everybody for recent.
    has_answered: bool,
    /// Whether no message gets through to it, since it was heard last.
    is_cut_off: bool,
    /// The last snapshot that it took over.
    pub snapshot: Option<OutgoingId>,
    feed: Feed,
    /// How far its log may go, by what it was sent and what it has rejected.
    offered: Index,
    /// None if it has installed no snapshot, or has been silent or too far behind since.
    catching_up: Option<CatchingUp>,
    window: Window,
    /// The last index and the size of each append under way.
    flight: VecDeque<(Index, usize)>,
    flight_bytes: usize,
    silent: Ticks,
    /// Whether the next append only asks.
    is_asked: bool,
    /// Snapshots that the peer refused since it last accepted anything.
    refusals: u32,
    /// How long it must still wait for another one.
    pause: Ticks,
}

/// How far a peer has come behind its snapshot.
#[derive(Clone, Copy, Debug)]
enum CatchingUp {
    /// It has not reached the tail of the log yet. Its snapshot had so many bytes.
    BehindTail { sent: u64 },
    /// It has reached it once.
    ReachedTail,
}

impl Progress {
    /// A peer of which nothing is known yet. The leader's log ends before `next`.
    #[must_use]
    pub fn new(next: Index, window: Window) -> Self {
        Self {
            next,
            matched: Index(0),
            sent_commit: Index(0),
            round: 0,
            recent: true,
            heard: false,
            has_answered: false,
            is_cut_off: false,
            snapshot: None,
            feed: Feed::Probe { waiting: false },
            offered: Index(0),
            catching_up: None,
            window,
            flight: VecDeque::new(),
            flight_bytes: 0,
            silent: Ticks(0),
            is_asked: false,
            refusals: 0,
            pause: Ticks(0),
        }
    }

    /// It was heard.
    pub fn hear(&mut self) {
        (self.recent, self.has_answered, self.is_cut_off) = (true, true, false);
    }

    /// It was not heard for an election timeout: whatever is under way to it is taken for lost.
    pub fn fall_silent(&mut self) {
        self.give_up_snapshot();
        if matches!(self.feed, Feed::Replicate) {
            self.probe(self.matched.next());
        }
    }

    /// There is no connection to it any more.
    pub fn cut_off(&mut self) {
        self.is_cut_off = true;
    }

    /// Whether it was heard lately, and nothing speaks against its being there.
    #[must_use]
    pub fn is_there(&self) -> bool {
        (self.recent || self.heard) && !self.is_cut_off
    }

    /// The same of a peer that has answered this leader.
    #[must_use]
    pub fn is_known_to_be_there(&self) -> bool {
        self.has_answered && self.is_there()
    }

    /// How it is fed.
    #[must_use]
    pub fn feed(&self) -> &Feed {
        &self.feed
    }

    /// The same, to be changed.
    pub fn feed_mut(&mut self) -> &mut Feed {
        &mut self.feed
    }

    /// Whether an append may leave for it.
    #[must_use]
    pub fn is_open(&self) -> bool {
        match self.feed {
            Feed::Probe { waiting } => !waiting,
            Feed::Replicate => {
                self.is_asked
                    || (self.flight.len() < self.window.appends
                        && self.flight_bytes < self.window.bytes)
            }
            Feed::Snapshot(_) => false,
        }
    }

    /// Whether it is to be asked what became of the appends that it has not answered.
    #[must_use]
    pub fn is_asked(&self) -> bool {
        self.is_asked
    }

    /// The leader can send entries behind `base` only. A peer that was sent that entry may hold it, for answers get
    /// lost, too: it is probed there. What such a probe brings does not count, so a log that moves on ends it.
    pub fn skip_to(&mut self, base: Index) {
        let is_probed = matches!(self.feed, Feed::Probe { .. });
        if is_probed && self.next <= base && base <= self.offered {
            self.probe(base.next());
        }
    }

    /// An append with entries up to `last` (and `bytes` of commands) is on its way.
    pub fn sent(&mut self, last: Index, bytes: usize) {
        self.is_asked = false;
        if matches!(self.feed, Feed::Replicate) || self.next == self.matched.next() {
            self.offered = self.offered.max(last);
        }
        match &mut self.feed {
            Feed::Probe { waiting } => {
                *waiting = true;
                self.silent = Ticks(0);
            }
            Feed::Replicate if last >= self.next => {
                self.flight.push_back((last, bytes));
                self.flight_bytes += bytes;
                self.next = last.next();
            }
            Feed::Replicate => {}
            Feed::Snapshot(_) => panic!("an append left for a peer that gets a snapshot"),
        }
        self.check();
    }

    /// The peer holds everything up to `matched`. The leader can send entries behind `base`: a
    /// peer that holds that entry needs no snapshot, whether it installed this one or not. Of one that
    /// is probed there, an acceptance of less is late, and no answer to that.
    pub fn accepted(&mut self, matched: Index, base: Index) {
        if matched > self.matched {
            (self.silent, self.is_asked) = (Ticks(0), false);
            self.refusals = 0;
        }
        self.matched = self.matched.max(matched);
        self.next = self.next.max(self.matched.next());
        match &self.feed {
            Feed::Probe { .. } | Feed::Snapshot(_) if self.matched < base => {}
            Feed::Snapshot(outgoing) => {
                self.snapshot = outgoing.arrived(self.matched);
                self.catching_up = Some(CatchingUp::BehindTail { sent: outgoing.needed().sent });
                self.feed = Feed::Replicate;
            }
            Feed::Probe { .. } | Feed::Replicate => self.feed = Feed::Replicate,
        }
        while let Some(&(last, bytes)) = self.flight.front()
            && last <= self.matched
        {
            self.flight_bytes -= bytes;
            self.flight.pop_front();
        }
        self.check();
    }

    /// The peer rejected an append behind `prev`; `next` is the first entry worth trying. Returns
    /// false if the rejection is of an earlier append, and changes nothing.
    pub fn rejected(&mut self, prev: Index, next: Index) -> bool {
        let stale = match self.feed {
            Feed::Probe { .. } => prev.next() != self.next,
            Feed::Replicate => prev <= self.matched,
            Feed::Snapshot(_) => true,
        };
        if !stale {
            self.probe(next);
            self.offered = self.offered.min(self.next.prev());
        }
        !stale
    }

    /// The peer gets a snapshot from here on. Appends under way may still arrive.
    pub fn begin_snapshot(&mut self, outgoing: OutgoingSnapshot) {
        self.probe(self.next);
        self.feed = Feed::Snapshot(outgoing);
    }

    /// What it needs of the log beyond the ordinary tail.
    #[must_use]
    pub fn needed(&self) -> Option<Needed> {
        match &self.feed {
            Feed::Snapshot(outgoing) => Some(outgoing.needed()),
            Feed::Probe { .. } | Feed::Replicate => {
                let sent = match self.catching_up? {
                    CatchingUp::BehindTail { sent } => sent,
                    CatchingUp::ReachedTail => 0,
                };
                Some(Needed { behind: self.matched, sent })
            }
        }
    }

    /// Once the peer has come as far as `tail`, the size of its snapshot counts no longer (retention R2).
    pub fn note_tail(&mut self, tail: Index) {
        if self.matched >= tail {
            self.catching_up = self.catching_up.and(Some(CatchingUp::ReachedTail));
        }
    }

    /// Gives up a snapshot that does not reach the peer or is of no more use, or the catching up
    /// behind one that was installed.
    pub fn give_up_snapshot(&mut self) {
        self.catching_up = None;
        if matches!(self.feed, Feed::Snapshot(_)) {
            self.probe(self.matched.next());
        }
    }

    /// The peer refused the snapshot that it gets (P3).
    pub fn snapshot_refused(&mut self, election: Ticks) {
        self.give_up_snapshot();
        let times = 1u64.checked_shl(self.refusals).unwrap_or(LONGEST_PAUSE).min(LONGEST_PAUSE);
        self.pause = Ticks(times * election.0);
        self.refusals = self.refusals.saturating_add(1);
    }

    /// Whether the peer must wait before it gets another snapshot.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.pause > Ticks(0)
    }

    /// Time passes. A peer is asked if it has not answered a probe for a heartbeat's time, or other
    /// appends for `timeout`; and again with each heartbeat. The leader is `busy` if it has appended
    /// since the last tick.
    pub fn tick(&mut self, heartbeat: Ticks, timeout: Ticks, busy: bool) {
        self.silent.0 += 1;
        self.pause.0 = self.pause.0.saturating_sub(1);
        match &mut self.feed {
            Feed::Probe { waiting } => {
                if *waiting && self.silent >= heartbeat {
                    (*waiting, self.is_asked) = (false, true);
                }
            }
            Feed::Replicate if self.flight.is_empty() => self.silent = Ticks(0),
            Feed::Replicate if self.silent >= timeout => {
                (self.silent, self.is_asked) = (Ticks(timeout.0.saturating_sub(heartbeat.0)), true);
            }
            Feed::Replicate => {}
            Feed::Snapshot(outgoing) => {
                if outgoing.tick(busy) == Outlook::Over {
                    self.give_up_snapshot();
                }
            }
        }
    }

    pub(super) fn probe(&mut self, next: Index) {
        self.next = next.max(self.matched.next());
        self.feed = Feed::Probe { waiting: false };
        self.flight.clear();
        self.flight_bytes = 0;
        (self.silent, self.is_asked) = (Ticks(0), false);
        self.check();
    }

    pub(super) fn check(&self) {
        assert!(self.matched < self.next, "P1: matched {} next {}", self.matched, self.next);
        assert!(self.flight.len() <= self.window.appends, "P2: {} in flight", self.flight.len());
        let is_counted = !self.flight.is_empty() || self.flight_bytes == 0;
        assert!(is_counted, "P2: {} bytes of nothing are in flight", self.flight_bytes);
    }
}

#[cfg(test)]
mod tests;
