//! The state that a member's threads and services share: the store, the queues to and from
//! consensus, and the member's status. [`Calls`] executes requests against it.
//!
//! A *round* is one iteration of the consensus loop: it handles the queued inputs as a batch. While
//! the consensus thread sleeps, a thread that queues an input may *claim* the next round, and run
//! it inline to save a wakeup. [`Sleeper`] and [`DueRound`] stand for that obligation.

mod calls;
pub(crate) mod delivery;
mod disk_health;
mod drain;
pub(crate) mod etcd_log;
mod loads;
mod names;
pub(crate) mod queues;
mod releases;
mod state_check;
mod store_mut;
mod streams;
pub(crate) mod threads;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use parking_lot::{RwLock, RwLockReadGuard};
use quorate_common::clock::TICK;
use quorate_core::api::{Header, Unavailable, etcdserverpb};
use quorate_core::limits::Load;
use quorate_core::member::{
    Config, DirectoryState, INBOX_BYTES, Inbox as PeerMessageBudget, Input, PathCheck, Urgency,
};
use quorate_core::raft::Envelope;
use quorate_core::request::{Request as ConsensusRequest, RequestOutcome};
use quorate_core::router::Limits;
use quorate_core::store::{Held, Store, V2Watchers, Values};
use quorate_core::types::NodeId;
use quorate_core::wal::Identity;
use tokio::sync::{Notify, mpsc, watch};

use self::calls::Calls;
use self::disk_health::{HUNG, PeerReports};
use self::drain::Drain;
use self::loads::ValueLoader;
use self::names::MemberNames;
use self::queues::inbox::{Inbox, Sleeper};
use self::queues::waiters::{PendingRequest, RunContext, Waiters};
use self::releases::KnownReleases;
use self::state_check::SharedStateCheck;
use self::threads::backup::Backup;
use self::threads::consensus::{self, Driver, DueRound};
use self::threads::hub::Watchers;
use crate::auth::Authenticator;
use crate::backend::space::{PAUSED, Space};
use crate::config::membership::MembershipRules;
use crate::config::{self, CorruptionCheckConfig};
use crate::datadir::identity::DirectoryIdentity;
use crate::datadir::paths::CHECK_INTERVAL;
use crate::datadir::{rejection, running};
use crate::diagnostics::requests::LogRequests;
use crate::diagnostics::slow::SlowLog;
use crate::diagnostics::snapshot_progress::SnapshotProgress;
use crate::diagnostics::status::MemberStatus;
use crate::diagnostics::view::ClusterView;
use crate::metrics::Metrics;
use crate::metrics::v2::Counts;
use crate::responses::Responses;
use crate::supervisor;

pub(crate) use self::store_mut::StoreMut;
pub(crate) use self::streams::Renewal;

/// The maximum number of client requests queued for consensus.
const INBOX_LIMIT: usize = 65_536;
/// How long a removed member still serves its clients.
const REMOVAL_GRACE: Duration = Duration::from_millis(500);
/// How long an async task may block on the store's lock.
const MAX_LOCK_WAIT: Duration = Duration::from_millis(1);
/// The number of keys read per acquisition of the store's lock.
const KEYS_PER_STEP: usize = 1000;

/// One member, shared by all its threads and services.
pub(crate) struct Member {
    /// The member and cluster IDs.
    pub identity: Identity,
    /// The identity of the data directory, which peers verify.
    pub directory: Arc<DirectoryIdentity>,
    /// The inputs for consensus.
    pub inbox: Inbox<Input>,
    /// The consensus driver, once it has started.
    driver: OnceLock<Mutex<Driver>>,
    /// The requests that are waiting for a result.
    pub waiters: Waiters,
    /// The Raft status as of the last round.
    pub status: MemberStatus,
    /// What this member and its peers observe.
    pub view: ClusterView,
    /// Whether a disk makes no progress, while a quorum commits without this member.
    pub is_disk_hung: watch::Sender<bool>,
    /// Whether it is a sole voter whose directory is lost ([`DirectoryState::LastCopy`]).
    pub is_last_copy: AtomicBool,
    /// The interface to the watch hub.
    pub watchers: Arc<Watchers>,
    /// Which releases the members run.
    pub releases: KnownReleases,
    pub names: MemberNames,
    pub auth: Authenticator,
    /// Storage usage and limits.
    pub space: Space,
    /// What the peers have reported about their disks.
    pub peer_disks: PeerReports,
    /// The rules for membership changes.
    pub member_changes: MembershipRules,
    pub corruption_checks: CorruptionCheckConfig,
    pub state_check: SharedStateCheck,
    /// The progress of an incoming snapshot.
    pub snapshot_progress: SnapshotProgress,
    /// Notified when the membership changes.
    pub members_changed: Notify,
    is_learner: AtomicBool,
    /// Drains client requests during a shutdown.
    pub drain: Drain,
    /// Notified when this member is removed from the cluster.
    removed: Notify,
    /// The log of slow operations.
    pub slow: SlowLog,
    /// The client requests that are logged at any level.
    pub log_requests: LogRequests,
    /// Signaled when v2 keys or the auth state may have changed. `true` means that no further
    /// changes will come.
    pub v2_changes: watch::Sender<bool>,
    /// Each v2 watcher has a channel for the index at which it resumes.
    pub v2_watchers: parking_lot::Mutex<V2Watchers<mpsc::Sender<u64>>>,
    /// The v2 store statistics.
    pub v2_counts: Arc<Counts>,
    pub metrics: Arc<Metrics>,
    /// How long a stream that requires a leader survives without one (NL-2).
    pub leader_timeout: Duration,
    /// Reads evicted values for clients.
    pub loads: ValueLoader,
    /// The memory of unsent responses.
    pub responses: Arc<Responses>,
    /// The archiver, if `--backup-url` is set.
    pub backup: OnceLock<Arc<Backup>>,
    /// Set whenever applying a large entry makes progress, and cleared by consensus.
    apply_progress: Arc<AtomicBool>,
    limits: Limits,
    /// Bounds the peer messages in the inbox.
    received: Mutex<PeerMessageBudget>,
    /// Uses `parking_lot`. With the standard lock, a long read would reacquire it for every page
    /// before the apply thread could wake up.
    store: RwLock<Store>,
    /// The responses to physical compactions, held until the removal is durable.
    held: Mutex<Held>,
}

/// The components that startup prepares for [`Member::new`].
pub(crate) struct MemberParts {
    pub directory: Arc<DirectoryIdentity>,
    pub waiters: Waiters,
    pub status: MemberStatus,
    /// The members that startup has found. A new member's store does not list them yet.
    pub members: Vec<etcdserverpb::Member>,
    pub auth: Authenticator,
    pub space: Space,
    pub store: Store,
    /// Whether the member must first receive its keyspace from a peer.
    pub lacks_store: bool,
}

impl Member {
    /// Creates a member without starting its threads.
    pub(crate) fn new(config: &Config, flags: &config::Config, parts: MemberParts) -> Self {
        let MemberParts { directory, waiters, status, members, auth, space, store, lacks_store } =
            parts;
        auth.update_enabled(&store);
        let is_learner = AtomicBool::new(store.is_learner(config.raft.id));
        Self {
            identity: directory.identity,
            view: ClusterView::new(
                directory.identity,
                members.clone(),
                running::read(&flags.data_dir),
            ),
            is_disk_hung: watch::Sender::new(false),
            is_last_copy: AtomicBool::new(false),
            directory,
            inbox: Inbox::new(INBOX_LIMIT),
            driver: OnceLock::new(),
            waiters,
            status,
            watchers: Arc::new(Watchers::new()),
            releases: KnownReleases::new(config.raft.id),
            names: MemberNames::new(&members),
            auth,
            space,
            peer_disks: PeerReports::default(),
            slow: SlowLog::new(flags.slow),
            log_requests: flags.log_requests,
            member_changes: flags.member_changes,
            corruption_checks: flags.compared,
            state_check: SharedStateCheck::new(flags.compared.state_hashes),
            snapshot_progress: SnapshotProgress::new(lacks_store),
            members_changed: Notify::new(),
            is_learner,
            drain: Drain::default(),
            removed: Notify::new(),
            v2_changes: watch::Sender::new(false),
            v2_watchers: parking_lot::Mutex::default(),
            v2_counts: Counts::new(),
            metrics: Metrics::new(flags.extensive_metrics),
            leader_timeout: TICK
                * 3
                * u32::try_from(config.raft.election_timeout.0).unwrap_or(u32::MAX / 3),
            loads: ValueLoader::default(),
            responses: Responses::new(flags.space.response_bytes),
            backup: OnceLock::new(),
            apply_progress: Arc::default(),
            limits: Limits {
                lease_floor: config.lease_floor(),
                requests: flags.requests,
                page: KEYS_PER_STEP,
            },
            received: Mutex::new(PeerMessageBudget::new(INBOX_BYTES)),
            store: RwLock::new(store),
            held: Mutex::default(),
        }
    }

    /// Locks the store for a short read.
    pub(crate) fn store(&self) -> RwLockReadGuard<'_, Store> {
        let store = self.store.read();
        supervisor::check();
        store
    }

    /// Locks the store for a short read, unless a long write is in progress.
    pub(crate) fn try_store(&self) -> Option<RwLockReadGuard<'_, Store>> {
        self.store.try_read_for(MAX_LOCK_WAIT)
    }

    /// Returns why a disk keeps this member from following the leader, if one does.
    pub(crate) fn disk_problem(&self) -> Option<&'static str> {
        let hung = self.is_disk_hung.borrow().then_some(HUNG);
        self.lost_directory().or(hung).or(self.space.is_paused().then_some(PAUSED))
    }

    /// Returns the error of a sole voter whose directory was deleted or moved.
    pub(crate) fn lost_directory(&self) -> Option<&'static str> {
        self.is_last_copy.load(Ordering::Relaxed).then_some(Unavailable::DirectoryLost.status().1)
    }

    /// Whether the member keeps running although a write has failed, because its process has the
    /// last copy of the data. The write can fail before a check has noticed the lost directory, or
    /// while `rm -r` is still running, so a sole voter waits for the next two checks.
    pub(crate) fn outlives_failed_write(&self) -> bool {
        let deadline = Instant::now() + 2 * CHECK_INTERVAL;
        while self.lost_directory().is_none() {
            if !self.status.view().is_only_voter || Instant::now() >= deadline {
                return false;
            }
            std::thread::sleep(TICK);
        }
        true
    }

    /// Waits asynchronously for a long write to the store to finish. The single thread that serves
    /// all peers must not block on the lock.
    pub(crate) async fn wait_for_store(&self) {
        while self.try_store().is_none() {
            tokio::time::sleep(TICK).await;
        }
    }

    /// Locks the store for writing.
    pub(crate) fn store_mut(&self) -> StoreMut<'_> {
        StoreMut::new(self.store.write())
    }

    /// Locks the store for writing, unless it is in use.
    pub(crate) fn try_store_mut(&self) -> Option<StoreMut<'_>> {
        self.store.try_write().map(StoreMut::new)
    }

    /// Drives consensus until the member stops.
    pub(crate) fn run_consensus(&self, driver: Driver) {
        consensus::run(self, self.driver.get_or_init(|| Mutex::new(driver)));
    }

    /// Queues an input for consensus, and runs a round on this thread if one is due.
    pub(crate) fn push_input(&self, input: Input) {
        let urgency = Urgency::of(&input);
        self.run_inline(self.inbox.push_and_claim([(input, urgency)]), RunContext::Thread);
    }

    /// Notifies consensus that a peer appears to be down.
    pub(crate) fn report_down(&self, peer: NodeId) {
        if let Some(driver) = self.driver.get() {
            consensus::report_down(driver, peer);
        }
    }

    /// Passes the check of a directory to consensus, and returns what follows from it.
    pub(crate) fn report_directory(&self, check: PathCheck) -> DirectoryState {
        let report = |driver| consensus::report_directory(driver, check);
        self.driver.get().map_or(DirectoryState::Present, report)
    }

    /// Runs a consensus round in place of its sleeping thread, if `thread` is set.
    pub(crate) fn run_inline(&self, thread: Option<Sleeper<'_, Input>>, by: RunContext) {
        match (thread, self.driver.get()) {
            (Some(thread), Some(driver)) => consensus::run_inline(self, driver, thread, by),
            (Some(thread), None) => thread.wake(),
            (None, _) => {}
        }
    }

    /// Queues a peer's messages for consensus. Returns how many were dropped because the queue is
    /// full.
    pub(crate) fn receive(&self, from: NodeId, envelopes: &mut Vec<Envelope>) -> usize {
        let total = envelopes.len();
        let mut received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        let mut should_warn = false;
        envelopes.retain(|envelope| {
            let admitted = received.admit(envelope);
            // `news` is set only for the first drop of an overload.
            should_warn |= admitted.is_err_and(|dropped| dropped.news);
            admitted.is_ok()
        });
        drop(received);
        if should_warn {
            tracing::warn!(
                %from,
                name = self.names.get(from),
                "dropping peer messages: the receive queue is full"
            );
        }
        let dropped = total - envelopes.len();
        let thread = self.inbox.push_and_claim(envelopes.drain(..).map(|envelope| {
            let input = Input::Receive(envelope);
            let urgency = Urgency::of(&input);
            (input, urgency)
        }));
        self.run_inline(thread, RunContext::Thread);
        dropped
    }

    /// Frees the queue capacity of peer messages that consensus has processed.
    pub(crate) fn release_received(&self, load: Load) {
        if load != Load::default() {
            self.received.lock().unwrap_or_else(PoisonError::into_inner).taken(load);
        }
    }

    /// Updates the held compaction responses, and sends those that are now due.
    pub(crate) fn update_held<T>(&self, change: impl FnOnce(&mut Held) -> T) -> T {
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        let result = change(&mut held);
        let due = held.release();
        drop(held);
        self.waiters.complete(due);
        result
    }

    /// Returns the current response header, without a revision.
    pub(crate) fn header(&self) -> Header {
        let Identity { cluster, member } = self.identity;
        Header { cluster, member, term: self.status.term() }
    }

    /// Returns the driver that executes calls on this member.
    pub(crate) fn calls(&self) -> Calls<'_> {
        Calls::new(self)
    }

    /// Loads the values that a client's read has requested, and offers them to the cache.
    pub(crate) async fn load_and_cache(&self, values: &mut Values) -> Result<(), Unavailable> {
        self.loads.misses.fetch_add(values.requested().count() as u64, Ordering::Relaxed);
        self.loads.load(values).await?;
        self.loads.offer(values, || self.try_store_mut());
        Ok(())
    }

    /// Whether this member is a learner.
    pub(crate) fn is_learner(&self) -> bool {
        self.is_learner.load(Ordering::Relaxed)
    }

    /// Handles a membership change in `store`.
    pub(crate) fn on_members_changed(&self, store: &Store) {
        self.is_learner.store(store.is_learner(self.identity.member), Ordering::Relaxed);
        self.names.update(store.members());
        self.members_changed.notify_one();
        if store.has_removed(self.identity.member) {
            self.removed.notify_one();
        }
    }

    /// Waits until this member is removed from its cluster, plus a grace period for pending
    /// requests.
    pub(crate) async fn removed(&self) {
        self.removed.notified().await;
        rejection::log_removal();
        tokio::time::sleep(REMOVAL_GRACE).await;
    }

    /// Waits until all compacted history is gone from the disk, as a physical compaction does, unless
    /// readers block its removal.
    pub(crate) async fn wait_for_compaction(&self) -> Result<(), Unavailable> {
        let compacted = self.store().compact_revision();
        if compacted > 0 {
            let mut pending = self.waiters.begin(0)?;
            let id = pending.id();
            self.update_held(|held| held.hold(compacted, id, RequestOutcome::Readable));
            if let RequestOutcome::Failed(error) = pending.wait().await {
                return Err(error);
            }
        }
        Ok(())
    }

    fn send(
        &self,
        pending: &PendingRequest<'_>,
        request: ConsensusRequest,
    ) -> Result<DueRound<'_>, Unavailable> {
        let input = Input::Request(pending.id(), request);
        DueRound::offer(self, input).map_err(|_| Unavailable::TooManyRequests)
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::RwLock;

    #[test]
    fn waiting_writer_precedes_next_read() {
        let store = RwLock::new(0);
        for written in 1..=100 {
            thread::scope(|scope| {
                let page = store.read();
                scope.spawn(|| *store.write() = written);
                while store.try_read().is_some() {
                    thread::yield_now();
                }
                drop(page);
                assert_eq!(*store.read(), written);
            });
        }
    }
}
