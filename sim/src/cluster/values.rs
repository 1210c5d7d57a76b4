//! Tiny value caches, and the slow or failing backend reads that they cause.
//!
//! Each process draws its own limits, so replicas apply the same entries in different steps and
//! with different values in memory. Other actors run before and after each load.

use std::sync::Arc;

use quorate_core::router::{Response, Route};
use quorate_core::store::{Applier, InParts, Recent, Store, Values};

use super::hooks::Hooks;
use super::router::{CallOrigin, PendingCall};
use super::timeline::Phase;
use super::{Cluster, Name, process};
use crate::base::time::Micros;
use crate::env::archive::History;
use crate::plan::types::{Actor, Limit};

const UNLIMITED: u64 = u32::MAX as u64;

/// The slow loads of one process. They finish at later ticks, in any order.
#[derive(Debug, Default)]
pub struct SlowLoads {
    pub calls: Vec<(CallOrigin, Route)>,
    pub hub: Option<Values>,
}

/// Returns a limit of the current process of `member`, if the plan has a value cache.
fn limit(cluster: &Cluster, member: usize, limit: Limit, name: &str, all: &[u64]) -> Option<u64> {
    cluster.plan.settings.value_cache.then(|| match limit {
        Limit::Fixed(value) => value,
        Limit::Random => {
            let fate = cluster.fate(name).of(member as u64).of(cluster.hosts[member].boots);
            all[fate.below(all.len() as u64) as usize]
        }
    })
}

/// Returns the limits on recent history and on all values.
pub fn cache(cluster: &Cluster, member: usize) -> Option<(Recent, u64)> {
    let settings = &cluster.plan.settings;
    let bytes = limit(cluster, member, settings.value_cache_bytes, "cache", &[0, 0, 60, 300, 4000]);
    History::recent(settings.recent_changes).zip(bytes)
}

/// Gives a new store its backend and its cache.
pub fn attach(cluster: &Cluster, member: usize, store: &mut Store) -> Arc<History> {
    if let Some((_, bytes)) = cache(cluster, member) {
        store.limit_cache(bytes);
    }
    History::of(store, cluster.plan.settings.recent_changes)
}

/// Returns the values of a new operation.
pub fn new(cluster: &Cluster) -> Values {
    if cluster.plan.settings.value_cache { Values::deferred() } else { Values::default() }
}

/// Returns the values of a new call.
pub fn of_call(cluster: &Cluster, member: usize) -> Values {
    let bytes = cluster.plan.settings.eager_response_bytes;
    match limit(cluster, member, bytes, "eager bytes", &[0, 100, UNLIMITED, UNLIMITED]) {
        Some(bytes) => Values::deferred().streaming_after(bytes as u32),
        None => Values::default(),
    }
}

pub fn applier(cluster: &Cluster, member: usize) -> Applier {
    let mut applier = Applier::new(new(cluster));
    let keys = cluster.plan.settings.apply_step_keys;
    applier.budget = limit(cluster, member, keys, "apply step", &[1, 2, 5, 1000])
        .map_or(usize::MAX, |keys| keys as usize);
    applier
}

/// Returns the bytes that an entry loads for watchers.
pub fn event_bytes(cluster: &Cluster, member: usize) -> usize {
    let bytes = cluster.plan.settings.event_load_bytes;
    limit(cluster, member, bytes, "event bytes", &[1, UNLIMITED]).unwrap_or(UNLIMITED) as usize
}

/// Whether a step or load that starts now is slow. Slowness is a fault, and ends with the others.
pub fn is_slow(cluster: &Cluster, member: usize) -> bool {
    cluster.timeline.phase == Phase::Safety
        && cluster.plan.settings.slow_loads
        && cluster.fate("slow load").of(member as u64).of(cluster.now).below(8) == 0
}

/// Returns the time until the next step of an unfinished entry.
pub fn step_pause(cluster: &Cluster, member: usize) -> Micros {
    let span = || 100 << cluster.fate("step pause").of(cluster.now).below(9);
    if is_slow(cluster, member) { span() } else { 1 }
}

/// Stops the process if its disk is failing. Returns whether it did.
pub fn read_fails(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) -> bool {
    let fails = !cluster.hosts[member].failing.is_empty();
    if fails {
        cluster.log(format_args!("{} exits: input/output error in a backend read", Name(member)));
        process::crash(cluster, hooks, member, false);
    }
    fails
}

/// Finishes some of the slow loads.
pub fn tick(cluster: &mut Cluster, member: usize) {
    let is_idle = |loads: &SlowLoads| loads.calls.is_empty() && loads.hub.is_none();
    if cluster.hosts[member].as_running().is_none_or(|running| is_idle(&running.loads)) {
        return;
    }
    let mut fate = cluster.fate("load ends").of(member as u64).of(cluster.now);
    let has_faults = cluster.timeline.phase == Phase::Safety;
    let mut finishes = || {
        fate = fate.named("next");
        !has_faults || fate.below(4) == 0
    };
    let Some(running) = cluster.hosts[member].running() else { return };
    for (origin, mut route) in running.loads.calls.extract_if(.., |_| finishes()) {
        load_for_call(&mut running.store, &mut route);
        running.calls.push_back(PendingCall::Admitted(origin, route));
    }
    if let Some(values) = running.loads.hub.take_if(|_| finishes()) {
        running.hub.load(values);
        cluster.wake(member, Actor::Hub);
    }
    cluster.wake(member, Actor::Router);
}

pub fn load_for_call(store: &mut Store, route: &mut Route) {
    route.values().load();
    store.cache(route.values());
}

/// Loads the values that a range has left in the store, as the server does while it sends them.
pub fn fill(store: &Store, response: &mut Response) {
    fn all(store: &Store, found: &mut impl InParts) {
        let mut values = Values::deferred();
        while found.fill(store, 100, &mut values).expect("the read is pinned") {
            values.load();
        }
    }
    if let Response::Range(found) = response {
        all(store, found);
    } else if let Response::Txn(found) = response {
        all(store, found);
    }
}
