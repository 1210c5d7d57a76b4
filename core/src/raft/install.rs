//! The follower's side of a snapshot: received, made durable, put at the beginning of the log,
//! installed (Raft paper §7, figure 13).
//!
//! ```text
//!         first chunk            all of it durable           the log's write durable
//!   Idle -------------> Receiving ----------------> Resetting -----------------> Installing
//!    ^                   |    ^                      log, commit and applied      |  store and
//!    | another, refused  |    | next chunk           index jump; acknowledged     |  durable copy
//!    +-------------------+----+                      with the write               |  are replaced
//!    +------------------------------------ installed -----------------------------+
//! ```
//! The follower acknowledges a snapshot like entries: "I hold everything up to here". That relies
//! on the whole snapshot being durable and on the log beginning behind it, so it waits for both.
//! From then on the node votes, appends and commits as if it had received the entries themselves.
//! Its store is replaced afterwards.
//!
//! A damaged snapshot is refused, and so is every chunk of it that still arrives. The sender pauses
//! before it tries again (`outgoing.rs`).
//!
//! Invariants:
//! - J1. The log discards entries for a snapshot only when that is durable.
//! - J2. A snapshot is installed only if it ends behind the commit index and the log does not hold
//!   its last entry. Otherwise the log already has everything that the snapshot has; unless the store
//!   is lost, which had the entries before the log (`lost_store.rs`).
//! - J3. From the reset of the log to the end of the installation no other snapshot is accepted
//!   (etcd #18055: two of them, shortly after each other).
//! - J4. A chunk behind a gap is answered with how much is kept. Mostly the chunk before it was lost, and comes
//!   again. But a late copy of the first chunk may have begun the snapshot anew, after a restart: the sender has
//!   no acknowledged chunks any more, and must learn that it is to begin another one.
//! - J5. So is the last chunk when it comes again: the larger a snapshot is, the longer it takes to make it durable,
//!   and the sender must not give it up meanwhile.
//!
//! Not here: the files (`snap.rs`), the sending end (`outgoing.rs`).

use super::{Message, Output, Raft, Reliance};
use crate::planted;
use crate::planted::Bug;
use crate::quorum::Configuration;
use crate::snap::{Chunk, IncomingId, Kept, Order, OutgoingId, Piece};
use crate::types::{Index, LogId, NodeId, Term};
use crate::wal::Receipt;

/// The state of the incoming snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IncomingSnapshot {
    /// There is none.
    Idle,
    /// Chunks arrive.
    Receiving(Arrival),
    /// The log is being made to begin behind it, by the write with this number; none if it has no
    /// number yet.
    Resetting(LogId, Option<u64>),
    /// The store and its durable copy are being replaced by it.
    Installing(LogId),
}

/// A snapshot whose chunks arrive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Arrival {
    id: IncomingId,
    snapshot: LogId,
    /// The leader that sends it, and that leader's term.
    from: NodeId,
    term: Term,
    outgoing: OutgoingId,
    /// Whether this node has asked for it, because its store is lost.
    is_given: bool,
    /// Bytes that arrived, and bytes that are kept.
    arrived: u64,
    kept: u64,
}

impl Arrival {
    fn comes_from(&self, from: NodeId, term: Term, outgoing: OutgoingId) -> bool {
        (self.from, self.term, self.outgoing) == (from, term, outgoing)
    }

    /// Whether this node has asked for it.
    pub fn is_given(&self) -> bool {
        self.is_given
    }

    /// Whether its sender has given it this number.
    pub fn is(&self, outgoing: OutgoingId) -> bool {
        self.outgoing == outgoing
    }
}

impl Raft {
    pub(super) fn on_snapshot(&mut self, from: NodeId, outgoing: OutgoingId, chunk: Chunk) {
        self.recognise_leader(from);
        if let Some(matched) = self.holds_already(chunk.snapshot) {
            self.drop_arrival();
            return self.send_relying(
                Reliance::Everything,
                from,
                Message::AppendAccepted { matched },
            );
        }
        if self.refused.is_some_and(|refused| refused.comes_from(from, self.hard.term, outgoing)) {
            return self.send(from, Message::SnapshotRefused { outgoing });
        }
        let arrival = match self.incoming {
            IncomingSnapshot::Resetting(first, _) | IncomingSnapshot::Installing(first) => {
                if planted!(self.config.planted, Bug::SecondSnapshotRemovesFirst) {
                    self.orders.push(Output::Snapshot(Order::Forget(first)));
                }
                return; // J3. The leader sends it again.
            }
            IncomingSnapshot::Receiving(arrival) => Some(arrival),
            IncomingSnapshot::Idle => None,
        };
        let of_this_leader = arrival.filter(|arrival| {
            !arrival.is_given && (arrival.from, arrival.term) == (from, self.hard.term)
        });
        match of_this_leader {
            Some(arrival) if arrival.outgoing > outgoing => {} // A late chunk.
            Some(arrival) if arrival.outgoing == outgoing => self.on_next(arrival, chunk),
            Some(_) | None if chunk.offset == 0 => self.begin_arrival(from, outgoing, chunk, false),
            // This node lacks its beginning: it was restarted, or a chunk was lost.
            Some(_) | None => self.send(from, Message::SnapshotKept { outgoing, end: 0 }),
        }
    }

    /// J2. Whether the log already has everything that is in a snapshot. If so, returns how far it
    /// is known to equal the leader's.
    fn holds_already(&mut self, snapshot: LogId) -> Option<Index> {
        if self.lacks_store() && snapshot.index >= self.log.base().index {
            return None;
        }
        let blind = planted!(self.config.planted, Bug::SnapshotOverNewerLog);
        if snapshot.index > self.log.committed() && self.log.holds(snapshot) && !blind {
            self.log.commit_to(snapshot.index);
        }
        let committed = self.log.committed();
        (snapshot.index <= committed).then_some(committed)
    }

    pub(super) fn begin_arrival(
        &mut self,
        from: NodeId,
        outgoing: OutgoingId,
        chunk: Chunk,
        is_given: bool,
    ) {
        self.drop_arrival();
        self.incoming_begun = IncomingId(self.incoming_begun.0 + 1);
        let (id, snapshot, term) = (self.incoming_begun, chunk.snapshot, self.hard.term);
        let (arrived, kept) = (0, 0);
        let arrival = Arrival { id, snapshot, from, term, outgoing, is_given, arrived, kept };
        self.on_next(arrival, chunk);
    }

    pub(super) fn on_next(&mut self, mut arrival: Arrival, chunk: Chunk) {
        if chunk.offset == arrival.arrived && chunk.snapshot == arrival.snapshot {
            arrival.arrived = chunk.end();
            self.part_arrived();
            let (incoming, from) = (arrival.id, arrival.from);
            let early = chunk.last && planted!(self.config.planted, Bug::LogResetBeforeSnapshot);
            self.orders.push(Output::Snapshot(Order::Keep(Piece { incoming, from, chunk })));
            if early {
                let configuration = self.configuration().clone();
                return self.reset_log(arrival.snapshot, configuration);
            }
        } else if chunk.end() <= arrival.kept
            && !planted!(self.config.planted, Bug::KeptPartToldOnce)
        {
            self.tell_kept(arrival); // The answer was lost.
        } else if chunk.offset > arrival.arrived && chunk.snapshot == arrival.snapshot {
            self.tell_kept(arrival); // J4
        } else if chunk.last
            && chunk.end() == arrival.arrived
            && !planted!(self.config.planted, Bug::SilentAtLastPart)
        {
            self.part_arrived();
            self.tell_kept(arrival); // J5
        }
        self.incoming = IncomingSnapshot::Receiving(arrival);
    }

    fn tell_kept(&mut self, Arrival { from, term, outgoing, is_given, kept: end, .. }: Arrival) {
        if is_given {
            self.send(from, Message::StateKept { outgoing, end });
        } else if term == self.hard.term {
            self.send(from, Message::SnapshotKept { outgoing, end });
        }
    }

    /// A chunk was written, completed the snapshot, or was refused.
    pub fn kept(&mut self, id: IncomingId, kept: Kept) {
        let IncomingSnapshot::Receiving(mut arrival) = self.incoming else { return };
        if arrival.id != id {
            return; // That one was dropped meanwhile.
        }
        match kept {
            Kept::Part(end) => {
                arrival.kept = end;
                self.incoming = IncomingSnapshot::Receiving(arrival);
                self.tell_kept(arrival);
            }
            Kept::Refused => self.refuse(arrival),
            Kept::Whole(configuration) if self.refuses_snapshot_of(&configuration) => {
                self.refuse(arrival);
            }
            Kept::Whole(configuration) => {
                if arrival.is_given {
                    self.tell_kept(Arrival { kept: arrival.arrived, ..arrival });
                }
                self.reset_log(arrival.snapshot, configuration);
            }
        }
    }

    fn refuse(&mut self, arrival: Arrival) {
        self.drop_arrival();
        if arrival.is_given {
            return; // Another node is asked after a pause: states are expensive.
        }
        self.refused = Some(arrival);
        if arrival.term == self.hard.term {
            self.send(arrival.from, Message::SnapshotRefused { outgoing: arrival.outgoing });
        }
    }

    /// The snapshot is durable: the log may begin behind it (J1).
    fn reset_log(&mut self, snapshot: LogId, configuration: Configuration) {
        let overtaken = self.leads() || self.holds_already(snapshot).is_some();
        if overtaken {
            self.drop_arrival();
        } else {
            let configuration = self.voters_after(configuration);
            self.log.begin_behind(snapshot, configuration);
            self.lost_store = None;
            self.given.clear(); // The store that they are of is replaced.
            self.incoming = IncomingSnapshot::Resetting(snapshot, None);
        }
        let matched = self.log.committed();
        let early = planted!(self.config.planted, Bug::SnapshotAcknowledgedEarly);
        let reliance = if early { Reliance::Nothing } else { Reliance::Everything };
        if let Some(leader) = self.leader.filter(|leader| *leader != self.config.id) {
            self.send_relying(reliance, leader, Message::AppendAccepted { matched });
        }
    }

    /// The snapshot behind which the log begins with write `number`; none if it keeps its
    /// beginning.
    pub(super) fn take_reset(&mut self, number: u64) -> Option<LogId> {
        let IncomingSnapshot::Resetting(snapshot, write @ None) = &mut self.incoming else {
            return None;
        };
        *write = Some(number);
        Some(*snapshot)
    }

    /// Whether the next write must record a new beginning of the log.
    pub(super) fn must_reset(&self) -> bool {
        matches!(self.incoming, IncomingSnapshot::Resetting(_, None))
    }

    /// Whether the store may be handed entries. It may not while a state with the entries before them
    /// is still to come, or to be handed over.
    pub(super) fn may_apply(&self) -> bool {
        !self.lacks_store() && !matches!(self.incoming, IncomingSnapshot::Resetting(..))
    }

    /// Hands the snapshot to the store when the log durably begins behind it.
    pub(super) fn install_if_reset(&mut self, receipt: &Receipt) {
        if let IncomingSnapshot::Resetting(snapshot, Some(write)) = self.incoming
            && write <= receipt.number()
        {
            self.incoming = IncomingSnapshot::Installing(snapshot);
            self.orders.push(Output::Install(snapshot));
        }
    }

    /// The store's durable copy holds the snapshot, so its file is no longer needed.
    pub fn installed(&mut self, snapshot: LogId) {
        assert_eq!(
            self.incoming,
            IncomingSnapshot::Installing(snapshot),
            "J3: not the snapshot that is installed"
        );
        self.incoming = IncomingSnapshot::Idle;
        self.stored = self.stored.max(snapshot.index);
        self.orders.push(Output::Snapshot(Order::Forget(snapshot)));
    }

    /// J2. Drops a snapshot that the log has overtaken while it arrived: its leader is gone, and another one
    /// sends entries instead.
    pub(super) fn drop_overtaken(&mut self) {
        if let IncomingSnapshot::Receiving(arrival) = self.incoming
            && !self.lacks_store()
            && arrival.snapshot.index <= self.log.committed()
            && !planted!(self.config.planted, Bug::OvertakenSnapshotStays)
        {
            self.drop_arrival();
        }
    }

    pub(super) fn drop_arrival(&mut self) {
        if let IncomingSnapshot::Receiving(arrival) = self.incoming {
            self.incoming = IncomingSnapshot::Idle;
            self.orders.push(Output::Snapshot(Order::Forget(arrival.snapshot)));
        }
    }
}
