//! One Raft node, with an in-memory disk, and queues in place of threads.
//!
//! ```text
//!   Raft --> writes         --> WAL, in batches --receipt--> Raft
//!        --> entries        --> store --> backend
//!        --> snapshot tasks --> captured and stored chunks
//! ```
//! A store is modeled by its applied position, and a snapshot by such a position in a few one-byte
//! chunks.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use bytes::Bytes;
use quorate_core::member::View;
use quorate_core::quorum::Configuration;
use quorate_core::raft::{Config, InitialState, Raft};
use quorate_core::snap::{Chunk, ChunkOutcome, OutgoingId, SnapshotTask};
use quorate_core::types::{HardState, Index, LogId, NodeId, Term};
use quorate_core::wal::Write;

use crate::raft::checker::Checker;
use crate::wal::model::{Model, entry};

/// The state that survives a restart.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    pub log: Model,
    /// The last entry persisted in the backend.
    pub stored: LogId,
    /// Completely received snapshots.
    snapshots: Vec<LogId>,
    /// The last entry before a loss of entries, until the log is at least as up to date again.
    pub lost_through: Option<LogId>,
    /// Whether the store was lost and has not been replaced yet.
    pub lacks_store: bool,
    /// The log before the most recent write that overwrote entries.
    replaced: Option<Model>,
}

/// A task for the store.
pub(crate) enum Work {
    Apply(LogId),
    Install(LogId),
}

/// A process, and its disk.
pub(crate) struct Node {
    pub raft: Raft,
    pub disk: Disk,
    /// The log with the writes that are not durable yet.
    pub written: Model,
    pub writes: VecDeque<Write>,
    pub work: VecDeque<Work>,
    pub snapshot_tasks: VecDeque<SnapshotTask>,
    /// The last entry queued for the store, and the last one applied.
    pub queued: LogId,
    pub applied: LogId,
    /// The backend's durable index, as reported to Raft by this process.
    pub stored: Index,
    /// The term and commit index at each tick as leader.
    pub ticks: Vec<(Term, Index)>,
    /// For each outgoing snapshot with an unacknowledged chunk, the ticks since that chunk was
    /// sent.
    pub unacked_chunks: BTreeMap<(NodeId, OutgoingId), u64>,
    /// The snapshot that will replace the backend.
    pending_install: Option<LogId>,
    /// The position of each outgoing snapshot, or `None` if the store was replaced since it began.
    captures: BTreeMap<OutgoingId, Option<LogId>>,
}

impl Disk {
    /// Returns the disk of an initial member.
    pub(crate) fn bootstrapped() -> Self {
        Self {
            log: Model { entries: vec![entry(1, 1, b"")], ..Model::bootstrapped() },
            stored: LogId::default(),
            snapshots: Vec::new(),
            lost_through: None,
            lacks_store: false,
            replaced: None,
        }
    }

    /// Truncates the last entries, as `wal/repair.rs` does after corruption.
    pub(crate) fn lose_entries(&mut self, count: u64) {
        let last = self.log.last();
        let end = Index(last.index.0.saturating_sub(count).max(1)).max(self.stored.index);
        self.log.entries.retain(|entry| entry.index <= end);
        self.repair(last);
    }

    /// Simulates corruption that brings overwritten entries back.
    pub(crate) fn lose_replacement(&mut self) {
        let last = self.log.last();
        self.log.entries = self.former_log().unwrap().entries.clone();
        self.repair(last);
    }

    /// Repairs a log whose last entry was `last` before the corruption.
    fn repair(&mut self, last: LogId) {
        narrate!("  WAL corruption: the last entry was {last}, and is now {}", self.log.last());
        if self.log.last() != last {
            self.lost_through = self.lost_through.or(Some(last));
            self.log.hard = HardState { term: self.log.hard.term.next(), vote: None };
        }
    }

    /// Returns the log that would remain if corruption destroyed the write that overwrote entries.
    pub(crate) fn former_log(&self) -> Option<&Model> {
        self.replaced.as_ref().filter(|former| {
            let fits = former.base == self.log.base && former.covers(self.stored);
            fits && !former.last().is_as_recent_as(self.log.last())
        })
    }

    pub(crate) fn is_intact(&self) -> bool {
        self.lost_through.is_none() && !self.lacks_store
    }

    pub(crate) fn lose_store(&mut self) {
        narrate!("  the restarting node loses its store");
        (self.stored, self.lacks_store) = (LogId::default(), true);
    }
}

impl Node {
    pub(crate) fn start(config: Config, all: &[NodeId], mut disk: Disk, checker: &Checker) -> Self {
        let Model { hard, base, entries } = disk.log.clone();
        if disk.stored.index < base.index && disk.snapshots.contains(&base) {
            disk.stored = base;
        }
        disk.snapshots.clear();
        let is_lost = disk.stored.index < base.index;
        assert!(disk.lacks_store || !is_lost, "a store at {} and a log behind {base}", disk.stored);
        disk.lacks_store = is_lost;
        let others = all.iter().copied().filter(|node| *node != config.id);
        let membership =
            if is_lost { Configuration::default() } else { checker.voters(disk.stored) };
        let mut state = InitialState::new(membership);
        state.hard_state = hard;
        state.base = base;
        state.entries = entries;
        state.applied = disk.stored;
        state.lost_through = disk.lost_through;
        state.recover_from = is_lost.then(|| others.collect());
        let mut raft = Raft::new(config, state).expect("the disk is consistent");
        raft.set_members(all.iter().copied().collect());
        Self {
            raft,
            written: disk.log.clone(),
            writes: VecDeque::new(),
            work: VecDeque::new(),
            snapshot_tasks: VecDeque::new(),
            queued: disk.stored,
            applied: disk.stored,
            stored: Index(0),
            ticks: Vec::new(),
            unacked_chunks: BTreeMap::new(),
            pending_install: None,
            captures: BTreeMap::new(),
            disk,
        }
    }

    /// Whether Raft has no unfinished work.
    pub(crate) fn is_idle(&self) -> bool {
        self.raft.pending() == quorate_raft::Pending::default()
            && self.raft.node().pending_reads() == 0
            && !self.raft.node().is_transferring()
    }

    /// Persists the oldest writes, with a single receipt.
    pub(crate) fn sync(&mut self, limit: usize) {
        let mut last = None;
        for write in self.writes.drain(..limit.min(self.writes.len())) {
            narrate!("n{} persists {write}", self.raft.node().id());
            if write.entries.first().is_some_and(|it| it.index <= self.disk.log.last().index) {
                self.disk.replaced = Some(self.disk.log.clone());
            }
            self.disk.log.apply(&write);
            last = Some(write.number);
        }
        let Some(number) = last else { return };
        let last = self.disk.log.last();
        self.disk.lost_through.take_if(|lost_through| last.is_as_recent_as(*lost_through));
        self.raft.persisted(number);
    }

    pub(crate) fn apply(&mut self, limit: usize) {
        for work in self.work.drain(..limit.min(self.work.len())) {
            let (Work::Apply(id) | Work::Install(id)) = work;
            narrate!("n{} applies up to {id}", self.raft.node().id());
            if matches!(work, Work::Install(_)) {
                (self.disk.stored, self.pending_install) = (LogId::default(), Some(id));
                self.captures.values_mut().for_each(|state| *state = None);
            }
            self.applied = id;
            self.raft.applied(id.index);
        }
    }

    /// Syncs the backend.
    pub(crate) fn store(&mut self) {
        if self.stored != self.applied.index {
            narrate!("n{} persists its store at {}", self.raft.node().id(), self.applied);
        }
        if let Some(snapshot) = self.pending_install.take() {
            (self.disk.stored, self.disk.lacks_store) = (snapshot, false);
            self.raft.snapshot_installed(snapshot);
        } else if !self.disk.lacks_store {
            self.disk.stored = self.applied;
            self.raft.checkpointed(self.applied.index);
        }
        self.stored = self.disk.stored.index;
    }

    /// Runs the next snapshot task. Each snapshot has `chunks` chunks.
    pub(crate) fn run_snapshot_task(&mut self, chunks: u64, checker: &Checker) {
        if let Some(task) = self.snapshot_tasks.front() {
            narrate!("n{} snapshot: {task}", self.raft.node().id());
        }
        match self.snapshot_tasks.pop_front() {
            Some(SnapshotTask::Read { id: outgoing, offset, .. }) => {
                let state = self.captures.entry(outgoing).or_insert(Some(self.applied));
                let Some(snapshot) = *state else { return };
                let (bytes, last) = (Bytes::from_static(b"s"), offset + 1 == chunks);
                self.raft
                    .chunk_read(outgoing, Chunk { snapshot, offset, bytes, last, total: chunks });
            }
            Some(SnapshotTask::Release { id: outgoing, .. }) => _ = self.captures.remove(&outgoing),
            Some(SnapshotTask::Write { id: incoming, chunk, .. }) if chunk.last => {
                self.disk.snapshots.push(chunk.snapshot);
                self.raft.chunk_written(
                    incoming,
                    ChunkOutcome::Complete(checker.voters(chunk.snapshot)),
                );
            }
            Some(SnapshotTask::Write { id: incoming, chunk, .. }) => {
                self.raft.chunk_written(incoming, ChunkOutcome::Partial(chunk.end()));
            }
            Some(SnapshotTask::Delete(snapshot)) => {
                self.disk.snapshots.retain(|kept| *kept != snapshot);
            }
            Some(SnapshotTask::Install(_)) => unreachable!("the store installs a snapshot"),
            None => {}
        }
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, voters) = (self.raft.node().id(), self.raft.node().membership());
        let View { role, term, commit, base, last, .. } = View::of(self.raft.node());
        write!(f, "n{id} {role} term={term} log={base}..{last} commit={commit} {voters}")?;
        self.disk
            .lost_through
            .map_or(Ok(()), |lost_through| write!(f, " promised={lost_through}"))?;
        if self.disk.lacks_store { f.write_str(" without a store") } else { Ok(()) }
    }
}
