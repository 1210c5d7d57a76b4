//! A machine and its process. The [`Host`] survives a crash; the [`Process`] does not.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use quorate_core::limits::Connections;
use quorate_core::maintenance::{AutoCompaction, HashCheck};
use quorate_core::member::{Consensus, Inbox, View};
use quorate_core::raft::{Entry, RoleKind};
use quorate_core::router::{KeepAlives, Limits, Route, Waiters};
use quorate_core::startup::{Admission, Started};
use quorate_core::store::{Applier, Batch, Held, Image, Revision, Store, Values};
use quorate_core::tokens::Tokens;
use quorate_core::types::{Index, LeaseId, RequestId};
use quorate_core::wal::{FileOp, Unsynced, Wal, Write};

use super::archiver::Archiving;
use super::backups::ActiveBackup;
use super::consensus::Arrival;
use super::disk_reports::Disks;
use super::events::Shown;
use super::inbox::Inputs;
use super::lazy_responses::LazyResponses;
use super::lifecycle::Lifecycle;
use super::links::PeerLink;
use super::loader::Loader;
use super::observations::Observing;
use super::origin::CallOrigin;
use super::passwords::PendingLogIns;
use super::planner::Startup;
use super::preallocator::Preallocator;
use super::response_memory::Budget;
use super::router::PendingCall;
use super::slow_readers::SlowReaders;
use super::snapshotter::Snapshots;
use super::state_check::StateChecking;
use super::stream_queues::StreamQueues;
use super::v2_expiry::V2ExpiryState;
use super::watch_hub::HubActor;
use crate::base::time::Micros;
use crate::env::archive::History;
use crate::env::clock::{SkewClock, Ticker};
use crate::env::data_directory::DataDirectory;
use crate::plan::Actor;

/// The keep-alive streams of a member, by number.
#[derive(Debug, Default)]
pub(crate) struct KeepAliveStreams {
    pub open: BTreeMap<u64, KeepAlives>,
    /// The requests of each stream that the member has not read yet.
    pub unread: BTreeMap<u64, VecDeque<LeaseId>>,
    /// The stream and lease of each renewal in progress.
    pub pending: BTreeMap<RequestId, (u64, LeaseId)>,
}

/// A machine.
#[derive(Debug, Default)]
pub(crate) struct Host {
    pub data: DataDirectory,
    pub clock: SkewClock,
    /// What the monotonic clock of its process adds to `clock`. Each start has another origin.
    pub clock_origin: Micros,
    /// The number of times that its process has started.
    pub boots: u64,
    /// Whether its WAL was ever fully initialized.
    pub wal_initialized: bool,
    pub process: Option<Process>,
    /// The faults that slow its disk, as (fault ID, slowdown factor).
    pub slow: Vec<(u32, u64)>,
    /// The number of the timer for the next tick. Events of older timers do nothing.
    pub timer: u64,
    /// The faults that make fsync fail.
    pub failing: Vec<u32>,
    /// The faults that leave no disk space for new files.
    pub full: Vec<u32>,
    /// Faults that fill a disk to below its reserve.
    pub low_space: Vec<u32>,
    /// Whether a bit in its files was flipped, and the log has not yet caught up to its earlier
    /// position.
    pub corrupted: bool,
    /// Like `corrupted`, but cleared as soon as the WAL is repaired or the directory is replaced.
    pub needs_repair: bool,
    /// Whether its WAL was repaired, and has not been read since.
    pub repaired: bool,
    /// Whether its backend is lost and not yet replaced.
    pub backend_lost: bool,
    /// Whether its data directory was ever lost, or replaced by an older copy.
    pub data_lost: bool,
    /// A copy of its data directory from before its newest start.
    pub copy: Option<Box<DataDirectory>>,
    /// Whether `copy` contains a flipped bit.
    pub copy_is_corrupted: bool,
    /// Whether `copy` contains an initialized WAL.
    pub copy_has_wal: bool,
    /// Whether `copy` has no backend.
    pub copy_lacks_backend: bool,
    /// Whether it must stay down, for example because its startup failed or its peers rejected it.
    pub retired: bool,
    /// Whether it is a spare machine, which starts only once it is added to the cluster.
    pub is_spare: bool,
    /// When it starts after it was added to the cluster. It is zero for an initial member.
    pub added_at: Micros,
    /// Whether an operator has requested its removal.
    pub removal_requested: bool,
    /// Whether its process has exited because its member was removed.
    pub removed: bool,
    /// When its process could first have learned of the removal.
    pub removal_visible_at: Option<Micros>,
}

/// A process.
#[derive(Debug)]
pub(crate) struct Process {
    pub boot: u64,
    /// The planned WAL file operations. The first is in progress.
    pub ops: VecDeque<FileOp>,
    /// The offset of the last WAL write.
    pub last_write_offset: u64,
    pub stage: Stage,
    /// The time of each actor's next turn, if one is scheduled.
    pub due: [Option<Micros>; Actor::ALL.len()],
    /// The peers that responded to its join request or were unreachable.
    pub tried: BTreeSet<usize>,
    /// The number of faults that stall each actor. Pausing the process stalls every actor.
    pub stalls: [u32; Actor::ALL.len()],
    /// Set once the planner is done.
    pub admission: Option<Admission>,
    /// The boot number of each peer at the latest handshake with it.
    pub peer_boots: Vec<u64>,
}

/// The progress of startup.
#[derive(Debug)]
pub(crate) enum Stage {
    /// The planner prepares the data directory.
    Starting(Box<Startup>),
    /// The member requests admission from its peers, or listens as the sole voter.
    Waiting(Box<Started>),
    /// All actors are running.
    Running(Box<Running>),
}

/// The volatile state of the actors, by actor.
#[derive(Debug)]
pub(crate) struct Running {
    pub consensus: Consensus,
    /// The Raft state after the last turn of consensus.
    pub view: View,
    pub shown: Shown,
    pub inbox: Inputs,
    /// Accounts for the peer messages in `inbox`.
    pub received: Inbox,
    /// The appends and heartbeats in `inbox`.
    pub arrivals: Vec<Arrival>,
    /// Whether a `timeout` fault waits for the next turn of consensus.
    pub is_timeout_forced: bool,
    pub ticker: Ticker,
    pub disks: Disks,
    pub observing: Option<Box<Observing>>,
    /// The connections to each other member, in plans with connections.
    pub peer_links: BTreeMap<usize, PeerLink>,
    /// Accepted connections whose handshake has not begun.
    pub silent: Connections,
    pub lifecycle: Lifecycle,
    pub compactor: Option<AutoCompaction>,
    pub corruption_check: Option<HashCheck>,
    pub state_check: StateChecking,
    pub backup: Option<ActiveBackup>,
    pub archiving: Option<Box<Archiving>>,
    pub v2_expiry: V2ExpiryState,

    pub wal: Wal,
    pub writes: Vec<Write>,
    pub unsynced: Option<Unsynced>,
    /// The WAL files to remove after the current write is confirmed.
    pub removals: Vec<FileOp>,
    pub preallocator: Preallocator,

    pub store: Store,
    pub entries: Vec<Entry>,
    pub applier: Applier,
    /// A slow load of the watch hub, which finishes at a later tick.
    pub hub_load: Option<Values>,
    pub loader: Loader,
    /// A record that this process cannot read correctly, and how often it has loaded it.
    pub corrupted: Option<(Revision, u32)>,
    pub image: Image,
    /// The source from which the store reloads evicted records.
    pub history: Arc<History>,

    /// Responses that wait until the removal of compacted history is durable.
    pub held: Held,
    /// The revision up to which the written batches have removed compacted history.
    pub removed: Option<i64>,

    pub batches: VecDeque<Batch>,
    /// The last entry whose rows were written to the backend.
    pub written: Index,
    /// The last entry whose rows are synced in the backend.
    pub stored: Index,
    pub synced_at: Micros,

    pub snapshots: Snapshots,
    /// The revision of the last snapshot that this process has installed.
    pub installed_revision: Option<i64>,
    pub installed_at: Option<Micros>,
    pub hub: HubActor,
    pub streams: StreamQueues,

    pub waiters: Waiters<PendingCall>,
    pub keep_alives: KeepAliveStreams,
    pub tokens: Tokens,
    pub log_ins: PendingLogIns,
    pub open_pages: OpenPages,
    pub readers: SlowReaders,
    pub responses: LazyResponses,
    pub budget: Budget,
    pub calls: VecDeque<PendingCall>,
    /// The number of membership change requests in progress.
    pub member_changes: usize,
    pub limits: Limits,
}

impl Host {
    /// Whether a fault affects its disks, or stalls its WAL.
    pub(crate) fn has_bad_disk(&self) -> bool {
        let faults = self.slow.len() + self.failing.len() + self.full.len() + self.low_space.len();
        faults > 0 || self.is_stalled(Actor::Wal)
    }

    /// Creates the machine of an initial member, or a spare one.
    pub(crate) fn new(is_spare: bool) -> Self {
        Self { retired: is_spare, is_spare, ..Self::default() }
    }

    /// Whether it has lost data and not recovered it yet.
    pub(crate) fn has_lost_data(&self) -> bool {
        self.corrupted || self.data_lost || self.backend_lost
    }

    pub(crate) fn boot(&self) -> Option<u64> {
        self.process.as_ref().map(|process| process.boot)
    }

    pub(crate) fn running(&mut self) -> Option<&mut Running> {
        self.process.as_mut()?.running()
    }

    /// Like [`Self::running`], but returns a shared reference.
    pub(crate) fn as_running(&self) -> Option<&Running> {
        match &self.process.as_ref()?.stage {
            Stage::Running(running) => Some(running),
            Stage::Starting(_) | Stage::Waiting(_) => None,
        }
    }

    pub(crate) fn peer_links(&self) -> Option<&BTreeMap<usize, PeerLink>> {
        Some(&self.as_running()?.peer_links)
    }

    /// Returns when its hub last had lagging watchers.
    pub(crate) fn hub_behind_at(&self) -> Option<Micros> {
        self.as_running()?.hub.behind_at
    }

    pub(crate) fn view(&self) -> Option<View> {
        Some(self.as_running()?.view)
    }

    pub(crate) fn leads(&self) -> bool {
        self.view().is_some_and(|view| view.role == RoleKind::Leader)
    }

    pub(crate) fn store(&self) -> Option<&Store> {
        Some(&self.as_running()?.store)
    }

    /// Returns the number of calls that await a response.
    pub(crate) fn waiting(&self) -> usize {
        self.as_running().map_or(0, |running| running.waiters.len())
    }

    /// Whether it has a membership change request in progress.
    pub(crate) fn has_pending_member_change(&self) -> bool {
        self.as_running().is_some_and(|running| running.member_changes > 0)
    }

    /// Records the time of an actor's next turn, and returns the boot number. Returns `None` if a
    /// turn is already scheduled or there is no process.
    pub(crate) fn schedule_turn(&mut self, actor: Actor, time: Micros) -> Option<u64> {
        let process = self.process.as_mut()?;
        let due = &mut process.due[actor as usize];
        if due.is_some() {
            return None;
        }
        *due = Some(time);
        Some(process.boot)
    }

    /// Consumes an actor's turn if it is due, and returns whether it was. A stalled actor keeps its
    /// turn until it resumes.
    pub(crate) fn begin_turn(&mut self, boot: u64, actor: Actor, now: Micros) -> bool {
        let Some(process) = self.process.as_mut().filter(|process| process.boot == boot) else {
            return false;
        };
        if process.stalls[actor as usize] > 0 {
            return false;
        }
        process.due[actor as usize].take_if(|due| *due <= now).is_some()
    }

    /// Adds or removes one stall of an actor. Returns whether the actor has resumed and missed a
    /// turn.
    pub(crate) fn stall(&mut self, actor: Actor, on: bool, now: Micros) -> bool {
        let Some(process) = &mut self.process else { return false };
        let stalls = &mut process.stalls[actor as usize];
        *stalls = if on { *stalls + 1 } else { stalls.saturating_sub(1) };
        let is_resumed = *stalls == 0;
        is_resumed && process.due[actor as usize].take_if(|due| *due <= now).is_some()
    }

    pub(crate) fn is_stalled(&self, actor: Actor) -> bool {
        self.process.as_ref().is_some_and(|process| process.stalls[actor as usize] > 0)
    }
}

impl Process {
    /// What a handshake needs, once the planner is done.
    pub(crate) fn admission(&mut self) -> Option<(&mut Admission, &Store)> {
        let admission = self.admission.as_mut()?;
        match &self.stage {
            Stage::Starting(_) => None,
            Stage::Waiting(started) => Some((admission, &started.store)),
            Stage::Running(running) => {
                admission.set_standing(running.consensus.standing());
                Some((admission, &running.store))
            }
        }
    }

    pub(crate) fn running(&mut self) -> Option<&mut Running> {
        match &mut self.stage {
            Stage::Running(running) => Some(running),
            Stage::Starting(_) | Stage::Waiting(_) => None,
        }
    }

    /// Returns the name of the WAL segment that is being preallocated.
    pub(crate) fn preallocating_file(&self) -> Option<&str> {
        match &self.stage {
            Stage::Running(running) => running.preallocator.current_file(),
            Stage::Starting(_) | Stage::Waiting(_) => None,
        }
    }

    /// The operation on the snapshot files that is in progress.
    pub(crate) fn snapshot_op(&self) -> Option<&FileOp> {
        match &self.stage {
            Stage::Running(running) => running.snapshots.ops.front(),
            Stage::Starting(_) | Stage::Waiting(_) => None,
        }
    }
}

/// The streamed ranges whose client has not read the latest page, by call number.
pub(crate) type OpenPages = BTreeMap<u32, (CallOrigin, Route)>;
