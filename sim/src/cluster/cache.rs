//! Runs evictions and admissions, and shows the trace and the invariants which values moved.

use std::fmt;

use quorate_core::store::{Revision, Store, Values};
use quorate_timeline::{Category, Lane};

use super::Cluster;
use super::hooks::Hooks;
use crate::base::counters::Counter;

/// The maximum number of records that a trace line lists.
const MAX_LISTED: usize = 8;

/// The effect of an eviction step or an admission.
#[derive(Debug, Default)]
pub(crate) struct CacheChange {
    pub bytes_before: u64,
    /// Whether an admission reported a full cache.
    pub was_full: bool,
    pub evicted: Vec<Revision>,
    pub admitted: Vec<Revision>,
}

/// Displays records as `k01 (revision 5), k02 (revision 7) and 3 more`.
pub(crate) struct Records<'a>(pub &'a Store, pub &'a [Revision]);

impl fmt::Display for Records<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(store, all) = self;
        for (index, at) in all.iter().take(MAX_LISTED).enumerate() {
            let key = store.key_at(*at).unwrap_or(b"a compacted key").escape_ascii();
            write!(f, "{}{key} (revision {})", if index > 0 { ", " } else { "" }, at.main)?;
        }
        match all.len().saturating_sub(MAX_LISTED) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

/// Runs one eviction step. Returns the part of `budget` that it used.
pub(crate) fn evict(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    budget: usize,
) -> usize {
    let mut used = 0;
    change(cluster, hooks, member, |store| {
        used = store.archive(budget);
        false
    });
    used
}

/// Offers loaded values to the cache. Returns whether it was full.
pub(crate) fn admit(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    values: &Values,
) -> bool {
    change(cluster, hooks, member, |store| store.cache(values))
}

/// Runs a `step` that returns whether it found the cache full.
fn change(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    step: impl FnOnce(&mut Store) -> bool,
) -> bool {
    let Some(running) = cluster.hosts[member].running() else { return false };
    let store = &mut running.store;
    let (before, bytes_before) = (in_memory(store), store.cached_bytes());
    let was_full = step(store);
    let after = in_memory(store);
    let (evicted, admitted) = (difference(&before, &after), difference(&after, &before));
    for (verb, records) in [("caches", &admitted), ("evicts", &evicted)] {
        if !records.is_empty() {
            let text = format_args!("{verb} {}", Records(store, records));
            cluster.out.trace.log(cluster.now, Lane::Member(member), Category::Store, text);
        }
    }
    cluster.out.add(Counter::ValuesEvicted, evicted.len() as u64);
    let change = CacheChange { bytes_before, was_full, evicted, admitted };
    cluster.report(hooks.checker.on_cache_change(cluster, member, &change));
    was_full
}

fn in_memory(store: &Store) -> Vec<Revision> {
    let mut revisions = Vec::new();
    // `collect` would step through the nested iterators one item at a time, which is slower.
    store.records_in_memory().for_each(|(at, _)| revisions.push(at));
    revisions
}

/// Returns the revisions that only `all` has. Both lists are sorted.
fn difference(all: &[Revision], others: &[Revision]) -> Vec<Revision> {
    let mut others = others.iter().peekable();
    let is_missing = |at: &&Revision| {
        while others.next_if(|other| other < at).is_some() {}
        others.peek() != Some(at)
    };
    all.iter().filter(is_missing).copied().collect()
}
