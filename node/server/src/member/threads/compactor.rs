//! Finishes a compaction on the apply thread: hashes the keyspace, then removes compacted history.
//!
//! Both run in bounded steps, with pauses in which readers and new entries can lock the store.
//! The steps continue until the records that are retained for slow readers have been released.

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
/// The pause while readers pin all history that remains to be removed or released.
const PINNED_PAUSE: Duration = Duration::from_millis(100);

/// The progress and schedule of a compaction.
pub(crate) struct Compactor {
    /// When the next step of removal is due.
    sweep_due: Option<Instant>,
    /// When the current removal started.
    sweeping: Option<Instant>,
    /// Whether the last step left no compacted history to remove.
    is_finished: bool,
    /// The delay before retained records may be released, if there are any.
    release_pause: Option<Duration>,
    /// The origin of the times that [`store::Held`] gets.
    ///
    /// [`store::Held`]: quorate_core::store::Held
    started: Instant,
}

/// The outcome of one step.
#[derive(Clone, Copy)]
pub(crate) enum Step {
    /// Part of the keyspace was hashed.
    Hashed,
    /// The store has removed its history up to revision `removed`.
    Swept { removed: Option<i64>, left: Left },
    /// Only retained records were left.
    Released,
}

impl Compactor {
    /// The first step is due immediately, because a restart may have interrupted a compaction.
    pub(crate) fn new() -> Self {
        let started = Instant::now();
        Self {
            sweep_due: Some(started),
            sweeping: None,
            is_finished: false,
            release_pause: None,
            started,
        }
    }

    pub(crate) fn due(&self) -> Option<Instant> {
        self.sweep_due
    }

    pub(crate) fn schedule(&mut self, due: Option<Instant>) {
        self.sweep_due = due;
    }

    /// Starts over with a store from a snapshot, which may be in the middle of a compaction.
    pub(crate) fn restart(&mut self) {
        (self.sweep_due, self.is_finished) = (Some(Instant::now()), false);
    }

    /// Starts if the store has compacted history and no removal is running.
    pub(crate) fn start_if_needed(&mut self, store: &mut Store) {
        if self.is_finished && store.has_pending_compaction() {
            self.is_finished = false;
            self.sweep_due = Some(Instant::now());
            self.sweeping = self.sweep_due;
            // A small keyspace is hashed before the client gets its response.
            store.hash_compaction(SWEEP_BUDGET);
        }
    }

    /// Runs one step, and adds its backend deletions to `image`.
    pub(crate) fn step(&mut self, member: &Member, image: &mut Image) -> Step {
        let usable = member.space.usable_for_data();
        let mut store = member.store_mut();
        if store.hash_compaction(SWEEP_BUDGET) {
            return Step::Hashed;
        }
        let begin = Instant::now();
        let (swept, spill) = store.remove_or_retain_compacted(SWEEP_BUDGET, usable);
        let (removed, is_retaining) = (store.removed(), store.retained_bytes() > 0);
        member.space.refresh(&store);
        drop(store);
        self.release_pause =
            is_retaining.then_some(if spill.has_more { SWEEP_PAUSE } else { PINNED_PAUSE });
        spill.run();
        let (is_blocked, now) = (swept.left == Left::Pinned, self.started.elapsed());
        member.update_held(|held| {
            held.note_blocked(is_blocked, now);
            held.note_retaining(is_retaining);
        });
        let is_done = matches!(swept.left, Left::Nothing);
        if std::mem::replace(&mut self.is_finished, is_done) {
            assert!(swept.rows.is_empty(), "a removal runs that has not started");
            return Step::Released;
        }
        let compaction = self.sweeping.take_if(|_| is_done);
        member.metrics.keys.count_sweep(swept.rows.len(), begin.elapsed(), compaction);
        if let Some(revision) = removed.filter(|_| is_done) {
            etcd_log::compaction_finished(revision, compaction);
        }
        image.push(swept.rows);
        Step::Swept { removed, left: swept.left }
    }

    /// Returns the delay after `step`, or `None` if no work is left.
    pub(crate) fn pause(&self, step: Step) -> Option<Duration> {
        match step {
            Step::Hashed => Some(HASH_PAUSE),
            Step::Swept { left: Left::More, .. } => Some(SWEEP_PAUSE),
            Step::Swept { left: Left::Pinned, .. } => self.release_pause.or(Some(PINNED_PAUSE)),
            Step::Swept { left: Left::Nothing, .. } | Step::Released => self.release_pause,
        }
    }
}
