//! The model worlds that the simulator runs in addition to the cluster of a seed.

use crate::narration::NEW_RUN;
use crate::{
    authentication, auto_compaction, backup, bootstrap, corruption_check, discovery, keep_alive,
    large_requests, link, lock, migration, proxy, raft, requests, retries, store, tokens, waiters,
    wal, watch,
};

/// A name, and a function that runs the world for a seed and panics if a check fails.
pub type World = (&'static str, fn(u64));

/// All worlds. Append new ones: the position determines which seeds run a world.
pub const ALL: [World; 31] = [
    ("WAL crash recovery", |seed| _ = wal::crash::live(seed, seed.is_multiple_of(3))),
    ("WAL repair", |seed| repeat(seed, 4, wal::repair::world)),
    ("MVCC history", |seed| _ = store::history::run(seed, 60)),
    ("keyspace", |seed| store::keyspace::run_on_few(seed, 50, 2)),
    ("leases", store::leases::world),
    ("v2 store", store::v2::world),
    ("watch delivery", |seed| _ = watch::model::play(seed)),
    ("backup and restore", backup::world),
    ("authentication queue", authentication::world),
    ("keep-alive stream", keep_alive::world),
    ("token expiry", tokens::world),
    ("discovery", discovery::world),
    ("proxy watches", |seed| _ = proxy::watches::world(seed, 150)),
    ("proxy cache", |seed| _ = (proxy::cache::world(seed, 200), proxy::cache::transactions(seed))),
    ("proxy keep-alives", |seed| _ = proxy::renewals::world(seed)),
    ("Raft", |seed| repeat(seed, 4, raft::world)),
    ("key index", store::many_keys::world),
    ("client requests", |seed| repeat(seed, 2, requests::world)),
    ("watch permissions", |seed| _ = watch::permissions::world(seed)),
    ("locks", |seed| _ = lock::world::run(seed)),
    ("peer connections", link::world),
    ("proxy endpoints", proxy::endpoints::world),
    ("proxy namespace", proxy::namespace::world),
    ("large requests", large_requests::world),
    ("pending requests", waiters::world),
    ("automatic compaction", |seed| _ = auto_compaction::world(seed)),
    ("bootstrap", |seed| repeat(seed, 4, bootstrap::world)),
    ("idle watch hub", |seed| _ = watch::idle::world(seed)),
    ("corruption check", |seed| _ = corruption_check::world(seed)),
    ("retries", retries::world),
    ("migration from etcd", |seed| _ = migration::world(seed)),
];

/// Runs a short world `count` times, with seeds derived from `seed`.
fn repeat<T>(seed: u64, count: u64, world: fn(u64) -> T) {
    for run in 0..count {
        let seed = seed.wrapping_mul(count).wrapping_add(run);
        narrate!("{NEW_RUN}run {} of {count}, with derived seed {seed}", run + 1);
        world(seed);
    }
}
