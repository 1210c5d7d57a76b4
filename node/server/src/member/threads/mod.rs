//! Starts a member's threads and connects them.
//!
//! ```text
//!   inbox --> consensus --> writes  --> WAL -------------------------+
//!     ^           +-------> entries --> apply --> batches --> storage
//!     |           |                       +-----> changes --> hub    |
//!     |           +-------> orders  --> snapshots -------------------+
//!     +--- receipts, applied and stored indexes, parts of snapshots -+
//! ```

pub(crate) mod apply;
pub(crate) mod backup;
pub(crate) mod closer;
mod compactor;
pub(crate) mod consensus;
pub(crate) mod hub;
pub(crate) mod loader;
mod preallocate;
mod reclaim;
pub(crate) mod snapshots;
mod storage;
pub(crate) mod wal;

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::path::PathBuf;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};

use quorate_common::version;
use quorate_core::member::{Config as MemberConfig, Consensus, Input};
use quorate_core::snap::SnapshotFiles;
use quorate_core::snapshotter::Snapshotter;
use quorate_core::startup::{self, Started};
use quorate_core::store::{self, Image, Values};
use quorate_core::types::{Index, Ticks};
use quorate_core::wal::{Identity, Wal};

use self::apply::{ApplyHandle, ApplyThread};
use self::closer::Closer;
use self::compactor::Compactor;
use self::consensus::{Downstream, Driver};
use self::hub::HubThread;
use self::preallocate::Preallocator;
use self::snapshots::{CHUNK_BYTES, SnapshotThread, Snapshots};
use self::storage::StorageThread;
use self::wal::WalThread;
use super::queues::inbox::Inbox;
use super::queues::responses::ReplyQueue;
use super::queues::waiters::Waiters;
use crate::auth::Authenticator;
use crate::backend::space::{Directories, Space};
use crate::backend::{History, RECENT, SMALL_CACHE, Storage};
use crate::config::Config;
use crate::datadir::identity::DirectoryIdentity;
use crate::diagnostics::status::MemberStatus;
use crate::disk::Disk;
use crate::error::{Classify, Error, ErrorKind};
use crate::link::Peers;
use crate::member::etcd_log::Checkpoints;
use crate::member::{Member, MemberParts};
use crate::supervisor::spawn;

/// The number of batches that may be queued for the storage thread before apply blocks.
const MAX_QUEUED_BATCHES: usize = 1;

/// Stops the threads when dropped: each finishes the work that the previous one has left. The
/// supervisor joins them.
pub(crate) struct Threads(Arc<Member>);

impl Drop for Threads {
    fn drop(&mut self) {
        self.0.inbox.close();
        self.0.watchers.inbox.close();
    }
}

impl Threads {
    /// Starts a member with the state that was read from its disk. Its ports are opened later.
    pub(crate) fn start(
        config: &Config,
        state: DurableState,
        snap: PathBuf,
        peers: &Arc<Peers>,
        replies: ReplyQueue,
    ) -> Result<(Arc<Member>, Self), Error> {
        let boot = random_id();
        let settings = settings(config, &state, boot);
        let hub = hub::settings(
            state.started.wal.identity,
            config.watch_progress,
            config.election,
            config.requests.message_bytes(),
            random_id(),
        );
        let DurableState { started, storage, disk, snap: files, directory } = state;
        let sources = started.keyspace_sources();
        let Started { wal: mut recovered, store, lacks_store, quota, members, .. } = started;
        let identity = recovered.identity;
        let snapshotter = Snapshotter::new(identity, CHUNK_BYTES, SnapshotFiles::default())
            .caching(RECENT, SMALL_CACHE.min(config.space.cache_bytes));
        let loaded = store.applied().index;
        let consensus = startup::start(settings, &mut recovered, &store, sources)
            .or_kind(ErrorKind::Startup)?;
        let consensus = Consensus::new(consensus);
        let status = MemberStatus::new(consensus.view(), consensus.standing());
        let waiters = Waiters::new(identity.member, boot, replies);
        let auth = Authenticator::new(&config.auth, identity.cluster)?;
        let directories = Directories { data: snap.clone(), wal: disk.directory().to_owned() };
        let (stops, tables) = (config.space.stops_for_defragmentation, storage.tables());
        let space = Space::new(identity.member, quota, stops, tables, &store, directories);
        let parts =
            MemberParts { directory, waiters, status, members, auth, space, store, lacks_store };
        let member = Arc::new(Member::new(&settings, config, parts));
        member.inbox.push_all(member.waiters.catch_up().into_iter().collect());
        member.inbox.push(Input::PeerRelease(identity.member, version::RELEASE));
        let hub = HubThread::new(hub, Arc::clone(&member));
        let wal = recovered.wal;
        let parts = Parts {
            consensus,
            heartbeat: config.heartbeat,
            snapshot_count: config.snapshot_count,
            cache_bytes: config.space.cache_bytes,
            wal,
            disk,
            storage,
            loaded,
            hub,
            snap,
            files,
            snapshotter,
        };
        let threads = parts.spawn(config, &member, peers)?;
        Ok((member, threads))
    }
}

/// The state that is moved into the threads.
struct Parts {
    consensus: Consensus,
    heartbeat: Ticks,
    snapshot_count: u64,
    cache_bytes: u64,
    wal: Wal,
    disk: Disk,
    storage: Storage,
    loaded: Index,
    hub: HubThread,
    snap: PathBuf,
    files: Disk,
    snapshotter: Snapshotter,
}

impl Parts {
    fn spawn(
        self,
        config: &Config,
        member: &Arc<Member>,
        peers: &Arc<Peers>,
    ) -> Result<Threads, Error> {
        let Self {
            consensus,
            heartbeat,
            snapshot_count,
            cache_bytes,
            wal,
            disk,
            mut storage,
            loaded,
            hub,
            snap,
            files,
            snapshotter,
        } = self;
        let (id, share) = (member.identity.member, || Arc::clone(member));
        // These take only pushes, because consensus bounds its own work in flight.
        let writes = Arc::new(Inbox::new(0));
        let work = Arc::new(Inbox::new(0));
        let orders = Arc::new(Inbox::new(0));
        let (tasks, taken) = sync_channel(MAX_QUEUED_BATCHES);
        let snapshots = Snapshots::new(snapshotter);
        let history = History::attach(&mut member.store_mut(), &storage.path, storage.rows.clone());
        history.spill_beside(&storage.path);
        member.store_mut().limit_cache(cache_bytes);
        backup::start(config, member)?;
        storage.memtable_bytes = storage.memtable_bytes.min(config.space.write_buffer_bytes);
        storage.progress = Arc::clone(&member.apply_progress);
        let storage = StorageThread {
            storage,
            history,
            unflushed: 0,
            work: Arc::clone(&work),
            loaded,
            removed_at_startup: member.store().removed(),
            checkpoints: Checkpoints { interval: snapshot_count, reported: loaded },
            tasks: taken,
            snap: snap.clone(),
            member: share(),
        };
        let snapshotter = SnapshotThread {
            snapshots: snapshots.clone(),
            disk: files,
            tasks: Arc::clone(&orders),
            member: share(),
            peers: Arc::clone(peers),
            outgoing: BTreeMap::new(),
            incoming: None,
        };
        let apply = Arc::new(Mutex::new(ApplyThread {
            image: Image::new(config.space.write_buffer_bytes as usize),
            member: share(),
            work,
            rows_due: None,
            has_unsent_removal: false,
            compactor: Compactor::new(),
            members: member.store().members().to_vec(),
            applier: store::Applier::new(Values::deferred()),
            queue: VecDeque::new(),
            clock: None,
            snap,
            cache_bytes,
            evict_due: None,
            snapshots,
            tasks,
        }));
        let preallocator = Preallocator::start(disk.directory(), share())?;
        let (log, member) = (Arc::clone(&writes), share());
        let closer = Closer::start()?;
        let wal =
            WalThread { wal, disk, preallocator, closer, writes: log, member, is_deleted: false };
        let next = Downstream { writes, apply: ApplyHandle::new(&apply), orders };
        let driver = Driver::new(id, consensus, next, Arc::clone(peers), heartbeat);
        let member = share();
        let threads = Threads(share());
        spawn("storage", move || storage.run())?;
        spawn("apply", move || apply::run(&apply))?;
        spawn("wal", move || wal.run())?;
        spawn("hub", move || hub::run(hub))?;
        spawn("snapshots", move || snapshotter.run())?;
        spawn("consensus", move || member.run_consensus(driver))?;
        Ok(threads)
    }
}

fn settings(config: &Config, state: &DurableState, boot: u64) -> MemberConfig {
    let Identity { cluster, member } = state.started.wal.identity;
    let mut settings = MemberConfig::new(cluster, member, boot, random_id());
    settings.raft.heartbeat_interval = config.heartbeat;
    settings.raft.election_timeout = config.election;
    settings.raft.limits.compaction_batch = config.snapshot_count;
    settings.raft.limits.trailing_entries = config.catchup_entries;
    settings
}

/// Returns a random nonzero ID. With 64 bits, collisions are negligible.
pub(crate) fn random_id() -> u64 {
    RandomState::new().build_hasher().finish().max(1)
}

/// A member's state, and the open files that hold it.
pub(crate) struct DurableState {
    /// The result of the core's startup planner.
    pub started: Started,
    /// The backend.
    pub storage: Storage,
    /// The WAL directory.
    pub disk: Disk,
    /// The directory of received snapshots.
    pub snap: Disk,
    /// The identity file.
    pub directory: Arc<DirectoryIdentity>,
}
