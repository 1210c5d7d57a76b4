//! The parts of a plan: settings, faults, client operations and expectations.

pub(crate) mod domain;
mod expect;
mod op;
mod settings;
mod users;

pub use expect::{Broken, Expect};
pub use op::{
    Aspect, Compare, Delete, Filter, Keys, Lease, Only, Op, Operand, Put, PutLease, Range,
    Relation, Request, RevisionRef, Stream, Txn, TxnOp, Watch,
};
pub(crate) use settings::Setting;
pub use settings::{AvailabilityCheck, Limit, Settings};
pub use users::{Access, Name, UserChange};

use crate::base::time::{MILLI, Micros};

/// The time between an answer and the next put of the same client.
pub(crate) const WRITE_PAUSE: Micros = 20 * MILLI;

macro_rules! words {
    ($(#[$meta:meta])+ $name:ident {
        $($(#[doc = $each:literal])+ $variant:ident = $word:literal,)+
    }) => {
        $(#[$meta])+
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum $name {
            $($(#[doc = $each])+ $variant,)+
        }

        impl $name {
            /// Every one of them.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// The word for it in a plan.
            #[must_use]
            pub const fn word(self) -> &'static str {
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
    #[non_exhaustive]
    Actor {
        /// Runs consensus.
        Consensus = "consensus",
        /// Writes the log.
        Log = "wal",
        /// Applies committed entries to the store.
        Applier = "apply",
        /// Removes what was compacted.
        Sweeper = "compaction",
        /// Writes the durable copy of the store.
        Storage = "storage",
        /// Routes client calls, and reads the store for them.
        Router = "router",
        /// Makes, stores and deletes snapshots.
        Snapshotter = "snapshots",
        /// Sends events to watchers.
        Hub = "watch-hub",
        /// Makes the next file of the log ahead of time.
        Preallocator = "preallocator",
    }
}

words! {
    /// Moments that a fault can wait for. Each is right after what it names.
    #[non_exhaustive]
    Moment {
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
        /// A write of the log became durable.
        Syncs = "syncs",
        /// The member became leader.
        Leads = "leads",
        /// The member leads, and its commit index moved.
        Commits = "commits",
        /// Entries were applied, and their rows are not in the durable copy yet.
        Applies = "applies",
        /// A batch of rows was written to the durable copy.
        Stores = "stores",
        /// A compaction was applied.
        Compacts = "compacts",
        /// A part of what was compacted was removed.
        Sweeps = "sweeps",
        /// A client asked for a linearizable read.
        Asks = "reads",
        /// A watcher is unsynced: its client is slow, or it begins in the past.
        CatchesUp = "catches-up",
        /// The process began to start.
        Starts = "starts",
        /// A part of an incoming snapshot was stored, or all of it.
        Keeps = "stores-chunk",
        /// A snapshot replaced the store, and the durable copy is still the old one.
        Installs = "installs",
        /// One step of replacing the durable copy was taken.
        Replaces = "replaces",
        /// The process has read its store, and works.
        Opens = "opens",
        /// The member asked its disk to write a change of who counts.
        Reconfigures = "reconfigures",
        /// A file of the log was removed, and the directory is not synced yet.
        Removes = "removes",
        /// The member has asked the leader about leases of its clients.
        AsksLeases = "forwards-leases",
        /// The last part of a snapshot has come, and is not stored yet.
        Completes = "receives-last-chunk",
        /// An entry was suspended between two steps.
        Suspends = "suspends",
        /// A client's load of evicted values was queued. Needs `load-threads` or `slow-read-every`.
        Loads = "loads",
    }
}

words! {
    /// Files in which a bit may turn over, or which are lost.
    #[non_exhaustive]
    Files {
        /// Those of the log.
        Log = "wal",
        /// The same, except for the one that says what a damaged log had promised.
        Entries = "wal-segments",
        /// Snapshots that came from the leader.
        Snapshot = "snapshot",
        /// All those of the log, which are gone.
        WholeLog = "whole-wal",
    }
}

words! {
    /// What an operator does about a member.
    #[non_exhaustive]
    MemberOp {
        /// Adds it. A machine that was removed is emptied first.
        Add = "add",
        /// Adds it as a learner.
        AddLearner = "add-learner",
        /// Makes a learner a voter.
        Promote = "promote",
        /// Removes it for good.
        Remove = "remove",
        /// Tells its new address.
        Readdress = "update",
        /// Starts a removed member again, with the data that it has.
        Return = "return",
    }
}

words! {
    /// Which direction of a link is cut.
    Direction {
        /// Both.
        Both = "both",
        /// What the target sends is lost.
        Out = "out",
        /// What is sent to the target is lost.
        In = "in",
    }
}

words! {
    /// What happens to messages in flight when a link is cut.
    InFlight {
        /// They still arrive.
        Lands = "lands",
        /// They are lost.
        Drops = "drops",
    }
}

/// Everything that decides a run, except for the engine.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Plan {
    /// Seed, sizes, speeds.
    pub settings: Settings,
    /// What may go wrong.
    pub faults: Vec<Fault>,
    /// What the clients ask.
    pub ops: Vec<Op>,
    /// What a replay of a stored plan must reach. A run does not depend on it.
    pub expect: Expect,
}

impl Plan {
    /// Whether a quota, an operator or a full disk can raise an alarm.
    pub(crate) fn has_alarms(&self) -> bool {
        let fills_disk = |fault: &Fault| matches!(fault.what, FaultKind::LowDiskSpace(_));
        self.settings.has_alarms() || self.faults.iter().any(fills_disk)
    }

    /// Appends a fault with the next unused number.
    pub(crate) fn add_fault(&mut self, when: Trigger, lasts: Micros, what: FaultKind) {
        let id = self.faults.iter().map(|fault| fault.id + 1).max().unwrap_or(1);
        self.faults.push(Fault { id, when, lasts, what });
    }
}

/// Something that goes wrong.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Fault {
    /// Its number, which it keeps when the plan changes.
    pub id: u32,
    /// When it begins.
    pub when: Trigger,
    /// How long it lasts. A crashed member starts again after this.
    pub lasts: Micros,
    /// What it is.
    pub what: FaultKind,
}

/// When a fault begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Trigger {
    /// At a time.
    At(Micros),
    /// The `nth` time that something happens to `who`, counted from `after`.
    Nth {
        /// To whom.
        who: Who,
        /// What happens.
        moment: Moment,
        /// Counted from 1.
        nth: u32,
        /// Before this time nothing counts.
        after: Micros,
    },
}

/// The members whose moments count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Who {
    /// This member, counted from 1.
    Member(u8),
    /// Whoever leads at that moment.
    Leader,
    /// Every member.
    Anyone,
}

/// The members that a fault hits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// This member, counted from 1.
    Member(u8),
    /// The leader of the newest term; nobody if there is none.
    Leader,
    /// The member for which the moment came that the fault waited for.
    It,
    /// Every member.
    All,
}

/// What goes wrong.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum FaultKind {
    /// The process is killed.
    Crash(Target),
    /// The machine loses power.
    PowerLoss(Target),
    /// The process is told to stop. If it still runs at the end of the fault, it is killed.
    Stop(Target),
    /// The process is suspended, and then continues.
    Pause(Target),
    /// One actor of the process is suspended.
    Stall(Target, Actor),
    /// File operations take so many times as long.
    SlowDisk(Target, u32),
    /// The next sync of the log fails.
    FailingDisk(Target),
    /// There is no room for new files.
    FullDisk(Target),
    /// Another program fills the data or the WAL disk to below its reserve. Writes still succeed.
    LowDiskSpace(Target),
    /// The process is killed, and its data directory is lost: it comes back with a new one. At most
    /// a minority of the members is hit in a run, and none before each has voted or followed a
    /// leader.
    Wipe(Target),
    /// The process is killed, and the durable copy of its key space is lost: it gets the state of
    /// another member. This is skipped while so many have lost data that no quorum is left.
    LoseStore(Target),
    /// The process is killed, its data directory is copied, and it starts again. At the end of the
    /// fault it is killed again, and gets the copy back. This is skipped if some other member does
    /// not know of the later start yet. At most a minority of the members is hit in a run.
    OldCopy(Target),
    /// The process is killed, and a bit of a file at rest turns over. At most a minority of the
    /// members is hit in a run.
    Rot(Target, Files),
    /// The target, and the `with` members after it, are cut off from the others.
    Isolate {
        /// The first member that is cut off.
        target: Target,
        /// How many members stay connected to it.
        with: u8,
        /// In which direction.
        direction: Direction,
        /// What happens to messages in flight.
        in_flight: InFlight,
    },
    /// These links are cut, each given by sender and receiver.
    Cut(Vec<(u8, u8)>, InFlight),
    /// Messages are lost at this rate, in millionths.
    Loss(Target, u32),
    /// Messages arrive twice at this rate.
    Duplicate(Target, u32),
    /// At this rate messages are delayed by up to this time, and later ones overtake them.
    Reorder(Target, u32, Micros),
    /// At this rate messages are delayed by up to this time, and later ones wait for them.
    Delay(Target, u32, Micros),
    /// Nobody can dial the member, which can dial the others.
    Undialled(Target),
    /// The member's address changes. Nothing arrives over its connections any more, and nobody can
    /// dial it until the fault ends, when its name is resolved to the new address.
    Moved(Target),
    /// The member's connections, and those that are made during the fault, carry messages one way
    /// only, for as long as they live.
    OneWay(Target),
    /// Many connect to the port that the member has for other members, and send nothing.
    Strangers(Target),
    /// The clock runs faster or slower by so many millionths.
    Drift(Target, i64),
    /// The clock jumps by so many microseconds.
    Jump(Target, i64),
    /// Nothing goes wrong: an operator asks the leader for a change of the members.
    Members(Target, MemberOp),
}

impl FaultKind {
    /// The members that it hits; none for a cut, which names links.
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
            | Self::LoseStore(target)
            | Self::OldCopy(target)
            | Self::Rot(target, _)
            | Self::Isolate { target, .. }
            | Self::Loss(target, _)
            | Self::Duplicate(target, _)
            | Self::Reorder(target, ..)
            | Self::Delay(target, ..)
            | Self::Undialled(target)
            | Self::Moved(target)
            | Self::OneWay(target)
            | Self::Strangers(target)
            | Self::Drift(target, _)
            | Self::Jump(target, _)
            | Self::Members(target, _) => Some(*target),
            Self::Cut(..) => None,
        }
    }
}
