//! The names of the invariants, and their violations. The checks are in `invariants/`.

use std::fmt;

macro_rules! invariants {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal,)+) => {
        /// What must hold in every run.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Invariant {
            $($(#[doc = $doc])+ $variant,)+
        }

        impl Invariant {
            /// Every one of them.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// The name in reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }
        }
    };
}

invariants! {
    /// At most one member leads a term (Raft paper, figure 3).
    ElectionSafety = "election safety",
    /// A leader never replaces or removes entries of its own log.
    LeaderAppendOnly = "leader append-only",
    /// Two logs that share an entry share all before it.
    LogMatching = "log matching",
    /// A leader has every entry that was committed in earlier terms.
    LeaderCompleteness = "leader completeness",
    /// A leader commits by counting only up to an entry of its own term (§5.4.2).
    CommitRule = "commit of own term only",
    /// Members apply the same entry at the same index.
    StateMachineSafety = "state-machine safety",
    /// Term, commit and applied index never go back while a process runs, and a vote never changes.
    NoRegress = "no regress",
    /// Nothing is acknowledged or counted before it is durable, and nothing durable is lost.
    Durability = "nothing acknowledged before it is durable",
    /// Nothing is applied before it is committed, nor out of order.
    AppliedIsCommitted = "applied is committed",
    /// No request is applied twice, however the network repeats it.
    AppliedOnce = "applied once",
    /// Members that applied the same index have the same state.
    ReplicaEquality = "replica equality",
    /// The revision never goes back.
    RevisionMonotonicity = "revision monotonicity",
    /// What clients saw is linearizable.
    Linearizability = "linearizability",
    /// A read finds exactly the pairs that its limits, filters and orders ask for (KV-12 to KV-15).
    ReadFields = "a read finds what it asks for",
    /// What nobody can do is refused, with the reason that the semantics name.
    Refusals = "what cannot be is refused",
    /// An answer is as new as its question, and what it says is done is done (AU-7, KV-26, LE-11, LE-14).
    AnswersHold = "an answer holds",
    /// An entry of the log does what its request asks for, and is refused only for a reason.
    EntryEffects = "an entry does what it asks for",
    /// What a store shows follows from its rows, so that a restart changes nothing.
    RowsSuffice = "a store is what its rows make",
    /// The first message to a watcher says that it was created (WA-2).
    WatchCreated = "watch created",
    /// No two watchers of a stream have the same id at a time, and a member chooses none twice, nor that of
    /// a watcher that it has ended (WA-3).
    WatchIds = "watch ids",
    /// A watcher gets only events that it asked for.
    WatchFilter = "watch filter",
    /// A watcher gets events in the order of revisions.
    WatchOrdered = "watch ordered",
    /// A watcher gets no event twice.
    WatchUnique = "watch unique",
    /// A watcher gets all events of a revision together.
    WatchAtomic = "watch atomic",
    /// After a progress message no event comes for a revision up to the one that it names.
    WatchBookmarkable = "watch bookmarkable",
    /// A watcher that starts at a revision gets all events from there on.
    WatchResumable = "watch resumable",
    /// A watcher gets all events between any two that it gets.
    WatchReliable = "watch reliable",
    /// A quiet watcher that wants it is told how far it has seen, every so often (WA-15).
    WatchProgress = "watch progress",
    /// An event says correctly whether it creates its key.
    WatchIsCreate = "watch is-create",
    /// The previous pair of an event is right.
    WatchPrevKv = "watch prev-kv",
    /// The content of an event is right.
    WatchContent = "watch content",
    /// Only watchers that ask for it get fragments, and all but the last are marked.
    WatchFragment = "watch fragment",
    /// A watcher that has ended gets nothing more, and no watcher ends without a reason.
    WatchCancel = "watch cancel",
    /// A watcher ends with the compact revision if revisions that it must see are compacted.
    WatchCompaction = "watch compaction",
    /// A stream whose client needs a leader ends without one, and only then (NL-2).
    LedStreams = "a stream ends without a leader",
    /// A lease does not end before its time (K3).
    LeaseLives = "lease lives for its time",
    /// A new leader gives each lease what is left of it, and an election timeout (LE-7).
    LeaseGrace = "a new leader gives leases time",
    /// A checkpoint counts for the lease that it was written for, and for no later one with its id (LE-14).
    OwnCheckpoint = "a lease has its own checkpoints",
    /// A lease that has ended is not renewed (K3).
    LeaseStaysDead = "dead lease is not renewed",
    /// A lease that nobody renews expires in bounded time (K4).
    LeaseEnds = "lease ends",
    /// The keys of a lease that has ended are gone (K5).
    LeaseTakesKeys = "keys of a dead lease are gone",
    /// The end of a lease deletes no other keys (K5).
    LeaseSparesKeys = "other keys stay",
    /// A lock has one holder, who keeps it until he gives it back or his lease ends (K1).
    OneHolder = "a lock has one holder",
    /// Nothing is written under a lock after the next holder has it (K2).
    Fenced = "fencing",
    /// Whoever observes an election is told of leaders that there were, one after the other.
    TrueLeader = "observers hear who leads",
    /// A call that waits for a lock and gives up leaves no key behind.
    NothingLeft = "nothing left of a cancelled wait",
    /// A member starts after any crash.
    MemberMustStart = "a member must start after any crash",
    /// The queues of a member are bounded, however slowly they are read.
    BoundedMemory = "bounded memory",
    /// No client gets data, or changes keys, beyond its rights at that position of the log.
    Rights = "rights",
    /// No member gives up history by itself that is younger than it is to be kept.
    Retention = "retention",
    /// Members that compare their keys find that they are the same.
    SameKeys = "same keys",
    /// A backup can be restored, and holds what its member held at one moment.
    Backups = "backups",
    /// Who counts changes only so that successive quorums share a voter, and only those count that hold
    /// the log.
    Membership = "members change safely",
    /// A data directory joins only when a quorum remembers it: so no other one of its member can join later.
    /// And nobody founds a cluster before all others have answered, or were not reached.
    JoinsByQuorum = "a quorum lets a directory in",
    /// All members know the same version of the cluster. It is not later than what a member runs, and goes
    /// back only by a downgrade.
    ClusterVersion = "version of the cluster",
    /// A leader that hears no quorum for two election timeouts leads no longer, by its own view either.
    LeaderIsHeard = "a leader hears a quorum",
    /// Nor does one whose own log stands still for three election timeouts while the others commit, or whose
    /// store does for 3 s longer.
    LeaderKeepsUp = "a leader keeps up",
    /// Once the cluster has settled, another member leads only because somebody asked for that.
    LeaderStays = "a healthy leader stays",
    /// Without faults every call succeeds.
    CallsSucceed = "without faults every call succeeds",
    /// Whom a healthy cluster's leader is asked to make the next leader leads soon.
    HandoverHappens = "who is asked to lead does",
    /// A write during a requested hand-over of leadership succeeds, or is refused as not processed.
    HandoverKeepsWrites = "a hand-over loses no write",
    /// A member looks for another leader when it has not heard its own for an election timeout, and not before.
    Patience = "nobody turns away from a leader",
    /// Members repeat themselves with restraint, and at peace do only what calls and entries need.
    Thrift = "no work without a reason",
    /// While nothing is in their way, half of all calls take no longer than their messages and syncs.
    Promptness = "calls are prompt",
    /// Whoever says that there is nothing left to do would do nothing if it were asked again.
    WorkIsDone = "who rests has nothing to do",
    /// A member at rest holds nothing that only work under way could need.
    NothingKept = "nothing is kept without a reason",
    /// A part of the core that is tried alone does what its model says.
    SmallWorlds = "a part does what its model says",
    /// No assertion fails, and nothing else panics.
    Assertion = "assertion",
    /// After the faults there is a leader, and all clients are answered.
    Liveness = "liveness",
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An invariant that does not hold.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// Which.
    pub invariant: Invariant,
    /// What was seen, and what would be right.
    pub what: String,
}

impl Violation {
    /// Whether the cluster's plan can be shrunk to this failure. Small worlds do not use that plan.
    #[must_use]
    pub fn is_shrinkable(&self) -> bool {
        self.invariant != Invariant::SmallWorlds
    }

    /// Shorthand for a failed check.
    pub(crate) fn of<T>(invariant: Invariant, what: String) -> Result<T, Self> {
        Err(Self { invariant, what })
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.what)
    }
}
