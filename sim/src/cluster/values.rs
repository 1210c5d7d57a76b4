//! Tiny value caches, and the slow steps and loads that they cause.
//!
//! Each process draws its own limits, so replicas apply the same entries in different steps and
//! with different values in memory. Other actors run before and after each load.

use std::sync::Arc;

use quorate_core::router::Route;
use quorate_core::store::{Applier, Recent, Store, Values};

use super::hooks::Hooks;
use super::loader::Purpose;
use super::router::{CallOrigin, PendingCall};
use super::timeline::Phase;
use super::{Cluster, backend_reads, cache, watch_hub};
use crate::base::time::Micros;
use crate::env::archive::{History, ReadError};
use crate::plan::{Actor, Limit};

const UNLIMITED: u64 = u32::MAX as u64;

/// The slow loads that are not queued (`loader.rs`). They finish at later ticks, in any order.
#[derive(Debug, Default)]
pub(crate) struct SlowLoads {
    pub calls: Vec<(CallOrigin, Route)>,
    pub hub: Option<Values>,
}

impl SlowLoads {
    pub(crate) fn len(&self) -> usize {
        self.calls.len() + usize::from(self.hub.is_some())
    }
}

/// Returns a limit of the current process of `member`, if the plan has a value cache.
fn limit(cluster: &Cluster, member: usize, limit: Limit, name: &str, all: &[u64]) -> Option<u64> {
    cluster.plan.settings.value_cache.then(|| match limit {
        Limit::Fixed(value) => value,
        Limit::Random => {
            let rng = cluster.keyed_rng(name).of(member as u64).of(cluster.hosts[member].boots);
            all[rng.below(all.len() as u64) as usize]
        }
    })
}

/// Returns the limits on recent history and on all values.
pub(crate) fn cache(cluster: &Cluster, member: usize) -> Option<(Recent, u64)> {
    let settings = &cluster.plan.settings;
    let bytes = limit(cluster, member, settings.value_cache_bytes, "cache", &[0, 0, 60, 300, 4000]);
    History::recent(settings.recent_changes).zip(bytes)
}

/// Gives a new store its backend and its cache.
pub(crate) fn attach(cluster: &Cluster, member: usize, store: &mut Store) -> Arc<History> {
    if let Some((_, bytes)) = cache(cluster, member) {
        store.limit_cache(bytes);
    }
    History::of(store, cluster.plan.settings.recent_changes)
}

/// Returns the values of a new operation.
pub(crate) fn new(cluster: &Cluster) -> Values {
    if cluster.plan.settings.value_cache { Values::deferred() } else { Values::default() }
}

/// Returns the bytes that a range loads before it responds.
pub(crate) fn eager_bytes(cluster: &Cluster, member: usize) -> Option<u64> {
    let bytes = cluster.plan.settings.eager_response_bytes;
    limit(cluster, member, bytes, "eager bytes", &[0, 100, UNLIMITED, UNLIMITED])
}

/// Returns the values of a new call.
pub(crate) fn of_call(cluster: &Cluster, member: usize) -> Values {
    match eager_bytes(cluster, member) {
        Some(bytes) => Values::deferred().streaming_after(bytes.min(UNLIMITED) as u32),
        None => Values::default(),
    }
}

pub(crate) fn applier(cluster: &Cluster, member: usize) -> Applier {
    let mut applier = Applier::new(new(cluster));
    let keys = cluster.plan.settings.apply_step_keys;
    applier.budget = limit(cluster, member, keys, "apply step", &[1, 2, 5, 1000])
        .map_or(usize::MAX, |keys| keys as usize);
    applier.inline_bytes = inline_bytes(cluster, member);
    applier
}

/// Returns the bytes of cached values that a response or the events of an entry hold.
pub(crate) fn inline_bytes(cluster: &Cluster, member: usize) -> usize {
    let bytes = cluster.plan.settings.inline_value_bytes;
    limit(cluster, member, bytes, "event bytes", &[1, 150, UNLIMITED])
        .map_or(usize::MAX, |bytes| bytes as usize)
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

/// Finishes some of the slow loads.
pub(crate) fn tick(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    if cluster.hosts[member].as_running().is_none_or(|running| running.loads.len() == 0) {
        return;
    }
    let mut rng = cluster.keyed_rng("load ends").of(member as u64).of(cluster.now);
    let has_faults = cluster.timeline.phase == Phase::Safety;
    let mut finishes = || {
        rng = rng.named("next");
        !has_faults || rng.below(4) == 0
    };
    // Where loads have threads, that of the hub stalls with it.
    let hub_runs =
        cluster.plan.settings.load_threads == 0 || !cluster.hosts[member].is_stalled(Actor::Hub);
    let Some(running) = cluster.hosts[member].running() else { return };
    let calls: Vec<_> = running.loads.calls.extract_if(.., |_| finishes()).collect();
    let hub = running.loads.hub.take_if(|_| hub_runs && finishes());
    let mut result = Ok(());
    for (origin, route) in calls {
        result = result.and(load_for_call(cluster, hooks, member, origin, route));
    }
    if let Some(values) = hub {
        result = result.and(watch_hub::load(cluster, member, values));
        cluster.wake(member, Actor::Hub);
    }
    cluster.wake(member, Actor::Router);
    if let Err(error) = result {
        backend_reads::exit(cluster, hooks, member, error);
    }
}

/// Loads and caches the values of a call, and returns the call to the router's queue.
pub(crate) fn load_for_call(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    origin: CallOrigin,
    mut route: Route,
) -> Result<(), ReadError> {
    let result = backend_reads::load(cluster, member, Purpose(origin), route.values());
    cache::admit(cluster, hooks, member, route.values());
    if let Some(running) = cluster.hosts[member].running() {
        running.calls.push_back(PendingCall::Admitted(origin, route));
    }
    result
}
