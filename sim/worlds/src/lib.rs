//! Parts of the core in small worlds of their own, each beside a model of it.
//!
//! ```text
//!   seed --> a cluster with clients and faults       all parts together: what rarely meets is rare
//!        \-> a log and its disk, a key space, ..     one part alone: hundreds of its steps in a millisecond
//! ```
//! These worlds are tests of the core, which run there with the same seeds each time. Here their files are compiled
//! once more, as a library, so that the simulator gives them every seed that it runs.
//!
//! A world fails by a panic that says what does not hold.
//!
//! Not here: the worlds themselves (`core/tests/suite/`), and when they are run (`sim/src/run.rs`).
#![allow(clippy::unwrap_used, reason = "a world fails by a panic")]
#![allow(dead_code, unused_imports, reason = "only tests use the rest of these files")]
// `cargo test NAME` builds every library with its tests, and those in these files are the core's.
#![cfg(not(test))]

#[path = "../../../core/tests/suite/any_order.rs"]
mod any_order;
#[path = "../../../core/tests/suite/auto_compaction.rs"]
mod auto_compaction;
#[path = "../../../core/tests/suite/backup.rs"]
mod backup;
#[path = "../../../core/tests/suite/comparison.rs"]
mod comparison;
#[path = "../../../core/tests/suite/discovery.rs"]
mod discovery;
#[path = "../../../core/tests/suite/footprint.rs"]
mod footprint;
#[path = "../../../core/tests/suite/founding.rs"]
mod founding;
#[path = "../../../core/tests/suite/keep_alive.rs"]
mod keep_alive;
#[path = "../../../core/tests/suite/link.rs"]
mod link;
#[path = "../../../core/tests/suite/lock/mod.rs"]
mod lock;
#[path = "../../../core/tests/suite/log_ins.rs"]
mod log_ins;
#[path = "../../../core/tests/suite/proxy/mod.rs"]
mod proxy;
#[path = "../../../core/tests/suite/raft/mod.rs"]
mod raft;
#[path = "../../../core/tests/suite/receiving.rs"]
mod receiving;
#[path = "../../../core/tests/suite/requests/mod.rs"]
mod requests;
#[path = "../../../core/tests/suite/retries.rs"]
mod retries;
#[path = "../../../core/tests/suite/store/mod.rs"]
mod store;
#[path = "../../../core/tests/suite/tokens.rs"]
mod tokens;
#[path = "../../../core/tests/suite/waiters.rs"]
mod waiters;
#[path = "../../../core/tests/suite/wal/mod.rs"]
mod wal;
#[path = "../../../core/tests/suite/watch/mod.rs"]
mod watch;

/// A part of the core, and a world for it that a seed decides. It takes about a millisecond.
pub type World = (&'static str, fn(u64));

/// All of them.
pub const ALL: [World; 30] = [
    ("the log on a disk that forgets", |seed| {
        let _ = wal::crash::live(seed, seed.is_multiple_of(3));
    }),
    ("the log on a disk that rots", |seed| {
        let _ = (4 * seed..4 * seed + 4).filter_map(wal::mend::world).count();
    }),
    ("the history of some keys", |seed| {
        let _ = store::history::run(seed, 60);
    }),
    ("the key space", |seed| store::model::run_on_few(seed, 50, 2)),
    ("leases and their keys", store::leases::world),
    ("the keys of API version 2", store::v2::world),
    ("watchers", |seed| {
        let _ = watch::model::play(seed, None);
    }),
    ("a backup", backup::world),
    ("log-ins", log_ins::world),
    ("a stream of keep-alives", keep_alive::world),
    ("tokens", tokens::world),
    ("members that look for each other", discovery::world),
    ("a proxy's watches", |seed| {
        let _ = proxy::watches::world(seed, 150);
    }),
    ("a proxy's memory", |seed| {
        let _ = (proxy::cache::world(seed, 200), proxy::cache::transactions(seed));
    }),
    ("a proxy's renewals", |seed| {
        let _ = proxy::renewals::world(seed);
    }),
    ("Raft in any order of events", |seed| {
        let _ = (4 * seed..4 * seed + 4).map(raft::world).count();
    }),
    ("an index of many keys", store::many_keys::world),
    ("requests in any order of events", |seed| {
        let _ = (2 * seed..2 * seed + 2).map(requests::world).count();
    }),
    ("watchers whose rights change", |seed| {
        let _ = watch::rights::world(seed);
    }),
    ("locks in any order of steps", |seed| {
        let _ = lock::world::run(seed);
    }),
    ("the connections to a peer", link::world),
    ("a proxy's endpoints", proxy::endpoints::world),
    ("a proxy's namespace", proxy::namespace::world),
    ("large requests", receiving::world),
    ("calls that wait", waiters::world),
    ("automatic compaction", |seed| {
        let _ = auto_compaction::world(seed);
    }),
    ("founders that come late", |seed| {
        let _ = (4 * seed..4 * seed + 4).map(founding::world).count();
    }),
    ("a hub that sleeps", |seed| {
        let _ = watch::rest::world(seed);
    }),
    ("members whose keys differ", |seed| {
        let _ = comparison::world(seed);
    }),
    ("machines that try again", retries::world),
];
