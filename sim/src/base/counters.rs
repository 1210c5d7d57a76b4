//! Counts the events of a run. A counter that stays at zero in a sweep reveals untested behavior.
//!
//! The quoted labels are part of the plan format, so their wording is fixed. Each variant's comment
//! defines what it counts.

use std::fmt;

use super::overlaps::Overlaps;

macro_rules! counters {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal,)+) => {
        /// An event that is counted. The names appear in stored plans.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Counter {
            $($(#[doc = $doc])+ $variant,)+
        }

        impl Counter {
            /// Every counter, in the order of reports.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// Returns the counter's name in reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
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
    /// Messages that a fault dropped.
    Lost = "messages lost",
    /// Messages that arrived twice.
    Duplicated = "messages duplicated",
    /// Messages that later ones on the same link could overtake.
    Reordered = "messages reordered",
    /// Messages that a fault delayed.
    Delayed = "messages delayed",
    /// Messages that were not sent because of a network partition.
    DroppedByPartition = "messages cut off",
    /// Messages in flight that a partition dropped.
    PartitionedInFlight = "messages cut in flight",
    /// Network partitions, in one or both directions.
    Partitions = "cuts",
    /// Partitions in one direction only.
    OneWayPartitions = "one-way cuts",
    /// Partitions in which some member can reach both sides.
    PartialPartitions = "partial cuts",
    /// Peer connections that were dialed and accepted.
    Dialled = "connections dialled",
    /// Attempts to dial a member that accepts no connections.
    Undialled = "members not dialled",
    /// Attempts to dial a member at an unreachable address.
    DeadDialled = "dead addresses dialled",
    /// Connections that began to carry messages one way only.
    OneWayConnections = "one-way connections",
    /// Messages that were lost on such a connection, or on one to a former address.
    Muted = "messages muted",
    /// Messages that were not sent because there was no connection.
    Unconnected = "messages unconnected",
    /// Messages sent over a connection that the receiver had opened.
    SentOverInbound = "messages over peer's own",
    /// Members that reported that a peer does not dial them.
    OneWayWarnings = "one-way dialling told",
    /// Messages that were dropped because the inbox of the member was full.
    InboxOverflows = "messages without room",
    /// Connections without a handshake that were closed to admit new ones.
    SilentReplaced = "silent connections replaced",
    /// Processes that were killed.
    Crashes = "crashes",
    /// Machines that lost power.
    PowerLosses = "power losses",
    /// Disk steps after which a hypothetical power loss was checked.
    PowerLossChecks = "imagined power losses",
    /// Graceful shutdowns.
    Stops = "orderly stops",
    /// Graceful shutdowns in which a leader transferred leadership first.
    Resigned = "leaders resigned",
    /// Members that started again.
    Restarts = "restarts",
    /// Crashes while the WAL was being created or repaired.
    StartCrashes = "crashes while starting",
    /// Unsynced sectors that a power loss discarded.
    SectorsLost = "sectors lost",
    /// Unsynced sectors that survived a power loss.
    SectorsKept = "sectors kept",
    /// File creations, renames and removals that a power loss undid.
    DirectoryChangesLost = "directory changes lost",
    /// Restarts that found a torn batch at the end of the WAL.
    TornTails = "torn tails",
    /// WAL segments that were started.
    Segments = "segments begun",
    /// Attempts to preallocate a WAL segment.
    SegmentsPreallocated = "segments made ahead",
    /// Preallocations that failed because the disk was full.
    PreallocationFailures = "segments without room",
    /// Writes that waited for a preallocation.
    PreallocationWaits = "writes held up by a segment",
    /// WAL segments that were removed.
    SegmentsRemoved = "segments removed",
    /// Crashes that rolled a backend back to an earlier batch.
    BackendRollbacks = "image fallbacks",
    /// Members that were suspended for a while.
    Pauses = "pauses",
    /// Single actors that were suspended for a while.
    Stalls = "stalls",
    /// Disks that were slow for a while.
    SlowDisks = "slow disks",
    /// Processes that exited because an fsync failed.
    DiskErrors = "disk errors",
    /// Processes that exited because there was no disk space for a new file.
    FullDisks = "full disks",
    /// Bits that were flipped in a file at rest.
    BitsFlipped = "bits rotten",
    /// Members that lost their WAL, and nothing else.
    WalsLost = "logs lost",
    /// Startups that detected corruption.
    CorruptionDetected = "rot found",
    /// Corrupted WALs that were repaired.
    WalsRepaired = "logs mended",
    /// Repairs that lost entries which the member had acknowledged.
    EntriesLost = "logs mended with a loss",
    /// Corrupted WALs that could not be repaired, so that the member stayed down.
    WalsUnrepairable = "logs beyond repair",
    /// Data directories that were lost.
    DirectoriesLost = "directories lost",
    /// Backends that were lost while the WAL stayed intact.
    StoresLost = "key spaces lost",
    /// Lost backends that were replaced from another member.
    StoresReplaced = "key spaces replaced",
    /// Data directories that were replaced by an older copy.
    OldCopiesRestored = "older copies brought back",
    /// Members that were rejected because their data directory had been replaced.
    DirectoriesRejected = "directories refused",
    /// Members that joined with a new data directory.
    Joins = "members joined",
    /// Clocks that jumped.
    ClockJumps = "clock jumps",
    /// Clocks that ran too fast or too slow, or stood still.
    ClockDrifts = "clock drifts",
    /// Faults that were triggered at a specific point in the protocol.
    TriggeredFaults = "aimed faults",
    /// Client calls.
    Calls = "calls",
    /// Calls that succeeded.
    Responses = "calls answered",
    /// Calls that were rejected without effect.
    Rejections = "calls refused",
    /// Calls whose outcome is unknown to the client.
    Unknown = "unknown outcomes",
    /// Calls that timed out on a member.
    Timeouts = "calls given up by members",
    /// Timed-out calls that certainly never left the member.
    NeverProposed = "calls never proposed",
    /// Clusters that stabilized after the faults, so that their leader must not change.
    Settled = "clusters settled",
    /// Calls that had to succeed, because no fault could explain a failure.
    RequiredCalls = "calls that must succeed",
    /// Checked reads that used every field of a range request.
    FieldReads = "reads with every field",
    /// Responses that were checked against the state at the time of their request.
    ResponsesChecked = "answers held against their questions",
    /// Checked lease expirations under a leader other than the one that granted the lease.
    LeaseGraces = "leases ended by a later leader",
    /// Faults on one follower that must not affect the other members.
    Disturbances = "followers disturbed",
    /// Calls that waited until their member was ready.
    EarlyCalls = "calls before the member was ready",
    /// Calls that were rejected because too many were waiting.
    Overloads = "calls refused for lack of room",
    /// Operator requests and health checks that got a response.
    Observed = "looks at members",
    /// Invalid requests that were rejected with the right error.
    InvalidRequests = "nonsense refused",
    /// Reads at an old revision.
    OldReads = "reads at old revisions",
    /// Serializable reads that showed an older revision than some client had seen.
    StaleReads = "serializable reads stale",
    /// Reads that took more than one step.
    SteppedReads = "reads in steps",
    /// Pages of streamed ranges, excluding the last of each.
    StreamedPages = "pages streamed",
    /// Clients that moved to another member.
    ClientFailovers = "clients moved",
    /// Snapshots that a leader began to send.
    SnapshotsBegun = "snapshots begun",
    /// Snapshot chunks that were captured.
    SnapshotChunks = "snapshot parts",
    /// Followers that had to catch up while others wrote, after the faults.
    CatchUpsUnderLoad = "races to catch up",
    /// Snapshot chunks that were corrupted before they were sent.
    ChunksCorrupted = "snapshot parts spoilt",
    /// Snapshot chunks that were rejected because the disk was full.
    ChunksWithoutSpace = "snapshot parts without room",
    /// Snapshots that replaced the store of a follower.
    SnapshotsInstalled = "snapshots installed",
    /// Restarts that finished the installation of a snapshot after a crash.
    SnapshotsResumed = "snapshots installed again",
    /// Leadership transfers that a client requested.
    Transfers = "leaders moved",
    /// Transactions that got a response.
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
    TombstonesAtCompaction = "tombstones at the mark",
    /// Steps in which compacted history was removed.
    SweepSteps = "sweep steps",
    /// Rows that were removed.
    RowsRemoved = "rows removed",
    /// Removal steps that removed nothing because a read was in progress.
    SweepsPinned = "sweeps pinned",
    /// Changes after which the replaced key-values remain only in the backend.
    ChangesArchived = "changes archived",
    /// Key-values that were read back from the backend.
    HistoryReads = "history reads",
    /// Crashes between two steps of removing compacted history.
    SweepsInterrupted = "sweeps cut by crash",
    /// Leases that were granted.
    LeasesGranted = "leases granted",
    /// Renewals that were acknowledged.
    LeasesRenewed = "leases renewed",
    /// Requests that found no lease.
    LeasesGone = "leases found gone",
    /// Streams of keep-alives.
    KeepAliveStreams = "keep-alive streams",
    /// Renewals that were acknowledged on a keep-alive stream.
    StreamedRenewals = "keep-alives streamed",
    /// Leases that expired.
    LeasesExpired = "leases expired",
    /// Expirations that had no effect, because the lease was gone or granted again.
    LeaseEndsOvertaken = "lease ends overtaken",
    /// Watches that clients requested.
    Watches = "watches",
    /// Watches that were rejected.
    WatchesRejected = "watches refused",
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
    /// Watch hubs that lagged so much that they stopped receiving changes.
    BacklogsFull = "backlogs of hubs full",
    /// Watchers that a compaction canceled.
    WatchersCompacted = "watchers compacted",
    /// Events that were compared with the Raft log or a response.
    EventsConfirmed = "watch events confirmed",
    /// Events that a watcher had to get.
    EventsRequired = "watch events required",
    /// Events whose create revision and version were checked.
    CreationsChecked = "watch births checked",
    /// Events whose `prev_kv` was checked.
    PrevKvsChecked = "watch pairs before checked",
    /// Lease removals that were checked against the TTL.
    LeaseEndsTimed = "lease ends timed",
    /// Renewals that were checked against the lease's removal.
    RenewalsChecked = "lease renewals checked",
    /// Observations of attached keys that were checked against the lease's removal.
    LeaseReads = "reads after a lease's end",
    /// Lease removals whose deleted keys were checked.
    LeaseRemovals = "lease removals checked",
    /// Changes of users and roles.
    PermissionsChanged = "rights changed",
    /// Responses about users, roles and permissions.
    AuthQueries = "users and roles told",
    /// Clients that authenticated.
    Authentications = "log-ins",
    /// Passwords that were wrong.
    WrongPasswords = "passwords wrong",
    /// Commands that were rejected at apply, in plans with users.
    CommandsDenied = "commands of users refused",
    /// Watchers that were rejected or canceled for lack of a permission.
    WatchersDenied = "watchers denied",
    /// Alarms that were raised or disarmed.
    AlarmsChanged = "alarms raised or disarmed",
    /// Automatic compactions.
    OwnCompactions = "compactions by members",
    /// Corruption checks in which at least two members reported their hashes.
    Comparisons = "comparisons of members",
    /// Rounds of the state check in which a follower reported the leader's hash.
    StateComparisons = "comparisons of state hashes",
    /// Backups that were made, and restored.
    Backups = "backups",
    /// Machines that became members during a run.
    MembersAdded = "members added",
    /// Members that exited because they were removed.
    MembersRemoved = "members removed",
    /// Responses that arrived after the requesting process had restarted.
    LateResponses = "answers to an earlier process",
    /// Members that were removed, and were started again.
    RemovedStarted = "removed members started",
    /// Locks that were granted, and elections won.
    LocksGranted = "locks granted",
    /// Calls that waited for a lock.
    LocksAwaited = "locks waited for",
    /// Lock calls that their client abandoned.
    LocksAbandoned = "locks given up",
    /// Holders of a lock that were paused.
    HoldersPaused = "holders paused",
    /// Writes under a lock that were checked against the next holder.
    FencedWrites = "writes under a lock",
    /// Leaders and proclaimed values that election observers received.
    LeadersObserved = "leaders observed",
    /// Events on v2 keys.
    V2Events = "events of API version 2",
    /// Reads of v2 keys, and polls for their events.
    V2Reads = "looks by API version 2",
    /// Committed changes to the set of voters.
    VotersChanged = "changes of voters",
    /// Entries that changed the cluster version.
    VersionsChanged = "changes of the version",
    /// Processes that exited because their release was too old for the cluster.
    ReleasesRejected = "releases refused",
    /// Undecided histories that were rechecked with the outcomes from the Raft log.
    HistoriesRechecked = "histories told more",
    /// Histories that the WGL checker also accepted.
    CrossChecks = "second opinions",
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
    /// Outgoing snapshots that started while an entry was partly applied.
    SnapshotsMidEntry = "snapshots begun mid-entry",
    /// Steps of partly applied entries that a received snapshot waited for.
    InstallsMidEntry = "steps before an install",
    /// Backups that started while an entry was partly applied.
    BackupsMidEntry = "backups begun mid-entry",
    /// Reads that waited for response memory.
    ResponsesDelayed = "responses delayed",
    /// Responses that were canceled because their client had stalled.
    ResponsesCanceled = "responses canceled",
    /// Responses and watch messages whose values were loaded after apply.
    ValuesOmitted = "values omitted",
    /// Members that paused appends because they were below their disk space reserve.
    AppendsPaused = "appends paused",
    /// Leadership transfers that slow fsyncs caused.
    SlowDiskTransfers = "slow disk transfers",
    /// Small requests that had to succeed despite a bad disk or stalled clients.
    IsolatedRequests = "isolated requests",
    /// Uploads to the archive that took effect, although the member saw a failure.
    AmbiguousUploads = "ambiguous uploads",
    /// Backup generations that were given up before their base was complete.
    BasesAbandoned = "bases abandoned",
    /// Times that an archiver's buffer was full.
    ArchiveOverflows = "archive overflows",
    /// Restorable generations that retention removed.
    GenerationsExpired = "generations expired",
    /// States that were restored from the archive, and compared with the model.
    ArchiveRestores = "archive restores",
    /// Bases that were completed while their member's archive lacked the entries before them.
    ArchiveGaps = "archive gaps",
    /// Responses and watch streams that lost their pin because their client had stalled.
    ResponsesUnpinned = "responses unpinned",
    /// Bytes of compacted records that were retained for slow readers.
    BytesRetained = "bytes retained",
    /// Watch messages whose previous values were loaded after their revision was compacted.
    EventsAcrossCompactions = "events past compaction",
    /// Leadership transfers that a lack of disk space caused.
    FullDiskTransfers = "full disk transfers",
    /// Leadership transfers that a stalled WAL or store caused.
    StallTransfers = "stall transfers",
    /// Times that a stream stalled until a retransmission.
    StreamStalls = "stream stalls",
    /// Bulk messages that arrived in several fragments.
    FragmentedMessages = "fragmented messages",
    /// Segments that were read back from the backup's temporary file.
    SegmentsSpooled = "segments spooled",
    /// Bases that waited because of a crash loop.
    BasesDelayed = "bases delayed",
    /// Alerts about a generation that is missing from the archive.
    GenerationsMissed = "generations missed",
    /// Objects that a running copy of a data directory uploaded or deleted.
    ArchiveCopyWrites = "archive writes by copies",
    /// Lasting faults that the diagnosis named from every healthy member's view.
    FaultsDiagnosed = "faults diagnosed",
    /// Times that a member found its disk hung, while a quorum committed without it.
    HungDisks = "hung disks",
    /// Loads of a value that a slow reader had to release.
    LoadsRepeated = "loads repeated",
    /// Wrong passwords that a client repeated, and that were rejected without a check.
    RepeatedPasswords = "wrong passwords repeated",
}

impl Counter {
    /// The counters that apply only to plans with lock clients.
    pub const OF_LOCKS: [Self; 6] = [
        Self::LocksGranted,
        Self::LocksAwaited,
        Self::LocksAbandoned,
        Self::HoldersPaused,
        Self::FencedWrites,
        Self::LeadersObserved,
    ];
}

/// The value of each counter.
#[derive(Clone, Eq, Debug)]
pub struct Counters {
    counts: [u64; Counter::ALL.len()],
    /// After a merge, the number of runs in which each counter was not zero.
    runs: [u64; Counter::ALL.len()],
    pub(crate) overlaps: Overlaps,
}

/// Equal counts are equal however they were merged.
impl PartialEq for Counters {
    fn eq(&self, other: &Self) -> bool {
        (self.counts, &self.overlaps) == (other.counts, &other.overlaps)
    }
}

impl Default for Counters {
    fn default() -> Self {
        let zeros = [0; Counter::ALL.len()];
        Self { counts: zeros, runs: zeros, overlaps: Overlaps::default() }
    }
}

impl Counters {
    /// Increments a counter.
    pub fn count(&mut self, counter: Counter) {
        self.add(counter, 1);
    }

    /// Adds `times` to a counter.
    pub fn add(&mut self, counter: Counter, times: u64) {
        self.counts[counter as usize] += times;
    }

    /// Returns the value of a counter.
    #[must_use]
    pub fn get(&self, counter: Counter) -> u64 {
        self.counts[counter as usize]
    }

    /// Returns the number of runs in which an event happened.
    #[must_use]
    pub fn runs_with(&self, counter: Counter) -> u64 {
        self.runs[counter as usize].max(self.get(counter).min(1))
    }

    /// Adds the counts of other runs.
    pub fn merge(&mut self, other: &Self) {
        for &counter in Counter::ALL {
            self.runs[counter as usize] = self.runs_with(counter) + other.runs_with(counter);
            self.add(counter, other.get(counter));
        }
        self.overlaps.merge(&other.overlaps);
    }

    /// Returns how many runs had each pair of activities in progress on one member.
    #[must_use]
    pub fn overlaps(&self) -> &Overlaps {
        &self.overlaps
    }

    /// Returns the counters that are zero, except those for locks, which generated plans do not
    /// use.
    #[must_use]
    pub fn missing(&self) -> Vec<Counter> {
        let drawn =
            Counter::ALL.iter().copied().filter(|counter| !Counter::OF_LOCKS.contains(counter));
        drawn.filter(|counter| self.get(*counter) == 0).collect()
    }
}

impl fmt::Display for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for counter in Counter::ALL {
            writeln!(f, "  {:<26}{:>12}", counter.name(), self.get(*counter))?;
        }
        Ok(())
    }
}
