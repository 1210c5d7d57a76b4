//! The cache evicts only what the backend has, knows its size, and shrinks to its capacity. A
//! response loads its values as the client reads them.

use quorate_core::api::Failure;
use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_core::router::Request;
use quorate_core::store::{Archive, Kind};

use crate::base::violation::{Invariant, Violation};
use crate::cluster::cache::{CacheChange, Records};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::slow_readers::SlowRead;
use crate::cluster::{Cluster, Name, values};

/// A load of more records is a scan, which must not displace other values.
const MAX_POINT_READ: usize = 16;
/// The bytes that encode a key's tag and length, at most.
const KEY_OVERHEAD: u64 = 3;
/// The smallest key-value in a response.
const MIN_KV_BYTES: usize = 10;
/// An admission has the budget to visit every record of a store up to this size.
const SMALL_STORE: u64 = 12_000;

/// Compares each cache with the records that are really in memory.
pub(crate) struct ValueCache;

impl Checker for ValueCache {
    fn on_cache_change(&mut self, cluster: &Cluster, member: usize, change: &CacheChange) -> Check {
        check(cluster, member, change)
    }

    fn on_slow_read(
        &mut self,
        cluster: &Cluster,
        member: usize,
        read: &SlowRead,
        _: &Result<(), Failure>,
    ) -> Check {
        let SlowRead { number, preloaded, largest_load: (loaded, piece), .. } = *read;
        let eager = values::eager_bytes(cluster, member);
        let max = (piece / MIN_KV_BYTES).max(1);
        let what = if is_range_with_values(&read.request) && preloaded as u64 > eager {
            format!("{preloaded} bytes before it responded; expected at most {eager}")
        } else if loaded > max {
            format!("{loaded} values for a piece of {piece} bytes; expected at most {max}")
        } else {
            return Ok(());
        };
        let what = format!("for slow reader {number}, {} loaded {what}", Name(member));
        Violation::of(Invariant::BoundedMemory, what)
    }

    fn on_settled(&mut self, cluster: &Cluster) -> Check {
        let nothing = CacheChange::default();
        (0..cluster.hosts.len()).try_for_each(|member| check(cluster, member, &nothing))
    }
}

fn is_range_with_values(request: &Request) -> bool {
    matches!(request, Request::Range(RangeRequest { keys_only: false, .. }))
}

fn check(cluster: &Cluster, member: usize, change: &CacheChange) -> Check {
    let (_, capacity) = values::cache(cluster, member);
    let Some(running) = cluster.hosts[member].as_running() else { return Ok(()) };
    let (store, written) = (&running.store, running.history.written());
    // The cache may ignore values that are short in relation to its capacity.
    let short = (capacity >> 10).min(64) + KEY_OVERHEAD;
    let (mut all, mut long, mut evictable, mut admitted) = (0, 0, 0, 0);
    for (at, record) in store.records_in_memory().filter(|(_, it)| it.kind() == Kind::Put) {
        let bytes = record.as_ref().len() as u64;
        all += bytes;
        admitted += if change.admitted.binary_search(&at).is_ok() { bytes } else { 0 };
        if bytes > record.key().len() as u64 + short {
            long += bytes;
            evictable += if at.main <= written { bytes } else { 0 };
        }
    }
    let counted = store.cached_bytes();
    let what = if let Some(at) = change.evicted.last().filter(|at| at.main > written) {
        let record = Records(store, &[*at]);
        format!(
            "evicted {record}; expected only values that its backend has, up to revision {written}"
        )
    } else if !(long..=all).contains(&counted) {
        format!("counts {counted} bytes in its cache; expected {}", counted.clamp(long, all))
    } else if long > capacity && evictable > 0 && !store.has_to_archive() {
        format!("stopped evicting with {long} bytes in its cache; expected at most {capacity}")
    } else if admitted > 0 && counted > capacity && store.size_in_use() < SMALL_STORE {
        format!("grew its cache to {counted} bytes for a read; expected at most {capacity}")
    } else if admitted > 0 && change.bytes_before + admitted > capacity && !change.was_full {
        let free = capacity.saturating_sub(change.bytes_before);
        format!("reported space for {admitted} bytes with {free} free; expected a full cache")
    } else if change.admitted.len() > MAX_POINT_READ && change.bytes_before + admitted > capacity {
        format!(
            "admitted a scan of {} values to a full cache; expected none",
            change.admitted.len()
        )
    } else {
        return Ok(());
    };
    Violation::of(Invariant::ValueCache, format!("{} {what}", Name(member)))
}
