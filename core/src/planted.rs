//! The names of the bugs that the simulator must find.
//!
//! This crate contains none of them. Each is an edit in `sim/bugs`, which `make bugs` applies to a
//! copy of the source. The `planted` fields, the `Option<Bug>` parameters and the `with_planted`
//! constructors remain for compatibility, and have no effect.

use core::fmt;

macro_rules! bugs {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal,)+) => {
        /// A planted bug.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
        pub enum Bug {
            $($(#[doc = $doc])+ $variant,)+
        }

        impl Bug {
            /// Every bug that can be planted.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// The name that commands and reports use.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            /// A summary. In a planted build, the full description and origin from `sim/bugs`.
            #[must_use]
            pub const fn about(self) -> &'static str {
                match self {
                    $(Self::$variant => concat!($($doc),+),)+
                }
            }
        }
    };
}

bugs! {
    /// A vote is sent before it is durable, so a node that loses power can vote twice in a term.
    VoteBeforeDurable = "vote-before-durable",
    /// A follower acknowledges entries before fsync, so a power loss can undo a commit.
    AppendBeforeSync = "append-before-sync",
    /// A leader commits an entry of an earlier term by counting replicas.
    CommitOlderTerm = "commit-older-term",
    /// A leader serves a read without confirming its leadership with a quorum.
    ReadWithoutQuorum = "read-without-quorum",
    /// A leader serves reads locally, as if it were the only voter.
    LeaderReadsAlone = "leader-reads-alone",
    /// The only voter serves a linearizable read before it has applied all committed entries.
    LoneReadBeforeApply = "lone-read-before-apply",
    /// Recovery accepts whatever it can read of a torn batch at the end of the WAL.
    TornTailAccepted = "torn-tail-accepted",
    /// The applied index is persisted before its data, so a crash in between skips entries.
    AppliedApartFromData = "applied-apart-from-data",
    /// A progress notification reports the store's revision while watchers are catching up.
    ProgressOvertakesEvents = "progress-overtakes-events",
    /// After a snapshot is installed, watchers receive their last revision again.
    InstallRepeatsTheLast = "install-repeats-the-last",
    /// After a snapshot is installed, watchers skip the events that it covers.
    InstallSkipsTheGap = "install-skips-the-gap",
    /// Historical events that do not fit into a slow client's stream are dropped.
    StarvedWatcherSkips = "starved-watcher-skips",
    /// A watcher that starts at a future revision also receives earlier events.
    FutureWatchHearsEarly = "future-watch-hears-early",
    /// The events of a transaction with several changes are sent twice.
    LargeTransactionToldTwice = "large-transaction-told-twice",
    /// Canceling an unknown watch ID cancels watcher 0.
    CancelUnknownEndsZero = "cancel-unknown-ends-zero",
    /// Canceling an unknown watch ID is confirmed, which misleads a client that reuses the ID.
    CancelUnknownIsAnswered = "cancel-unknown-is-answered",
    /// A watcher without a start revision misses the first revision after its header.
    WatchFromNowStartsLate = "watch-from-now-starts-late",
    /// An event's `prev_kv` is read at the event's own revision.
    PreviousAtItsOwnRevision = "previous-at-its-own-revision",
    /// A fragment of a watch response is not marked as a fragment.
    FragmentNotMarked = "fragment-not-marked",
    /// Watch filters are not applied to historical events.
    FilterIgnoredInThePast = "filter-ignored-in-the-past",
    /// A deposed leader keeps its lease deadlines, and revokes leases that were renewed since.
    EndByDeposedLeader = "end-by-deposed-leader",
    /// A leader renews leases without confirming its leadership with a quorum.
    RenewWithoutQuorum = "renew-without-quorum",
    /// A new leader ignores checkpoints, so frequent elections keep a lease alive forever.
    TtlInFullAtLeaderChange = "ttl-in-full-at-leader-change",
    /// A lease checkpoint is not persisted.
    CheckpointNotStored = "checkpoint-not-stored",
    /// A leader checkpoints each lease only once in its term.
    CheckpointOnce = "checkpoint-once",
    /// An expired lease is renewed while its revocation is in progress.
    RenewAfterEnd = "renew-after-end",
    /// A renewal is acknowledged while a checkpoint could still shorten the lease.
    RenewBeforeCheckpointIsVoid = "renew-before-checkpoint-is-void",
    /// Expiry identifies a lease only by its ID, and revokes a newer lease with the same ID.
    EndByIdAlone = "end-by-id-alone",
    /// A key that moves to another lease is attached to neither, and outlives both.
    AttachmentLost = "attachment-lost",
    /// A restart does not reattach keys to leases with negative IDs.
    NegativeLeasesForgotten = "negative-leases-forgotten",
    /// Members delete the keys of a revoked lease in different orders.
    KeysOfLeaseUnsorted = "keys-of-lease-unsorted",
    /// A follower that has not yet applied a grant reports that the lease does not exist.
    RenewFromOwnTable = "renew-from-own-table",
    /// Compaction removes a tombstone at the compact revision, so a watch misses the delete.
    TombstoneAtMarkRemoved = "tombstone-at-mark-removed",
    /// A transaction is validated as it runs, so writes before a rejected operation remain.
    TxnCheckedAsItGoes = "txn-checked-as-it-goes",
    /// Rebuilding the index treats tombstones as puts, so a restart restores deleted keys.
    GenerationsMixed = "generations-mixed",
    /// A restart takes the revision from the newest record, which compaction may have removed.
    RevisionFromRecords = "revision-from-records",
    /// Whether a transaction can read an old revision depends on local compaction progress.
    CompactedByProgress = "compacted-by-progress",
    /// HashKV includes compacted records until they are physically removed.
    HashCountsRemoved = "hash-counts-removed",
    /// A compaction is persisted only when it finishes, so a restart can undo it.
    CompactionForgotten = "compaction-forgotten",
    /// Leadership is transferred to a lagging follower, which claims to have the entire log.
    HandoverToStaleLog = "handover-to-stale-log",
    /// A node votes for a candidate whose log is less up-to-date than its own.
    VoteIgnoresLog = "vote-ignores-log",
    /// Every AppendEntries truncates the log, so a delayed one deletes acknowledged entries.
    StaleAppendTruncates = "stale-append-truncates",
    /// A heartbeat tells a follower to commit entries that it has not acknowledged.
    HeartbeatCommitsAll = "heartbeat-commits-all",
    /// A stale rejection moves nextIndex back to entries that are already acknowledged.
    NextBelowMatch = "next-below-match",
    /// A new leader confirms reads before it has committed an entry of its own term.
    ReadBeforeOwnEntry = "read-before-own-entry",
    /// A late ReadIndex response is accepted for the current round.
    StaleReadAnswer = "stale-read-answer",
    /// Recovery reports a torn batch at the end of the WAL as corruption.
    TornTailRefused = "torn-tail-refused",
    /// The WAL writes to a segment that is still being preallocated.
    SegmentTakenUnready = "segment-taken-unready",
    /// A write is acknowledged only after obsolete segments have been deleted.
    ReceiptAwaitsRemoval = "receipt-awaits-removal",
    /// Recovery does not erase a torn batch, so parts of it remain after a shorter batch.
    TornTailWrittenOver = "torn-tail-written-over",
    /// Recovery treats what it reads as durable, although it may be only in the page cache.
    RecoveredNotSynced = "recovered-not-synced",
    /// A follower discards its log before the snapshot that replaces it is durable.
    LogResetBeforeSnapshot = "log-reset-before-snapshot",
    /// A snapshot file is deleted before the backend has persisted its contents.
    SnapshotForgottenEarly = "snapshot-forgotten-early",
    /// A snapshot file gets its final name without an fsync.
    SnapshotNamedBeforeSync = "snapshot-named-before-sync",
    /// Installing a snapshot writes the applied index first, so a partial backend looks complete.
    PositionBeforeRows = "position-before-rows",
    /// An old copy of a data directory is accepted once it has been restarted often enough.
    CopyCountsOn = "copy-counts-on",
    /// Startup deletes a snapshot file without syncing the backend that it was installed in.
    SnapshotClearedEarly = "snapshot-cleared-early",
    /// Rows that were pending when a snapshot replaced the store are written on top of it.
    RowsOutliveTheirStore = "rows-outlive-their-store",
    /// A restart treats an interrupted physical compaction as finished.
    RemovalTakenForFinished = "removal-taken-for-finished",
    /// A second snapshot deletes the file of one that is still being installed.
    SecondSnapshotRemovesFirst = "second-snapshot-removes-first",
    /// A snapshot replaces a log that already contains its last entry and later ones.
    SnapshotOverNewerLog = "snapshot-over-newer-log",
    /// A leader compacts the entries that follow a snapshot, so the follower needs another one.
    LogForgottenBehindSnapshot = "log-forgotten-behind-snapshot",
    /// A deposed leader returns a duplicate of a proposal that it has already appended.
    ReturnedThoughTaken = "returned-though-taken",
    /// A member switches to a new connection before its peer has completed the handshake.
    NewestConnectionWins = "newest-connection-wins",
    /// A member sends only on outbound connections, so a peer that it cannot dial gets nothing.
    OnlyDialledConnections = "only-dialled-connections",
    /// The reconnection backoff grows without limit and is never reset.
    PausesNeverReset = "pauses-never-reset",
    /// A keep-alive gets the result of a renewal that began before it arrived.
    RepeatJoinsTheAsked = "repeat-joins-the-asked",
    /// A restarted member serves clients as soon as it knows a leader, before it has caught up.
    ReadyWithoutCatchingUp = "ready-without-catching-up",
    /// A candidate counts a duplicated vote twice, which can make a majority of five nodes.
    VoteCountedTwice = "vote-counted-twice",
    /// The target of a leadership transfer counts TimeoutNow as the old leader's vote.
    TransferCountedAsVote = "wish-counted-as-vote",
    /// A leader counts its own copy of an entry before that copy is durable.
    OwnCopyCountedEarly = "own-copy-counted-early",
    /// A leader uses its applied index as the read index, instead of its commit index.
    ReadIndexFromApplied = "read-index-from-applied",
    /// A read is served when its index is committed but not yet applied.
    ReadBeforeApplied = "read-before-applied",
    /// The leader appends every copy of a forwarded proposal that the network duplicates.
    ForwardTakenTwice = "forward-taken-twice",
    /// Pending proposals are resent to a new leader whose log may already contain them.
    ProposedAgainAtOnce = "proposed-again-at-once",
    /// A node grants a pre-vote while it hears from a leader.
    PreVoteThoughLed = "pre-vote-though-led",
    /// A leader treats followers as active forever, so it never notices a network partition.
    HeardOnceForAll = "heard-once-for-all",
    /// A new ReadIndex round replaces the one in progress, whose reads never complete.
    RoundReplacesRound = "round-replaces-round",
    /// Proposals that wait for a leadership transfer are dropped if the transfer fails.
    HeldForwardsForgotten = "held-forwards-forgotten",
    /// A checkpoint rounds the remaining TTL down, so the next leader expires the lease early.
    CheckpointRoundedDown = "checkpoint-rounded-down",
    /// A watcher that starts exactly at the compact revision is canceled.
    WatchEndsAtMark = "watch-ends-at-mark",
    /// A lagging watch hub accepts a compacted start revision, and sends incomplete history.
    MarkHeardLate = "mark-heard-late",
    /// Later steps of a long range see writes made since its first step.
    LaterPagesAreNewer = "later-pages-are-newer",
    /// Each page of a streamed range is read at the latest revision.
    StreamedPagesAreNewer = "streamed-pages-are-newer",
    /// Each page of a streamed range repeats the last key of the previous page.
    PageBeginsWithTheLastKey = "page-begins-with-the-last-key",
    /// A follower acknowledges a snapshot before the new base of its log is durable.
    SnapshotAcknowledgedEarly = "snapshot-acknowledged-early",
    /// The queue of changes for a slow watch hub grows without limit.
    BacklogNeverFull = "backlog-never-full",
    /// The watch hub skips to a newer revision while older changes are still queued.
    BacklogOpenedEarly = "backlog-opened-early",
    /// A member that lost its data directory rejoins with an empty one, forgetting its votes.
    NewDirectoryBelieved = "new-directory-believed",
    /// An old copy of a data directory is accepted as the member's current state.
    OlderCopyBelieved = "older-copy-believed",
    /// The queue of incoming Raft messages is limited by their number instead of their size.
    InboxCountsMessages = "inbox-counts-messages",
    /// Connections that never send a handshake stay open until no peer can connect.
    SilentConnectionsStay = "silent-connections-stay",
    /// A member does not retry publishing its name and URLs.
    PublishedOnce = "published-once",
    /// A lagging member rejects publishing its own URLs, so it never becomes ready under load.
    PublicationRefused = "publication-refused",
    /// Changes to users and roles are not persisted.
    UsersNotStored = "users-not-stored",
    /// An alarm is not persisted, so a restarted member applies writes that the others reject.
    AlarmNotStored = "alarm-not-stored",
    /// Periodic compaction ignores its retention time.
    RetentionNotWaitedFor = "retention-not-waited-for",
    /// The corruption check compares hashes that have different compact revisions.
    OtherCompactionsCompared = "other-compactions-compared",
    /// A backup includes writes made while it runs, so it is not consistent.
    BackupReadsOn = "backup-reads-on",
    /// Compaction removes history that a running backup still needs.
    BackupNotKept = "backup-not-kept",
    /// A backup continues after a snapshot has replaced the store.
    BackupOutlivesStore = "backup-outlives-store",
    /// A watch on an open-ended range needs permission only for its first key.
    OpenWatchCheckedAsKey = "open-watch-checked-as-key",
    /// Compaction requires no permission.
    CompactionUnchecked = "compaction-unchecked",
    /// With authentication enabled, a member's own commands are rejected for lack of a user.
    MembersAreNobody = "members-are-nobody",
    /// A put in a transaction skips the permission checks for `prev_kv` and its lease.
    PutOfTxnHalfChecked = "put-of-txn-half-checked",
    /// Nested transactions skip permission checks.
    NestedTxnUnchecked = "nested-txn-unchecked",
    /// Permissions are checked when a command is proposed, but not when it is applied.
    RightsOfProposal = "rights-of-proposal",
    /// Merging two permissions also grants the keys between them.
    GapsGranted = "gaps-granted",
    /// Users keep a permission after it is revoked from their role.
    RightsOutliveTheirRole = "rights-outlive-their-role",
    /// Tokens remain valid after a password change.
    TokenOutlivesPassword = "token-outlives-password",
    /// A watcher continues after its read permission is revoked.
    WatchOutlivesRight = "watch-outlives-right",
    /// A transaction can compare keys that its user may not read.
    ComparesUnchecked = "compares-unchecked",
    /// A leader that is shutting down waits for its successor without a timeout.
    StopWaitsForSuccessor = "stop-waits-for-heir",
    /// A new leader changes the voters before it has committed an entry of its own term.
    ChangeBeforeOwnEntry = "change-before-own-entry",
    /// Several voters change in one step, without a joint configuration.
    ChangeWithoutJoint = "change-without-joint",
    /// A membership change takes effect only when applied, so a lagging node uses old quorums.
    ConfigurationAtApply = "configuration-at-apply",
    /// A node that has not learned of its promotion denies votes that the cluster needs.
    LearnerGivesNoVote = "learner-gives-no-vote",
    /// A follower ignores the membership in a snapshot.
    SnapshotKeepsOldVoters = "snapshot-keeps-old-voters",
    /// A follower rejects a snapshot in which it is not a voter.
    SnapshotFromBeforeRefused = "snapshot-from-before-refused",
    /// A new member becomes a voter before it has started or caught up.
    VoterCountsAtOnce = "voter-counts-at-once",
    /// Updating a learner's peer URLs makes it a voter.
    UpdateMakesVoter = "update-makes-voter",
    /// Membership changes are not persisted in the backend.
    MembersNotStored = "members-not-stored",
    /// A leader removes itself without transferring leadership first.
    LeaderRemovesItself = "leader-removes-itself",
    /// A learner becomes a voter when it has caught up, without being promoted.
    LearnerCounts = "learner-counts",
    /// A removed member's ID can be reused, and the leader keeps its old replication progress.
    RemovedIdComesBack = "removed-id-comes-back",
    /// A member that has lost its backend also forgets its vote.
    RepairForgetsVote = "repair-forgets-vote",
    /// A node that lost its backend assumes that the snapshot it receives covers its entire log.
    RepairSkipsLog = "repair-skips-log",
    /// The leader raises the cluster version although an unreachable member may be older.
    SilentMembersIgnored = "silent-members-ignored",
    /// A waiter acquires the lock although its lease has expired and its key is gone.
    LockWithoutOwnKey = "lock-without-own-key",
    /// A waiter acquires the lock when the previous waiter leaves, although the holder remains.
    LockAfterOneDelete = "lock-after-one-delete",
    /// A client writes without its fencing token, even after it has lost the lock.
    WriteWithoutToken = "write-without-token",
    /// A canceled lock request deletes the key of a retry that uses the same lease.
    LeaveByNameAlone = "leave-by-name-alone",
    /// After a leader resigns, an observer reports the next new candidate instead of the oldest.
    NextCandidateLeads = "next-candidate-leads",
    /// An observer misses a leader whose key is older than the previous leader's last update.
    OlderLeaderNotTold = "older-leader-not-told",
    /// A lost forwarded proposal is not resent, so the write times out.
    ForwardedOnce = "forwarded-once",
    /// A sorted range applies its limit before it sorts.
    LimitBeforeOrder = "limit-before-order",
    /// A new leader gives leases no grace period.
    LeaderWithoutGrace = "leader-without-grace",
    /// A canceled watcher's ID is reused, so late responses appear to belong to the new one.
    WatchIdGivenAgain = "watch-id-given-again",
    /// A compacted watcher's ID is reused, so a late cancellation hits the new watcher.
    CompactedWatchIdGivenAgain = "compacted-watch-id-given-again",
    /// After WAL corruption, a node compares candidates only with the entries that it has left.
    LostEntriesForgotten = "lost-entries-forgotten",
    /// After a WAL repair, a member stays in the term in which it acknowledged lost entries.
    MendedLogKeepsTerm = "mended-log-keeps-term",
    /// A lagging member combines the leader's remaining TTL with its own stale list of keys.
    KeysOlderThanAnswer = "keys-older-than-answer",
    /// A comparison over a range forgets between two steps that it has found a key.
    CompareForgetsItsKeys = "compare-forgets-its-keys",
    /// A checkpoint shortens a newer lease with the same ID.
    CheckpointByIdAlone = "checkpoint-by-id-alone",
    /// A physical compaction that is rejected as a duplicate does not wait for the removal.
    RefusedCompactionHurries = "refused-compaction-hurries",
    /// A member retries a peer's failed address instead of its next one.
    SameAddressAgain = "same-address-again",
    /// A follower counts a pause of its own process toward the election timeout.
    PauseTakenForSilence = "pause-taken-for-silence",
    /// A leader retries rejected snapshots without any backoff.
    RefusedSnapshotAtOnce = "refused-snapshot-at-once",
    /// A partial snapshot stays on disk after a new leader has sent its entries instead.
    OvertakenSnapshotStays = "overtaken-snapshot-stays",
    /// A partly loaded store stays in memory after its snapshot is abandoned.
    HalfLoadedStoreStays = "half-loaded-store-stays",
    /// A read joins a round of heartbeats that started before the read arrived.
    LateReadsJoin = "late-reads-join",
    /// A member never releases a snapshot that it has sent, which blocks physical compaction.
    CaptureKept = "capture-kept",
    /// A transaction with puts is applied despite a NOSPACE alarm.
    TxnNeedsNoRoom = "txn-needs-no-room",
    /// A watcher gets no more progress notifications after its first event.
    NoProgressAfterEvents = "no-progress-after-events",
    /// The corruption check accepts a late hash from an earlier round.
    OtherRoundsCompared = "other-rounds-compared",
    /// Only one of two working connections is confirmed, and the other is redialed forever.
    OneConnectionConfirmed = "one-connection-confirmed",
    /// A waiter watches from its own key's revision, and retries in a loop once that is compacted.
    WaitFromOwnKey = "wait-from-own-key",
    /// An observer misses updates that arrive in the same watch response as a new leader.
    ObserverSkipsMessage = "observer-skips-message",
    /// A leader sends the next chunk of a snapshot only when it has nothing to append.
    SnapshotAwaitsQuiet = "snapshot-awaits-quiet",
    /// The record of what a repaired WAL lacks is deleted before those entries are written.
    PromiseRemovedEarly = "promise-removed-early",
    /// Members that are being removed count as remaining, so the last two can both be removed.
    LeavingMembersStay = "leaving-members-stay",
    /// A membership change omits which members the leader can reach, and is wrongly rejected.
    ChangeWithoutSight = "change-without-sight",
    /// The watch hub goes idle after a full batch although inputs remain.
    HubForgetsTheRest = "hub-forgets-the-rest",
    /// A streamed range counts the keys beyond its limit at the latest revision.
    StreamCountsWhatIsNow = "stream-counts-what-is-now",
    /// A node that cannot campaign keeps reporting a leader that it no longer hears from.
    SilentLeaderNamed = "silent-leader-named",
    /// Old values are evicted from memory before the backend has them.
    ArchivedBeforeWritten = "archived-before-written",
    /// A key's new value is evicted from memory instead of the value that it replaced.
    NewestArchived = "newest-archived",
    /// A follower ignores a duplicate chunk, so one lost acknowledgment stalls the snapshot.
    KeptPartToldOnce = "kept-part-told-once",
    /// A lock stays with a client that disconnected before it received the response.
    UntoldLockStays = "untold-lock-stays",
    /// Pending lease requests are not retried after a leader change.
    FormerLeaderAsked = "former-leader-asked",
    /// The quota counts space that compaction has freed.
    RoomByLargestSize = "room-by-largest-size",
    /// Authentication succeeds although the password changed after it was verified.
    LogInOutlivesPassword = "log-in-outlives-password",
    /// The minimum TTL is rounded down to whole seconds.
    ShortestLeaseRoundedDown = "shortest-lease-rounded-down",
    /// A membership change that times out is reported as never proposed, although it was.
    LateChangeDenied = "late-change-denied",
    /// A waiting lock request fails if the leader changes while it checks the queue.
    WaitEndsWithLeader = "wait-ends-with-leader",
    /// A node that lost its backend times out on the leader's snapshot while chunks still arrive.
    LeadersPartsAreSilence = "leaders-parts-are-silence",
    /// A follower commits entries that it has not compared with the leader's log.
    CommitBeyondMatch = "commit-beyond-match",
    /// A node campaigns although it has lost entries that it acknowledged.
    CampaignsWithoutEntries = "campaigns-without-entries",
    /// A range delete with `prev_kv` needs read permission only for its first key.
    DeleteShowsUnchecked = "delete-shows-unchecked",
    /// A write that has timed out stays in memory until there is a leader again.
    TimedOutCommandKept = "timed-out-command-kept",
    /// A leader resends unacknowledged entries without polling, which congests a slow link.
    LateEntriesCopied = "late-entries-copied",
    /// A leader retransmits snapshot chunks after a fixed timeout, which congests a slow link.
    LatePartsCopied = "late-parts-copied",
    /// A leader sends only one snapshot chunk per round trip, however high the latency.
    OnePartPerRoundTrip = "one-part-per-round-trip",
    /// A follower keeps accepting entries however far its state machine lags.
    AppendsPileUp = "appends-pile-up",
    /// Watchers catch up in steps that limit the number of changes but not their size.
    LargeChangesReadAtOnce = "large-changes-read-at-once",
    /// A leader whose disk hangs keeps its leadership.
    LeadsWithoutDisk = "leads-without-disk",
    /// A leader whose state machine hangs keeps its leadership.
    LeadsWithoutStore = "leads-without-store",
    /// A follower is silent while it fsyncs a snapshot, so the leader starts another one.
    SilentAtLastPart = "silent-at-last-part",
    /// All lease requests wait until a leadership transfer finishes.
    LeasesAwaitHandover = "leases-await-handover",
    /// A learner's ReadIndex request counts toward the quorum that confirms the read.
    LearnerConfirmsItsRead = "learner-confirms-its-read",
    /// A leader starts a change to a configuration in which it cannot reach a quorum.
    ChangeNeedsTheAbsent = "change-needs-the-absent",
    /// A request that was canceled before the member became ready still runs.
    AbandonedCallBegins = "abandoned-call-begins",
    /// A put with `ignore_value` is charged against the quota without its value.
    KeptValueIsFree = "kept-value-is-free",
}

impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Whether `$planted` is `Some($bug)` and the calling crate is built with `cfg(planted)`.
#[macro_export]
macro_rules! planted {
    ($planted:expr, $bug:expr) => {
        cfg!(planted) && $planted == Some($bug)
    };
}
