//! Invalid reads, puts, deletes, compactions and leases (KV-7, KV-10, KV-14, KV-17, KV-18, KV-24,
//! KV-34, KV-37, LE-2).

use quorate_core::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_core::api::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest,
};
use quorate_core::router::Request;

use super::InvalidRequest;
use crate::base::keyed_rng::KeyedRng;
use crate::base::spec::{MAX_REQUEST_BYTES, MAX_TTL};
use crate::plan::Settings;

/// A key that is never written.
pub(crate) const MISSING_KEY: &str = "nowhere";
/// A lease that is never granted.
pub(crate) const NO_LEASE: i64 = 0x6e6f_6e65;

/// Picks an invalid KV or lease request.
pub(crate) fn draw(rng: KeyedRng, settings: &Settings) -> InvalidRequest {
    match rng.named("keys").below(3) {
        0 => read(rng),
        1 => put(rng, settings),
        _ => change(rng),
    }
}

fn read(rng: KeyedRng) -> InvalidRequest {
    let all = RangeRequest { key: "a".into(), range_end: vec![0].into(), ..Default::default() };
    let (range, error) = match rng.named("read").below(7) {
        0 => (RangeRequest::default(), "etcdserver: key is not provided"),
        1 => (RangeRequest { sort_order: 3, ..all }, "etcdserver: invalid sort option"),
        2 => (RangeRequest { sort_target: -1, ..all }, "etcdserver: invalid sort option"),
        3 => {
            return (
                Request::HashKv(i64::MAX),
                "etcdserver: mvcc: required revision is a future revision",
            );
        }
        4 => {
            let (order, target) = custom_order(rng);
            let sorted =
                RangeRequest { sort_order: order.into(), sort_target: target.into(), ..all };
            return (
                Request::RangeStream(sorted),
                "RangeStream does not support custom sort orders",
            );
        }
        5 => {
            let filtered = match rng.named("filter").below(4) {
                0 => RangeRequest { min_mod_revision: 9, ..all },
                1 => RangeRequest { max_mod_revision: 9, ..all },
                2 => RangeRequest { min_create_revision: 9, ..all },
                _ => RangeRequest { max_create_revision: 9, ..all },
            };
            return (
                Request::RangeStream(filtered),
                "RangeStream does not support revision filters",
            );
        }
        _ => (
            RangeRequest { revision: i64::MAX, ..all },
            "etcdserver: mvcc: required revision is a future revision",
        ),
    };
    let is_stream = rng.named("stream").below(3) == 0;
    (if is_stream { Request::RangeStream(range) } else { Request::Range(range) }, error)
}

/// Picks any order except ascending by key. A target without a direction is ascending (KV-14).
fn custom_order(rng: KeyedRng) -> (SortOrder, SortTarget) {
    use SortTarget::{Create, Key, Mod, Value, Version};
    let target = [Key, Version, Create, Mod, Value][rng.named("target").below(5) as usize];
    let orders = [SortOrder::None, SortOrder::Ascend, SortOrder::Descend];
    let order = orders[rng.named("order").below(3) as usize];
    (if target == Key { SortOrder::Descend } else { order }, target)
}

fn put(rng: KeyedRng, settings: &Settings) -> InvalidRequest {
    let put = PutRequest { key: MISSING_KEY.into(), ..PutRequest::default() };
    let (put, error) = match rng.named("put").below(7) {
        0 => (PutRequest::default(), "etcdserver: key is not provided"),
        1 => (
            PutRequest { ignore_value: true, value: "1".into(), ..put },
            "etcdserver: value is provided",
        ),
        2 => (PutRequest { ignore_lease: true, lease: 1, ..put }, "etcdserver: lease is provided"),
        3 => (PutRequest { ignore_value: true, ..put }, "etcdserver: key not found"),
        4 => (PutRequest { ignore_lease: true, ..put }, "etcdserver: key not found"),
        // With a small quota, this would fail with NOSPACE instead, and raise an alarm.
        5 if !settings.has_alarms() => (
            PutRequest { value: vec![0; MAX_REQUEST_BYTES].into(), ..put },
            "etcdserver: request is too large",
        ),
        _ => (PutRequest { lease: NO_LEASE, ..put }, "etcdserver: requested lease not found"),
    };
    (Request::Put(put), error)
}

fn change(rng: KeyedRng) -> InvalidRequest {
    let compact =
        |revision| Request::Compact(CompactionRequest { revision, ..CompactionRequest::default() });
    match rng.named("change").below(4) {
        0 => {
            (Request::DeleteRange(DeleteRangeRequest::default()), "etcdserver: key is not provided")
        }
        1 => (compact(-1), "etcdserver: mvcc: required revision has been compacted"),
        2 => (compact(i64::MAX), "etcdserver: mvcc: required revision is a future revision"),
        _ => {
            let grant = LeaseGrantRequest { ttl: MAX_TTL + 1, id: NO_LEASE };
            (Request::LeaseGrant(grant), "etcdserver: too large lease TTL")
        }
    }
}
