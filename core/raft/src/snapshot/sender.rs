//! The sending side of snapshot transfers.
//!
//! A leader sends a snapshot to a follower that needs compacted entries (§7). That stream belongs
//! to the follower's [`Progress`](crate::Progress) and ends with the leadership. A node in any role
//! also sends one on request, for [recovery](super::recovery).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::SnapshotStream;
use crate::node::Role;
use crate::outbox::WaitFor;
use crate::{Chunk, Index, LogEntry, Message, Node, NodeId, OutgoingId, SnapshotTask, Transit};

/// Starts outgoing transfers, and tracks the snapshots that the driver holds for them.
#[derive(Clone, Debug, Default)]
pub(crate) struct SnapshotSender {
    started: u64,
    /// The snapshots that the driver has yet to release, and their receivers.
    open: BTreeMap<OutgoingId, NodeId>,
    recoveries: BTreeMap<NodeId, SnapshotStream>,
}

impl SnapshotSender {
    /// Starts or continues a transfer if follower `to` needs one.
    pub(crate) fn send_snapshot<E: LogEntry, M>(&mut self, node: &mut Node<E, M>, to: NodeId) {
        let progress = node.role.progress_mut(to).expect("the leader tracks this follower");
        if progress.has_probe_in_transit() {
            return; // Its entries may make a snapshot unnecessary.
        }
        progress.probe_at_base(node.log.memory_base());
        let is_requested = core::mem::take(&mut progress.catch_up.is_requested);
        if (progress.next_index <= node.log.memory_base() || is_requested)
            && progress.snapshot().is_none()
            && progress.activity.is_recent()
            && !progress.catch_up.is_backing_off()
            // The leader may still be installing a snapshot itself.
            && node.last_applied >= node.log.base().index
        {
            self.started += 1;
            let id = OutgoingId(self.started);
            progress.start_snapshot(SnapshotStream::new(id, node.last_applied, &node.config));
        }
        let Some(stream) = progress.snapshot() else { return };
        let id = stream.id();
        if let Some(offset) = stream.next_read() {
            self.open.insert(id, to);
            node.outbox.schedule(SnapshotTask::Read { id, to, offset });
        }
        while let Some(chunk) = stream.next_chunk() {
            let request = Message::InstallSnapshot { id, chunk };
            node.outbox.send(to, node.current_term, request, WaitFor::Nothing);
        }
    }

    /// Advances the transfer, or aborts it if the follower has lost earlier chunks.
    pub(crate) fn handle_snapshot_ack<E: LogEntry, M>(
        node: &mut Node<E, M>,
        from: NodeId,
        id: OutgoingId,
        offset: u64,
    ) {
        let Some(progress) = node.role.progress_mut(from) else { return };
        progress.activity.record_response();
        let Some(stream) = progress.snapshot().filter(|stream| stream.id() == id) else { return };
        let log_bytes = node.log.bytes_between(stream.index(), node.log.last().index);
        if stream.acknowledge(offset, log_bytes).is_break() {
            progress.abort_snapshot();
        }
    }

    /// Aborts the transfer and delays the next attempt.
    pub(crate) fn handle_snapshot_rejected<E: LogEntry, M>(
        node: &mut Node<E, M>,
        from: NodeId,
        id: OutgoingId,
    ) {
        let Some(progress) = node.role.progress_mut(from) else { return };
        progress.activity.record_response();
        if progress.snapshot().is_some_and(|stream| stream.id() == id) {
            progress.abort_snapshot();
            progress.catch_up.back_off(node.config.election_timeout);
        }
    }

    /// Starts a transfer to a recovering node if this node's state machine is recent enough.
    pub(crate) fn handle_recovery_request<E: LogEntry, M>(
        &mut self,
        node: &Node<E, M>,
        from: NodeId,
        min_index: Index,
    ) {
        let is_recent = node.last_applied >= min_index.max(node.log.base().index);
        if is_recent && !self.recoveries.contains_key(&from) {
            // Unlike a leader, a follower can restart within a term. The incarnation keeps the
            // receiver from mixing chunks from before and after the restart.
            self.started += 1;
            let id = OutgoingId(node.config.incarnation << 32 | self.started);
            self.recoveries.insert(from, SnapshotStream::new(id, node.last_applied, &node.config));
        }
    }

    pub(crate) fn send_recovery_chunks<E: LogEntry, M>(&mut self, node: &mut Node<E, M>) {
        for (&to, stream) in &mut self.recoveries {
            let id = stream.id();
            if let Some(offset) = stream.next_read() {
                self.open.insert(id, to);
                node.outbox.schedule(SnapshotTask::Read { id, to, offset });
            }
            while let Some(chunk) = stream.next_chunk() {
                node.send(to, Message::RecoveryChunk { id, chunk }, WaitFor::HardState);
            }
        }
    }

    /// Advances, completes or aborts the transfer to a recovering node.
    pub(crate) fn handle_recovery_ack<E: LogEntry, M>(
        &mut self,
        node: &mut Node<E, M>,
        from: NodeId,
        id: OutgoingId,
        offset: u64,
    ) {
        let Some(stream) = self.recoveries.get_mut(&from).filter(|it| it.id() == id) else {
            return;
        };
        if stream.ends_at(offset) {
            self.recoveries.remove(&from);
            self.open.remove(&id);
            node.outbox.schedule(SnapshotTask::Release { id, to: from, delivered: true });
        } else if stream.acknowledge(offset, 0).is_break() {
            self.recoveries.remove(&from);
        }
    }

    pub(crate) fn abort_recoveries(&mut self, should_abort: impl Fn(&NodeId) -> bool) {
        self.recoveries.retain(|to, _| !should_abort(to));
    }

    pub(crate) fn report_transit(&mut self, peer: NodeId, transit: Option<Transit>) {
        if let Some(stream) = self.recoveries.get_mut(&peer) {
            stream.transit = transit;
        }
    }

    pub(crate) fn tick(&mut self) {
        self.recoveries.retain(|_, stream| stream.tick(false).is_continue());
    }

    /// Passes a chunk to its stream, unless the transfer has ended in the meantime.
    /// Returns false if the stream did not request that chunk.
    pub(crate) fn chunk_read(&mut self, role: &mut Role, id: OutgoingId, chunk: Chunk) -> bool {
        let stream = self.streams(role).find(|stream| stream.id() == id);
        stream.is_none_or(|stream| stream.chunk_read(chunk).is_continue())
    }

    /// Releases the snapshot of every transfer that has ended, for whatever reason.
    pub(crate) fn release_finished<E: LogEntry, M>(&mut self, node: &mut Node<E, M>) {
        let active: Vec<_> = self.streams(&mut node.role).map(|stream| stream.id()).collect();
        for (id, to) in self.open.extract_if(.., |id, _| !active.contains(id)) {
            let delivered = node.progress(to).is_some_and(|it| it.catch_up.delivered == Some(id));
            node.outbox.schedule(SnapshotTask::Release { id, to, delivered });
        }
    }

    /// Returns the number of open snapshots plus the number of recoveries being served.
    pub(crate) fn pending(&self) -> usize {
        self.open.len() + self.recoveries.len()
    }

    fn streams<'a>(
        &'a mut self,
        role: &'a mut Role,
    ) -> impl Iterator<Item = &'a mut SnapshotStream> {
        let leader = if let Role::Leader(leader) = role { Some(leader) } else { None };
        let followers = leader.into_iter().flat_map(|leader| leader.followers.values_mut());
        followers.filter_map(|progress| progress.snapshot()).chain(self.recoveries.values_mut())
    }
}
