//! Tiny value caches, and the slow steps and loads that they cause.
//!
//! Each process draws its own limits, so replicas apply the same entries in different steps and
//! with different values in memory. Other actors run before and after each load.

use std::sync::Arc;

use quorate_core::store::{Applier, Recent, Store, Values};

use super::hooks::Hooks;
use super::timeline::Phase;
use super::{Cluster, backend_reads, watch_hub};
use crate::base::time::Micros;
use crate::env::archive::History;
use crate::plan::{Actor, Limit};

const UNLIMITED: u64 = u32::MAX as u64;

/// Returns a limit of the current process of `member`.
fn limit(cluster: &Cluster, member: usize, limit: Limit, name: &str, all: &[u64]) -> u64 {
    match limit {
        Limit::Fixed(value) => value,
        Limit::Random => {
            let rng = cluster.keyed_rng(name).of(member as u64).of(cluster.hosts[member].boots);
            all[rng.below(all.len() as u64) as usize]
        }
    }
}

/// Returns the limits on recent history and on all values.
pub(crate) fn cache(cluster: &Cluster, member: usize) -> (Recent, u64) {
    let settings = &cluster.plan.settings;
    let bytes = limit(cluster, member, settings.value_cache_bytes, "cache", &[0, 0, 60, 300, 4000]);
    (History::recent(settings.recent_changes), bytes)
}

/// Gives a new store its backend and its cache.
pub(crate) fn attach(cluster: &Cluster, member: usize, store: &mut Store) -> Arc<History> {
    let (recent, bytes) = cache(cluster, member);
    store.limit_cache(bytes);
    History::of(store, recent.changes)
}

/// Returns the bytes that a range loads before it responds.
pub(crate) fn eager_bytes(cluster: &Cluster, member: usize) -> u64 {
    let bytes = cluster.plan.settings.eager_response_bytes;
    limit(cluster, member, bytes, "eager bytes", &[0, 100, UNLIMITED, UNLIMITED])
}

/// Returns the values of a new call.
pub(crate) fn of_call(cluster: &Cluster, member: usize) -> Values {
    Values::deferred().streaming_after(eager_bytes(cluster, member).min(UNLIMITED) as u32)
}

pub(crate) fn applier(cluster: &Cluster, member: usize) -> Applier {
    let mut applier = Applier::new(Values::deferred());
    let keys = cluster.plan.settings.apply_step_keys;
    applier.budget = limit(cluster, member, keys, "apply step", &[1, 2, 5, 1000]) as usize;
    applier.inline_bytes = inline_bytes(cluster, member);
    applier
}

/// Returns the bytes of cached values that a response or the events of an entry hold.
pub(crate) fn inline_bytes(cluster: &Cluster, member: usize) -> usize {
    let bytes = cluster.plan.settings.inline_value_bytes;
    limit(cluster, member, bytes, "event bytes", &[1, 150, UNLIMITED]) as usize
}

/// Whether a step or load that starts now is slow. Slowness is a fault, and ends with the others.
pub(crate) fn is_slow(cluster: &Cluster, member: usize) -> bool {
    cluster.timeline.phase == Phase::Safety
        && cluster.plan.settings.slow_loads
        && cluster.keyed_rng("slow load").of(member as u64).of(cluster.now).below(8) == 0
}

/// Returns the time until the next step of an unfinished entry.
pub(crate) fn step_pause(cluster: &Cluster, member: usize) -> Micros {
    let span = || 100 << cluster.keyed_rng("step pause").of(cluster.now).below(9);
    let delay = match cluster.plan.settings.apply_step_delay {
        0 => 1,
        max => within_faults(cluster, cluster.keyed_rng("step delay").of(cluster.now).below(max)),
    };
    if is_slow(cluster, member) { span().max(delay) } else { delay }
}

/// Whether the leader has truncated entries that a member lacks.
pub(crate) fn needs_snapshot(cluster: &Cluster, member: usize) -> bool {
    let leader = cluster.leader().and_then(|leader| cluster.hosts[leader].view());
    let views = cluster.hosts[member].view().zip(leader);
    views.is_some_and(|(own, leader)| own.last.index < leader.base.index)
}

/// Shortens a delay so that it ends with the faults.
pub(crate) fn within_faults(cluster: &Cluster, delay: Micros) -> Micros {
    delay.min(cluster.plan.settings.duration.saturating_sub(cluster.now)).max(1)
}

/// Finishes the slow load of the watch hub, at some tick. The load stalls with the hub's thread.
pub(crate) fn tick(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let rng = cluster.keyed_rng("load ends").of(member as u64).of(cluster.now);
    let is_delayed = cluster.timeline.phase == Phase::Safety && rng.below(4) > 0;
    if is_delayed || cluster.hosts[member].is_stalled(Actor::Hub) {
        return;
    }
    let Some(running) = cluster.hosts[member].running() else { return };
    let Some(values) = running.hub_load.take() else { return };
    match watch_hub::load(cluster, member, values) {
        Ok(()) => cluster.wake(member, Actor::Hub),
        Err(error) => backend_reads::exit(cluster, hooks, member, error),
    }
}
