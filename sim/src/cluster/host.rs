//! A machine and its process. The [`Host`] survives a crash; the [`Process`] does not.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use quorate_core::limits::Connections;
use quorate_core::maintenance::{AutoCompaction, Comparison};
use quorate_core::member::{Consensus, Inbox};
use quorate_core::raft::{Entry, RoleKind, View};
use quorate_core::router::{KeepAlives, Limits, Route, Waiters};
use quorate_core::startup::{Admission, Started};
use quorate_core::store::{Applier, Batch, Held, Image, Revision, Store};
use quorate_core::tokens::Tokens;
use quorate_core::types::{Index, LeaseId, RequestId};
use quorate_core::wal::{FileOp, Unsynced, Wal, Write};

use super::backups::BackupUnderWay;
use super::consensus::Arrival;
use super::disk_reports::Disks;
use super::inbox::Inputs;
use super::lifecycle::Lifecycle;
use super::links::PeerLink;
use super::loader::Loader;
use super::passwords::PendingLogIns;
use super::planner::Startup;
use super::preallocator::Preallocator;
use super::router::{CallOrigin, PendingCall};
use super::slow_readers::SlowReaders;
use super::snapshotter::Snapshots;
use super::v2_expiry::V2Ends;
use super::values::SlowLoads;
use super::watch_hub::HubActor;
use crate::base::time::Micros;
use crate::env::archive::History;
use crate::env::clock::{SkewClock, Ticker};
use crate::env::data_directory::DataDirectory;
use crate::plan::types::Actor;

/// The keep-alive streams of a member, by number.
#[derive(Debug, Default)]
pub struct KeepAliveStreams {
    pub open: BTreeMap<u64, KeepAlives>,
    /// The requests that each has not read yet.
    pub unread: BTreeMap<u64, VecDeque<LeaseId>>,
    /// Which stream asked about which lease.
    pub asked: BTreeMap<RequestId, (u64, LeaseId)>,
}

/// A machine.
#[derive(Debug, Default)]
pub struct Host {
    pub data: DataDirectory,
    pub clock: SkewClock,
    /// How often its process was started.
    pub boots: u64,
    /// Whether its log was ever completed.
    pub founded: bool,
    pub process: Option<Process>,
    /// Faults that slow its disk: id and how many times.
    pub slow: Vec<(u32, u64)>,
    /// The number of the timer for the next tick. Events of older timers do nothing.
    pub timer: u64,
    /// Faults that let its syncs fail.
    pub failing: Vec<u32>,
    /// Faults that leave no room for new files.
    pub full: Vec<u32>,
    /// Faults that fill a disk to below its reserve.
    pub low_space: Vec<u32>,
    /// Whether a bit of its files has turned over, and the log has not come as far again as it was.
    pub rotten: bool,
    /// The same until the log was mended, or the directory replaced.
    pub rot_unread: bool,
    /// Whether its log was damaged and mended, and not read since.
    pub mended: bool,
    /// Whether its key space is lost, and not replaced yet.
    pub store_lost: bool,
    /// Whether its data directory was ever lost, or replaced by an older copy.
    pub data_lost: bool,
    /// A copy of its data directory from before its newest start.
    pub copy: Option<Box<DataDirectory>>,
    /// Whether a bit of that copy has turned over.
    pub copy_is_rotten: bool,
    /// Whether its log was founded by then.
    pub copy_has_log: bool,
    /// Whether that copy has no key space.
    pub copy_lacks_store: bool,
    /// Whether it has refused to start, or was refused. It stays down for good.
    pub retired: bool,
    /// Whether it was never a member. It does not start until then.
    pub in_reserve: bool,
    /// Whether an operator has asked to remove it.
    pub dismissed: bool,
    /// Whether its process has ended because its member was removed.
    pub removed: bool,
    /// When its process could first learn that.
    pub turned_away: Option<Micros>,
}

/// A process.
#[derive(Debug)]
pub struct Process {
    pub boot: u64,
    /// The file operations that the log has planned. The first is in progress.
    pub ops: VecDeque<FileOp>,
    /// The offset of the last write to the log.
    pub wrote: u64,
    pub stage: Stage,
    /// When each actor runs next, if it is to run.
    pub due: [Option<Micros>; Actor::ALL.len()],
    /// The members that have answered its question whether it may join, or were not reached.
    pub tried: BTreeSet<usize>,
    /// How many faults stall each actor. A pause of the process counts for all of them.
    pub stalls: [u32; Actor::ALL.len()],
    /// Set once the planner is done.
    pub admission: Option<Admission>,
    /// For each other member, the start of the process that it has exchanged introductions with.
    pub met: Vec<u64>,
}

/// How far start-up has come.
#[derive(Debug)]
pub enum Stage {
    /// The planner prepares the data directory.
    Starting(Box<Startup>),
    /// The member asks its peers whether it may join, or listens as the sole voter.
    Waiting(Box<Started>),
    /// All actors work.
    Running(Box<Running>),
}

/// The volatile state of the actors, by actor.
#[derive(Debug)]
pub struct Running {
    pub consensus: Consensus,
    /// Its state after its last turn.
    pub view: View,
    pub inbox: Inputs,
    /// Counts the messages of other members in there.
    pub received: Inbox,
    /// Those of leaders in there.
    pub arrivals: Vec<Arrival>,
    pub ticker: Ticker,
    pub disks: Disks,
    /// The connections to each other member, in plans with connections.
    pub peer_links: BTreeMap<usize, PeerLink>,
    /// Connections on which nobody has sent a greeting yet.
    pub silent: Connections,
    pub lifecycle: Lifecycle,
    pub compactor: Option<AutoCompaction>,
    pub comparison: Option<Comparison>,
    pub backup: Option<BackupUnderWay>,
    pub v2_ends: V2Ends,

    pub wal: Wal,
    pub writes: Vec<Write>,
    pub unsynced: Option<Unsynced>,
    /// What the log does after the receipt: it removes files.
    pub removals: Vec<FileOp>,
    pub preallocator: Preallocator,

    pub store: Store,
    pub entries: Vec<Entry>,
    pub applier: Applier,
    pub loads: SlowLoads,
    pub loader: Loader,
    /// A record that this process cannot read correctly, and how often it has loaded it.
    pub corrupted: Option<(Revision, u32)>,
    pub image: Image,
    /// What the store reads again from its durable copy.
    pub history: Arc<History>,

    /// Answers that wait until the removal of compacted history is durable, and how far that is
    /// removed in the batches that were written.
    pub held: Held,
    pub removed: Option<i64>,

    pub batches: VecDeque<Batch>,
    /// The last entry whose rows are in the durable copy, and the last one that is synced there.
    pub written: Index,
    pub stored: Index,
    pub synced_at: Micros,

    pub snapshots: Snapshots,
    pub hub: HubActor,

    pub waiters: Waiters<PendingCall>,
    pub keep_alives: KeepAliveStreams,
    pub tokens: Tokens,
    pub log_ins: PendingLogIns,
    pub open_pages: OpenPages,
    pub readers: SlowReaders,
    pub calls: VecDeque<PendingCall>,
    /// How many changes of the members it was asked for, and has not answered.
    pub member_changes: usize,
    pub limits: Limits,
}

impl Host {
    /// Whether a fault affects its disks, or stalls its WAL.
    pub fn has_bad_disk(&self) -> bool {
        let faults = self.slow.len() + self.failing.len() + self.full.len() + self.low_space.len();
        faults > 0 || self.is_stalled(Actor::Log)
    }

    /// A machine of a member, or one `in_reserve`.
    pub fn new(in_reserve: bool) -> Self {
        Self { retired: in_reserve, in_reserve, ..Self::default() }
    }

    /// Whether it has lost data and not recovered it yet.
    pub fn has_lost_data(&self) -> bool {
        self.rotten || self.data_lost || self.store_lost
    }

    pub fn boot(&self) -> Option<u64> {
        self.process.as_ref().map(|process| process.boot)
    }

    pub fn running(&mut self) -> Option<&mut Running> {
        self.process.as_mut()?.running()
    }

    /// Like [`Self::running`], to look at.
    pub fn as_running(&self) -> Option<&Running> {
        match &self.process.as_ref()?.stage {
            Stage::Running(running) => Some(running),
            Stage::Starting(_) | Stage::Waiting(_) => None,
        }
    }

    pub fn peer_links(&self) -> Option<&BTreeMap<usize, PeerLink>> {
        Some(&self.as_running()?.peer_links)
    }

    /// When its hub last had watchers that were behind.
    pub fn hub_behind_at(&self) -> Option<Micros> {
        self.as_running()?.hub.behind_at
    }

    pub fn view(&self) -> Option<View> {
        Some(self.as_running()?.view)
    }

    pub fn leads(&self) -> bool {
        self.view().is_some_and(|view| view.role == RoleKind::Leader)
    }

    pub fn store(&self) -> Option<&Store> {
        Some(&self.as_running()?.store)
    }

    /// How many calls have no answer yet.
    pub fn waiting(&self) -> usize {
        self.as_running().map_or(0, |running| running.waiters.len())
    }

    /// Whether an operator waits here for a change of the members.
    pub fn changes_members(&self) -> bool {
        self.as_running().is_some_and(|running| running.member_changes > 0)
    }

    /// Notes when an actor runs next. None if it is to run already, or if there is no process.
    pub fn schedule_turn(&mut self, actor: Actor, time: Micros) -> Option<u64> {
        let process = self.process.as_mut()?;
        let due = &mut process.due[actor as usize];
        if due.is_some() {
            return None;
        }
        *due = Some(time);
        Some(process.boot)
    }

    /// Whether an actor may run now. A stalled one runs when it is no longer stalled.
    pub fn begin_turn(&mut self, boot: u64, actor: Actor, now: Micros) -> bool {
        let Some(process) = self.process.as_mut().filter(|process| process.boot == boot) else {
            return false;
        };
        if process.stalls[actor as usize] > 0 {
            return false;
        }
        process.due[actor as usize].take_if(|due| *due <= now).is_some()
    }

    /// Stalls an actor, or ends that. Returns whether it should have run in the meantime.
    pub fn stall(&mut self, actor: Actor, on: bool, now: Micros) -> bool {
        let Some(process) = &mut self.process else { return false };
        let stalls = &mut process.stalls[actor as usize];
        *stalls = if on { *stalls + 1 } else { stalls.saturating_sub(1) };
        let goes_on = *stalls == 0;
        goes_on && process.due[actor as usize].take_if(|due| *due <= now).is_some()
    }

    pub fn is_stalled(&self, actor: Actor) -> bool {
        self.process.as_ref().is_some_and(|process| process.stalls[actor as usize] > 0)
    }
}

impl Process {
    /// What a handshake needs, once the planner is done.
    pub fn admission(&mut self) -> Option<(&mut Admission, &Store)> {
        let store = match &self.stage {
            Stage::Starting(_) => return None,
            Stage::Waiting(started) => &started.store,
            Stage::Running(running) => &running.store,
        };
        Some((self.admission.as_mut()?, store))
    }

    pub fn running(&mut self) -> Option<&mut Running> {
        match &mut self.stage {
            Stage::Running(running) => Some(running),
            Stage::Starting(_) | Stage::Waiting(_) => None,
        }
    }

    /// The name of the log file that is being preallocated.
    pub fn draft(&self) -> Option<&str> {
        match &self.stage {
            Stage::Running(running) => running.preallocator.draft(),
            Stage::Starting(_) | Stage::Waiting(_) => None,
        }
    }

    /// The operation on the snapshot files that is in progress.
    pub fn snapshot_op(&self) -> Option<&FileOp> {
        match &self.stage {
            Stage::Running(running) => running.snapshots.ops.front(),
            Stage::Starting(_) | Stage::Waiting(_) => None,
        }
    }
}

/// The streams of one process whose client has not taken the last page yet, by the number of the call.
pub type OpenPages = BTreeMap<u32, (CallOrigin, Route)>;
