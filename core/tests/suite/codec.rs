//! The peer message codec: messages round-trip, and arbitrary bytes decode to a value or an error,
//! without panicking.
//!
//! `CodecError::Absurd` is a number out of range, and `Altered` is a checksum mismatch.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_core::raft::{
    self, AppendEntries, CodecError, Custom, Entry, Envelope, LeaseRequest, LeaseResponse,
    MAX_CHUNK_BYTES, Message, ReadId,
};
use quorate_core::random::Random;
use quorate_core::snap::{Chunk, OutgoingId};
use quorate_core::types::{Index, LeaseId, LeaseLife, LogId, NodeId, Seconds, Term};

/// The largest index or term that the decoder accepts.
const LARGEST: u64 = 1 << 62;

/// Defines a generator for each kind of message. A kind without one does not compile.
macro_rules! generators {
    ($sender:ident; $($kind:pat => $message:expr,)*) => {
        const GENERATORS: &[fn(&mut Sender) -> Message] = &[$(|$sender| {
            let _ = &$sender;
            $message
        }),*];
        const _: fn(&Message) = |message| match message {
            $($kind)|* => {}
        };
    };
}

generators! { s;
    Message::PreVote { .. } => Message::PreVote { last_log: s.log_id() },
    Message::PreVoteResponse { .. } =>
        Message::PreVoteResponse { vote_granted: s.flag(), proposed_term: Term(s.number()) },
    Message::RequestVote { .. } => Message::RequestVote { last_log: s.log_id() },
    Message::RequestVoteResponse { .. } => Message::RequestVoteResponse { vote_granted: s.flag() },
    Message::AppendEntries(_) => s.append(),
    Message::AppendAccepted { .. } => Message::AppendAccepted { match_index: s.index() },
    Message::AppendRejected { .. } =>
        Message::AppendRejected { prev_log_index: s.index(), hint: s.log_id() },
    Message::Heartbeat { .. } =>
        Message::Heartbeat { leader_commit: s.index(), read_round: s.number(), replicated_index: s.index() },
    Message::HeartbeatResponse { .. } => Message::HeartbeatResponse { read_round: s.number() },
    Message::Custom(Custom::Forward { .. }) =>
        Message::Custom(Custom::Forward { command: s.bytes(100) }),
    Message::Custom(Custom::Returned { .. }) =>
        Message::Custom(Custom::Returned { term: Term(s.number()), command: s.bytes(100) }),
    Message::ReadIndex { .. } =>
        Message::ReadIndex { id: ReadId { session: s.number(), sequence: s.number() } },
    Message::ReadIndexResponse { .. } =>
        Message::ReadIndexResponse { id: ReadId { session: s.number(), sequence: s.number() }, index: s.index() },
    Message::Custom(Custom::LeaseRequests { .. }) => {
        let questions = (0..s.0.below(4)).map(|_| s.lease_question()).collect();
        Message::Custom(Custom::LeaseRequests { boot: s.number(), requests: questions })
    },
    Message::Custom(Custom::LeaseResponses { .. }) => {
        let answers = (0..s.0.below(4)).map(|_| s.lease_answer()).collect();
        Message::Custom(Custom::LeaseResponses { boot: s.number(), index: s.index(), responses: answers })
    },
    Message::InstallSnapshot { .. } =>
        Message::InstallSnapshot { id: OutgoingId(s.number()), chunk: s.chunk() },
    Message::SnapshotAck { .. } =>
        Message::SnapshotAck { id: OutgoingId(s.number()), offset: s.number() },
    Message::SnapshotRejected { .. } => Message::SnapshotRejected { id: OutgoingId(s.number()) },
    Message::RecoveryRequest { .. } => Message::RecoveryRequest { min_index: s.index() },
    Message::RecoveryChunk { .. } =>
        Message::RecoveryChunk { id: OutgoingId(s.number()), chunk: s.chunk() },
    Message::RecoveryAck { .. } =>
        Message::RecoveryAck { id: OutgoingId(s.number()), offset: s.number() },
    Message::TimeoutNow => Message::TimeoutNow,
}

const KINDS: u64 = GENERATORS.len() as u64;

/// Generates valid messages.
struct Sender(Random);

impl Sender {
    fn new(seed: u64) -> Self {
        Self(Random::new(seed))
    }

    /// Returns mostly small numbers, and sometimes boundary values.
    fn number(&mut self) -> u64 {
        match self.0.below(8) {
            0 => 0,
            1 => LARGEST,
            2 => self.0.below(LARGEST),
            _ => self.0.below(1000),
        }
    }

    fn index(&mut self) -> Index {
        Index(self.number())
    }

    fn log_id(&mut self) -> LogId {
        LogId { index: self.index(), term: Term(self.number()) }
    }

    fn flag(&mut self) -> bool {
        self.0.below(2) == 1
    }

    fn bytes(&mut self, max_len: u64) -> Bytes {
        let len = self.0.below(max_len);
        (0..len).map(|_| self.0.below(256).to_le_bytes()[0]).collect()
    }

    fn envelope(&mut self) -> Envelope {
        let kind = self.0.below(KINDS);
        self.envelope_of(kind)
    }

    fn envelope_of(&mut self, kind: u64) -> Envelope {
        let message = self.message(kind);
        let mut term = Term(self.number());
        if let Message::AppendEntries(AppendEntries { entries, .. }) = &message {
            term = term.max(entries.last().map_or(term, |entry| entry.term));
        }
        if let Message::InstallSnapshot { chunk, .. } | Message::RecoveryChunk { chunk, .. } =
            &message
        {
            term = term.max(chunk.snapshot.term);
        }
        Envelope { from: NodeId(self.number()), to: NodeId(self.number()), term, message }
    }

    fn message(&mut self, kind: u64) -> Message {
        GENERATORS[kind as usize](self)
    }

    fn lease_question(&mut self) -> LeaseRequest {
        let lease = LeaseId(self.number().cast_signed() * if self.flag() { 1 } else { -1 });
        LeaseRequest { n: self.number(), lease, renew: self.flag() }
    }

    fn lease_answer(&mut self) -> LeaseResponse {
        let life = self.flag().then(|| LeaseLife {
            granted: Seconds(self.number().cast_signed()),
            left: Seconds(self.number().cast_signed()),
        });
        LeaseResponse { n: self.number(), life }
    }

    fn chunk(&mut self) -> Chunk {
        let snapshot = LogId { index: Index(1 + self.0.below(1000)), term: self.log_id().term };
        let (len, offset, last) = (1 + self.0.below(200), self.number(), self.flag());
        let bytes = (0..len).map(|_| self.0.below(256).to_le_bytes()[0]).collect();
        Chunk { snapshot, offset, bytes, last, total: self.number() }
    }

    fn append(&mut self) -> Message {
        let prev = LogId { index: Index(self.0.below(1000)), term: Term(self.0.below(50)) };
        let mut before = prev;
        let entries = (0..self.0.below(5)).map(|_| {
            let term = Term(before.term.0 + self.0.below(2));
            before = LogId { index: before.index.next(), term };
            Entry { index: before.index, term, command: self.bytes(20) }
        });
        let entries: Vec<Entry> = entries.collect();
        // An AppendEntries that only updates the commit index needs no response.
        let commit_only = entries.is_empty() && self.0.below(2) == 0;
        Message::AppendEntries(AppendEntries {
            prev_log: prev,
            entries,
            leader_commit: self.index(),
            commit_only,
        })
    }
}

fn encoded(envelope: &Envelope) -> Vec<u8> {
    let mut bytes = Vec::new();
    raft::encode(envelope, &mut bytes);
    bytes
}

/// Asserts the invariants of a decoded message.
fn check(envelope: &Envelope) {
    let Message::AppendEntries(AppendEntries { prev_log: prev, entries, .. }) = &envelope.message
    else {
        return;
    };
    let mut before = *prev;
    for entry in entries {
        assert_eq!(entry.index, before.index.next(), "{envelope}");
        assert!(entry.term >= before.term && entry.term <= envelope.term, "{envelope}");
        before = entry.id();
    }
}

#[test]
fn messages_round_trip() {
    let mut sender = Sender::new(1);
    for _ in 0..20_000 {
        let envelope = sender.envelope();
        let bytes = encoded(&envelope);
        assert_eq!(raft::decode(&bytes), Ok(envelope));
    }
}

#[test]
fn generators_cover_every_message_kind() {
    let mut sender = Sender::new(2);
    let kinds: BTreeSet<_> = (0..KINDS).map(|kind| raft::kind(&sender.message(kind))).collect();
    assert_eq!(kinds.len() as u64, KINDS);
}

#[test]
fn envelopes_follow_each_other_in_one_buffer() {
    let mut sender = Sender::new(3);
    let (first, second) = (sender.envelope(), sender.envelope());
    let mut both = encoded(&first);
    let split = both.len();
    raft::encode(&second, &mut both);
    assert_eq!(raft::decode(&both[..split]), Ok(first));
    assert_eq!(raft::decode(&both[split..]), Ok(second));
}

#[test]
fn garbage_never_panics() {
    let mut sender = Sender::new(4);
    for _ in 0..100_000 {
        if let Ok(envelope) = raft::decode(&sender.bytes(40)) {
            check(&envelope);
            assert_eq!(raft::decode(&encoded(&envelope)), Ok(envelope));
        }
    }
}

#[test]
fn bit_flips_and_truncation_never_panic() {
    let mut sender = Sender::new(5);
    for round in 0..50 * KINDS {
        let mut bytes = encoded(&sender.envelope_of(round % KINDS));
        for bit in 0..8 * bytes.len() {
            bytes[bit / 8] ^= 1 << (bit % 8);
            if let Ok(envelope) = raft::decode(&bytes) {
                check(&envelope);
            }
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
        for end in 0..bytes.len() {
            if let Ok(envelope) = raft::decode(&bytes[..end]) {
                check(&envelope);
            }
        }
    }
}

fn append(prev: (u64, u64), entries: &[(u64, u64)]) -> Envelope {
    let id = |(index, term)| LogId { index: Index(index), term: Term(term) };
    let entry = |position: &(u64, u64)| {
        let LogId { index, term } = id(*position);
        Entry { index, term, command: Bytes::new() }
    };
    let entries = entries.iter().map(entry).collect();
    let message = Message::AppendEntries(AppendEntries {
        prev_log: id(prev),
        entries,
        leader_commit: Index(0),
        commit_only: false,
    });
    Envelope { from: NodeId(1), to: NodeId(2), term: Term(7), message }
}

#[test]
fn out_of_order_entries_are_rejected() {
    let rejected = |case, entries: &[(u64, u64)]| {
        let at = entries.last().map_or(0, |(index, _)| *index);
        let decoded = raft::decode(&encoded(&append((5, 3), entries)));
        assert_eq!(decoded, Err(CodecError::Disordered(Index(at))), "{case}");
    };
    rejected("a gap after prev", &[(7, 3)]);
    rejected("prev itself", &[(5, 3)]);
    rejected("older than prev", &[(6, 2)]);
    rejected("a gap between entries", &[(6, 3), (8, 3)]);
    rejected("an entry twice", &[(6, 3), (6, 3)]);
    rejected("a term that goes back", &[(6, 4), (7, 3)]);
    rejected("a term beyond the leader's", &[(6, 3), (7, 8)]);
    let valid = append((5, 3), &[(6, 3), (7, 7)]);
    assert_eq!(raft::decode(&encoded(&valid)), Ok(valid));
}

#[test]
fn invalid_snapshot_chunks_are_rejected() {
    let part = |index, term, len| {
        let snapshot = LogId { index: Index(index), term: Term(term) };
        let bytes = vec![7; len].into();
        let chunk = Chunk { snapshot, offset: 0, bytes, last: false, total: 0 };
        let message = Message::InstallSnapshot { id: OutgoingId(1), chunk };
        Envelope { from: NodeId(1), to: NodeId(2), term: Term(7), message }
    };
    let good = part(5, 7, MAX_CHUNK_BYTES);
    assert_eq!(raft::decode(&encoded(&good)), Ok(good));
    for (wrong, error) in [
        (part(5, 7, 0), CodecError::ChunkSize(0)),
        (part(5, 7, MAX_CHUNK_BYTES + 1), CodecError::ChunkSize(MAX_CHUNK_BYTES + 1)),
        (part(0, 7, 1), CodecError::Disordered(Index(0))),
        (part(5, 8, 1), CodecError::Disordered(Index(5))),
        (part(LARGEST + 1, 7, 1), CodecError::Absurd(LARGEST + 1)),
    ] {
        assert_eq!(raft::decode(&encoded(&wrong)), Err(error));
    }
    let mut altered = encoded(&part(5, 7, 100));
    let at = altered.windows(100).position(|bytes| bytes == [7; 100]).unwrap();
    altered[at + 50] ^= 1;
    assert_eq!(raft::decode(&altered), Err(CodecError::Altered));
}

#[test]
fn an_oversized_index_or_term_is_rejected() {
    let (oversized_index, oversized_term) = (Index(LARGEST + 1), Term(LARGEST + 1));
    let log_id = LogId { index: oversized_index, term: Term(1) };
    let id_with_oversized_term = LogId { index: Index(1), term: oversized_term };
    let valid_id = LogId { index: Index(1), term: Term(1) };
    let messages = [
        Message::PreVote { last_log: log_id },
        Message::RequestVote { last_log: log_id },
        Message::AppendEntries(AppendEntries {
            prev_log: log_id,
            entries: Vec::new(),
            leader_commit: Index(1),
            commit_only: false,
        }),
        Message::AppendEntries(AppendEntries {
            prev_log: valid_id,
            entries: Vec::new(),
            leader_commit: oversized_index,
            commit_only: false,
        }),
        Message::AppendAccepted { match_index: oversized_index },
        Message::AppendRejected { prev_log_index: oversized_index, hint: valid_id },
        Message::AppendRejected { prev_log_index: Index(1), hint: log_id },
        Message::Heartbeat {
            leader_commit: oversized_index,
            read_round: 1,
            replicated_index: Index(1),
        },
        Message::Heartbeat {
            leader_commit: Index(1),
            read_round: 1,
            replicated_index: oversized_index,
        },
        Message::ReadIndexResponse {
            id: ReadId { session: 1, sequence: 1 },
            index: oversized_index,
        },
        Message::PreVoteResponse { vote_granted: true, proposed_term: oversized_term },
        Message::PreVote { last_log: id_with_oversized_term },
        Message::RequestVote { last_log: id_with_oversized_term },
        Message::AppendEntries(AppendEntries {
            prev_log: id_with_oversized_term,
            entries: Vec::new(),
            leader_commit: Index(1),
            commit_only: false,
        }),
        Message::AppendRejected { prev_log_index: Index(1), hint: id_with_oversized_term },
    ];
    for message in messages {
        let envelope = Envelope { from: NodeId(1), to: NodeId(2), term: Term(7), message };
        let rejected = Err(CodecError::Absurd(oversized_index.0));
        assert_eq!(raft::decode(&encoded(&envelope)), rejected, "{envelope}");
    }
    let message = Message::RequestVoteResponse { vote_granted: true };
    let envelope = Envelope { from: NodeId(1), to: NodeId(2), term: oversized_term, message };
    assert_eq!(raft::decode(&encoded(&envelope)), Err(CodecError::Absurd(oversized_term.0)));
}

#[test]
fn an_envelope_without_a_known_message_is_rejected() {
    assert_eq!(raft::decode(&[]), Err(CodecError::Empty));
    // Field 99, which no version has: an empty message.
    assert_eq!(raft::decode(&[0x9a, 0x06, 0x00]), Err(CodecError::Empty));
}

/// A slice of what was received would keep the whole frame in memory.
#[test]
fn a_decoded_command_is_a_copy() {
    let command = Bytes::from_static(b"command");
    let entry = Entry { index: Index(1), term: Term(1), command: command.clone() };
    let append = Message::AppendEntries(AppendEntries {
        prev_log: LogId::default(),
        entries: vec![entry],
        leader_commit: Index(0),
        commit_only: false,
    });
    for message in [Message::Custom(Custom::Forward { command }), append] {
        let envelope = Envelope { from: NodeId(1), to: NodeId(2), term: Term(1), message };
        let frame = encoded(&envelope);
        let command = match raft::decode(&frame).unwrap().message {
            Message::Custom(Custom::Forward { command }) => command,
            Message::AppendEntries(AppendEntries { mut entries, .. }) => entries.remove(0).command,
            other => panic!("{other}"),
        };
        assert!(!frame.as_ptr_range().contains(&command.as_ptr()), "it shares the frame");
        assert_eq!(&command[..], b"command");
    }
}
