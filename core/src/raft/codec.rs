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

use super::{Entry, Envelope, LeaseRequest, LeaseResponse, Message};
use crate::api::wire::{self, envelope::Message as Wire};
use crate::raft::{AppendEntries, Custom, ReadId};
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

/// Appends the wire form of an envelope to `out`.
pub fn encode(envelope: &Envelope, out: &mut Vec<u8>) {
    let wire = wire::Envelope {
        from: envelope.from.0,
        to: envelope.to.0,
        term: envelope.term.0,
        message: Some(to_wire(&envelope.message)),
    };
    out.reserve(wire.encoded_len());
    wire.encode_raw(out);
}

/// Decodes and validates one envelope that spans all of `bytes`.
pub fn decode(bytes: &[u8]) -> Result<Envelope, CodecError> {
    let wire = wire::Envelope::decode(bytes).map_err(CodecError::Malformed)?;
    let term = term(wire.term)?;
    let message = from_wire(wire.message.ok_or(CodecError::Empty)?, term)?;
    Ok(Envelope { from: NodeId(wire.from), to: NodeId(wire.to), term, message })
}

fn to_wire(message: &Message) -> Wire {
    match message {
        Message::PreVote { last_log } => Wire::PreVote(candidacy(*last_log)),
        Message::PreVoteResponse { vote_granted, proposed_term } => {
            Wire::PreVoteResponse(wire::Ballot {
                vote_granted: *vote_granted,
                proposed_term: proposed_term.0,
            })
        }
        Message::RequestVote { last_log } => Wire::RequestVote(candidacy(*last_log)),
        Message::RequestVoteResponse { vote_granted } => Wire::RequestVoteResponse(wire::Ballot {
            vote_granted: *vote_granted,
            proposed_term: 0,
        }),
        Message::AppendEntries(AppendEntries { prev_log, entries, leader_commit, commit_only }) => {
            Wire::AppendEntries(wire::AppendEntries {
                prev_index: prev_log.index.0,
                prev_term: prev_log.term.0,
                entries: entries.iter().map(entry_to_wire).collect(),
                leader_commit: leader_commit.0,
                commit_only: *commit_only,
            })
        }
        Message::AppendAccepted { match_index } => {
            Wire::AppendAccepted(wire::AppendAccepted { match_index: match_index.0 })
        }
        Message::AppendRejected { prev_log_index, hint } => {
            Wire::AppendRejected(wire::AppendRejected {
                prev_index: prev_log_index.0,
                hint_index: hint.index.0,
                hint_term: hint.term.0,
            })
        }
        Message::Heartbeat { leader_commit, read_round, replicated_index } => {
            Wire::Heartbeat(wire::Heartbeat {
                leader_commit: leader_commit.0,
                read_round: *read_round,
                replicated_index: replicated_index.0,
            })
        }
        Message::HeartbeatResponse { read_round } => {
            Wire::HeartbeatResponse(wire::HeartbeatResponse { read_round: *read_round })
        }
        Message::Custom(Custom::Forward { command }) => {
            Wire::Forward(wire::Forward { command: command.clone() })
        }
        Message::Custom(Custom::Returned { term, command }) => {
            Wire::Returned(wire::Returned { term: term.0, command: command.clone() })
        }
        Message::ReadIndex { id: ReadId { session, sequence } } => {
            Wire::ReadIndex(wire::ReadIndex { session: *session, sequence: *sequence })
        }
        Message::ReadIndexResponse { id: ReadId { session, sequence }, index } => {
            Wire::ReadIndexResponse(wire::ReadIndexResponse {
                session: *session,
                sequence: *sequence,
                index: index.0,
            })
        }
        Message::Custom(Custom::LeaseRequests { boot, requests }) => {
            let requests = requests.iter().map(lease_request_to_wire).collect();
            Wire::LeaseRequests(wire::LeaseRequests { boot: *boot, requests })
        }
        Message::Custom(Custom::LeaseResponses { boot, index, responses }) => {
            let responses = responses.iter().map(lease_response_to_wire).collect();
            Wire::LeaseResponses(wire::LeaseResponses { boot: *boot, index: index.0, responses })
        }
        Message::InstallSnapshot { id, chunk } => Wire::InstallSnapshot(chunk_to_wire(*id, chunk)),
        Message::SnapshotAck { id, offset } => {
            Wire::SnapshotAck(wire::SnapshotAck { id: id.0, offset: *offset })
        }
        Message::SnapshotRejected { id } => {
            Wire::SnapshotRejected(wire::SnapshotRejected { id: id.0 })
        }
        Message::RecoveryRequest { min_index } => {
            Wire::RecoveryRequest(wire::RecoveryRequest { min_index: min_index.0 })
        }
        Message::RecoveryChunk { id, chunk } => Wire::RecoveryChunk(chunk_to_wire(*id, chunk)),
        Message::RecoveryAck { id, offset } => {
            Wire::RecoveryAck(wire::SnapshotAck { id: id.0, offset: *offset })
        }
        Message::TimeoutNow => Wire::TimeoutNow(wire::TimeoutNow {}),
    }
}

fn from_wire(wire: Wire, sender: Term) -> Result<Message, CodecError> {
    Ok(match wire {
        Wire::PreVote(candidacy) => Message::PreVote { last_log: last(&candidacy)? },
        Wire::PreVoteResponse(ballot) => Message::PreVoteResponse {
            vote_granted: ballot.vote_granted,
            proposed_term: term(ballot.proposed_term)?,
        },
        Wire::RequestVote(candidacy) => Message::RequestVote { last_log: last(&candidacy)? },
        Wire::RequestVoteResponse(ballot) => {
            Message::RequestVoteResponse { vote_granted: ballot.vote_granted }
        }
        Wire::AppendEntries(append) => append_from_wire(append, sender)?,
        Wire::AppendAccepted(accepted) => {
            Message::AppendAccepted { match_index: index(accepted.match_index)? }
        }
        Wire::AppendRejected(rejected) => Message::AppendRejected {
            prev_log_index: index(rejected.prev_index)?,
            hint: LogId { index: index(rejected.hint_index)?, term: term(rejected.hint_term)? },
        },
        Wire::Heartbeat(heartbeat) => Message::Heartbeat {
            leader_commit: index(heartbeat.leader_commit)?,
            read_round: heartbeat.read_round,
            replicated_index: index(heartbeat.replicated_index)?,
        },
        Wire::HeartbeatResponse(response) => {
            Message::HeartbeatResponse { read_round: response.read_round }
        }
        Wire::Forward(forward) => Message::Custom(Custom::Forward { command: forward.command }),
        Wire::Returned(returned) => Message::Custom(Custom::Returned {
            term: term(returned.term)?,
            command: returned.command,
        }),
        Wire::ReadIndex(request) => Message::ReadIndex {
            id: ReadId { session: request.session, sequence: request.sequence },
        },
        Wire::ReadIndexResponse(reply) => Message::ReadIndexResponse {
            id: ReadId { session: reply.session, sequence: reply.sequence },
            index: index(reply.index)?,
        },
        Wire::LeaseRequests(request) => {
            let requests = request.requests.iter().map(lease_request_from_wire).collect();
            Message::Custom(Custom::LeaseRequests { boot: request.boot, requests })
        }
        Wire::LeaseResponses(response) => {
            let responses = response.responses.iter().map(lease_response_from_wire).collect();
            Message::Custom(Custom::LeaseResponses {
                boot: response.boot,
                index: index(response.index)?,
                responses,
            })
        }
        Wire::InstallSnapshot(part) => {
            let id = OutgoingId(part.id);
            Message::InstallSnapshot { id, chunk: chunk_from_wire(part, sender)? }
        }
        Wire::SnapshotAck(ack) => {
            Message::SnapshotAck { id: OutgoingId(ack.id), offset: ack.offset }
        }
        Wire::SnapshotRejected(rejected) => {
            Message::SnapshotRejected { id: OutgoingId(rejected.id) }
        }
        Wire::RecoveryRequest(request) => {
            Message::RecoveryRequest { min_index: index(request.min_index)? }
        }
        Wire::RecoveryChunk(part) => {
            let id = OutgoingId(part.id);
            Message::RecoveryChunk { id, chunk: chunk_from_wire(part, sender)? }
        }
        Wire::RecoveryAck(ack) => {
            Message::RecoveryAck { id: OutgoingId(ack.id), offset: ack.offset }
        }
        Wire::TimeoutNow(wire::TimeoutNow {}) => Message::TimeoutNow,
    })
}

fn chunk_to_wire(id: OutgoingId, chunk: &Chunk) -> wire::Chunk {
    wire::Chunk {
        id: id.0,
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
fn chunk_from_wire(part: wire::Chunk, sender: Term) -> Result<Chunk, CodecError> {
    let wire::Chunk { last_index, last_term, offset, bytes, sum, last, total, .. } = part;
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

fn append_from_wire(append: wire::AppendEntries, sender: Term) -> Result<Message, CodecError> {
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
    let commit_only = append.commit_only && entries.is_empty();
    Ok(Message::AppendEntries(AppendEntries {
        prev_log: prev,
        entries,
        leader_commit: index(append.leader_commit)?,
        commit_only,
    }))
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

fn lease_request_to_wire(request: &LeaseRequest) -> wire::LeaseRequest {
    wire::LeaseRequest { n: request.n, lease: request.lease.0, renew: request.renew }
}

fn lease_request_from_wire(wire: &wire::LeaseRequest) -> LeaseRequest {
    LeaseRequest { n: wire.n, lease: LeaseId(wire.lease), renew: wire.renew }
}

fn lease_response_to_wire(response: &LeaseResponse) -> wire::LeaseResponse {
    let life = |life: LeaseLife| wire::LeaseLife { granted: life.granted.0, left: life.left.0 };
    wire::LeaseResponse { n: response.n, life: response.life.map(life) }
}

fn lease_response_from_wire(wire: &wire::LeaseResponse) -> LeaseResponse {
    let life = |life: wire::LeaseLife| LeaseLife {
        granted: Seconds(life.granted),
        left: Seconds(life.left),
    };
    LeaseResponse { n: wire.n, life: wire.life.map(life) }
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
