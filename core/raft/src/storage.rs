//! Stable storage in memory.
//!
//! A received snapshot is staged before the write that makes it the log's base, and takes effect
//! with that write. After a crash between the two, the node restarts from its previous snapshot.

use alloc::vec::Vec;

use bytes::{Buf, BufMut, Bytes};

use crate::{Entry, HardState, Index, InitialState, LogId, Membership, Term, Write};

/// A state machine's state after some entry (§7).
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Snapshot {
    /// The last entry that the state includes.
    pub last: LogId,
    /// The membership as of that entry.
    pub membership: Membership,
    /// The state.
    pub data: Bytes,
}

impl Snapshot {
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.membership.encode(&mut bytes);
        bytes.put_u64(self.last.index.0);
        bytes.put_u64(self.last.term.0);
        bytes.put_slice(&self.data);
        bytes
    }

    pub(crate) fn from_bytes(mut data: Bytes) -> Option<Self> {
        let membership = Membership::decode(&mut data)?;
        let (index, term) = (Index(data.try_get_u64().ok()?), Term(data.try_get_u64().ok()?));
        Some(Self { last: LogId { index, term }, membership, data })
    }
}

/// Everything that a node must have after a restart. Use it in tests, or replay your own files into
/// it at startup.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct MemoryStorage {
    bootstrap: Membership,
    hard_state: HardState,
    base: LogId,
    entries: Vec<Entry>,
    snapshot: Option<Snapshot>,
    staged: Option<Snapshot>,
}

impl MemoryStorage {
    /// Creates empty storage. Every node, including one that joins later, passes the membership
    /// that the cluster was bootstrapped with.
    #[must_use]
    pub fn new(bootstrap: Membership) -> Self {
        let (hard_state, base, entries, snapshot, staged) = Default::default();
        Self { bootstrap, hard_state, base, entries, snapshot, staged }
    }

    /// Stores the write of an [`Output::Persist`](crate::Output::Persist).
    pub fn persist(&mut self, write: &Write) {
        self.hard_state = write.hard_state;
        if let Some(base) = write.compact_through.filter(|base| *base != self.base) {
            let count = self.position(base).map_or(self.entries.len(), |position| position + 1);
            self.entries.drain(..count);
            self.base = base;
        }
        if let Some(staged) = self.staged.take_if(|it| Some(it.last) == write.compact_through) {
            self.save_snapshot(staged);
        }
        if let Some(first) = write.entries.first() {
            let earlier = first.id.index.0.saturating_sub(self.base.index.next().0);
            self.entries.truncate(earlier as usize);
        }
        self.entries.extend_from_slice(&write.entries);
    }

    /// Stores a snapshot of this node's own state machine, unless a later one is stored.
    pub fn save_snapshot(&mut self, snapshot: Snapshot) {
        self.staged.take_if(|staged| staged.last.index <= snapshot.last.index);
        if self.snapshot.as_ref().is_none_or(|stored| stored.last.index < snapshot.last.index) {
            self.snapshot = Some(snapshot);
        }
    }

    /// Stores a snapshot from another node. It takes effect when a write makes it the log's base.
    pub fn stage_snapshot(&mut self, snapshot: Snapshot) {
        self.staged = Some(snapshot);
    }

    /// Returns the snapshot to restore the state machine from at startup.
    pub fn snapshot(&self) -> Option<&Snapshot> {
        self.snapshot.as_ref()
    }

    /// Returns the term and vote.
    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// Returns the last entry removed by compaction, or `0@0`.
    pub fn base(&self) -> LogId {
        self.base
    }

    /// Returns the entries after the base.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Returns the state to start a node with. Its state machine starts from [`Self::snapshot`].
    pub fn initial_state(&self) -> InitialState {
        let (applied, membership) = self.applied();
        let (hard_state, base, entries) = (self.hard_state, self.base, self.entries.clone());
        InitialState { hard_state, base, entries, applied, ..InitialState::new(membership) }
    }

    /// Returns the last applied entry and membership at startup.
    pub(crate) fn applied(&self) -> (LogId, Membership) {
        match &self.snapshot {
            Some(snapshot) => (snapshot.last, snapshot.membership.clone()),
            None => (LogId::default(), self.bootstrap.clone()),
        }
    }

    fn position(&self, id: LogId) -> Option<usize> {
        let position = self.entries.binary_search_by_key(&id.index, |entry| entry.id.index).ok()?;
        (self.entries[position].id == id).then_some(position)
    }
}
