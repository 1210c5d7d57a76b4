//! The member as an actor. The server and the simulator both drive it through [`Consensus`], so
//! batching and routing are simulated too.
//!
//! ```text
//!   inputs ==drain==> Consensus --writes--> Wal::plan --file operations--> receipt --+
//!     ^                  |   |                                                       |
//!     |                  |   +--apply--> Applier --results--> Waiters                |
//!     |                  |                  |   --rows-----> Image (backend)         |
//!     |                  +--sends, results  |                                        |
//!     |                  +--orders--> Snapshotter: to and from other members --------+
//!     +---------------------applied---------+----------------------------------------+
//! ```

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::divergence::{Contradiction, DivergenceCheck};
use super::{
    DirectoryState, DiskMonitor, DiskOutput, DiskReport, Input, Member, Output, PathCheck,
};
use crate::link::bulk::ChannelStatus;
use crate::member::View;
use crate::quorum::Configuration;
use crate::raft::{self, Entry, Envelope};
use crate::request::RequestOutcome;
use crate::router::DiskSpace;
use crate::snap::SnapshotTask;
use crate::startup::Standing;
use crate::store::Store;
use crate::types::LeaseId;
use crate::types::{LogId, NodeId, RequestId, Ticks};
use crate::wal::Write;

/// Consensus as an actor: consumes all waiting inputs, then emits their outputs as one round.
#[derive(Debug)]
pub struct Consensus {
    member: Member,
    outputs: Vec<Output>,
    /// Withholds messages that contradict this member's log from Raft, which could panic.
    check: DivergenceCheck,
    directory: DirectoryState,
}

/// The outputs of one drain of the consensus actor.
#[derive(Debug, Default)]
pub struct Round {
    /// WAL writes, which share one plan, one fsync and one receipt.
    pub writes: Vec<Write>,
    /// Messages to peers. None of them depends on `writes`.
    pub sends: Vec<Envelope>,
    /// A received snapshot that must replace the store before any entry is applied.
    pub install: Option<LogId>,
    /// Committed entries to apply, in order.
    pub apply: Vec<Entry>,
    /// Tasks for the snapshotter, in order. An installation is in `install` instead.
    pub orders: Vec<SnapshotTask>,
    /// Results for waiting client requests.
    pub answers: Vec<(RequestId, RequestOutcome)>,
}

impl Consensus {
    /// Wraps a member. The driver must check [`Self::divergence`] after each drain.
    #[must_use]
    pub fn new(member: Member) -> Self {
        let check = DivergenceCheck::new(member.raft_node(), member.boot);
        Self { member, outputs: Vec::new(), check, directory: DirectoryState::Present }
    }

    /// Returns why this member's log cannot follow the leader's. The driver must discard the round,
    /// [record](crate::startup::Admission::on_divergence) that, and exit.
    #[must_use]
    pub fn divergence(&self) -> Option<Contradiction> {
        self.check.divergence
    }

    /// Returns a new sign that a peer's log contradicts this member's, for a warning.
    pub fn take_contradiction(&mut self) -> Option<Contradiction> {
        self.check.warning.take()
    }

    /// Returns what the driver [passes](crate::startup::Admission::set_standing) to the handshake.
    #[must_use]
    pub fn standing(&self) -> Standing {
        self.check.standing(self.member.raft_node(), self.member.now)
    }

    /// Takes [these peers](crate::startup::Admission::restarted_peers). While the member is starting,
    /// call it before draining any of their messages.
    pub fn set_restarted_peers(&mut self, peers: &BTreeSet<NodeId>) {
        self.check.restarted_peers.clone_from(peers);
    }

    /// Consumes all inputs, in order, and returns their outputs together.
    pub fn drain(&mut self, inputs: impl IntoIterator<Item = Input>) -> Round {
        for input in inputs {
            if !self.directory.admits(&input, &mut self.member) {
                continue;
            }
            if matches!(input, Input::ChunkWritten { .. }) {
                self.member.disks.on_chunk_written();
            }
            if let Input::Receive(envelope) = &input
                && self.member.listens_to(envelope)
                && !self.check.admits(self.member.raft_node(), envelope, self.member.now)
            {
                if let Some(question) = self.check.question.take() {
                    self.outputs.push(Output::Raft(raft::Output::Send(question)));
                }
                continue;
            }
            self.member.handle(input);
        }
        self.member.flush(&mut self.outputs);
        let mut round = Round::default();
        for output in self.outputs.drain(..) {
            match output {
                Output::Raft(output) => round.add(output),
                Output::Readable(id) => round.answers.push((id, RequestOutcome::Readable)),
                Output::Lease(id, life) => round.answers.push((id, RequestOutcome::Lease(life))),
                Output::Reply(id, error) => round.answers.push((id, RequestOutcome::Failed(error))),
                Output::Moved(id) => round.answers.push((id, RequestOutcome::Moved)),
            }
        }
        if let Some(write) = round.writes.last() {
            self.member.disks.on_write(write.number);
        }
        // The last chunk also verifies the whole snapshot, which can take long on any disk.
        if round
            .orders
            .iter()
            .any(|order| matches!(order, SnapshotTask::Write { chunk, .. } if !chunk.last))
        {
            self.member.disks.on_chunk();
        }
        round
    }

    pub(crate) fn disks(&self) -> &DiskMonitor {
        &self.member.disks
    }

    /// Reports the data disk, the WAL's disk and the store's size. Call it before each drain that
    /// has a tick. Otherwise a full or slow disk is not isolated.
    pub fn tick_disks(&mut self, elapsed: Ticks, space: [DiskSpace; 2], in_use: u64) -> DiskOutput {
        let Member { disks, raft, .. } = &mut self.member;
        disks.advance(elapsed);
        disks.decide(raft, space, in_use)
    }

    /// Reports the check of one of the member's directories. The driver checks each of them once a
    /// second, off the write path.
    #[must_use]
    pub fn report_directory(&mut self, check: PathCheck) -> DirectoryState {
        self.directory = self.directory.after(check, &mut self.member);
        self.directory
    }

    /// Returns the report for `peer`.
    #[must_use]
    pub fn disk_report(&self, peer: NodeId) -> DiskReport {
        self.member.disks.report_for(&self.member.raft, peer)
    }

    /// Passes on a peer's report.
    pub fn report_peer_disks(&mut self, peer: NodeId, report: DiskReport) {
        self.member.disks.on_report(&mut self.member.raft, peer, report);
    }

    /// Reports the state of the bulk channel to `peer`. Call it before each drain that has a tick.
    pub fn report_channel(&mut self, peer: NodeId, status: ChannelStatus) {
        let Member { raft, resends, .. } = &mut self.member;
        raft.report_transit(peer, status.transit);
        resends.is_congested |= status.is_congested && raft.node().leader_id() == Some(peer);
    }

    /// See [`quorate_raft::Raft::campaign`]. Only the simulator calls it.
    pub fn campaign(&mut self) -> bool {
        self.member.raft.campaign()
    }

    /// See [`Member::report_down`].
    pub fn report_down(&mut self, peer: NodeId) {
        self.member.report_down(peer);
    }

    /// Reports a step of an unfinished entry. A leader whose store makes progress keeps leading.
    pub fn apply_progressed(&mut self) {
        self.member.raft.apply_progressed();
        self.member.disks.on_apply_progress();
    }

    /// Whether an [`Input::Applied`] without facts must be passed in immediately
    /// ([`Member::awaits_store`]).
    #[must_use]
    pub fn awaits_store(&self) -> bool {
        self.member.awaits_store()
    }

    /// Returns the membership according to this member's log.
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        self.member.configuration()
    }

    /// Returns a summary of the state, for invariant checks and metrics.
    #[must_use]
    pub fn view(&self) -> View {
        self.member.view()
    }

    /// Returns the member's Raft state.
    #[must_use]
    pub fn raft_node(&self) -> &raft::Node {
        self.member.raft_node()
    }

    /// See [`Member::in_flight`].
    pub fn in_flight(&self) -> impl Iterator<Item = (&'static str, usize)> {
        self.member.in_flight()
    }

    /// Returns the ticks that the member has counted.
    #[must_use]
    pub fn clock(&self) -> Ticks {
        self.member.now
    }

    /// Returns when each lease expires, by [`Self::clock`]. Only a leader has deadlines.
    pub fn lease_deadlines(&self) -> impl Iterator<Item = (LeaseId, Ticks)> {
        self.member.leases.deadlines()
    }
}

impl Round {
    /// Whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
            && self.sends.is_empty()
            && self.apply.is_empty()
            && self.answers.is_empty()
            && self.orders.is_empty()
            && self.install.is_none()
    }

    fn add(&mut self, output: raft::Output) {
        match output {
            raft::Output::Persist(write) => self.writes.push(write),
            raft::Output::Send(envelope) => self.sends.push(envelope),
            raft::Output::Apply(entries) => self.apply.extend(entries),
            raft::Output::Snapshot(SnapshotTask::Install(snapshot)) => {
                assert!(
                    self.apply.is_empty() && self.install.is_none(),
                    "snapshot {snapshot} must be installed first"
                );
                self.install = Some(snapshot);
            }
            raft::Output::Snapshot(order) => self.orders.push(order),
        }
    }
}

/// Replaces the store with a received snapshot. Returns the old store, to be dropped once the
/// caller no longer borrows `store`, and an [`Input::Applied`] for consensus. Unwritten rows of the
/// old store must be discarded.
pub fn install(store: &mut Store, mut snapshot: Store) -> (Store, Input) {
    snapshot.keep_v2_events(store.v2_limits());
    let (before, id) = (store.applied(), snapshot.applied());
    assert!(id.index > before.index, "stale snapshot {id} for a store at {before}");
    let previous = core::mem::replace(store, snapshot);
    (previous, Input::Applied { id, facts: store.facts() })
}
