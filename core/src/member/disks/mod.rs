//! Keeps one member's full or slow disk from affecting the cluster (MA-11, MA-12).
//!
//! All members exchange [`DiskReport`]s. A member that is below its reserve follows its leader's
//! report, because only the leader knows which followers it can replicate to:
//!
//! ```text
//!   the leader reaches a quorum with space    pause appends; as the leader, transfer leadership
//!   it does not, or a member is older         use the reserve, and raise NOSPACE for a write
//!   the leader has not reported               pause appends, but raise no alarm
//! ```
//!
//! A paused member still votes, campaigns and responds to heartbeats. To Raft it is only a lagging
//! follower, so a late or wrong report affects availability, but never safety.

mod fsync;
mod report;
mod space;

use alloc::collections::BTreeMap;

use quorate_raft::Quorum as _;

use self::fsync::FsyncTimer;
pub use self::report::DiskReport;
pub use self::space::SpaceState;
use crate::raft::Raft;
use crate::types::{NodeId, Ticks};

/// The bytes beyond the reserve at which space has returned. Less would pause appends again at once.
const RESUME_BYTES: u64 = 8 << 20;
/// How long a leader's fsyncs must be slow before it transfers leadership.
const SLOW_PERIOD: Ticks = Ticks::from_millis(5000);
/// How many times slower than a quorum's they must be.
const SLOW_FACTOR: u64 = 4;
/// The minimum time between two such transfers in a cluster.
const SLOW_COOLDOWN: Ticks = Ticks::from_millis(60_000);

/// The result of [`Consensus::tick_disks`](super::Consensus::tick_disks).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DiskOutput {
    /// How this member's disk space affects it from now on.
    pub state: SpaceState,
    /// Whether one of its disks is below the reserve.
    pub is_below_reserve: bool,
    /// A report to send to every peer that supports reports.
    pub report: Option<DiskReport>,
    /// The target of a leadership transfer that slow fsyncs have just started, and their latency.
    pub slow_transfer: Option<(NodeId, Ticks)>,
}

/// One member's knowledge of all members' disks.
#[derive(Clone, Debug)]
pub struct DiskMonitor {
    heartbeat_interval: Ticks,
    election_timeout: Ticks,
    now: Ticks,
    has_space: bool,
    state: SpaceState,
    fsyncs: FsyncTimer,
    peers: BTreeMap<NodeId, Peer>,
    /// The last report that was sent, and when.
    sent: Option<(DiskReport, Ticks)>,
    /// Since when this member has been a leader with slow fsyncs.
    slow_since: Option<Ticks>,
    cooldown_until: Ticks,
    /// When a leader without space may retry a transfer.
    retry_at: Ticks,
}

#[derive(Clone, Copy, Debug)]
enum Peer {
    /// Its release predates reports.
    Older,
    Reported {
        report: DiskReport,
        expires: Ticks,
    },
}

impl DiskMonitor {
    pub fn new(heartbeat_interval: Ticks, election_timeout: Ticks) -> Self {
        Self {
            heartbeat_interval,
            election_timeout,
            now: Ticks(0),
            has_space: true,
            state: SpaceState::Required,
            fsyncs: FsyncTimer::default(),
            peers: BTreeMap::new(),
            sent: None,
            slow_since: None,
            cooldown_until: Ticks(0),
            retry_at: Ticks(0),
        }
    }

    pub fn state(&self) -> SpaceState {
        self.state
    }

    /// Whether `peer` has recently reported that it is below its reserve.
    pub fn is_full(&self, peer: NodeId) -> bool {
        self.report_of(peer).is_some_and(|report| !report.has_space)
    }

    pub fn on_write(&mut self, number: u64) {
        self.fsyncs.on_write(number, self.now);
    }

    pub fn on_persisted(&mut self, number: u64) {
        self.fsyncs.on_persisted(number, self.now);
    }

    /// Records a peer's report, or with `None` that its release sends none.
    pub fn on_report(&mut self, raft: &mut Raft, peer: NodeId, report: Option<DiskReport>) {
        if self.is_full(peer) && report.is_some_and(|report| report.has_space) {
            raft.retry_snapshot(peer);
        }
        let expires = Ticks(self.now.0 + 2 * self.election_timeout.0);
        let known = report.map_or(Peer::Older, |report| Peer::Reported { report, expires });
        self.peers.insert(peer, known);
    }

    /// Advances time, and forgets expired reports and removed members.
    pub fn advance(&mut self, elapsed: Ticks, is_removed: impl Fn(NodeId) -> bool) {
        // A longer time means that this process was paused, not that a disk or a peer was slow.
        self.now.0 += elapsed.min(self.heartbeat_interval).0;
        self.peers.retain(|id, peer| match peer {
            Peer::Older => !is_removed(*id),
            Peer::Reported { expires, .. } => self.now < *expires,
        });
    }

    /// Acts on the reports, and on the bytes that this member can write beyond its reserve.
    pub fn decide(&mut self, raft: &mut Raft, writable: u64) -> DiskOutput {
        self.has_space = if self.has_space { writable > 0 } else { writable >= RESUME_BYTES };
        let quorum_has_space = self.quorum_has_space(raft);
        self.state = self.next_state(raft, quorum_has_space);
        raft.pause_appends(self.state.pauses_appends());
        if self.state == SpaceState::Paused && raft.leads() {
            self.transfer_for_space(raft);
        }
        let slow_transfer = self.transfer_if_slow(raft);
        let report = self.due_report(quorum_has_space);
        DiskOutput { state: self.state, is_below_reserve: !self.has_space, report, slow_transfer }
    }

    /// Whether this member, or a successor if it has no space itself, could commit entries with
    /// only members that have space.
    fn quorum_has_space(&self, raft: &Raft) -> bool {
        if self.has_older_peer() {
            return false;
        }
        let (node, membership) = (raft.node(), raft.node().membership());
        // A report shows that a peer reaches this member. A leader also knows the other direction.
        let is_active = |id| node.progress(id).is_none_or(|it| it.activity().is_active());
        if !self.has_space {
            return membership.voters().any(|id| self.could_lead(id) && is_active(id));
        }
        let has_space = |id| self.report_of(id).is_some_and(|report| report.has_space);
        membership.is_quorum(|id| id == node.id() || (has_space(id) && is_active(id)))
    }

    fn next_state(&self, raft: &Raft, quorum_has_space: bool) -> SpaceState {
        let is_indispensable = !raft.node().membership().is_quorum(|id| id != raft.id());
        if self.has_older_peer() || (is_indispensable && self.has_space) {
            return SpaceState::Required;
        }
        if self.has_space {
            return SpaceState::Available;
        }
        let verdict = match raft.leader() {
            Some(_) if raft.leads() => Some(quorum_has_space),
            Some(leader) => self.report_of(leader).map(|report| report.quorum_has_space),
            None => quorum_has_space.then_some(true),
        };
        match verdict {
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
        let is_slow = raft.leads()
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

    /// Returns a report every second heartbeat, and whenever a peer may have to act on it.
    fn due_report(&mut self, quorum_has_space: bool) -> Option<DiskReport> {
        let report = DiskReport {
            has_space: self.has_space,
            quorum_has_space,
            is_cooling_down: self.now < self.cooldown_until,
            fsync: self.fsyncs.latency(self.now),
        };
        let is_due = self.sent.is_none_or(|(last, at)| {
            DiskReport { fsync: last.fsync, ..report } != last
                || self.now.0 >= at.0 + 2 * self.heartbeat_interval.0
        });
        is_due.then(|| self.sent.insert((report, self.now)).0)
    }

    fn could_lead(&self, peer: NodeId) -> bool {
        self.report_of(peer).is_some_and(|report| report.has_space && report.quorum_has_space)
    }

    /// A peer without space may be paused, so that its latency is outdated.
    fn is_much_faster(&self, peer: NodeId, latency: Ticks) -> bool {
        self.report_of(peer).is_some_and(|it| it.has_space && SLOW_FACTOR * it.fsync.0 < latency.0)
    }

    fn is_cooling_down(&self) -> bool {
        let mut reports = self.peers.keys().filter_map(|peer| self.report_of(*peer));
        self.now < self.cooldown_until || reports.any(|report| report.is_cooling_down)
    }

    fn has_older_peer(&self) -> bool {
        self.peers.values().any(|peer| matches!(peer, Peer::Older))
    }

    fn report_of(&self, peer: NodeId) -> Option<DiskReport> {
        match self.peers.get(&peer)? {
            Peer::Older => None,
            Peer::Reported { report, .. } => Some(*report),
        }
    }
}

/// Starts a transfer to an `eligible` voter that has caught up, unless one is in progress.
fn transfer(raft: &mut Raft, eligible: impl Fn(NodeId) -> bool) -> Option<NodeId> {
    if raft.node().is_transferring() {
        return None;
    }
    let is_ready = |id| raft.is_voter(id) && raft.has_caught_up(id) && eligible(id);
    let target = raft.node().best_successor(is_ready)?;
    raft.hand_over(target);
    Some(target)
}
