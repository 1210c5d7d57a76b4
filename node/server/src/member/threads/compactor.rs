//! Finishes a compaction on the apply thread: hashes the keyspace, then removes compacted history.
//!
//! Both run in bounded steps, with pauses in which readers and new entries can lock the store.

use std::time::{Duration, Instant};

use quorate_core::store::{Image, Left, Store};

use crate::member::{Member, etcd_log};

/// The number of changes visited per step of removing compacted history.
const SWEEP_BUDGET: usize = 1000;
/// The pause between removal steps.
const SWEEP_PAUSE: Duration = Duration::from_millis(10);
/// The pause between steps of the hash that precedes removal. It visits every key but writes
/// nothing.
const HASH_PAUSE: Duration = Duration::from_millis(1);
/// The pause while readers pin all history that remains to be removed.
const PINNED_PAUSE: Duration = Duration::from_millis(100);

/// The progress and schedule of a compaction.
pub struct Compactor {
    /// When the next step of removal is due.
    sweep_due: Option<Instant>,
    /// When the current removal started.
    sweeping: Option<Instant>,
    /// The origin of the times that [`store::Held`] gets.
    ///
    /// [`store::Held`]: quorate_core::store::Held
    started: Instant,
}

/// The outcome of one step.
#[derive(Clone, Copy)]
pub enum Step {
    /// Part of the keyspace was hashed.
    Hashed,
    /// The store has removed its history up to revision `removed`.
    Swept { removed: Option<i64>, left: Left },
}

impl Compactor {
    /// The first step is due immediately, because a restart may have interrupted a compaction.
    pub fn new() -> Self {
        let started = Instant::now();
        Self { sweep_due: Some(started), sweeping: None, started }
    }

    pub fn due(&self) -> Option<Instant> {
        self.sweep_due
    }

    pub fn schedule(&mut self, due: Option<Instant>) {
        self.sweep_due = due;
    }

    /// Starts if the store has compacted history and no step is scheduled.
    pub fn start_if_needed(&mut self, store: &mut Store) {
        if self.sweep_due.is_none() && store.has_pending_compaction() {
            self.sweep_due = Some(Instant::now());
            self.sweeping = self.sweep_due;
            // A small keyspace is hashed before the client gets its response.
            store.hash_compaction(SWEEP_BUDGET);
        }
    }

    /// Runs one step, and adds its backend deletions to `image`.
    pub fn step(&mut self, member: &Member, image: &mut Image) -> Step {
        let mut store = member.store_mut();
        if store.hash_compaction(SWEEP_BUDGET) {
            return Step::Hashed;
        }
        let begin = Instant::now();
        let swept = store.sweep(SWEEP_BUDGET);
        let removed = store.removed();
        member.space.refresh(&store);
        drop(store);
        let (is_blocked, now) = (swept.left == Left::Pinned, self.started.elapsed());
        member.update_held(|held| held.note_blocked(is_blocked, now));
        let is_done = matches!(swept.left, Left::Nothing);
        let compaction = self.sweeping.take_if(|_| is_done);
        member.metrics.keys.count_sweep(swept.rows.len(), begin.elapsed(), compaction);
        if let Some(revision) = removed.filter(|_| is_done) {
            etcd_log::compaction_finished(revision, compaction);
        }
        image.push(swept.rows);
        Step::Swept { removed, left: swept.left }
    }
}

impl Step {
    /// Returns the delay before the next step, or `None` if the compaction is complete.
    pub fn pause(self) -> Option<Duration> {
        match self {
            Self::Hashed => Some(HASH_PAUSE),
            Self::Swept { left: Left::More, .. } => Some(SWEEP_PAUSE),
            Self::Swept { left: Left::Pinned, .. } => Some(PINNED_PAUSE),
            Self::Swept { left: Left::Nothing, .. } => None,
        }
    }
}
