//! The work that Raft passes to its driver.

use alloc::vec::Vec;

use crate::{Entry, Envelope, HardState, LogId, SnapshotTask};

/// An action for the driver. Writes must complete in order, and so must the actions that involve
/// the state machine or snapshots. Messages need not wait for either.
#[derive(Clone, PartialEq, Debug)]
pub enum Output<E = Entry, M = ()> {
    /// Make the write durable, then call [`Raft::persisted`](crate::Raft::persisted).
    Persist(Write<E>),
    /// Send the message. The network may drop, duplicate, delay or reorder it.
    Send(Envelope<E, M>),
    /// Apply these committed entries, then call [`Raft::applied`](crate::Raft::applied).
    Apply(Vec<E>),
    /// Perform one step of a snapshot transfer.
    Snapshot(SnapshotTask),
}

/// An update to stable storage.
#[derive(Clone, PartialEq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Write<E = Entry> {
    /// The write's sequence number, which starts at 1 after every restart.
    pub number: u64,
    /// The new term and vote.
    pub hard_state: HardState,
    /// The log's new base. Before adding `entries`, remove everything up to and including this
    /// entry. If the log does not contain it, remove the entire log (§7).
    pub compact_through: Option<LogId>,
    /// Consecutive entries. They replace all stored entries from the first one's index onward.
    pub entries: Vec<E>,
}
