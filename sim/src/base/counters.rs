//! Counts what happened in a run. A sweep in which some of it never happened has not tested it.
//!
//! Not here: which counters a sweep must reach (`tests/suite/raw.rs`).

use std::fmt;

use super::overlaps::Overlaps;

macro_rules! counters {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal,)+) => {
        /// Something that is counted. The names are part of stored plans.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[non_exhaustive]
        pub enum Counter {
            $($(#[doc = $doc])+ $variant,)+
        }

        impl Counter {
            /// Every counter, in the order of reports.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// The name in reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            /// New counters follow those of format 2.
            pub(crate) const fn is_in_format2(self) -> bool {
                self as usize <= Self::SecondOpinions as usize
            }
        }
    };
}

counters! {
    /// A member became leader.
    Elections = "elections",
    /// A term began in which no member became leader.
    LeaderlessTerms = "leaderless terms",
    /// A follower replaced entries that it had written.
    Truncations = "truncations",
    /// Entries that were committed.
    Committed = "entries committed",
    /// Messages that were sent.
    Sent = "messages sent",
    /// Messages that reached a member.
    Delivered = "messages delivered",
    /// Messages that a fault lost.
    Lost = "messages lost",
    /// Messages that arrived twice.
    Duplicated = "messages duplicated",
    /// Messages that later ones of their link could overtake.
    Reordered = "messages reordered",
    /// Messages that a fault delayed.
    Delayed = "messages delayed",
    /// Messages that were not sent because of a cut.
    CutOff = "messages cut off",
    /// Messages in flight that a cut dropped.
    CutInFlight = "messages cut in flight",
    /// Links that were cut both ways or one way.
    Cuts = "cuts",
    /// Cuts in one direction only.
    OneWayCuts = "one-way cuts",
    /// Cuts that leave some member able to reach both sides.
    PartialCuts = "partial cuts",
    /// Connections between members that were dialled and accepted.
    Dialled = "connections dialled",
    /// Attempts to dial a member that cannot be dialled.
    Undialled = "members not dialled",
    /// Attempts to dial a member at an address that leads nowhere.
    DeadDialled = "dead addresses dialled",
    /// Connections that began to carry messages one way only.
    OneWayConnections = "one-way connections",
    /// Messages that were lost on such a connection, or on one to a former address.
    Muted = "messages muted",
    /// Messages that were not sent because there was no connection.
    Unconnected = "messages unconnected",
    /// Messages that were sent over a connection which their receiver has dialled.
    OverPeers = "messages over peer's own",
    /// Members that reported that a peer does not dial them.
    OneWayTold = "one-way dialling told",
    /// Messages that were dropped because the inbox of the member was full.
    Unheard = "messages without room",
    /// Connections without a greeting that were closed to make room for others.
    SilentReplaced = "silent connections replaced",
    /// Processes that were killed.
    Crashes = "crashes",
    /// Machines that lost power.
    PowerLosses = "power losses",
    /// Steps on disks after which power could have gone.
    ImaginedOutages = "imagined power losses",
    /// Members that were told to stop.
    Stops = "orderly stops",
    /// Of these, leaders that handed leadership over first.
    Resigned = "leaders resigned",
    /// Members that started again.
    Restarts = "restarts",
    /// Crashes while the log was being founded or repaired.
    StartCrashes = "crashes while starting",
    /// Unsynced sectors that a power loss took back.
    SectorsLost = "sectors lost",
    /// Unsynced sectors that survived a power loss.
    SectorsKept = "sectors kept",
    /// Creations, renames and removals that a power loss took back.
    NamesLost = "directory changes lost",
    /// Restarts that found a torn batch at the end of the log.
    TornTails = "torn tails",
    /// Segments that were begun.
    Segments = "segments begun",
    /// Segments that were to be made ahead.
    SegmentsAhead = "segments made ahead",
    /// Of these, segments for which there was no room.
    SegmentsNotMade = "segments without room",
    /// Writes that had to wait for a segment that was being made ahead.
    PlansHeldUp = "writes held up by a segment",
    /// Segments that were removed.
    SegmentsRemoved = "segments removed",
    /// Crashes that took the durable copy of a store back to an earlier batch.
    Fallbacks = "image fallbacks",
    /// Members that were suspended for a while.
    Pauses = "pauses",
    /// Single actors that were suspended for a while.
    Stalls = "stalls",
    /// Disks that were slow for a while.
    SlowDisks = "slow disks",
    /// Processes that ended because a sync failed.
    DiskErrors = "disk errors",
    /// Processes that ended because there was no room for a new file.
    FullDisks = "full disks",
    /// Bits that turned over in a file at rest.
    BitsRotten = "bits rotten",
    /// A member has lost its log, and nothing else.
    LogsLost = "logs lost",
    /// Starts that found such damage.
    RotFound = "rot found",
    /// Damaged logs that were mended.
    LogsMended = "logs mended",
    /// Those that lack entries which their members had acknowledged.
    EntriesLost = "logs mended with a loss",
    /// Damaged logs that cannot be mended, so that their members stay down.
    LogsBeyondRepair = "logs beyond repair",
    /// Data directories that were lost.
    DirectoriesLost = "directories lost",
    /// Key spaces that were lost while the log was whole.
    StoresLost = "key spaces lost",
    /// Those that were replaced by another member's.
    StoresReplaced = "key spaces replaced",
    /// Data directories that were replaced by an older copy.
    CopiesBroughtBack = "older copies brought back",
    /// Members that were refused because they had another data directory than before.
    DirectoriesRefused = "directories refused",
    /// Members that joined with a new data directory.
    Joins = "members joined",
    /// Clocks that jumped.
    ClockJumps = "clock jumps",
    /// Clocks that ran too fast or too slow, or stood still.
    ClockDrifts = "clock drifts",
    /// Faults that waited for a moment of the protocol, which came.
    AimedFaults = "aimed faults",
    /// Client calls.
    Calls = "calls",
    /// Calls answered with a result.
    Answered = "calls answered",
    /// Calls that surely had no effect.
    Refused = "calls refused",
    /// Calls whose outcome is unknown to the client.
    Unknown = "unknown outcomes",
    /// Calls that a member gave up after a timeout.
    GivenUp = "calls given up by members",
    /// Of these, calls that surely never left the member.
    NeverProposed = "calls never proposed",
    /// Clusters that have settled after the faults, so that their leader must stay.
    Settled = "clusters settled",
    /// Calls that must succeed, because nothing could excuse a failure.
    JudgedCalls = "calls that must succeed",
    /// Reads that used every field of a range, and were judged.
    FieldReads = "reads with every field",
    /// Answers that were judged by what was there when their questions came.
    AnswersJudged = "answers held against their questions",
    /// Leases that ended under a leader that had not granted them, and were judged.
    LeaseGraces = "leases ended by a later leader",
    /// Followers that were disturbed without others noticing.
    Disturbances = "followers disturbed",
    /// Calls that waited until their member was ready.
    EarlyCalls = "calls before the member was ready",
    /// Calls that were refused because too many waited.
    Crowded = "calls refused for lack of room",
    /// Requests of operators and health checks that were answered.
    Observed = "looks at members",
    /// Requests that nobody can fulfil, and that were refused for the right reason.
    NonsenseRefused = "nonsense refused",
    /// Reads at an old revision.
    OldReads = "reads at old revisions",
    /// Serializable reads that showed an older revision than some client had seen.
    StaleReads = "serializable reads stale",
    /// Reads that took more than one step.
    SteppedReads = "reads in steps",
    /// Pages of streamed ranges behind which others followed.
    StreamedPages = "pages streamed",
    /// Clients that moved to another member.
    Moves = "clients moved",
    /// Snapshots that a leader began to send.
    SnapshotsBegun = "snapshots begun",
    /// Parts of them that were captured.
    SnapshotParts = "snapshot parts",
    /// Followers that had to catch up while others wrote, after the faults.
    Races = "races to catch up",
    /// Parts of snapshots that were spoilt before they were sent.
    SnapshotsSpoilt = "snapshot parts spoilt",
    /// Parts of snapshots that were refused because the disk was full.
    SnapshotsWithoutRoom = "snapshot parts without room",
    /// Snapshots that replaced the store of a follower.
    SnapshotsInstalled = "snapshots installed",
    /// Restarts that finished the installation of a snapshot after a crash.
    SnapshotsResumed = "snapshots installed again",
    /// Leaders that handed leadership over because a client asked for it.
    Transfers = "leaders moved",
    /// Transactions that were answered.
    Txns = "txns answered",
    /// Of these, transactions with nested ones.
    TxnsNested = "txns nested",
    /// Transactions whose conditions held.
    TxnsTaken = "txns taken",
    /// Transactions whose conditions did not hold.
    TxnsNotTaken = "txns not taken",
    /// Compactions that changed the compact revision.
    Compactions = "compactions",
    /// Of these, compactions at a revision that deleted a key.
    TombstonesAtMark = "tombstones at the mark",
    /// Steps in which compacted history was removed.
    SweepSteps = "sweep steps",
    /// Rows that were removed.
    RowsRemoved = "rows removed",
    /// Such steps that removed nothing because of a read in progress.
    SweepsPinned = "sweeps pinned",
    /// Changes behind which only the durable copy has the pairs that they replaced.
    ChangesArchived = "changes archived",
    /// Pairs that were read again from there.
    HistoryReads = "history reads",
    /// Crashes between two such steps.
    SweepsCut = "sweeps cut by crash",
    /// Leases that were granted.
    LeasesGranted = "leases granted",
    /// Renewals that were acknowledged.
    LeasesRenewed = "leases renewed",
    /// Requests that found no lease.
    LeasesGone = "leases found gone",
    /// Streams of keep-alives.
    KeepAliveStreams = "keep-alive streams",
    /// Renewals that were answered on one.
    StreamedRenewals = "keep-alives streamed",
    /// Leases that expired.
    LeasesExpired = "leases expired",
    /// Expirations that had no effect, because the lease was gone or granted again.
    LeaseEndsOvertaken = "lease ends overtaken",
    /// Watches that clients requested.
    Watches = "watches",
    /// Watches that were refused.
    WatchesRefused = "watches refused",
    /// Watches that were started again after their stream had broken.
    WatchesResumed = "watches resumed",
    /// Events that reached a client.
    WatchEvents = "watch events delivered",
    /// Fragments of watch messages.
    Fragments = "watch fragments",
    /// Progress messages.
    ProgressMessages = "progress messages",
    /// Streams that were full, so that their watchers were lagging.
    StreamsFull = "watch streams full",
    /// Steps in which unsynced watchers caught up, with more to come.
    CatchUps = "watchers caught up in steps",
    /// Hubs that were so far behind that they got no more changes.
    BacklogsFull = "backlogs of hubs full",
    /// Watchers that ended because of a compaction.
    WatchersCompacted = "watchers compacted",
    /// Events that were compared with the log or with an answer.
    EventsConfirmed = "watch events confirmed",
    /// Events that a watcher had to get.
    EventsRequired = "watch events required",
    /// Events of which it was checked whether they create their key.
    BirthsChecked = "watch births checked",
    /// Previous pairs of events that were checked.
    PairsBefore = "watch pairs before checked",
    /// Ends of leases whose time was checked.
    LeaseEndsTimed = "lease ends timed",
    /// Renewals that were compared with the end of the lease.
    RenewalsChecked = "lease renewals checked",
    /// Reads that would have shown a key of a lease that had ended.
    LeaseReads = "reads after a lease's end",
    /// Ends of leases whose deletes were checked.
    LeaseRemovals = "lease removals checked",
    /// Changes of users and roles.
    RightsChanged = "rights changed",
    /// Answers about users, roles and permissions.
    RolesTold = "users and roles told",
    /// Clients that logged in.
    LogIns = "log-ins",
    /// Passwords that were wrong.
    WrongPasswords = "passwords wrong",
    /// Commands that were refused when they were applied, in plans with users.
    CommandsRefused = "commands of users refused",
    /// Watchers that were refused or ended for lack of a right.
    WatchersDenied = "watchers denied",
    /// Alarms that were raised or disarmed.
    AlarmsChanged = "alarms raised or disarmed",
    /// Compactions by members themselves.
    OwnCompactions = "compactions by members",
    /// Comparisons in which at least two members told their hashes.
    Comparisons = "comparisons of members",
    /// Backups that were made, and restored.
    Backups = "backups",
    /// Machines that became members during a run.
    MembersAdded = "members added",
    /// Members that were removed, and have ended because of that.
    MembersRemoved = "members removed",
    /// Answers that reached a later process than that which had asked.
    LateAnswers = "answers to an earlier process",
    /// Members that were removed, and were started again.
    RemovedStarted = "removed members started",
    /// Locks that were granted, and elections won.
    LocksGranted = "locks granted",
    /// Calls that waited for a lock.
    LocksAwaited = "locks waited for",
    /// Calls for a lock whose client had gone.
    LocksGivenUp = "locks given up",
    /// Holders of a lock that were paused.
    HoldersPaused = "holders paused",
    /// Writes under a lock that were held against the next holder.
    FencedWrites = "writes under a lock",
    /// Leaders, and their new values, that observers of elections were told.
    LeadersObserved = "leaders observed",
    /// Events of keys of API version 2.
    V2Events = "events of API version 2",
    /// Reads of such keys, and looks for their events.
    V2Answers = "looks by API version 2",
    /// Changes of who counts that were committed.
    VotersChanged = "changes of voters",
    /// Entries of leaders that changed the version of the cluster.
    VersionsChanged = "changes of the version",
    /// Processes that ran too early a release for their cluster, and ended.
    ReleasesRefused = "releases refused",
    /// Histories that were judged again, with the outcomes that the log knows.
    Revealed = "histories told more",
    /// Histories that the second judge confirmed.
    SecondOpinions = "second opinions",
    /// Values that left memory, in plans with a value cache.
    ValuesEvicted = "values evicted",
    /// Loads of evicted values.
    Loads = "loads",
    /// Attempts to get another thread for a load that was still queued.
    LoadsRetried = "loads retried",
    /// Loads that were not offered to a full cache.
    CacheBypasses = "cache bypasses",
    /// Loads that were in progress when a snapshot replaced the store.
    LoadsAcrossInstalls = "loads across installs",
    /// Loads that read a corrupted record.
    CorruptedReads = "corrupted reads",
    /// Processes that exited because of an injected read error.
    ReadErrorExits = "exits on read errors",
    /// Responses that were partly read when a snapshot replaced the store.
    ResponsesAcrossInstalls = "responses across installs",
    /// Responses that were completed although their revision was compacted meanwhile.
    ResponsesAcrossCompactions = "responses past compaction",
    /// Responses that failed because compaction removed their unread values.
    ResponsesCompacted = "responses compacted",
    /// Responses whose client disconnected.
    ResponsesAbandoned = "responses abandoned",
    /// Outgoing snapshots that started while an entry was suspended.
    SnapshotsMidEntry = "snapshots begun mid-entry",
    /// Steps of suspended entries that a received snapshot waited for.
    InstallsMidEntry = "steps before an install",
    /// Backups that started while an entry was suspended.
    BackupsMidEntry = "backups begun mid-entry",
    /// Reads that waited for response memory.
    ResponsesDelayed = "responses delayed",
    /// Responses that were canceled because their client had stalled.
    ResponsesCanceled = "responses canceled",
    /// Responses and watch messages whose values apply had left in the store.
    ValuesOmitted = "values omitted",
    /// Members that paused appends because they were below their disk space reserve.
    AppendsPaused = "appends paused",
    /// Leadership transfers that slow fsyncs caused.
    SlowDiskTransfers = "slow disk transfers",
    /// Small requests that had to succeed despite a bad disk or stalled clients.
    IsolatedRequests = "isolated requests",
}

impl Counter {
    /// What only happens in plans with clients that take locks.
    pub const OF_LOCKS: [Self; 6] = [
        Self::LocksGranted,
        Self::LocksAwaited,
        Self::LocksGivenUp,
        Self::HoldersPaused,
        Self::FencedWrites,
        Self::LeadersObserved,
    ];
}

/// How often each thing happened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Counters {
    counts: [u64; Counter::ALL.len()],
    pub(crate) overlaps: Overlaps,
}

impl Default for Counters {
    fn default() -> Self {
        Self { counts: [0; Counter::ALL.len()], overlaps: Overlaps::default() }
    }
}

impl Counters {
    /// Adds one.
    pub fn count(&mut self, what: Counter) {
        self.add(what, 1);
    }

    /// Adds `times`.
    pub fn add(&mut self, what: Counter, times: u64) {
        self.counts[what as usize] += times;
    }

    /// The present count.
    #[must_use]
    pub fn get(&self, what: Counter) -> u64 {
        self.counts[what as usize]
    }

    /// Adds the counts of other runs.
    pub fn merge(&mut self, other: &Self) {
        for (mine, theirs) in self.counts.iter_mut().zip(&other.counts) {
            *mine += theirs;
        }
        self.overlaps.merge(&other.overlaps);
    }

    /// Returns how many runs had each pair of activities in progress on one member.
    #[must_use]
    pub fn overlaps(&self) -> &Overlaps {
        &self.overlaps
    }

    /// The counters that are 0, but for those of locks, which no seed draws.
    #[must_use]
    pub fn missing(&self) -> Vec<Counter> {
        let drawn = Counter::ALL.iter().copied().filter(|what| !Counter::OF_LOCKS.contains(what));
        drawn.filter(|what| self.get(*what) == 0).collect()
    }
}

impl fmt::Display for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for what in Counter::ALL {
            writeln!(f, "  {:<26}{:>12}", what.name(), self.get(*what))?;
        }
        Ok(())
    }
}
