//! The model worlds: randomized tests of single components, which the simulator runs in addition to
//! the cluster of a seed.

use crate::narration::NEW_RUN;
use crate::{
    authentication, auto_compaction, backup, bootstrap, conflicting_entries, connections,
    contradictions, corruption_check, credentials, diagnosis, discovery, election_timer,
    hung_disks, keep_alive, large_requests, link, lock, log_output, lost_directory, migration,
    password_floods, proxy, raft, requests, retries, send_windows, shutdown, slow_uploads,
    snapshot_space, startup, state_hashes, store, tokens, vote_counting, waiters, wal, watch,
};

/// A randomized test of one component.
#[derive(Clone, Copy, Debug)]
pub struct World {
    /// The name in reports and in `run --world`.
    pub name: &'static str,
    /// Runs the world for a seed, and panics if a check fails.
    pub run: fn(u64),
    /// A one-line statement of the guarantee, which begins a failure message.
    pub guarantee: &'static str,
}

/// All worlds. Append new ones: the position determines which seeds run a world.
pub const ALL: &[World] = &[
    World {
        name: "WAL crash recovery",
        run: |seed| _ = wal::crash::live(seed, seed.is_multiple_of(3)),
        guarantee: "after a crash, the WAL has every synced write and no partial one",
    },
    World {
        name: "WAL repair",
        run: |seed| repeat(seed, 4, wal::repair::world),
        guarantee: "a repaired WAL keeps its term and vote, and reports every lost entry",
    },
    World {
        name: "MVCC history",
        run: |seed| _ = store::history::run(seed, 60),
        guarantee: "reads and events match the history of writes, across compactions and restarts",
    },
    World {
        name: "keyspace",
        run: |seed| store::keyspace::run_on_few(seed, 50, 2),
        guarantee: "a range returns exactly the matching keys, also after a restart",
    },
    World {
        name: "leases",
        run: store::leases::world,
        guarantee: "a lease owns exactly the keys attached to it, also after a restart",
    },
    World {
        name: "v2 store",
        run: store::v2::world,
        guarantee: "a restart preserves all v2 keys and their expiry times",
    },
    World {
        name: "watch delivery",
        run: |seed| _ = watch::model::play(seed),
        guarantee: "a watcher receives each matching event once, in revision order",
    },
    World {
        name: "backup and restore",
        run: backup::world,
        guarantee: "a backup restores the keyspace of one revision",
    },
    World {
        name: "authentication queue",
        run: authentication::world,
        guarantee: "every password check gets its turn, within the limit on concurrent checks",
    },
    World {
        name: "keep-alive stream",
        run: keep_alive::world,
        guarantee: "a stream responds to every keep-alive, with bounded memory",
    },
    World {
        name: "token expiry",
        run: tokens::world,
        guarantee: "a token is valid until it has been unused for its TTL",
    },
    World {
        name: "discovery",
        run: discovery::world,
        guarantee: "all members that use discovery agree on the initial cluster",
    },
    World {
        name: "proxy watches",
        run: |seed| _ = proxy::watches::world(seed, 150),
        guarantee: "a watcher receives the same events through the proxy as from a member",
    },
    World {
        name: "proxy cache",
        run: |seed| {
            _ = (proxy::cache::world(seed, 200), proxy::cache::transactions(seed));
        },
        guarantee: "a cached response is one that a member could have returned",
    },
    World {
        name: "proxy keep-alives",
        run: |seed| _ = proxy::renewals::world(seed),
        guarantee: "each keep-alive is served by a renewal that began after it arrived",
    },
    World {
        name: "Raft",
        run: |seed| repeat(seed, 4, raft::world),
        guarantee: "each term has at most one leader, and all nodes apply the same entries",
    },
    World {
        name: "key index",
        run: store::many_keys::world,
        guarantee: "the index finds exactly the keys that exist at each revision",
    },
    World {
        name: "client requests",
        run: |seed| repeat(seed, 2, requests::world),
        guarantee: "a write takes effect at most once, and a read sees all earlier writes",
    },
    World {
        name: "watch permissions",
        run: |seed| _ = watch::permissions::world(seed),
        guarantee: "a watcher receives events only while its user may read their keys",
    },
    World {
        name: "locks",
        run: |seed| _ = lock::world::run(seed),
        guarantee: "a lock has at most one holder, and waiters acquire it in order",
    },
    World {
        name: "peer connections",
        run: link::world,
        guarantee: "messages use a working connection, and a broken one is redialed",
    },
    World {
        name: "proxy endpoints",
        run: proxy::endpoints::world,
        guarantee: "the proxy uses a working endpoint whenever there is one",
    },
    World {
        name: "proxy namespace",
        run: proxy::namespace::world,
        guarantee: "a client of a namespace reads and changes only the keys under its prefix",
    },
    World {
        name: "large requests",
        run: large_requests::world,
        guarantee: "large requests are admitted in order, within the memory limit",
    },
    World {
        name: "pending requests",
        run: waiters::world,
        guarantee: "a pending request gets at most one response, and their total size is limited",
    },
    World {
        name: "automatic compaction",
        run: |seed| _ = auto_compaction::world(seed),
        guarantee: "history is compacted soon after the retention period, and never within it",
    },
    World {
        name: "bootstrap",
        run: |seed| repeat(seed, 4, bootstrap::world),
        guarantee: "every initial member joins, however late it starts",
    },
    World {
        name: "idle watch hub",
        run: |seed| _ = watch::idle::world(seed),
        guarantee: "an idle watch hub wakes in time for every deadline",
    },
    World {
        name: "corruption check",
        run: |seed| _ = corruption_check::world(seed),
        guarantee: "the check reports exactly the members that the hashes show to be inconsistent",
    },
    World {
        name: "retries",
        run: retries::world,
        guarantee: "a failed attempt is retried after a bounded pause, until retrying is pointless",
    },
    World {
        name: "migration from etcd",
        run: |seed| _ = migration::world(seed),
        guarantee: "all members continue from one log, which has every entry that etcd committed",
    },
    World {
        name: "data directory",
        run: |seed| repeat(seed, 4, startup::planner::world),
        guarantee: "a startup recovers its directory as documented, or fails and changes nothing",
    },
    World {
        name: "admission",
        run: |seed| repeat(seed, 4, startup::admission::world),
        guarantee: "a member accepts only current peers, and exits only on evidence against it",
    },
    World {
        name: "member not ready",
        run: startup::waiting::world,
        guarantee: "a member that is not ready lets clients fail over, and logs its progress",
    },
    World {
        name: "election timer",
        run: election_timer::world,
        guarantee: "a granted vote resets the election timer, and a rejection does not (§5.2, Figure 2)",
    },
    World {
        name: "vote counting",
        run: vote_counting::world,
        guarantee: "a candidate needs a majority of the voters, of both sets if they are joint (§5.2, §6)",
    },
    World {
        name: "conflicting entries",
        run: conflicting_entries::world,
        guarantee: "a follower deletes its log from the first entry whose term differs, and nothing else (§5.3)",
    },
    World {
        name: "diagnosis",
        run: |seed| repeat(seed, 4, diagnosis::world),
        guarantee: "a diagnosis reports exactly the conditions that members have, and their effect on writes",
    },
    World {
        name: "usage scan",
        run: store::usage::world,
        guarantee: "a usage report describes the keyspace at the start of its scan",
    },
    World {
        name: "slow uploads",
        run: slow_uploads::world,
        guarantee: "slow uploads complete within the memory limit, and delay no other client",
    },
    World {
        name: "log output",
        run: log_output::world,
        guarantee: "each line is written in order or reported as dropped, and no request line is dropped",
    },
    World {
        name: "connection limits",
        run: connections::world,
        guarantee: "connections stay within their share, and silent ones never lock out a peer",
    },
    World {
        name: "send windows",
        run: send_windows::world,
        guarantee: "a response that only waits its turn on a connection is not stalled",
    },
    World {
        name: "password floods",
        run: password_floods::world,
        guarantee: "a flood of login attempts takes bounded memory, and locks out no other client",
    },
    World {
        name: "shutdown",
        run: shutdown::world,
        guarantee: "a stopping member waits for its pending requests, and transfers its leadership",
    },
    World {
        name: "slow responses",
        run: store::responses::world,
        guarantee: "a response whose values are loaded as it is sent equals that of one revision",
    },
    World {
        name: "state hashes",
        run: state_hashes::world,
        guarantee: "a member whose state differs from a quorum exits, and no other does",
    },
    World {
        name: "contradictions",
        run: |seed| repeat(seed, 4, contradictions::world),
        guarantee: "a member acts on no message that contradicts its committed entries",
    },
    World {
        name: "lost directory",
        run: lost_directory::world,
        guarantee: "without its directory, a member acknowledges no write, and a sole voter serves backups",
    },
    World {
        name: "hung disks",
        run: hung_disks::world,
        guarantee: "a member notices within ten seconds that its disk hangs, and sends nothing twice",
    },
    World {
        name: "snapshot space",
        run: |seed| repeat(seed, 8, snapshot_space::world),
        guarantee: "a follower accepts a snapshot exactly if it fits, and then accepts all of it",
    },
    World {
        name: "credentials",
        run: credentials::world,
        guarantee: "a request for a key needs current credentials, and their user's permission",
    },
];

/// Runs a short world `count` times, with seeds derived from `seed`.
fn repeat<T>(seed: u64, count: u64, world: fn(u64) -> T) {
    for run in 0..count {
        let seed = seed.wrapping_mul(count).wrapping_add(run);
        narrate!("{NEW_RUN}run {} of {count}, with derived seed {seed}", run + 1);
        world(seed);
    }
}
