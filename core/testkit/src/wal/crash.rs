//! Repeated crashes and power losses, between and during any file operations.
//!
//! After each restart, the WAL must hold exactly the acknowledged writes, optionally followed by
//! the whole batch that was in progress.

use std::collections::BTreeMap;

use quorate_core::random::Random;
use quorate_core::wal::{FileOp, Found, Layout, Preallocation, Recovered, Wal, Write, recover};

use crate::wal::disk::Disk;
use crate::wal::model::{EntrySizes, Model, creation, layout};

/// How often each scenario occurred.
pub type Counts = BTreeMap<&'static str, u64>;

/// The successive processes of one member.
struct Run {
    random: Random,
    layout: Layout,
    sizes: EntrySizes,
    disk: Disk,
    /// The acknowledged state, or `None` until the WAL has been created.
    acknowledged: Option<Model>,
    /// The state after the plan in progress.
    planned: Option<Model>,
    /// Whether an fsync can fail, which kills the process.
    fsync_can_fail: bool,
    /// The helper's preallocation in progress, and the number of its completed operations.
    preallocation: Option<(Preallocation, usize)>,
    counts: Counts,
}

/// Whether the process survived a list of operations.
#[derive(PartialEq)]
enum Outcome {
    Done,
    Died,
}

impl Run {
    fn new(seed: u64, fsync_can_fail: bool) -> Self {
        let mut random = Random::new(seed);
        let segments = [1024, 4096, 16_384, 65_536];
        let segment_size = segments[usize::try_from(random.below(4)).unwrap()];
        let command = [40, 300, 1400][usize::try_from(random.below(3)).unwrap()];
        let zeros = [0, 700, 5000, 40_000][usize::try_from(random.below(4)).unwrap()];
        Self {
            random,
            layout: layout(segment_size),
            sizes: EntrySizes { command, zeros },
            disk: Disk::default(),
            acknowledged: None,
            planned: None,
            fsync_can_fail,
            preallocation: None,
            counts: Counts::new(),
        }
    }

    fn count(&mut self, event: &'static str) {
        *self.counts.entry(event).or_default() += 1;
    }

    /// Repeatedly starts the process, writes, and crashes.
    fn run_boots(&mut self, boots: u64) {
        for _ in 0..boots {
            let outcome = match self.start() {
                Found::Nothing => self.create(),
                Found::Log(log) => self.resume(log),
            };
            self.abort_preallocation();
            if outcome == Outcome::Done || self.random.below(2) == 0 {
                self.count("power losses");
                self.disk.lose_power(&mut self.random);
            } else {
                self.count("process deaths");
            }
        }
    }

    fn start(&mut self) -> Found {
        narrate!("restart, and recover from {:?}", self.disk.names());
        let found = recover(&self.disk, self.layout).unwrap_or_else(|error| panic!("{error}"));
        if let Found::Log(log) = &found {
            narrate!("  recovered {} log={}..{}", log.hard, log.base, Model::of(log).last());
            let state = Some(Model::of(log));
            if state != self.acknowledged {
                assert!(state == self.planned, "neither what was receipted nor what was planned");
                self.count("plans that came through without a receipt");
            }
            self.planned = state;
            if log.torn > 0 {
                self.count("torn tails");
            }
        } else {
            assert!(self.acknowledged.is_none(), "a log that was receipted is gone");
        }
        found
    }

    fn create(&mut self) -> Outcome {
        self.planned = Some(Model::bootstrapped());
        let ops = creation();
        self.execute(&ops)
    }

    fn resume(&mut self, log: Recovered) -> Outcome {
        if self.repair(&log) == Outcome::Died {
            self.count("deaths during repair");
            return Outcome::Died;
        }
        let (mut wal, mut number) = (log.wal, 0);
        for _ in 0..self.random.below(30) {
            if self.plan(&mut wal, &mut number) == Outcome::Died {
                return Outcome::Died;
            }
        }
        Outcome::Done
    }

    /// Runs the repairs. A disk that has just failed is likely to fail again, so half of the fsyncs
    /// that clear a torn batch fail.
    fn repair(&mut self, log: &Recovered) -> Outcome {
        let sync = log.repairs.iter().position(|op| matches!(op, FileOp::Sync { .. }));
        match sync.filter(|_| self.fsync_can_fail && log.torn > 0 && self.random.below(2) == 0) {
            Some(sync) => {
                self.disk.run_all(&log.repairs[..sync]);
                self.die_inside(&log.repairs[sync]);
                self.count("failed syncs of zeros");
                Outcome::Died
            }
            None => self.execute(&log.repairs),
        }
    }

    fn plan(&mut self, wal: &mut Wal, number: &mut u64) -> Outcome {
        let mut model = self.acknowledged.clone().expect("it was repaired");
        let mut writes = Vec::new();
        for _ in 0..=self.random.below(4) {
            *number += 1;
            let write = model.random_write(*number, self.sizes, &mut self.random);
            narrate!("plan {write}");
            self.note(&model, &write);
            model.apply(&write);
            writes.push(write);
        }
        self.planned = Some(model);
        self.poll_preallocation(wal, &writes);
        let mut ops = Vec::new();
        let unsynced = wal.plan(&writes, &mut ops);
        self.note_ops(&ops);
        let removals = ops.split_off(unsynced.operations());
        if self.execute(&ops) == Outcome::Died {
            return Outcome::Died;
        }
        let receipt = unsynced.synced();
        narrate!("  write {number} is acknowledged");
        expect_eq!(receipt.number(), *number, "the number of the durable write");
        if let Some(task) = wal.preallocate(&receipt) {
            self.preallocation = Some((task, 0));
        }
        if removals.is_empty() {
            return Outcome::Done;
        }
        self.planned.clone_from(&self.acknowledged);
        self.execute(&removals)
    }

    /// Waits for the next segment if necessary, and reports a finished preallocation to the WAL.
    fn poll_preallocation(&mut self, wal: &mut Wal, writes: &[Write]) {
        if wal.must_wait(writes) {
            self.count("plans that waited for the helper");
            while self.preallocate() {}
        }
        if self.preallocation.as_ref().is_some_and(|(task, done)| *done == task.ops.len())
            && let Some((task, _)) = self.preallocation.take()
        {
            self.count("segments made ahead");
            wal.preallocated(&task.done());
        }
    }

    /// Runs the helper's next operation. Returns whether there was one.
    fn preallocate(&mut self) -> bool {
        let Some((task, done)) = &mut self.preallocation else { return false };
        let Some(op) = task.ops.get(*done) else { return false };
        self.disk.run(op);
        *done += 1;
        true
    }

    /// Kills the helper with the process, between or during its operations.
    fn abort_preallocation(&mut self) {
        let Some((task, done)) = self.preallocation.take() else { return };
        if let Some(op) = task.ops.get(done) {
            self.count("deaths while a segment was made ahead");
            self.disk.run_partly(op, &mut self.random);
        }
    }

    fn note(&mut self, model: &Model, write: &Write) {
        if write.entries.first().is_some_and(|first| first.index <= model.last().index) {
            self.count("truncations");
        }
        if let Some(mark) = write.compact_through.filter(|mark| mark.index > model.base.index) {
            let held = model.entries.iter().any(|entry| entry.id() == mark);
            self.count(if held { "discards" } else { "restarts behind a snapshot" });
        }
    }

    fn note_ops(&mut self, ops: &[FileOp]) {
        for op in ops {
            match op {
                FileOp::Create { size: 0, .. } => self.count("outsized segments"),
                FileOp::Create { .. } => self.count("segments"),
                FileOp::Remove { .. } => self.count("segments removed"),
                FileOp::Write { .. } | FileOp::Sync { .. } => (),
                FileOp::Rename { .. } | FileOp::SyncDir => (),
            }
        }
    }

    /// Executes operations, or dies between two of them, or inside one.
    fn execute(&mut self, ops: &[FileOp]) -> Outcome {
        let stop = self.crash_point(ops);
        for (i, op) in (0..).zip(ops) {
            if stop == Some(2 * i) {
                return Outcome::Died;
            }
            if stop == Some(2 * i + 1) {
                self.die_inside(op);
                return Outcome::Died;
            }
            while self.random.below(4) == 0 && self.preallocate() {}
            self.disk.run(op);
        }
        self.acknowledged = self.planned.take();
        Outcome::Done
    }

    /// Picks a crash point, if any: anywhere, or between the start of a write and its fsync.
    fn crash_point(&mut self, ops: &[FileOp]) -> Option<u64> {
        let write = ops.iter().position(|op| matches!(op, FileOp::Write { .. }));
        match self.random.below(16) {
            0 => Some(self.random.below(ops.len() as u64 * 2)),
            1 => write.map(|at| 2 * at as u64 + 1 + self.random.below(3)),
            _ => None,
        }
    }

    fn die_inside(&mut self, op: &FileOp) {
        match op {
            FileOp::Sync { name } if self.fsync_can_fail => {
                self.disk.fail_sync(name);
                self.count("failed syncs");
            }
            FileOp::Create { .. } | FileOp::Write { .. } | FileOp::Sync { .. } => {
                self.disk.run_partly(op, &mut self.random);
            }
            FileOp::Rename { .. } | FileOp::Remove { .. } | FileOp::SyncDir => {
                self.disk.run_partly(op, &mut self.random);
            }
        }
    }
}

/// Runs one member through a series of crashes.
pub fn live(seed: u64, fsync_can_fail: bool) -> Counts {
    let mut run = Run::new(seed, fsync_can_fail);
    run.run_boots(12);
    run.counts
}
