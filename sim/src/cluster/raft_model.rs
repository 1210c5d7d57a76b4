//! The interface of the model of all Raft logs, which `invariants::raft` implements.
//!
//! Unlike other checkers, the model can be queried: faults and invariants need to know what is
//! really committed, and which members vote.

use std::collections::BTreeSet;

use quorate_core::quorum::Configuration;
use quorate_core::raft::{Entry, Envelope, RoleKind, View};
use quorate_core::store::{HashStep, Store};
use quorate_core::types::{Index, LogId, NodeId, Ticks};
use quorate_core::wal::Write;

use super::checker::Check;
use super::log_model::LogModel;
use crate::base::violation::Violation;

/// Records what members write, send and apply, and checks Raft's safety properties as it does.
pub trait RaftModel: Send {
    /// The log of a member, with all that it has asked its disk to write.
    fn log(&self, member: usize) -> &LogModel;

    /// How many entries are committed.
    fn committed(&self) -> u64;

    /// How often the voters have changed.
    fn voters_changed(&self) -> u64;

    /// The sets of voters that count, or soon may: what is in some log may still be committed.
    fn voter_sets(&self) -> Vec<&BTreeSet<NodeId>>;

    /// Whether one member is a quorum by itself, as of the last configuration that was committed.
    fn has_one_voter(&self) -> bool;

    /// How many terms had a leader.
    fn terms_led(&self) -> u64;

    /// A member has restarted, and has read this log. `promised`: the last entry that it knows to have
    /// acknowledged, if the log lacks some up to there.
    fn on_start(&mut self, member: usize, back: LogModel, promised: Option<LogId>) -> Check;

    /// What a member would find if it were started now. `mended`: it would have to mend its log first, or
    /// is about to.
    fn check_disk(
        &self,
        member: usize,
        back: &LogModel,
        promised: Option<LogId>,
        mended: bool,
    ) -> Check;

    /// A member has restarted after its data directory was lost or replaced. From here on its disk
    /// holds this log.
    fn on_loss(&mut self, member: usize, back: LogModel);

    /// A member has restarted with a mended log. `promised`: the last entry that it knows to have
    /// acknowledged, if the log lacks some up to there.
    fn on_mended(&mut self, member: usize, back: LogModel, promised: Option<LogId>) -> Check;

    /// Whether a member has surely voted or followed a leader.
    fn has_promised(&self, member: usize) -> bool;

    /// Whether the term of a member is on its disk, with its vote.
    fn has_durable_term(&self, member: usize) -> bool;

    /// Who counts, by the log that a member has asked to write.
    fn configuration_of(&self, member: usize) -> &Configuration;

    /// A member asked for a write. Returns how many entries it replaces.
    fn on_write(&mut self, member: usize, write: &Write, turn: &Turn) -> Result<usize, Violation>;

    /// A member has got the receipt for all writes up to `number`. `disk` tells whether they are
    /// really durable.
    fn on_receipt(&mut self, member: usize, number: u64, disk: bool) -> Check;

    /// A message leaves.
    fn on_send(&mut self, member: usize, envelope: &Envelope) -> Check;

    /// A turn of consensus is over. Its writes were reported before.
    fn on_turn(&mut self, member: usize, turn: &Turn) -> Check;

    /// Messages of these `senders` are handled in a turn.
    fn on_heard(&mut self, member: usize, senders: &mut dyn Iterator<Item = NodeId>);

    /// A turn is over, and time may have passed for the member. A leader gives up after two election timeouts
    /// without a quorum, and after three without its disk.
    fn on_contact(&mut self, member: usize, turn: &Turn, ticked: bool, election: Ticks) -> Check;

    /// A snapshot has replaced a store.
    fn on_install(&mut self, member: usize, snapshot: LogId) -> Check;

    /// A store applies an entry.
    fn on_apply(&mut self, member: usize, entry: &Entry) -> Check;

    /// A store has applied up to `index`.
    fn on_state(&mut self, member: usize, index: Index, state: State) -> Check;

    /// A store was loaded from its durable copy or from a snapshot.
    fn on_load(&mut self, member: usize, index: Index, state: State) -> Check;

    /// The same for a store that would be loaded.
    fn check_load(&self, member: usize, index: Index, state: State) -> Check;
}

/// What a turn of a consensus actor changed.
#[derive(Clone, Copy, Debug)]
pub struct Turn {
    /// Before.
    pub before: View,
    /// After.
    pub after: View,
}

impl Turn {
    /// Whether the member led the same term before and after it.
    pub(crate) fn led(&self) -> bool {
        self.before.role == RoleKind::Leader
            && self.after.role == RoleKind::Leader
            && self.before.term == self.after.term
    }

    /// Whether the member led and its commit index moved.
    #[must_use]
    pub fn committed(&self) -> bool {
        self.led() && self.after.commit > self.before.commit
    }

    /// Whether the member took another role than that of a leader.
    #[must_use]
    pub fn changed_role(&self) -> bool {
        self.before.role != self.after.role && self.after.role != RoleKind::Leader
    }

    /// Whether the member became leader.
    #[must_use]
    pub fn was_elected(&self) -> bool {
        self.after.role == RoleKind::Leader && !self.led()
    }
}

/// Stands for the whole state of a store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct State {
    /// The rolling hash of all effects.
    pub hash: u64,
    /// The current revision.
    pub revision: i64,
    /// The oldest revision that may be read.
    pub compact_revision: i64,
    /// The hash of the key space as etcd computes it, at some entries.
    pub kv: Option<u32>,
}

/// Whether the key space is hashed after this entry: all members agree on that. A hash takes as long as
/// the history is, so there are the fewer the longer the log is.
fn is_hashed(index: u64) -> bool {
    index.is_multiple_of((index.next_power_of_two() / 8).max(8))
}

fn hash_kv(store: &Store) -> u32 {
    match store.hash_kv(0, None, usize::MAX) {
        Ok(HashStep::Done(done)) => done.hash,
        Ok(HashStep::More(_)) => panic!("there is no more than everything"),
        Err(refusal) => panic!("the present can be hashed: {refusal}"),
    }
}

impl std::fmt::Display for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { hash, revision, compact_revision, kv } = self;
        write!(f, "state {hash:016x} at revision {revision}, compacted to {compact_revision}")?;
        kv.map_or(Ok(()), |kv| write!(f, ", HashKV {kv:08x}"))
    }
}

impl From<&Store> for State {
    fn from(store: &Store) -> Self {
        let (compact_revision, due) = (store.compact_revision(), store.applied().index.0);
        let kv = is_hashed(due).then(|| hash_kv(store));
        Self { hash: store.state_hash(), revision: store.revision(), compact_revision, kv }
    }
}
