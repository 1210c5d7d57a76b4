//! Keeps one member's full, slow or hung disk from affecting the cluster (MA-11, MA-12).
//!
//! All members exchange [`DiskReport`]s. A member that is below its reserve follows its leader's
//! report, because only the leader knows which followers it can replicate to:
//!
//! ```text
//!   the leader reaches a quorum with space    pause appends; as the leader, transfer leadership
//!   it does not                               use the reserve, and raise NOSPACE for a write
//!   the same, but its backlog does not fit    stay paused, and request a snapshot instead
//!   the leader has not reported               pause appends, but raise no alarm
//! ```
//!
//! If every quorum includes a member below its reserve, a write through any member raises NOSPACE.
//!
//! A paused member still votes, campaigns and responds to heartbeats. To Raft it is only a lagging
//! follower, so a late or wrong report affects availability, but never safety.

mod fsync;
mod hang;
mod report;
mod space;

use alloc::collections::BTreeMap;

use quorate_raft::Quorum as _;

use self::fsync::FsyncTimer;
pub use self::hang::Hang;
use self::hang::HangDetector;
pub use self::report::DiskReport;
use self::report::Flags;
pub use self::space::SpaceState;
use crate::raft::Raft;
use crate::router::DiskSpace;
use crate::types::{NodeId, Ticks};

/// The bytes beyond the reserve at which space has returned. Less would pause appends again at once.
pub const RESUME_BYTES: u64 = 8 << 20;
/// An entry is written to the WAL, to the backend's journal and to a table.
const COPIES: u64 = 3;
/// How long a leader's fsyncs must be slow before it transfers leadership.
const SLOW_PERIOD: Ticks = Ticks::from_millis(5000);
/// How many times slower than a quorum's they must be.
const SLOW_FACTOR: u64 = 4;
/// The minimum time between two such transfers in a cluster.
const SLOW_COOLDOWN: Ticks = Ticks::from_millis(60_000);

/// The result of [`Consensus::tick_disks`](super::Consensus::tick_disks).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskOutput {
    /// How this member's disk space affects it from now on.
    pub state: SpaceState,
    /// Whether one of its disks is below the reserve.
    pub is_below_reserve: bool,
    /// Whether it stays paused only until it has a snapshot, which may use half of the reserve.
    pub needs_snapshot: bool,
    /// Set while its disk hangs. Its clients should then act as if it had no leader.
    pub hang: Option<Hang>,
    /// Whether to send a [report](super::Consensus::disk_report) to each peer.
    pub is_report_due: bool,
    /// The target of a leadership transfer that slow fsyncs have just started, and their latency.
    pub slow_transfer: Option<(NodeId, Ticks)>,
}

/// One member's knowledge of all members' disks.
#[derive(Clone, Debug)]
pub(crate) struct DiskMonitor {
    heartbeat_interval: Ticks,
    election_timeout: Ticks,
    now: Ticks,
    has_space: bool,
    quorum_has_space: bool,
    needs_snapshot: bool,
    state: SpaceState,
    fsyncs: FsyncTimer,
    hangs: HangDetector,
    peers: BTreeMap<NodeId, PeerReport>,
    /// The flags of the last reports, and when they were sent.
    sent: Option<(Flags, Ticks)>,
    /// Since when this member has been a leader with slow fsyncs.
    slow_since: Option<Ticks>,
    cooldown_until: Ticks,
    /// When a leader without space may retry a transfer.
    retry_at: Ticks,
}

#[derive(Clone, Copy, Debug)]
struct PeerReport {
    report: DiskReport,
    expires: Ticks,
}

impl DiskMonitor {
    pub(crate) fn new(heartbeat_interval: Ticks, election_timeout: Ticks) -> Self {
        Self {
            heartbeat_interval,
            election_timeout,
            now: Ticks(0),
            has_space: true,
            quorum_has_space: false,
            needs_snapshot: false,
            state: SpaceState::Required,
            fsyncs: FsyncTimer::default(),
            hangs: HangDetector::default(),
            peers: BTreeMap::new(),
            sent: None,
            slow_since: None,
            cooldown_until: Ticks(0),
            retry_at: Ticks(0),
        }
    }

    pub(crate) fn state(&self) -> SpaceState {
        self.state
    }

    /// Whether `peer` has recently reported that it is below its reserve.
    pub(crate) fn is_full(&self, peer: NodeId) -> bool {
        self.report_of(peer).is_some_and(|report| !report.flags.has_space)
    }

    /// Whether this leader lets `peer` pause its appends.
    pub(crate) fn is_paused(&self, peer: NodeId) -> bool {
        self.quorum_has_space && self.is_full(peer)
    }

    pub(crate) fn report_for(&self, raft: &Raft, peer: NodeId) -> DiskReport {
        let (log, fsync) = (raft.node().log(), self.fsyncs.latency(self.now));
        let theirs = self.report_of(peer).map(|report| report.last_index);
        let theirs = theirs.filter(|index| *index >= log.memory_base());
        let backlog = theirs.map_or(0, |index| log.bytes_between(index, log.last().index));
        let commits_without_recipient =
            raft.node().progress(peer).is_some_and(|it| it.match_index() < log.commit_index());
        let (flags, last_index) = (self.flags(), log.last().index);
        DiskReport { flags, fsync, last_index, backlog, commits_without_recipient }
    }

    pub(crate) fn has_space(&self) -> bool {
        self.has_space
    }

    /// Returns when the WAL's last batch finished, and how long it took.
    pub(crate) fn last_batch(&self) -> (Ticks, Ticks) {
        (self.fsyncs.finished, self.fsyncs.previous)
    }

    /// Returns how long a write to the WAL or to a snapshot file has been running.
    pub(crate) fn write_wait(&self) -> Ticks {
        self.fsyncs.running(self.now).max(self.hangs.chunk_wait(self.now))
    }

    pub(crate) fn apply_wait(&self) -> Ticks {
        self.hangs.apply_wait(self.now)
    }

    pub(crate) fn on_apply_progress(&mut self) {
        self.hangs.apply_since = None;
    }

    pub(crate) fn on_chunk(&mut self) {
        self.hangs.chunk_since.get_or_insert(self.now);
    }

    pub(crate) fn on_chunk_written(&mut self) {
        self.hangs.chunk_since = None;
    }

    pub(crate) fn on_write(&mut self, number: u64) {
        self.fsyncs.on_write(number, self.now);
    }

    pub(crate) fn on_persisted(&mut self, number: u64) {
        self.fsyncs.on_persisted(number, self.now);
    }

    /// Records a peer's report.
    pub(crate) fn on_report(&mut self, raft: &mut Raft, peer: NodeId, report: DiskReport) {
        if self.is_full(peer) && report.flags.has_space {
            raft.retry_snapshot(peer);
        }
        let DiskReport { flags, last_index, .. } = report;
        if flags.needs_snapshot && last_index < raft.node().last_applied() {
            // Earlier snapshots were rejected under a stricter limit.
            if self.report_of(peer).is_some_and(|before| !before.flags.needs_snapshot) {
                raft.retry_snapshot(peer);
            }
            // A report can be older than the acknowledgment of the snapshot.
            if raft.node().progress(peer).is_some_and(|it| it.match_index() <= last_index) {
                raft.request_snapshot(peer);
            }
        }
        let expires = Ticks(self.now.0 + 2 * self.election_timeout.0);
        self.peers.insert(peer, PeerReport { report, expires });
    }

    /// Advances time, and forgets expired reports.
    pub(crate) fn advance(&mut self, elapsed: Ticks) {
        // A longer time means that this process was paused, not that a disk or a peer was slow.
        self.now.0 += elapsed.min(self.heartbeat_interval).0;
        self.peers.retain(|_, peer| self.now < peer.expires);
    }

    /// Acts on the reports, and on this member's disks and its store of `in_use` bytes.
    pub(crate) fn decide(
        &mut self,
        raft: &mut Raft,
        [data, wal]: [DiskSpace; 2],
        in_use: u64,
    ) -> DiskOutput {
        let writable = data.left(in_use).min(wal.left(0));
        self.has_space = if self.has_space { writable > 0 } else { writable >= RESUME_BYTES };
        let could_pause = self.quorum_has_space;
        self.quorum_has_space = self.reaches_quorum_with_space(raft);
        if could_pause && !self.quorum_has_space {
            // Paused followers have rejected snapshots that they will now accept.
            let full = self.peers.keys().filter(|peer| self.is_full(**peer));
            full.for_each(|peer| raft.retry_snapshot(*peer));
        }
        self.state = if self.has_space {
            // Resume first, because the deferred entries may change the membership.
            raft.pause_appends(false);
            self.state_above_reserve(raft)
        } else {
            self.state_below_reserve(raft, data.free.min(wal.free))
        };
        raft.pause_appends(self.state.pauses_appends());
        let leader = raft.node().leader_id().and_then(|leader| self.report_of(leader));
        let is_needed = leader.is_some_and(|report| !report.flags.quorum_has_space);
        self.needs_snapshot = self.state == SpaceState::Paused && is_needed;
        if self.state == SpaceState::Paused && raft.node().is_leader() {
            self.transfer_for_space(raft);
        }
        let is_left_behind = leader.is_some_and(|report| report.commits_without_recipient);
        self.hangs.update(raft, self.now, self.fsyncs.running(self.now), is_left_behind);
        DiskOutput {
            hang: self.hangs.hang,
            state: self.state,
            is_below_reserve: !self.has_space,
            needs_snapshot: self.needs_snapshot,
            slow_transfer: self.transfer_if_slow(raft),
            is_report_due: self.take_report_due(),
        }
    }

    /// Whether this member, or a successor if it has no space itself, could commit entries with
    /// only members that have space.
    fn reaches_quorum_with_space(&self, raft: &Raft) -> bool {
        let (node, membership) = (raft.node(), raft.node().membership());
        // A report shows that a peer reaches this member. A leader also knows the other direction.
        let is_active = |id| node.progress(id).is_none_or(|it| it.activity().is_active());
        if !self.has_space {
            return membership.voters().any(|id| self.could_lead(id) && is_active(id));
        }
        let has_space = |id| self.report_of(id).is_some_and(|report| report.flags.has_space);
        membership.is_quorum(|id| id == node.id() || (has_space(id) && is_active(id)))
    }

    fn state_above_reserve(&self, raft: &Raft) -> SpaceState {
        let membership = raft.node().membership();
        // A member that is merely down raises no alarm, or each rolling restart could.
        if membership.voters().any(|id| self.is_full(id))
            && !membership.is_quorum(|id| !self.is_full(id))
        {
            SpaceState::QuorumFull
        } else if membership.is_quorum(|id| id != raft.node().id()) {
            SpaceState::Available
        } else {
            SpaceState::Required
        }
    }

    fn state_below_reserve(&self, raft: &Raft, free: u64) -> SpaceState {
        let may_pause = match raft.node().leader_id() {
            Some(_) if raft.node().is_leader() => Some(self.quorum_has_space),
            Some(leader) => self.report_of(leader).map(|report| {
                let is_too_late = report.backlog.saturating_mul(COPIES) > free;
                report.flags.quorum_has_space || (self.state.pauses_appends() && is_too_late)
            }),
            None => self.quorum_has_space.then_some(true),
        };
        match may_pause {
            Some(true) => SpaceState::Paused,
            Some(false) => SpaceState::Required,
            None => SpaceState::Undecided,
        }
    }

    fn transfer_for_space(&mut self, raft: &mut Raft) {
        if self.now >= self.retry_at && transfer(raft, |id| self.could_lead(id)).is_some() {
            // A transfer that fails blocks proposals for one election timeout.
            self.retry_at = Ticks(self.now.0 + 3 * self.election_timeout.0);
        }
    }

    fn transfer_if_slow(&mut self, raft: &mut Raft) -> Option<(NodeId, Ticks)> {
        let (latency, limit) = (self.fsyncs.latency(self.now), Ticks(self.election_timeout.0 / 2));
        let is_slow = raft.node().is_leader()
            && latency > limit
            && raft.node().membership().is_quorum(|id| self.is_much_faster(id, latency));
        if !is_slow {
            self.slow_since = None;
            return None;
        }
        // Idle time after a single slow fsync proves nothing.
        let since = *self.slow_since.get_or_insert(self.now);
        if self.fsyncs.slow_until(self.now, limit).0 < since.0 + SLOW_PERIOD.0
            || self.is_cooling_down()
        {
            return None;
        }
        let target = transfer(raft, |id| self.is_much_faster(id, latency))?;
        self.cooldown_until = Ticks(self.now.0 + SLOW_COOLDOWN.0);
        Some((target, latency))
    }

    /// Reports are due every second heartbeat, and whenever their flags change.
    fn take_report_due(&mut self) -> bool {
        let is_due = self.sent.is_none_or(|(flags, at)| {
            flags != self.flags() || self.now.0 >= at.0 + 2 * self.heartbeat_interval.0
        });
        if is_due {
            self.sent = Some((self.flags(), self.now));
        }
        is_due
    }

    fn flags(&self) -> Flags {
        let Self { has_space, quorum_has_space, needs_snapshot, .. } = *self;
        let is_cooling_down = self.now < self.cooldown_until;
        Flags { has_space, quorum_has_space, is_cooling_down, needs_snapshot }
    }

    fn could_lead(&self, peer: NodeId) -> bool {
        self.report_of(peer)
            .is_some_and(|report| report.flags.has_space && report.flags.quorum_has_space)
    }

    /// A peer without space may be paused, so that its latency is outdated.
    fn is_much_faster(&self, peer: NodeId, latency: Ticks) -> bool {
        self.report_of(peer)
            .is_some_and(|it| it.flags.has_space && SLOW_FACTOR * it.fsync.0 < latency.0)
    }

    fn is_cooling_down(&self) -> bool {
        let mut reports = self.peers.keys().filter_map(|peer| self.report_of(*peer));
        self.now < self.cooldown_until || reports.any(|report| report.flags.is_cooling_down)
    }

    fn report_of(&self, peer: NodeId) -> Option<DiskReport> {
        self.peers.get(&peer).map(|peer| peer.report)
    }
}

/// Starts a transfer to an `eligible` voter that has caught up, unless one is in progress.
fn transfer(raft: &mut Raft, eligible: impl Fn(NodeId) -> bool) -> Option<NodeId> {
    if raft.node().is_transferring() {
        return None;
    }
    let is_ready =
        |id| raft.node().membership().counts(id) && raft.node().has_caught_up(id) && eligible(id);
    let target = raft.node().best_successor(is_ready)?;
    raft.transfer_leadership(target);
    Some(target)
}
