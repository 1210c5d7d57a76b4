//! The names of the invariants, and their violations. The checks are in `invariants/`.

use std::fmt;

use quorate_timeline::Subject;
use serde::{Deserialize, Serialize};

use super::backtrace::Backtrace;
use super::time::{Micros, Span};

macro_rules! invariants {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal,)+) => {
        /// What must hold in every run.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
        pub enum Invariant {
            $($(#[doc = $doc])+ $variant,)+
        }

        impl Invariant {
            /// All invariants.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// Returns the invariant's name in reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            /// States the guarantee in one sentence.
            #[must_use]
            pub const fn guarantee(self) -> &'static str {
                match self {
                    $(Self::$variant => concat!($($doc),+).trim_ascii(),)+
                }
            }
        }
    };
}

invariants! {
    /// At most one member is the leader of a term (§5.2, Figure 3).
    ElectionSafety = "election safety",
    /// A leader never overwrites or deletes entries of its own log (§5.3, Figure 3).
    LeaderAppendOnly = "leader append-only",
    /// If two logs share an entry, they share all entries before it (§5.3, Figure 3).
    LogMatching = "log matching",
    /// A leader has every entry that was committed in an earlier term (§5.4, Figure 3).
    LeaderCompleteness = "leader completeness",
    /// A leader commits by counting replicas only for entries of its own term (§5.4.2).
    CommitRule = "commit of own term only",
    /// All members apply the same entry at each index (§5.4.3, Figure 3).
    StateMachineSafety = "state-machine safety",
    /// Within a process, the term, commit index and applied index never decrease, and the vote of a
    /// term never changes (§5.1, §5.2).
    NoRegress = "monotonic Raft state",
    /// Nothing is acknowledged or counted toward a quorum before it is durable, and nothing durable
    /// is lost (§5.3, Figure 2).
    Durability = "nothing acknowledged before it is durable",
    /// Members apply only committed entries, in order (§5.3).
    AppliedIsCommitted = "applied is committed",
    /// No request is applied twice, even if the network duplicates it.
    AppliedOnce = "applied once",
    /// Members with the same applied index have the same state.
    ReplicaEquality = "replica equality",
    /// A member's revision never decreases.
    RevisionMonotonicity = "revision monotonicity",
    /// Each operation appears to take effect at one instant between its request and its response.
    Linearizability = "linearizability",
    /// A range returns exactly the key-values that its revision, limit, filters and order select.
    RangeResults = "range results",
    /// An invalid request is rejected with etcd's error.
    Rejections = "invalid requests are rejected",
    /// A response reflects all writes that completed before its request, and what it reports as
    /// done is done.
    AccurateResponses = "accurate responses",
    /// An entry has the effects that its request specifies, atomically, and is rejected only for a
    /// documented reason.
    EntryEffects = "apply matches the reference model",
    /// A store that is reloaded from its backend equals the original.
    Reload = "state survives a reload",
    /// The first response to a watcher confirms its creation.
    WatchCreated = "watch created",
    /// The watchers of a stream have distinct IDs, and a member never assigns one twice.
    WatchIds = "watch ids",
    /// A watcher receives only events that match its range and filters.
    WatchFilter = "watch filter",
    /// A watcher receives events in revision order.
    WatchOrdered = "watch ordered",
    /// A watcher receives no event twice.
    WatchUnique = "watch unique",
    /// A watcher receives all events of a revision together.
    WatchAtomic = "watch atomic",
    /// A progress notification follows all events up to its revision.
    WatchBookmarkable = "watch bookmarkable",
    /// A watcher receives all events from its start revision on.
    WatchResumable = "watch resumable",
    /// A watcher receives all events between any two that it receives.
    WatchReliable = "watch reliable",
    /// An idle watcher that requests progress notifications receives them periodically.
    WatchProgress = "watch progress",
    /// An event is marked as a creation exactly if its key did not exist.
    WatchIsCreate = "watch is-create",
    /// The `prev_kv` of an event is the key-value that it replaced.
    WatchPrevKv = "watch prev-kv",
    /// An event has the key-value that was written.
    WatchContent = "watch content",
    /// Only watchers that allow fragments receive them, and all but the last are marked.
    WatchFragment = "watch fragment",
    /// A watcher is canceled only for a documented reason, and receives nothing afterwards.
    WatchCancel = "watch cancel",
    /// A watcher whose next revision is compacted is canceled with the compact revision.
    WatchCompaction = "watch compaction",
    /// A stream that requires a leader is closed when its member has none, and only then.
    RequireLeader = "require-leader streams",
    /// A lease does not expire before its TTL.
    LeaseLives = "no early lease expiry",
    /// A new leader gives each lease its remaining TTL plus an election timeout.
    LeaseGrace = "lease extension after an election",
    /// A checkpoint applies only to the lease for which it was written, not to a later one with the
    /// same ID.
    OwnCheckpoint = "lease checkpoints",
    /// An expired or revoked lease cannot be renewed.
    LeaseStaysDead = "no renewal after expiry",
    /// A lease that is not renewed expires within a bounded time.
    LeaseExpires = "lease expiry",
    /// The keys of an expired or revoked lease are deleted.
    LeaseTakesKeys = "lease expiry deletes its keys",
    /// The expiry of a lease deletes only the keys attached to it.
    LeaseSparesKeys = "lease expiry spares other keys",
    /// A lock has one holder, until that client unlocks it or its lease expires.
    OneHolder = "mutual exclusion",
    /// No client writes under a lock after another client has acquired it.
    Fenced = "fencing",
    /// An observer of an election sees only real leaders, in order.
    TrueLeader = "election observers",
    /// A canceled lock request leaves no key.
    NothingLeft = "canceled lock requests",
    /// A member restarts successfully after any crash or power loss.
    MemberMustStart = "a member must start after any crash",
    /// A member's queues stay within their limits, however slowly they are read.
    BoundedMemory = "bounded memory",
    /// A client reads and writes exactly what its permissions at that log index allow.
    Permissions = "permissions",
    /// Automatic compaction keeps the configured history, and removes older history.
    Retention = "retention",
    /// The corruption check finds no difference between correct members.
    CorruptionCheck = "corruption check",
    /// A backup can be restored, and equals its member's state at one instant.
    Backups = "backups",
    /// Successive quorums overlap, and only members that have the log become voters.
    Membership = "safe membership changes",
    /// A data directory joins only after a quorum has recorded it, and a member bootstraps only
    /// after it has tried all its peers.
    JoinsByQuorum = "admission by a quorum",
    /// Members agree on the cluster version and feature level, which rise only when all members
    /// support them. The version decreases only in a downgrade.
    ClusterVersion = "cluster version and feature level",
    /// A leader steps down within two election timeouts of losing contact with its quorum.
    CheckQuorum = "CheckQuorum",
    /// A leader steps down if its WAL stalls for three election timeouts, or its store for 3 s
    /// longer.
    LeaderKeepsUp = "a stalled leader steps down",
    /// In a healthy cluster, the leader changes only by a leadership transfer.
    LeaderStays = "leader stability",
    /// Without faults, every valid request succeeds.
    Availability = "availability",
    /// In a healthy cluster, the target of a leadership transfer becomes the leader.
    TransferCompletes = "leadership transfer completes",
    /// A write during a leadership transfer succeeds, or is rejected without effect.
    TransferKeepsWrites = "leadership transfer loses no write",
    /// A voter campaigns after an election timeout without its leader. It does so earlier exactly
    /// if all of the leader's peer URLs refuse connections, and then in its turn.
    ElectionTiming = "election timing",
    /// Members limit their retries, and a healthy cluster does only the work that requests require.
    Efficiency = "no unnecessary work",
    /// A member that is able to respond does so promptly. Without faults, the median request takes
    /// no longer than its messages and fsyncs.
    Latency = "request latency",
    /// A thread that reports being idle has no work left.
    NoMissedWakeup = "no missed wakeup",
    /// An idle member holds nothing that only work in progress needs.
    NoLeak = "no resource leak",
    /// The linearizability search reaches a verdict within its budget.
    Undecided = "decided history",
    /// A component that is simulated alone keeps the guarantee that the verdict names.
    SmallWorlds = "component guarantee",
    /// No assertion fails, and nothing panics.
    Assertion = "assertion",
    /// Every step finishes with limited CPU time and memory, and simulated time advances.
    Termination = "termination",
    /// Members make progress: after the faults, a leader is elected and every client is served.
    Liveness = "liveness",
    /// The cache evicts only values that the backend has, and shrinks to its capacity.
    ValueCache = "value cache",
    /// One stalled client or one bad disk does not fail or delay small requests to other members.
    Isolation = "fault isolation",
    /// Loads start in order, a slow one does not hold up others, and a failed one stops the member.
    Loads = "value loads",
    /// An entry that is applied in steps is atomic, and has the same effects as in one step.
    SteppedApply = "stepped apply",
    /// The test of an application finishes in time, without an error or a panic.
    Application = "application test",
    /// A response waits only for memory that is in use, and fails only if its own client stalls.
    ResponseMemory = "response memory",
    /// A leader transfers leadership only on request, or because it cannot serve well.
    TransferCause = "cause of a leadership transfer",
    /// The diagnosis names a lasting fault in time, and blames nothing else.
    Diagnosis = "diagnosis",
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An invariant that does not hold.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Violation {
    /// The invariant.
    pub invariant: Invariant,
    /// What happened, and what was expected.
    pub what: String,
    /// When it happened, if the run continued and reported it only at the end.
    pub time: Option<Micros>,
    /// What it concerns, the most specific first. If a check names no member, or nothing but
    /// members, the step that failed supplies the rest.
    #[serde(skip)]
    pub subjects: Vec<Subject>,
    /// The stack of a failed assertion or of an infinite loop.
    #[serde(skip)]
    pub backtrace: Backtrace,
}

impl Violation {
    /// Creates a violation that stops the run immediately.
    #[must_use]
    pub fn new(invariant: Invariant, what: String) -> Self {
        Self { invariant, what, time: None, subjects: Vec::new(), backtrace: Backtrace::default() }
    }

    /// Adds subjects, whose history a summary then shows.
    #[must_use]
    pub fn about(mut self, subjects: impl IntoIterator<Item = Subject>) -> Self {
        for subject in subjects {
            if !self.subjects.contains(&subject) {
                self.subjects.push(subject);
            }
        }
        self
    }

    /// Whether the cluster's plan can be shrunk to this failure. Small worlds do not use that plan.
    #[must_use]
    pub fn is_shrinkable(&self) -> bool {
        self.invariant != Invariant::SmallWorlds
    }

    /// Notes when a violation happened that is reported only at the end of the run.
    pub(crate) fn at(self, time: Micros) -> Self {
        Self { what: format!("at {}: {}", Span(time), self.what), time: Some(time), ..self }
    }

    /// Shorthand for a failed check.
    pub(crate) fn of<T>(invariant: Invariant, what: String) -> Result<T, Self> {
        Err(Self::new(invariant, what))
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.what)
    }
}
