//! The sweeper: removes compacted history and evicts old values from memory, in small steps.
//!
//! A crash can come between any two steps. A read in progress pins the history that it needs.

use std::time::Duration;

use quorate_core::store::{Left, Store};

use super::events;
use super::hooks::Hooks;
use super::timeline::Phase;
use super::{Cluster, cache, disk_space, router};
use crate::base::counters::Counter;
use crate::plan::{Actor, Moment};

/// Whether compacted records remain, in the keyspace or retained for readers.
pub(crate) fn has_compacted_history(store: &Store) -> bool {
    store.has_pending_compaction() || store.retained_bytes() > 0
}

/// Wakes the sweeper if there is anything to remove or evict.
pub(crate) fn wake_sweeper(cluster: &mut Cluster, member: usize) {
    let pause = cluster.plan.settings.compaction_sleep_interval;
    let has_work = |store: &Store| has_compacted_history(store) || store.has_to_archive();
    if cluster.hosts[member].store().is_some_and(has_work) {
        cluster.wake_after(member, Actor::Sweeper, pause.max(1));
    }
}

/// Hashes a part of the keyspace, if a compaction waits for that. Returns whether it did.
pub(crate) fn hash_step(cluster: &mut Cluster, member: usize) -> bool {
    let (settings, running) = (&cluster.plan.settings, cluster.hosts[member].running());
    let budget = (settings.compaction_batch_limit as usize).max(1);
    let running = running.filter(|it| it.store.has_pending_compaction());
    running.is_some_and(|running| running.store.hash_compaction(budget))
}

pub(crate) fn run(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let budget = (cluster.plan.settings.compaction_batch_limit as usize).max(1);
    let Some(running) = cluster.hosts[member].running() else { return };
    if running.store.has_to_archive() {
        let visited = cache::evict(cluster, hooks, member, budget);
        cluster.out.add(Counter::ChangesArchived, visited as u64);
        extend_deadline(cluster, visited);
        wake_sweeper(cluster, member);
    }
    let Some(running) = cluster.hosts[member].running() else { return };
    cluster.out.add(Counter::HistoryReads, running.history.take_reads());
    if !has_compacted_history(&running.store) {
        return;
    }
    if hash_step(cluster, member) {
        extend_deadline(cluster, budget);
        return wake_sweeper(cluster, member);
    }
    let [data, _] = disk_space::file_systems(cluster, member);
    let usable = data.measured.usable();
    let Some(running) = cluster.hosts[member].running() else { return };
    let before = running.store.retained_bytes();
    let (swept, spill) = running.store.remove_or_retain_compacted(budget, usable);
    spill.run();
    let retained = running.store.retained_bytes();
    running.held.note_retaining(retained > 0);
    let removed = swept.rows.len();
    let compacted = running.store.compact_revision();
    cluster.out.trace.add(cluster.now, &[member as u64, removed as u64], || {
        events::store::removal(member, &swept.rows, compacted)
    });
    running.image.push(swept.rows);
    running.held.note_blocked(swept.left == Left::Pinned, Duration::from_micros(cluster.now));
    let unblocked = running.held.release();
    let added = retained.saturating_sub(before);
    cluster.out.add(Counter::BytesRetained, added);
    cluster.report(hooks.checker.on_sweep(cluster, member, swept.left, added));
    router::deliver_responses(cluster, hooks, member, unblocked);
    cluster.out.count(Counter::SweepSteps);
    cluster.out.add(Counter::RowsRemoved, removed as u64);
    extend_deadline(cluster, removed + usize::from(retained < before));
    match swept.left {
        Left::Nothing if retained == 0 => {}
        Left::Nothing | Left::More => wake_sweeper(cluster, member),
        Left::Pinned => {
            cluster.out.count(Counter::SweepsPinned);
            wake_sweeper(cluster, member);
        }
    }
    cluster.wake_after(member, Actor::Storage, cluster.plan.settings.backend_batch_interval);
    hooks.moment(cluster, member, Moment::Sweeps);
}

/// Extends the settling deadline by the pause after a step that made progress. With the tiny steps
/// of some plans, a long history takes half a minute to remove.
fn extend_deadline(cluster: &mut Cluster, done: usize) {
    if let Phase::Settling(deadline) = &mut cluster.timeline.phase
        && done > 0
    {
        *deadline += cluster.plan.settings.compaction_sleep_interval;
    }
}
