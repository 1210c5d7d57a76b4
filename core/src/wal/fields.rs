//! Encodes fixed-size, little-endian fields.
//!
//! ```text
//! log id    | index u64 | term u64 |                              16 bytes; index 0: none
//! state     | term u64 | vote u64, 0: none | last log id |       32 bytes
//! ```
//!
//! [`Encoder`] and [`Decoder`] use sizes fixed at compile time, so corrupt data cannot cause an
//! overrun. Callers validate the lengths and counts that they read from disk.

use crate::types::{HardState, Index, LogId, NodeId, Term};

/// What a member must never forget: its hard state and the ID of its last entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct DurableState {
    pub(super) hard: HardState,
    pub(super) last: LogId,
}

impl DurableState {
    /// Whether `next` may follow this state: the term never decreases, and a vote is final within
    /// its term.
    pub(super) fn allows(&self, next: &HardState) -> bool {
        let before = self.hard;
        next.term > before.term
            || next.term == before.term && (before.vote.is_none() || next.vote == before.vote)
    }
}

/// Writes consecutive fields into `N` bytes.
pub(super) struct Encoder<const N: usize> {
    bytes: [u8; N],
    at: usize,
}

impl<const N: usize> Encoder<N> {
    pub(super) fn new() -> Self {
        Self { bytes: [0; N], at: 0 }
    }

    pub(super) fn raw(mut self, bytes: &[u8]) -> Self {
        let end = self.at + bytes.len();
        self.bytes[self.at..end].copy_from_slice(bytes);
        self.at = end;
        self
    }

    pub(super) fn u32(self, value: u32) -> Self {
        self.raw(&value.to_le_bytes())
    }

    pub(super) fn u64(self, value: u64) -> Self {
        self.raw(&value.to_le_bytes())
    }

    pub(super) fn id(self, id: LogId) -> Self {
        self.u64(id.index.0).u64(id.term.0)
    }

    pub(super) fn durable(self, durable: &DurableState) -> Self {
        let HardState { term, vote } = durable.hard;
        assert!(
            vote != Some(NodeId(0)),
            "node 0 encodes the absence of a vote and cannot be voted for"
        );
        self.u64(term.0).u64(vote.map_or(0, |node| node.0)).id(durable.last)
    }

    /// Returns the bytes, zero-padded.
    pub(super) fn finish(self) -> [u8; N] {
        self.bytes
    }
}

/// Reads consecutive fields.
pub(super) struct Decoder<'a>(pub(super) &'a [u8]);

impl Decoder<'_> {
    pub(super) fn raw<const N: usize>(&mut self) -> [u8; N] {
        let Some((head, rest)) = self.0.split_first_chunk::<N>() else {
            panic!("a field lies outside of its record: {} bytes left of {N}", self.0.len());
        };
        self.0 = rest;
        *head
    }

    pub(super) fn u32(&mut self) -> u32 {
        u32::from_le_bytes(self.raw())
    }

    pub(super) fn u64(&mut self) -> u64 {
        u64::from_le_bytes(self.raw())
    }

    pub(super) fn id(&mut self) -> LogId {
        LogId { index: Index(self.u64()), term: Term(self.u64()) }
    }

    pub(super) fn durable(&mut self) -> DurableState {
        let (term, vote) = (Term(self.u64()), self.u64());
        let hard = HardState { term, vote: (vote != 0).then_some(NodeId(vote)) };
        DurableState { hard, last: self.id() }
    }
}
