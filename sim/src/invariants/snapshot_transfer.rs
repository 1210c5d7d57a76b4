//! Snapshot transfers make progress: a member acknowledges a repeated chunk again, and does not
//! abandon a snapshot while its chunks keep arriving.

use std::collections::BTreeMap;

use quorate_core::member::{Input, Round};
use quorate_core::raft::{Envelope, Message};
use quorate_core::snap::{Chunk, Order, OutgoingId};
use quorate_core::types::{NodeId, Term};

use crate::base::time::{Span, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::member_time::MemberTime;
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name};

/// So many repetitions of a part may stay without an answer.
const SILENT: u32 = 2;

/// The last part that came to each member.
#[derive(Debug)]
pub struct SnapshotTransfer {
    last_parts: BTreeMap<usize, LastPart>,
    /// When each member last accepted a chunk.
    accepted: Vec<Option<MemberTime>>,
}

impl SnapshotTransfer {
    pub fn new(machines: usize) -> Self {
        Self { last_parts: BTreeMap::new(), accepted: vec![None; machines] }
    }

    /// Consensus has done a round. Who drops a snapshot, because its log has overtaken it, answers
    /// further parts like entries: when these are durable.
    fn note_dropped_parts(&mut self, member: usize, round: &Round) {
        if let Some(last) = self.last_parts.get_mut(&member) {
            last.is_kept &= !round.orders.iter().any(|order| matches!(order, Order::Forget(_)));
        }
    }
}

/// A part of a snapshot that came to a member.
#[derive(Debug)]
pub struct LastPart {
    part: Part,
    /// Whether the member has said that it keeps the part, and has not dropped the snapshot since.
    is_kept: bool,
    /// How often it came again since the member has last spoken of it.
    unanswered: u32,
}

/// The process that a part came to, its sender, and up to where it reaches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Part {
    boots: u64,
    from: NodeId,
    term: Term,
    outgoing: OutgoingId,
    end: u64,
}

impl Part {
    /// Whether the sender has given up the snapshot of the other part for this one: it awaits no answer.
    fn replaces(self, other: Self) -> bool {
        (self.boots, self.from, self.term) == (other.boots, other.from, other.term)
            && self.outgoing > other.outgoing
    }
}

impl Checker for SnapshotTransfer {
    /// Consensus is about to handle these inputs.
    fn on_inputs(&mut self, cluster: &Cluster, member: usize, inputs: &[Input]) -> Check {
        let Some((envelope, outgoing, chunk)) = inputs.iter().filter_map(part).next_back() else {
            return Ok(());
        };
        let Envelope { from, term, .. } = *envelope;
        let Some(running) = cluster.hosts[member].as_running() else { return Ok(()) };
        // Until it is stored, or while a snapshot takes the place of the log and the store, it has nothing to say.
        // But the last part takes as long as all others together.
        let snapshots = &running.snapshots;
        let may_speak = snapshots.are_idle() || (chunk.last && snapshots.await_last_part());
        let may_speak = may_speak && running.writes.is_empty() && running.unsynced.is_none();
        if term < running.view.term {
            return Ok(());
        }
        let boots = cluster.hosts[member].boots;
        let part = Part { boots, from, term, outgoing, end: chunk.end() };
        if self.last_parts.get(&member).is_some_and(|last| last.part.replaces(part)) {
            return Ok(());
        }
        let Some(last) = self.last_parts.get_mut(&member).filter(|last| last.part == part) else {
            let last = LastPart { part, is_kept: false, unanswered: 0 };
            self.last_parts.insert(member, last);
            return Ok(());
        };
        if last.unanswered == SILENT {
            let what = format!(
                "{} has ignored {SILENT} retransmissions of a chunk from n{from} ({chunk}); \
                 expected an acknowledgment",
                Name(member)
            );
            return Violation::of(Invariant::Latency, what);
        }
        last.unanswered += u32::from(last.is_kept || may_speak);
        Ok(())
    }

    /// Consensus has done a round. A member without its store turns to the next one only after silence,
    /// or when it refuses a leader's snapshot.
    fn on_outputs(&mut self, cluster: &Cluster, member: usize, _: &Turn, round: &Round) -> Check {
        self.note_dropped_parts(member, round);
        let (now, least) = (cluster.time_of(member), cluster.election_timeout().0 * TICK);
        if round.orders.iter().any(|order| matches!(order, Order::Keep(_))) {
            self.accepted[member] = Some(now);
            return Ok(());
        }
        let asks = |envelope: &Envelope| matches!(envelope.message, Message::AskState { .. });
        let refuses = |it: &Envelope| matches!(it.message, Message::SnapshotRefused { .. });
        let gives_up = round.orders.iter().any(|order| matches!(order, Order::Forget(_)))
            && round.sends.iter().any(asks)
            && !round.sends.iter().any(refuses);
        let idle = self.accepted[member].map(|at| now.usable_since(at));
        match idle.filter(|idle| gives_up && *idle < least) {
            None => Ok(()),
            Some(idle) => {
                let what = format!(
                    "{} abandons a snapshot {} after its latest chunk; expected it to wait at \
                     least {}",
                    Name(member),
                    Span(idle),
                    Span(least)
                );
                Violation::of(Invariant::Efficiency, what)
            }
        }
    }

    /// A member speaks of a snapshot that it gets.
    fn on_send(&mut self, _: &Cluster, member: usize, envelope: &Envelope, _: u64) -> Check {
        let end = match envelope.message {
            Message::SnapshotKept { end, .. } => Some(end),
            Message::SnapshotRefused { .. } | Message::AppendAccepted { .. } => None,
            _ => return Ok(()),
        };
        if let Some(last) = self.last_parts.get_mut(&member) {
            last.unanswered = 0;
            last.is_kept |= end == Some(last.part.end);
        }
        Ok(())
    }
}

fn part(input: &Input) -> Option<(&Envelope, OutgoingId, &Chunk)> {
    let Input::Receive(envelope) = input else { return None };
    match &envelope.message {
        Message::Snapshot { outgoing, chunk } => Some((envelope, *outgoing, chunk)),
        _ => None, // A state that was asked for may have come from somebody else by now.
    }
}
