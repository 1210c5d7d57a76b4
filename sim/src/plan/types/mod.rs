//! The parts of a plan: settings, faults, client operations and expectations.

pub(crate) mod domain;
mod expect;
mod ignored;
mod links;
mod op;
mod settings;
mod users;

pub use expect::{Broken, Expect};
pub use ignored::Ignored;
pub use links::{LinkLatency, Role};
pub use op::{
    Aspect, Compare, Delete, Filter, Keys, Lease, Only, Op, Operand, Put, PutLease, Range,
    Relation, Request, RevisionRef, Stream, Txn, TxnOp, Watch,
};
pub(crate) use settings::Setting;
pub use settings::{AvailabilityCheck, Limit, NetworkModel, Settings};
pub use users::{Access, Name, UserChange};

use crate::base::engine::Engine;
use crate::base::time::{MILLI, Micros};

/// The time between a response and the same client's next put.
pub(crate) const WRITE_PAUSE: Micros = 20 * MILLI;

macro_rules! words {
    ($(#[$meta:meta])+ $vis:vis $name:ident {
        $($(#[doc = $each:literal])+ $variant:ident = $word:literal,)+
    }) => {
        $(#[$meta])+
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        $vis enum $name {
            $($(#[doc = $each])+ $variant,)+
        }

        impl $name {
            /// All variants.
            $vis const ALL: &[Self] = &[$(Self::$variant,)+];

            /// Returns its keyword in a plan.
            #[must_use]
            $vis const fn word(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }
        }
    };
}

pub(crate) use words;

words! {
    /// The concurrent parts of a member: threads in the server.
    pub Actor {
        /// Runs consensus.
        Consensus = "consensus",
        /// Writes the WAL.
        Wal = "wal",
        /// Applies committed entries to the store.
        Applier = "apply",
        /// Removes compacted history.
        Sweeper = "compaction",
        /// Writes the backend.
        Storage = "storage",
        /// Routes client calls, and reads the store for them.
        Router = "router",
        /// Captures, persists and deletes snapshots.
        Snapshotter = "snapshots",
        /// Sends events to watchers.
        Hub = "watch-hub",
        /// Preallocates the next WAL segment.
        Preallocator = "preallocator",
    }
}

words! {
    /// Steps of a member that can trigger a fault. The fault begins right after the step.
    pub Moment {
        /// An append was acknowledged to the leader.
        Accepts = "accepts",
        /// A vote was granted.
        Votes = "votes",
        /// Entries were sent to a follower.
        Appends = "appends",
        /// Bytes were written and not synced yet.
        Writes = "writes",
        /// Any file operation.
        Operates = "operates",
        /// A WAL write became durable.
        Syncs = "syncs",
        /// The member became leader.
        Leads = "leads",
        /// The leader advanced its commit index.
        Commits = "commits",
        /// Entries were applied, and their rows are not in the backend yet.
        Applies = "applies",
        /// A batch of rows was written to the backend.
        Stores = "stores",
        /// A compaction was applied.
        Compacts = "compacts",
        /// One step of removing compacted history was taken.
        Sweeps = "sweeps",
        /// A client requested a linearizable read.
        Reads = "reads",
        /// A watcher is unsynced: its client is slow, or it begins in the past.
        CatchesUp = "catches-up",
        /// The process began its startup.
        Starts = "starts",
        /// A chunk of an incoming snapshot was persisted.
        StoresChunk = "stores-chunk",
        /// A snapshot replaced the store, but not yet the backend.
        Installs = "installs",
        /// One step of replacing the backend was taken.
        Replaces = "replaces",
        /// The process has loaded its store, and started its actors.
        Opens = "opens",
        /// The member requested a WAL write that contains a configuration entry.
        Reconfigures = "reconfigures",
        /// A WAL file was removed, and the directory is not synced yet.
        Removes = "removes",
        /// The member forwarded lease requests to the leader.
        ForwardsLeases = "forwards-leases",
        /// The last chunk of a snapshot has arrived, and is not persisted yet.
        ReceivesLastChunk = "receives-last-chunk",
        /// An entry was suspended between two steps.
        Suspends = "suspends",
        /// A client's load of evicted values was queued.
        Loads = "loads",
    }
}

words! {
    /// The files that a corruption fault affects.
    pub Files {
        /// A bit flips in any WAL file.
        Wal = "wal",
        /// A bit flips in any WAL file except the record of lost acknowledgments.
        WalSegments = "wal-segments",
        /// Snapshots received from the leader.
        Snapshot = "snapshot",
        /// All WAL files are deleted.
        WholeWal = "whole-wal",
    }
}

words! {
    /// An operator's action on a member.
    pub MemberOp {
        /// Adds it. A previously removed machine is wiped first.
        Add = "add",
        /// Adds it as a learner.
        AddLearner = "add-learner",
        /// Makes a learner a voter.
        Promote = "promote",
        /// Removes it permanently.
        Remove = "remove",
        /// Updates its peer URL.
        Update = "update",
        /// Restarts a removed member with its existing data.
        Return = "return",
    }
}

words! {
    /// The direction in which a link is partitioned.
    pub Direction {
        /// Messages are lost in both directions.
        Both = "both",
        /// What the target sends is lost.
        Out = "out",
        /// What is sent to the target is lost.
        In = "in",
    }
}

words! {
    /// What happens to messages in flight when a partition begins.
    pub InFlight {
        /// They still arrive.
        Lands = "lands",
        /// They are lost.
        Drops = "drops",
    }
}

/// Everything that decides a run, except for the engine.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Plan {
    /// The seed, sizes, timings and features.
    pub settings: Settings,
    /// The links that have a latency of their own.
    pub latencies: Vec<LinkLatency>,
    /// The faults to inject.
    pub faults: Vec<Fault>,
    /// The clients' operations.
    pub ops: Vec<Op>,
    /// What a replay of a stored plan must reach. A run does not depend on it.
    pub expect: Expect,
}

impl Plan {
    /// Returns the engine that it names, or else the faster one.
    #[must_use]
    pub fn engine(&self) -> Engine {
        self.settings.engine.unwrap_or(Engine::Raw)
    }

    /// Whether a quota, an operator or a full disk can raise an alarm.
    pub(crate) fn has_alarms(&self) -> bool {
        let fills_disk = |fault: &Fault| matches!(fault.what.action(), FaultKind::LowDiskSpace(_));
        self.settings.has_alarms() || self.faults.iter().any(fills_disk)
    }

    /// A bound on the latency of every link, without jitter.
    pub(crate) fn max_latency(&self) -> Micros {
        self.latencies.iter().map(|it| it.latency).fold(self.settings.latency, Micros::max)
    }

    /// Appends a fault with the next unused number.
    pub(crate) fn add_fault(&mut self, when: Trigger, lasts: Micros, what: FaultKind) {
        let id = self.faults.iter().map(|fault| fault.id + 1).max().unwrap_or(1);
        self.faults.push(Fault { id, when, lasts, what });
    }
}

/// A fault to inject.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fault {
    /// Its number, which it keeps when the plan changes.
    pub id: u32,
    /// When it begins.
    pub when: Trigger,
    /// How long it lasts. A crashed member starts again after this.
    pub lasts: Micros,
    /// Its kind and target.
    pub what: FaultKind,
}

/// When a fault begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trigger {
    /// At a time.
    At(Micros),
    /// The `nth` time that `who` reaches `moment`, counted from `after`.
    Nth {
        /// The members to observe.
        who: Who,
        /// The step to wait for.
        moment: Moment,
        /// Counted from 1.
        nth: u32,
        /// Occurrences before this time are ignored.
        after: Micros,
    },
}

/// The members that a trigger observes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Who {
    /// This member, counted from 1.
    Member(u8),
    /// The leader at that moment.
    Leader,
    /// Every member.
    Anyone,
}

/// The members that a fault affects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// This member, counted from 1.
    Member(u8),
    /// The leader of the highest term, if there is one.
    Leader,
    /// The member that triggered the fault.
    It,
    /// Every member.
    All,
}

/// The kinds of faults.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FaultKind {
    /// The process is killed.
    Crash(Target),
    /// The machine loses power.
    PowerLoss(Target),
    /// The process shuts down gracefully. If it is still running when the fault ends, it is killed.
    Stop(Target),
    /// The process is suspended, and then continues.
    Pause(Target),
    /// One actor of the process is suspended.
    Stall(Target, Actor),
    /// File operations are slower by this factor.
    SlowDisk(Target, u32),
    /// The next fsync of the WAL fails.
    FailingDisk(Target),
    /// There is no disk space for new files.
    FullDisk(Target),
    /// Another program fills the data or the WAL disk to below its reserve. Writes still succeed.
    LowDiskSpace(Target),
    /// The process is killed, and restarts with an empty data directory. At most a minority of the
    /// members is affected in a run, and none until each has voted or followed a leader.
    Wipe(Target),
    /// The process is killed and loses its backend, so it fetches the keyspace from a peer. This is
    /// skipped if too many members have already lost data.
    LoseBackend(Target),
    /// The process is killed, its data directory is copied, and it restarts. When the fault ends,
    /// it is killed again and the copy is restored, unless some peer has not seen the later start.
    /// At most a minority of the members is affected in a run.
    OldCopy(Target),
    /// The process is killed, and a bit flips in a file at rest. At most a minority of the members
    /// is affected in a run.
    Corrupt(Target, Files),
    /// The target and the next `with` members are partitioned from the others.
    Isolate {
        /// The first partitioned member.
        target: Target,
        /// How many members stay connected to it.
        with: u8,
        /// The direction of the partition.
        direction: Direction,
        /// What happens to messages in flight.
        in_flight: InFlight,
    },
    /// These links are partitioned. Each is given as (sender, receiver).
    Cut(Vec<(u8, u8)>, InFlight),
    /// Messages are lost at this rate, in millionths.
    Loss(Target, u32),
    /// Messages arrive twice at this rate.
    Duplicate(Target, u32),
    /// At this rate messages are delayed by up to this time, and later ones overtake them.
    Reorder(Target, u32, Micros),
    /// At this rate messages are delayed by up to this time, and later ones wait for them.
    Delay(Target, u32, Micros),
    /// The member cannot be dialed, but can dial its peers.
    Undialable(Target),
    /// The member's address changes. Its connections go silent, and it cannot be dialed until the
    /// fault ends, when its name resolves to the new address.
    AddressChange(Target),
    /// The member's open connections, and those made during the fault, become one-way for the rest
    /// of their lifetime.
    OneWay(Target),
    /// Many connections are opened to the member's peer port, and send nothing.
    IdleConnections(Target),
    /// The clock drifts at this rate, in parts per million.
    Drift(Target, i64),
    /// The clock jumps by this many microseconds.
    Jump(Target, i64),
    /// An operator requests a membership change. This is not a failure.
    Members(Target, MemberOp),
    /// Like `Cut`, with links that name roles.
    CutRoles(Vec<(Role, Role)>, InFlight),
    /// The inner fault, with `it` bound to the n-th follower of [`Role::Follower`].
    OnFollower(u8, Box<Self>),
    /// The member's election timer expires now.
    Timeout(Target),
    /// One message in flight is lost.
    Drop(DroppedMessage),
}

/// Selects a message in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DroppedMessage {
    /// The sender and the receiver.
    pub(crate) link: (u8, u8),
    /// When it was sent, and its position among the link's messages of that instant, from 1.
    /// `None` selects the latest message.
    pub(crate) sent: Option<(Micros, u32)>,
}

impl FaultKind {
    /// Returns what the fault does, without the choice of a follower.
    pub(crate) fn action(&self) -> &Self {
        if let Self::OnFollower(_, kind) = self { kind } else { self }
    }

    /// Returns the fault's target, or `None` if it names links instead. The target of
    /// a fault that names roles is the leader, if they need one.
    pub(crate) fn target(&self) -> Option<Target> {
        match self {
            Self::Crash(target)
            | Self::PowerLoss(target)
            | Self::Stop(target)
            | Self::Pause(target)
            | Self::Stall(target, _)
            | Self::SlowDisk(target, _)
            | Self::FailingDisk(target)
            | Self::FullDisk(target)
            | Self::LowDiskSpace(target)
            | Self::Wipe(target)
            | Self::LoseBackend(target)
            | Self::OldCopy(target)
            | Self::Corrupt(target, _)
            | Self::Isolate { target, .. }
            | Self::Loss(target, _)
            | Self::Duplicate(target, _)
            | Self::Reorder(target, ..)
            | Self::Delay(target, ..)
            | Self::Undialable(target)
            | Self::AddressChange(target)
            | Self::OneWay(target)
            | Self::IdleConnections(target)
            | Self::Drift(target, _)
            | Self::Jump(target, _)
            | Self::Timeout(target)
            | Self::Members(target, _) => Some(*target),
            Self::Cut(..) | Self::Drop(_) => None,
            Self::OnFollower(..) => Some(Target::Leader),
            Self::CutRoles(links, _) => links
                .iter()
                .any(|(from, to)| from.needs_leader() || to.needs_leader())
                .then_some(Target::Leader),
        }
    }
}
