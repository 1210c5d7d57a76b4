//! Snapshot transfers make progress: a member acknowledges a repeated chunk again, and does not
//! abandon a snapshot while its chunks keep arriving.

use std::collections::BTreeMap;

use quorate_core::member::{Input, Round};
use quorate_core::raft::{Envelope, Message};
use quorate_core::snap::{Chunk, OutgoingId, SnapshotTask};
use quorate_core::types::{NodeId, Term};

use crate::base::time::{Span, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::member_time::MemberTime;
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name};

/// The number of retransmissions of a chunk that may go unacknowledged.
const MAX_UNACKNOWLEDGED: u32 = 2;

/// The last chunk that each member received.
#[derive(Debug)]
pub(crate) struct SnapshotTransfer {
    last_chunks: BTreeMap<usize, LastChunk>,
    /// When each member last accepted a chunk.
    accepted: Vec<Option<MemberTime>>,
}

impl SnapshotTransfer {
    pub(crate) fn new(machines: usize) -> Self {
        Self { last_chunks: BTreeMap::new(), accepted: vec![None; machines] }
    }

    /// Records that a member has dropped a snapshot because its log has overtaken it. It then
    /// acknowledges further chunks like entries, once those are durable.
    fn note_dropped_snapshot(&mut self, member: usize, round: &Round) {
        if let Some(last) = self.last_chunks.get_mut(&member) {
            last.is_acknowledged &=
                !round.orders.iter().any(|order| matches!(order, SnapshotTask::Delete(_)));
        }
    }
}

/// A received chunk, and the state of its acknowledgment.
#[derive(Debug)]
pub(crate) struct LastChunk {
    id: ChunkId,
    /// Whether the member has acknowledged the chunk, and has not dropped the snapshot since.
    is_acknowledged: bool,
    /// The number of retransmissions since the member's last response.
    ignored: u32,
}

/// Identifies a chunk by its recipient's boot, its sender, its snapshot and its end offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ChunkId {
    boots: u64,
    from: NodeId,
    term: Term,
    outgoing: OutgoingId,
    end: u64,
}

impl ChunkId {
    /// Whether the sender has abandoned the snapshot of `other` for this one, and so expects no
    /// response to it.
    fn replaces(self, other: Self) -> bool {
        (self.boots, self.from, self.term) == (other.boots, other.from, other.term)
            && self.outgoing > other.outgoing
    }
}

impl Checker for SnapshotTransfer {
    /// Counts the retransmissions that a member should have acknowledged.
    fn on_inputs(&mut self, cluster: &Cluster, member: usize, inputs: &[Input]) -> Check {
        let Some((envelope, outgoing, chunk)) =
            inputs.iter().filter_map(received_chunk).next_back()
        else {
            return Ok(());
        };
        let Envelope { from, term, .. } = *envelope;
        let Some(running) = cluster.hosts[member].as_running() else { return Ok(()) };
        // No acknowledgment is due while a chunk is being persisted, or while a snapshot replaces
        // the log and the store. The last chunk is an exception, because it takes as long as all
        // others together.
        let snapshots = &running.snapshots;
        let can_ack = snapshots.is_idle() || (chunk.last && snapshots.is_last_chunk_next());
        let can_ack = can_ack && running.writes.is_empty() && running.unsynced.is_none();
        if term < running.view.term {
            return Ok(());
        }
        let boots = cluster.hosts[member].boots;
        let id = ChunkId { boots, from, term, outgoing, end: chunk.end() };
        if self.last_chunks.get(&member).is_some_and(|last| last.id.replaces(id)) {
            return Ok(());
        }
        let Some(last) = self.last_chunks.get_mut(&member).filter(|last| last.id == id) else {
            let last = LastChunk { id, is_acknowledged: false, ignored: 0 };
            self.last_chunks.insert(member, last);
            return Ok(());
        };
        if last.ignored == MAX_UNACKNOWLEDGED {
            let what = format!(
                "{} has ignored {MAX_UNACKNOWLEDGED} retransmissions of a chunk from n{from} ({chunk}); \
                 expected an acknowledgment",
                Name(member)
            );
            return Violation::of(Invariant::Latency, what);
        }
        last.ignored += u32::from(last.is_acknowledged || can_ack);
        Ok(())
    }

    /// Checks that a member without a backend switches to another peer only after a timeout, or
    /// when it rejects a leader's snapshot.
    fn on_outputs(&mut self, cluster: &Cluster, member: usize, _: &Turn, round: &Round) -> Check {
        self.note_dropped_snapshot(member, round);
        let (now, min_wait) = (cluster.time_of(member), cluster.election_timeout().0 * TICK);
        if round.orders.iter().any(|order| matches!(order, SnapshotTask::Write { .. })) {
            self.accepted[member] = Some(now);
            return Ok(());
        }
        let is_request =
            |envelope: &Envelope| matches!(envelope.message, Message::RecoveryRequest { .. });
        let is_rejection = |it: &Envelope| matches!(it.message, Message::SnapshotRejected { .. });
        let abandons = round.orders.iter().any(|order| matches!(order, SnapshotTask::Delete(_)))
            && round.sends.iter().any(is_request)
            && !round.sends.iter().any(is_rejection);
        let idle = self.accepted[member].map(|at| now.usable_since(at));
        match idle.filter(|idle| abandons && *idle < min_wait) {
            None => Ok(()),
            Some(idle) => {
                let what = format!(
                    "{} abandons a snapshot {} after its latest chunk; expected it to wait at \
                     least {}",
                    Name(member),
                    Span(idle),
                    Span(min_wait)
                );
                Violation::of(Invariant::Efficiency, what)
            }
        }
    }

    /// Records a member's response to a chunk.
    fn on_send(&mut self, _: &Cluster, member: usize, envelope: &Envelope, _: u64) -> Check {
        let end = match envelope.message {
            Message::SnapshotAck { offset, .. } => Some(offset),
            Message::SnapshotRejected { .. } | Message::AppendAccepted { .. } => None,
            _ => return Ok(()),
        };
        if let Some(last) = self.last_chunks.get_mut(&member) {
            last.ignored = 0;
            last.is_acknowledged |= end == Some(last.id.end);
        }
        Ok(())
    }
}

fn received_chunk(input: &Input) -> Option<(&Envelope, OutgoingId, &Chunk)> {
    let Input::Receive(envelope) = input else { return None };
    match &envelope.message {
        Message::InstallSnapshot { id, chunk } => Some((envelope, *id, chunk)),
        _ => None, // A requested keyspace may have come from another peer by now.
    }
}
