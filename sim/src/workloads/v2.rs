//! Operators who change, read and wait for v2 keys.

use quorate_core::api::wire::v2_change::Change;
use quorate_core::api::wire::{V2Change, V2Delete, V2Put};
use quorate_core::router::{Request, V2Get, V2Wait};

use super::operator;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, TICK};
use crate::cluster::origin::CallOrigin;
use crate::cluster::{Cluster, v2_expiry};

/// On average, one in this many client calls is accompanied by a v2 request.
const REQUEST_ONE_IN: u64 = 3;
/// Some keys expire at multiples of this interval.
const EXPIRY_GRID_MS: i64 = 500;

/// Occasionally sends a v2 write, read or wait alongside client call `number`.
pub(crate) fn use_v2_sometimes(cluster: &mut Cluster, member: usize, number: u32) {
    let rng = cluster.keyed_rng("v2").of(u64::from(number));
    if !cluster.plan.settings.v2_requests || rng.below(REQUEST_ONE_IN) > 0 {
        return;
    }
    let (now, index) = (v2_expiry::v2_clock(cluster, member), cluster.ledger.v2_index);
    let request = match rng.named("kind").below(8) {
        0 | 1 => Request::V2Get(draw_get(rng)),
        2..5 => Request::V2Wait(draw_wait(rng, index)),
        _ => {
            let change = Some(draw_change(rng, now, index));
            Request::V2Change(V2Change { path: path(rng), change })
        }
    };
    // Remember the requested index, so that the check does not depend on later changes to the
    // model.
    let since = if let Request::V2Wait(wait) = &request { wait.since } else { 0 };
    let call = operator::root_call(cluster, request);
    cluster.submit(member, CallOrigin::V2(number, since), call);
}

fn path(rng: KeyedRng) -> String {
    let paths = ["/a", "/a/b", "/a/_c", "/d/e", "/a/b", "/d/e", "/a/b/f", "/"];
    paths[rng.named("path").below(8) as usize].to_owned()
}

pub(crate) fn draw_get(rng: KeyedRng) -> V2Get {
    let recursive = rng.named("recursive").below(2) == 0;
    V2Get { path: path(rng), recursive, serializable: rng.named("local").below(2) == 0 }
}

/// Generates a wait, often for all keys, and usually from a recent index.
pub(crate) fn draw_wait(rng: KeyedRng, newest: u64) -> V2Wait {
    let since = match rng.named("since").below(6) {
        5 => 0,
        back => newest.saturating_sub(back).max(1),
    };
    if rng.named("some").below(2) == 0 {
        return V2Wait { path: "/".to_owned(), recursive: true, since };
    }
    V2Wait { path: path(rng), recursive: rng.named("recursive").below(2) == 0, since }
}

fn draw_change(rng: KeyedRng, now: i64, newest: u64) -> Change {
    let one_in = |name: &str, odds| rng.named(name).below(odds) == 0;
    let previous_index = if one_in("previous index", 8) {
        newest.saturating_sub(rng.named("back").below(4))
    } else {
        0
    };
    let previous_value = if one_in("previous value", 8) {
        rng.named("previous value").below(4).to_string()
    } else {
        String::new()
    };
    if one_in("delete", 5) {
        let (dir, recursive) = (one_in("dir", 3), one_in("recursive", 2));
        return Change::Delete(V2Delete { dir, recursive, previous_value, previous_index });
    }
    let ttl_ms = (rng.named("ttl").below(300) * TICK / MILLI).cast_signed();
    // Rounding makes some keys expire together, and some get the same expiration again.
    let expires_at = if one_in("full", 2) {
        (now + ttl_ms) / EXPIRY_GRID_MS * EXPIRY_GRID_MS
    } else {
        now + ttl_ms
    };
    let dir = one_in("dir", 8);
    let put = V2Put {
        value: if dir { String::new() } else { rng.named("value").below(4).to_string() },
        dir,
        exists: one_in("exists", 3).then(|| one_in("must", 2)),
        previous_value,
        previous_index,
        expiration: one_in("ends", 2).then_some(expires_at),
        refresh: one_in("refresh", 8),
    };
    if one_in("append", 6) { Change::Append(put) } else { Change::Put(put) }
}
