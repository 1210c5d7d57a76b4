//! The interface of the model of all Raft logs, which `invariants::raft` implements.
//!
//! Unlike other checkers, the model can be queried: faults and invariants need to know what is
//! really committed, and which members vote.

use std::collections::BTreeSet;

use quorate_core::member::View;
use quorate_core::quorum::Configuration;
use quorate_core::raft::{Entry, Envelope, RoleKind};
use quorate_core::store::{HashStep, Store};
use quorate_core::types::{Index, LogId, NodeId, Ticks};
use quorate_core::wal::Write;

use super::checker::Check;
use super::log_model::LogModel;
use crate::base::violation::Violation;
use crate::plan::Settings;

/// Records what members write, send and apply, and checks Raft's safety properties as it does.
pub(crate) trait RaftModel: Send {
    /// Takes the settings that change its checks.
    fn configure(&mut self, _: &Settings) {}

    /// A member's log, including the writes that are not yet durable.
    fn log(&self, member: usize) -> &LogModel;

    /// The number of committed entries.
    fn committed(&self) -> u64;

    /// The number of changes to the set of voters.
    fn voters_changed(&self) -> u64;

    /// The voter sets that are in effect, or are in some log and may still be committed.
    fn voter_sets(&self) -> Vec<&BTreeSet<NodeId>>;

    /// Whether the last committed configuration has a single voter.
    fn has_one_voter(&self) -> bool;

    /// The number of terms that had a leader.
    fn terms_led(&self) -> u64;

    /// A member has restarted, and recovered this log from its WAL. If the log lacks acknowledged
    /// entries, `promised` is the last of them.
    fn on_start(&mut self, member: usize, recovered: LogModel, promised: Option<LogId>) -> Check;

    /// Checks the log that a member would recover if it started now. The flag is set if the WAL
    /// was corrupted, so that the rules of [`Self::on_wal_repaired`] apply.
    fn check_disk(
        &self,
        member: usize,
        recovered: &LogModel,
        promised: Option<LogId>,
        repaired: bool,
    ) -> Check;

    /// A member has restarted with this log, after its data directory was lost or replaced.
    fn on_loss(&mut self, member: usize, recovered: LogModel);

    /// Like [`Self::on_start`], after the repair of a corrupted WAL, which may have lost entries.
    fn on_wal_repaired(
        &mut self,
        member: usize,
        recovered: LogModel,
        promised: Option<LogId>,
    ) -> Check;

    /// Whether a member has persisted a term after the bootstrap, so it has voted or followed a leader.
    fn has_promised(&self, member: usize) -> bool;

    /// Whether a member's current hard state is durable.
    fn has_durable_term(&self, member: usize) -> bool;

    /// The latest configuration in a member's log.
    fn configuration_of(&self, member: usize) -> &Configuration;

    /// A member has requested a WAL write. Returns the number of entries that it overwrites.
    fn on_write(&mut self, member: usize, write: &Write, turn: &Turn) -> Result<usize, Violation>;

    /// A member receives confirmation that its writes up to `number` are durable. `disk` is whether
    /// they really are.
    fn on_receipt(&mut self, member: usize, number: u64, disk: bool) -> Check;

    /// A member sends a message.
    fn on_send(&mut self, member: usize, envelope: &Envelope) -> Check;

    /// The consensus actor has finished a turn, whose writes were already reported.
    fn on_turn(&mut self, member: usize, turn: &Turn) -> Check;

    /// A turn handles messages from these `senders`.
    fn on_heard(&mut self, member: usize, senders: &mut dyn Iterator<Item = NodeId>);

    /// Checks, after a turn, that a leader has stepped down after two election timeouts without a
    /// quorum if it uses `check_quorum`, or three without a completed WAL write.
    fn on_contact(
        &mut self,
        member: usize,
        turn: &Turn,
        ticked: bool,
        election: Ticks,
        check_quorum: bool,
    ) -> Check;

    /// A snapshot has replaced a store.
    fn on_install(&mut self, member: usize, snapshot: LogId) -> Check;

    /// A store applies an entry.
    fn on_apply(&mut self, member: usize, entry: &Entry) -> Check;

    /// A store has applied up to `index`.
    fn on_state(&mut self, member: usize, index: Index, state: State) -> Check;

    /// A store was loaded from its backend or from a snapshot.
    fn on_load(&mut self, member: usize, index: Index, state: State) -> Check;

    /// Like [`Self::on_load`], for the store that a member would load if it started now.
    fn check_load(&self, member: usize, index: Index, state: State) -> Check;
}

/// A member's Raft state around one turn of its consensus actor.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Turn {
    /// The state before the turn.
    pub before: View,
    /// The state after the turn.
    pub after: View,
}

impl Turn {
    /// Whether the member was the leader of one term throughout.
    pub(crate) fn led(&self) -> bool {
        self.before.role == RoleKind::Leader
            && self.after.role == RoleKind::Leader
            && self.before.term == self.after.term
    }

    /// Whether the member advanced the commit index as the leader.
    #[must_use]
    pub(crate) fn committed(&self) -> bool {
        self.led() && self.after.commit > self.before.commit
    }

    /// Whether the member changed to a role other than leader.
    #[must_use]
    pub(crate) fn changed_role(&self) -> bool {
        self.before.role != self.after.role && self.after.role != RoleKind::Leader
    }

    /// Whether the member became leader.
    #[must_use]
    pub(crate) fn was_elected(&self) -> bool {
        self.after.role == RoleKind::Leader && !self.led()
    }
}

/// A digest of a store's state, for comparing members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct State {
    /// The rolling hash of all effects.
    pub hash: u64,
    /// The current revision.
    pub revision: i64,
    /// The oldest revision that may be read.
    pub compact_revision: i64,
    /// The result of HashKV, at the indexes where it is computed.
    pub kv: Option<u32>,
}

/// Whether all members compute HashKV after this entry. Its cost grows with the history, so the
/// interval grows with the log.
fn is_hashed(index: u64) -> bool {
    index.is_multiple_of((index.next_power_of_two() / 8).max(8))
}

fn hash_kv(store: &Store) -> u32 {
    match store.hash_kv(0, None, usize::MAX) {
        Ok(HashStep::Done(done)) => done.hash,
        Ok(HashStep::More(_)) => panic!("a hash without a budget completes in one step"),
        Err(error) => panic!("cannot hash the current revision: {error}"),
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
