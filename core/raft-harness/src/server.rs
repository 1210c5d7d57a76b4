//! A node's process: a driver whose disk and state machine work asynchronously.

use std::collections::VecDeque;
use std::fmt;

use quorate_raft::{
    Applier, Entry, MemoryStorage, NodeId, Output, Raft, SnapshotTask, Ticks, Write,
};

use crate::Testable;
use crate::faults::{PARTS, Part};
use crate::machine::{Checked, Model};
use crate::world::World;

pub(crate) struct Server<'a, S: Testable> {
    id: NodeId,
    pub raft: Raft,
    pub applier: Applier<Checked<'a, S>>,
    unsynced: VecDeque<Write>,
    jobs: VecDeque<Job>,
    largest_snapshot: usize,
    /// What a lying disk reverts to.
    disk_at_start: Option<MemoryStorage>,
}

enum Job {
    Apply(Entry),
    Snapshot(SnapshotTask),
}

impl<'a, S: Testable> Server<'a, S> {
    pub(crate) fn start(id: NodeId, model: &'a Model<'a, S>, world: &mut World) -> Self {
        let (mut config, seed) = (world.config, world.random.below(u64::MAX));
        (config.id, config.seed, config.incarnation) = (id, seed, seed);
        let disk = &world.disks[&id];
        let raft = Raft::new(config, disk.initial_state())
            .unwrap_or_else(|error| panic!("node {id} cannot start: {error}"));
        let applier = Applier::new(model.replica(), disk);
        let disk_at_start = world.has_lying_disks.then(|| disk.clone());
        narrate!(world, "node {id} starts with its state machine at {}", applier.last_applied());
        Self {
            id,
            raft,
            applier,
            unsynced: VecDeque::new(),
            jobs: VecDeque::new(),
            largest_snapshot: 0,
            disk_at_start,
        }
    }

    /// Loses power. Some of the unconfirmed writes reach the disk, the last perhaps only in part.
    pub(crate) fn crash(mut self, world: &mut World) {
        let kept = world.up_to(self.unsynced.len());
        self.unsynced.drain(..kept).for_each(|write| world.disk(self.id).persist(&write));
        narrate!(world, "node {} crashes and loses {} writes", self.id, self.unsynced.len());
        world.report.crashes += 1;
        world.report.lost_writes += self.unsynced.len() as u64;
        if let Some(mut torn) = self.unsynced.pop_front_if(|write| !write.entries.is_empty())
            && world.one_in(2)
        {
            torn.entries.truncate(world.up_to(torn.entries.len() - 1));
            world.disk(self.id).persist(&torn);
        }
        world.disks.extend(self.disk_at_start.map(|disk| (self.id, disk)));
    }

    /// Runs each part that is not stalled, for one tick.
    pub(crate) fn tick(&mut self, world: &mut World) {
        for part in PARTS {
            if !world.stalls.has(self.id.0 as usize - 1, part) {
                self.run(part, world);
            }
            if part == Part::Snapshots || world.one_in(3) {
                self.flush(world);
            }
        }
    }

    fn run(&mut self, part: Part, world: &mut World) {
        match part {
            Part::Clock => self.raft.tick(Ticks(1)),
            Part::Log => {
                while let Some(write) = self.unsynced.pop_front_if(|_| !world.fails_one_in(4)) {
                    narrate!(world, "node {} persists {write:?}", self.id);
                    world.disk(self.id).persist(&write);
                    self.raft.persisted(write.number);
                }
            }
            Part::Storage if world.one_in(25) => {
                narrate!(world, "node {} saves snapshot {}", self.id, self.applier.last_applied());
                world.disk(self.id).save_snapshot(self.applier.snapshot());
                self.raft.checkpointed(self.applier.last_applied().index);
            }
            Part::Storage => {}
            Part::Store | Part::Snapshots => {
                let is_ours = |job: &Job| matches!(job, Job::Apply(_)) == (part == Part::Store);
                while let Some(job) =
                    self.jobs.pop_front_if(|job| is_ours(job) && !world.fails_one_in(8))
                {
                    match job {
                        Job::Apply(entry) => self.apply(&entry, world),
                        Job::Snapshot(task) => self.transfer(task, world),
                    }
                }
            }
        }
    }

    fn apply(&mut self, entry: &Entry, world: &World) {
        narrate!(world, "node {} applies {} {:?}", self.id, entry.id, entry.payload);
        world.checker.check_applied(self.applier.last_applied(), entry);
        self.applier.apply(&mut self.raft, entry);
    }

    fn transfer(&mut self, task: SnapshotTask, world: &mut World) {
        narrate!(world, "node {} performs {task:?}", self.id);
        if let SnapshotTask::Read { offset: 0, .. } = task {
            // A snapshot of any size takes a few chunks.
            let size = self.applier.snapshot().data.len().max(self.largest_snapshot);
            self.largest_snapshot = size;
            self.applier.set_chunk_bytes((size + 128) / (1 + world.up_to(3)));
        }
        world.report.installed_snapshots += u64::from(matches!(task, SnapshotTask::Install(_)));
        let result = self.applier.perform(&mut self.raft, task, |snapshot| {
            world.checker.check_snapshot(&snapshot);
            if world.fails_one_in(10) {
                return Err("the disk is full");
            }
            world.disk(self.id).stage_snapshot(snapshot);
            Ok(())
        });
        if let Err(error) = result {
            narrate!(world, "node {} rejects the snapshot: {error}", self.id);
        }
    }

    pub(crate) fn flush(&mut self, world: &mut World) {
        world.checker.check_leader(self.raft.node()); // It may step down during the flush.
        for output in self.raft.flush() {
            match output {
                Output::Persist(write) => {
                    world.checker.check_write(self.raft.node(), &write);
                    self.unsynced.push_back(write);
                }
                Output::Send(envelope) => {
                    world.checker.check_message(&envelope, &world.disks[&self.id]);
                    world.wire.queue.push_back(envelope);
                }
                Output::Apply(entries) => self.jobs.extend(entries.into_iter().map(Job::Apply)),
                Output::Snapshot(task) => self.jobs.push_back(Job::Snapshot(task)),
            }
        }
        world.checker.check_commit(self.raft.node(), &world.disks);
        world.checker.check_membership(self.raft.node());
        for (read, index) in self.raft.confirmed_reads() {
            narrate!(world, "node {} may serve read {} at {index}", self.id, read.sequence);
            world.checker.check_read(read, index);
        }
    }
}

impl<S: Testable> fmt::Display for Server<'_, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (node, log) = (self.raft.node(), self.raft.node().log());
        write!(f, "node {}: {} in term {}, ", self.id, node.role(), node.current_term())?;
        write!(f, "last {}, committed {}, ", log.last(), log.commit_index())?;
        write!(f, "applied {}, {:?}", node.last_applied(), node.membership())
    }
}
