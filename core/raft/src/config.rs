//! What a node starts with: its settings and the state recovered from storage.

use alloc::vec::Vec;

use crate::{Entry, HardState, LogEntry, LogId, NodeId, StartError, Ticks};

/// Timers multiply the election timeout, so it needs a bound.
const MAX_TIMEOUT: Ticks = Ticks(u32::MAX as u64);

/// The settings of a node.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Config {
    /// This node's ID.
    pub id: NodeId,
    /// Seeds the randomized election timeouts. Must differ between nodes.
    pub seed: u64,
    /// Distinguishes snapshots that this node sent before and after a restart. The low 32 bits
    /// must differ on every start.
    pub incarnation: u64,
    /// The time between a leader's heartbeats.
    pub heartbeat_interval: Ticks,
    /// The minimum election timeout. Must exceed the heartbeat interval, ideally tenfold.
    pub election_timeout: Ticks,
    /// The maximum election timeout, pre-vote and CheckQuorum.
    pub elections: Elections,
    /// Limits on memory and on unacknowledged messages.
    pub limits: Limits,
    /// Whether a leader informs removed nodes, and steps down when it is removed itself (§6). On by
    /// default. Turn it off only if the driver does both, with `set_members` and
    /// `transfer_leadership`.
    pub retire_removed_nodes: bool,
    /// Whether the node panics on a misrouted message, or on a report of work that it has not
    /// requested. By default it ignores them. Turn this on to find mistakes in a driver.
    pub strict: bool,
}

impl Config {
    /// Returns settings with a heartbeat every 10 ticks and an election timeout of 100. `seed`
    /// also serves as the incarnation, so pass a new random number on every start.
    #[must_use]
    pub fn new(id: NodeId, seed: u64) -> Self {
        Self {
            id,
            seed,
            incarnation: seed,
            heartbeat_interval: Ticks(10),
            election_timeout: Ticks(100),
            elections: Elections::DEFAULT,
            limits: Limits::DEFAULT,
            retire_removed_nodes: true,
            strict: false,
        }
    }

    /// Rejects settings under which a healthy cluster cannot work.
    pub(crate) fn validate(&self) -> Result<(), StartError> {
        let longest = self.elections.max_timeout.unwrap_or(self.election_timeout);
        if !(self.election_timeout..=MAX_TIMEOUT).contains(&longest) {
            return Err(StartError::ElectionTimeoutRange);
        }
        if !(Ticks(1)..self.election_timeout).contains(&self.heartbeat_interval) {
            return Err(StartError::HeartbeatInterval);
        }
        self.limits.validate()
    }

    /// Returns the number of different election timeouts.
    pub(crate) fn election_timeout_spread(&self) -> u64 {
        let minimum = self.election_timeout.0;
        self.elections.max_timeout.map_or(minimum, |maximum| maximum.0 - minimum + 1)
    }

    /// How long a sender waits for an acknowledgment before it suspects a loss.
    pub(crate) fn retry_timeout(&self) -> Ticks {
        Ticks(self.election_timeout.0 / 2)
    }
}

/// How leaders are elected and replaced. These settings affect availability but not safety, and may
/// differ between nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Elections {
    /// Each election timeout is drawn from `election_timeout..=max_timeout`, or by default from
    /// `election_timeout..2 * election_timeout`. A narrow range causes repeated split votes (§9.3).
    pub max_timeout: Option<Ticks>,
    /// Whether a node checks that it could win before it starts an election (thesis §9.6).
    /// Otherwise, a node that was partitioned deposes the leader when it reconnects.
    /// [Fast failover](crate::Raft::report_down) always checks.
    pub pre_vote: bool,
    /// Whether a leader steps down when a quorum stops responding (thesis §6.2).
    pub check_quorum: bool,
}

impl Elections {
    /// The default range, with pre-vote and CheckQuorum.
    pub const DEFAULT: Self = Self { max_timeout: None, pre_vote: true, check_quorum: true };
}

/// Limits on memory and on unacknowledged messages. They affect performance but not safety.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Limits {
    /// Maximum unacknowledged AppendEntries requests per follower.
    pub max_inflight_appends: usize,
    /// Unacknowledged command bytes at which the leader stops sending to a follower.
    pub max_inflight_bytes: usize,
    /// Maximum unacknowledged snapshot chunks per receiver.
    pub max_inflight_chunks: usize,
    /// How long a snapshot may go unacknowledged before it is aborted, in half election timeouts.
    pub max_chunk_timeouts: u64,
    /// Maximum entries passed to the state machine but not yet reported as applied.
    pub max_applying_entries: u64,
    /// Committed but unapplied bytes above which a follower stops accepting entries.
    pub max_unapplied_bytes: u64,
    /// Entries whose commands stay in memory after they are applied and fully replicated.
    pub cached_entries: u64,
    /// The number of removable entries that triggers a log compaction.
    pub compaction_batch: u64,
    /// Applied entries that compaction leaves for lagging followers.
    pub trailing_entries: u64,
    /// Additional log bytes retained for a follower that is catching up from a snapshot. A larger
    /// snapshot raises the limit to its own size.
    pub catch_up_bytes: usize,
}

impl Limits {
    /// Limits suitable for a production server.
    pub const DEFAULT: Self = Self {
        max_inflight_appends: 256,
        max_inflight_bytes: 8 << 20,
        max_inflight_chunks: 32,
        max_chunk_timeouts: 20,
        max_applying_entries: 8192,
        max_unapplied_bytes: 256 << 20,
        cached_entries: 1000,
        compaction_batch: 1000,
        trailing_entries: 5000,
        catch_up_bytes: 64 << 20,
    };

    fn validate(&self) -> Result<(), StartError> {
        let limits = [
            ("max_inflight_appends", self.max_inflight_appends as u64),
            ("max_inflight_bytes", self.max_inflight_bytes as u64),
            ("max_inflight_chunks", self.max_inflight_chunks as u64),
            ("max_chunk_timeouts", self.max_chunk_timeouts),
            ("max_applying_entries", self.max_applying_entries),
        ];
        for (name, limit) in limits {
            if limit == 0 {
                return Err(StartError::ZeroLimit(name));
            }
        }
        Ok(())
    }
}

/// The state that a node recovered from storage.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct InitialState<E: LogEntry = Entry> {
    /// The term and vote.
    pub hard_state: HardState,
    /// The last entry removed by compaction, or `0@0`.
    pub base: LogId,
    /// The entries after `base`.
    pub entries: Vec<E>,
    /// The last entry that the state machine contains. Later entries are applied again.
    pub applied: LogId,
    /// The membership as of `applied`.
    pub membership: E::Membership,
    /// If corruption truncated the log, the entry that it used to end with. Pass it on every start
    /// until the durable log is as up-to-date again. The term in `hard_state` must also be advanced
    /// once, so that no leader keeps a `matchIndex` from before the loss.
    pub lost_through: Option<LogId>,
    /// If the state machine was lost but the log is intact, the nodes to request a snapshot from.
    pub recover_from: Option<Vec<NodeId>>,
}

impl<E: LogEntry> InitialState<E> {
    /// Returns the state of a node with empty storage. Every node, including one that joins later,
    /// passes the membership that the cluster was bootstrapped with.
    pub fn new(membership: E::Membership) -> Self {
        Self {
            hard_state: HardState::default(),
            base: LogId::default(),
            entries: Vec::new(),
            applied: LogId::default(),
            membership,
            lost_through: None,
            recover_from: None,
        }
    }

    /// Checks that the hard state, the log and the state machine belong together.
    pub(crate) fn validate(&self) -> Result<(), StartError> {
        let mut last = self.base;
        let mut has_applied = self.recover_from.is_some() || self.applied == self.base;
        for id in self.entries.iter().map(E::id) {
            if id.index.0.checked_sub(1) != Some(last.index.0) || id.term < last.term {
                return Err(StartError::EntryOutOfOrder(id));
            }
            has_applied |= id == self.applied;
            last = id;
        }
        if last.term > self.hard_state.term {
            return Err(StartError::LogAheadOfTerm(last));
        }
        if !has_applied || (self.recover_from.is_some() && self.applied.index > self.base.index) {
            return Err(StartError::AppliedNotInLog(self.applied));
        }
        Ok(())
    }
}
