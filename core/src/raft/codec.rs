//! Encodes, decodes and validates peer messages.
//!
//! The rest of the crate relies on these checks: entries follow `prev` without gaps, their terms
//! neither decrease nor exceed the sender's, and snapshot chunks match their checksums.
//!
//! Decoding from a slice copies each command at its exact size. Decoding from `Bytes` would pin the
//! whole frame.

use alloc::vec::Vec;
use core::fmt;

use prost::Message as _;

use super::{Entry, Envelope, LeaseAnswer, LeaseQuestion, Message};
use crate::api::wire::{self, envelope::Message as Wire};
use crate::request::LARGEST_REQUEST_BYTES;
use crate::snap::{Chunk, OutgoingId};
use crate::types::{Index, LeaseId, LeaseLife, LogId, NodeId, Seconds, Term};

/// The maximum valid index or term. No cluster lives long enough to reach it.
const MAX_COUNT: u64 = 1 << 62;
/// The maximum size of a snapshot chunk: a regular chunk plus the largest row.
pub const MAX_CHUNK_BYTES: usize = LARGEST_REQUEST_BYTES + (2 << 20);

/// The reason why a peer message is invalid.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CodecError {
    /// Protobuf decoding failed.
    Malformed(prost::DecodeError),
    /// The message has no content, or content that this version does not know.
    Empty,
    /// Entries are not consecutive, or have inconsistent terms.
    Disordered(Index),
    /// An index or a term beyond `MAX_COUNT`.
    Absurd(u64),
    /// A snapshot chunk is empty or too large. Holds its size.
    ChunkSize(usize),
    /// A snapshot chunk failed its checksum.
    Altered,
}

impl Envelope {
    /// Appends the wire form to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let wire = wire::Envelope {
            from: self.from.0,
            to: self.to.0,
            term: self.term.0,
            message: Some(to_wire(&self.message)),
        };
        out.reserve(wire.encoded_len());
        wire.encode_raw(out);
    }

    /// Decodes and validates one envelope that spans all of `bytes`.
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let wire = wire::Envelope::decode(bytes).map_err(CodecError::Malformed)?;
        let term = term(wire.term)?;
        let message = from_wire(wire.message.ok_or(CodecError::Empty)?, term)?;
        Ok(Self { from: NodeId(wire.from), to: NodeId(wire.to), term, message })
    }
}

fn to_wire(message: &Message) -> Wire {
    match message {
        Message::RequestPreVote { last } => Wire::RequestPreVote(candidacy(*last)),
        Message::PreVote { granted, term } => {
            Wire::PreVote(wire::Ballot { granted: *granted, term: term.0 })
        }
        Message::RequestVote { last } => Wire::RequestVote(candidacy(*last)),
        Message::Vote { granted } => Wire::Vote(wire::Ballot { granted: *granted, term: 0 }),
        Message::Append { prev, entries, commit, quiet } => Wire::Append(wire::Append {
            prev_index: prev.index.0,
            prev_term: prev.term.0,
            entries: entries.iter().map(entry_to_wire).collect(),
            commit: commit.0,
            quiet: *quiet,
        }),
        Message::AppendAccepted { matched } => {
            Wire::AppendAccepted(wire::AppendAccepted { matched: matched.0 })
        }
        Message::AppendRejected { prev, hint } => Wire::AppendRejected(wire::AppendRejected {
            prev_index: prev.0,
            hint_index: hint.index.0,
            hint_term: hint.term.0,
        }),
        Message::Heartbeat { commit, round, settled } => {
            Wire::Heartbeat(wire::Heartbeat { commit: commit.0, round: *round, settled: settled.0 })
        }
        Message::HeartbeatEcho { round } => {
            Wire::HeartbeatEcho(wire::HeartbeatEcho { round: *round })
        }
        Message::Forward { command } => Wire::Forward(wire::Forward { command: command.clone() }),
        Message::Returned { term, command } => {
            Wire::Returned(wire::Returned { term: term.0, command: command.clone() })
        }
        Message::AskReadIndex { boot, round } => {
            Wire::AskReadIndex(wire::AskReadIndex { boot: *boot, round: *round })
        }
        Message::ReadIndex { boot, round, index } => {
            Wire::ReadIndex(wire::ReadIndex { boot: *boot, round: *round, index: index.0 })
        }
        Message::AskLeases { boot, questions } => {
            let questions = questions.iter().map(lease_request_to_wire).collect();
            Wire::AskLeases(wire::AskLeases { boot: *boot, questions })
        }
        Message::TellLeases { boot, index, answers } => {
            let answers = answers.iter().map(lease_response_to_wire).collect();
            Wire::TellLeases(wire::TellLeases { boot: *boot, index: index.0, answers })
        }
        Message::Snapshot { outgoing, chunk } => Wire::Snapshot(chunk_to_wire(*outgoing, chunk)),
        Message::SnapshotKept { outgoing, end } => {
            Wire::SnapshotKept(wire::SnapshotKept { outgoing: outgoing.0, end: *end })
        }
        Message::SnapshotRefused { outgoing } => {
            Wire::SnapshotRefused(wire::SnapshotRefused { outgoing: outgoing.0 })
        }
        Message::AskState { from } => Wire::AskState(wire::AskState { from: from.0 }),
        Message::State { outgoing, chunk } => Wire::State(chunk_to_wire(*outgoing, chunk)),
        Message::StateKept { outgoing, end } => {
            Wire::StateKept(wire::SnapshotKept { outgoing: outgoing.0, end: *end })
        }
        Message::TimeoutNow => Wire::TimeoutNow(wire::TimeoutNow {}),
    }
}

fn from_wire(wire: Wire, sender: Term) -> Result<Message, CodecError> {
    Ok(match wire {
        Wire::RequestPreVote(candidacy) => Message::RequestPreVote { last: last(&candidacy)? },
        Wire::PreVote(ballot) => {
            Message::PreVote { granted: ballot.granted, term: term(ballot.term)? }
        }
        Wire::RequestVote(candidacy) => Message::RequestVote { last: last(&candidacy)? },
        Wire::Vote(ballot) => Message::Vote { granted: ballot.granted },
        Wire::Append(append) => append_from_wire(append, sender)?,
        Wire::AppendAccepted(accepted) => {
            Message::AppendAccepted { matched: index(accepted.matched)? }
        }
        Wire::AppendRejected(rejected) => Message::AppendRejected {
            prev: index(rejected.prev_index)?,
            hint: LogId { index: index(rejected.hint_index)?, term: term(rejected.hint_term)? },
        },
        Wire::Heartbeat(heartbeat) => Message::Heartbeat {
            commit: index(heartbeat.commit)?,
            round: heartbeat.round,
            settled: index(heartbeat.settled)?,
        },
        Wire::HeartbeatEcho(echo) => Message::HeartbeatEcho { round: echo.round },
        Wire::Forward(forward) => Message::Forward { command: forward.command },
        Wire::Returned(returned) => {
            Message::Returned { term: term(returned.term)?, command: returned.command }
        }
        Wire::AskReadIndex(request) => {
            Message::AskReadIndex { boot: request.boot, round: request.round }
        }
        Wire::ReadIndex(reply) => {
            Message::ReadIndex { boot: reply.boot, round: reply.round, index: index(reply.index)? }
        }
        Wire::AskLeases(request) => {
            let questions = request.questions.iter().map(lease_request_from_wire).collect();
            Message::AskLeases { boot: request.boot, questions }
        }
        Wire::TellLeases(response) => {
            let answers = response.answers.iter().map(lease_response_from_wire).collect();
            Message::TellLeases { boot: response.boot, index: index(response.index)?, answers }
        }
        Wire::Snapshot(part) => {
            let outgoing = OutgoingId(part.outgoing);
            Message::Snapshot { outgoing, chunk: chunk_from_wire(part, sender)? }
        }
        Wire::SnapshotKept(kept) => {
            Message::SnapshotKept { outgoing: OutgoingId(kept.outgoing), end: kept.end }
        }
        Wire::SnapshotRefused(refused) => {
            Message::SnapshotRefused { outgoing: OutgoingId(refused.outgoing) }
        }
        Wire::AskState(request) => Message::AskState { from: index(request.from)? },
        Wire::State(part) => {
            let outgoing = OutgoingId(part.outgoing);
            Message::State { outgoing, chunk: chunk_from_wire(part, sender)? }
        }
        Wire::StateKept(kept) => {
            Message::StateKept { outgoing: OutgoingId(kept.outgoing), end: kept.end }
        }
        Wire::TimeoutNow(wire::TimeoutNow {}) => Message::TimeoutNow,
    })
}

fn chunk_to_wire(outgoing: OutgoingId, chunk: &Chunk) -> wire::Snapshot {
    wire::Snapshot {
        outgoing: outgoing.0,
        last_index: chunk.snapshot.index.0,
        last_term: chunk.snapshot.term.0,
        offset: chunk.offset,
        bytes: chunk.bytes.clone(),
        sum: crc32c::crc32c(&chunk.bytes),
        last: chunk.last,
        total: chunk.total,
    }
}

/// Validates a chunk. Its snapshot must cover at least one entry, and not have a later term than
/// the sender.
fn chunk_from_wire(part: wire::Snapshot, sender: Term) -> Result<Chunk, CodecError> {
    let wire::Snapshot { last_index, last_term, offset, bytes, sum, last, total, .. } = part;
    if bytes.is_empty() || bytes.len() > MAX_CHUNK_BYTES {
        return Err(CodecError::ChunkSize(bytes.len()));
    }
    if crc32c::crc32c(&bytes) != sum {
        return Err(CodecError::Altered);
    }
    let snapshot = LogId { index: index(last_index)?, term: term(last_term)? };
    if snapshot.index == Index(0) || snapshot.term > sender {
        return Err(CodecError::Disordered(snapshot.index));
    }
    if let Some(absurd) = [offset, total].into_iter().find(|count| *count > MAX_COUNT) {
        return Err(CodecError::Absurd(absurd));
    }
    Ok(Chunk { snapshot, offset, bytes, last, total })
}

fn append_from_wire(append: wire::Append, sender: Term) -> Result<Message, CodecError> {
    let prev = LogId { index: index(append.prev_index)?, term: term(append.prev_term)? };
    let mut before = prev;
    let mut entries = Vec::with_capacity(append.entries.len());
    for wire in append.entries {
        let entry =
            Entry { index: index(wire.index)?, term: term(wire.term)?, command: wire.command };
        let follows = entry.index == before.index.next() && entry.term >= before.term;
        if !follows || entry.term > sender {
            return Err(CodecError::Disordered(entry.index));
        }
        before = entry.id();
        entries.push(entry);
    }
    let quiet = append.quiet && entries.is_empty();
    Ok(Message::Append { prev, entries, commit: index(append.commit)?, quiet })
}

fn index(number: u64) -> Result<Index, CodecError> {
    if number > MAX_COUNT { Err(CodecError::Absurd(number)) } else { Ok(Index(number)) }
}

fn term(number: u64) -> Result<Term, CodecError> {
    if number > MAX_COUNT { Err(CodecError::Absurd(number)) } else { Ok(Term(number)) }
}

fn candidacy(last: LogId) -> wire::Candidacy {
    wire::Candidacy { last_index: last.index.0, last_term: last.term.0 }
}

fn last(candidacy: &wire::Candidacy) -> Result<LogId, CodecError> {
    Ok(LogId { index: index(candidacy.last_index)?, term: term(candidacy.last_term)? })
}

fn lease_request_to_wire(request: &LeaseQuestion) -> wire::LeaseQuestion {
    wire::LeaseQuestion { n: request.n, lease: request.lease.0, renew: request.renew }
}

fn lease_request_from_wire(wire: &wire::LeaseQuestion) -> LeaseQuestion {
    LeaseQuestion { n: wire.n, lease: LeaseId(wire.lease), renew: wire.renew }
}

fn lease_response_to_wire(response: &LeaseAnswer) -> wire::LeaseAnswer {
    let life = |life: LeaseLife| wire::LeaseLife { granted: life.granted.0, left: life.left.0 };
    wire::LeaseAnswer { n: response.n, life: response.life.map(life) }
}

fn lease_response_from_wire(wire: &wire::LeaseAnswer) -> LeaseAnswer {
    let life = |life: wire::LeaseLife| LeaseLife {
        granted: Seconds(life.granted),
        left: Seconds(life.left),
    };
    LeaseAnswer { n: wire.n, life: wire.life.map(life) }
}

fn entry_to_wire(entry: &Entry) -> wire::LogEntry {
    wire::LogEntry { index: entry.index.0, term: entry.term.0, command: entry.command.clone() }
}

impl fmt::Display for CodecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed(error) => write!(f, "not a message between members: {error}"),
            Self::Empty => f.write_str("a message without content, or of a later version"),
            Self::Disordered(index) => write!(f, "entry {index} does not follow the one before it"),
            Self::Absurd(number) => write!(f, "{number} is beyond any log position or term"),
            Self::ChunkSize(bytes) => write!(f, "a part of a snapshot of {bytes} bytes"),
            Self::Altered => f.write_str("a part of a snapshot that is not as it was sent"),
        }
    }
}

impl core::error::Error for CodecError {}
