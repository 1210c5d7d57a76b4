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
    /// A vote is sent before it is durable: a voter that loses power votes twice in one term. Raft
    /// paper §5.2, figure 2 ("updated on stable storage before responding"). Caught by: nothing
    /// acknowledged before it is durable; election safety.
    VoteBeforeDurable = "vote-before-durable",
    /// An append is acknowledged before its sync: power loss takes a committed entry back.
    /// Raft paper figure 2; etcd #14370. Caught by: nothing acknowledged before it is durable;
    /// leader completeness.
    AppendBeforeSync = "append-before-sync",
    /// The leader commits an entry of an older term by counting copies. Raft paper §5.4.2,
    /// figure 8. Caught by: leader completeness; state-machine safety.
    CommitOlderTerm = "commit-older-term",
    /// A read is served without asking a quorum whether the leader still leads. etcd #741 (Jepsen
    /// 2014). Caught by: linearizability; K3, for renewals ask the quorum as reads do.
    ReadWithoutQuorum = "read-without-quorum",
    /// A leader takes itself for the only voter, and serves reads from its store without asking
    /// anybody. etcd #741 (Jepsen 2014). Caught by: linearizability.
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
    /// A leader tells the target of a transfer to campaign before it holds the whole log, and the
    /// target claims to hold it. Thesis §3.10 (step 2), §3.6.1. Caught by: leader completeness.
    HandoverToStaleLog = "handover-to-stale-log",
    /// A vote is granted to a candidate whose log lacks entries of the voter's. Raft paper §5.4.1.
    /// Caught by: leader completeness; state-machine safety.
    VoteIgnoresLog = "vote-ignores-log",
    /// Every append truncates the log behind what it brings: a late one takes acknowledged entries
    /// away. Raft paper §5.3 ("if an existing entry conflicts"). Caught by: nothing acknowledged
    /// before it is durable; leader completeness; the member's own checks (L2).
    StaleAppendTruncates = "stale-append-truncates",
    /// Heartbeats carry the leader's commit index uncapped: a follower commits what it never
    /// acknowledged, or stops. etcd #21178. Caught by: the member's own checks; state-machine
    /// safety.
    HeartbeatCommitsAll = "heartbeat-commits-all",
    /// A late rejection moves the next index to where it was, below what is matched. raft #149.
    /// Caught by: the member's own checks (P1).
    NextBelowMatch = "next-below-match",
    /// A new leader confirms read indexes before it has committed an entry of its own. etcd #7331,
    /// #14258. Caught by: linearizability; the member's own checks (leases rely on a read index,
    /// too: N1 of `member/lease.rs`).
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
    /// The log begins behind a snapshot that is not whole on the disk. etcd #11888.
    /// Caught by: a member starts after every crash; the member's own checks.
    LogResetBeforeSnapshot = "log-reset-before-snapshot",
    /// The file of a snapshot is removed when the store has taken it over, and the durable copy has
    /// not. etcd #7628, #7834. Caught by: a member starts after every crash.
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
    /// A second snapshot that arrives while one is being installed removes the file of that one.
    /// etcd #18055. Caught by: the member's own checks; a member starts after every crash.
    SecondSnapshotRemovesFirst = "second-snapshot-removes-first",
    /// A snapshot takes the place of a log that holds its last entry, and more behind it.
    /// Raft paper figure 13, step 6. Caught by: the member's own checks (J2); nothing acknowledged
    /// before it is durable.
    SnapshotOverNewerLog = "snapshot-over-newer-log",
    /// The log that a peer needs behind its snapshot is forgotten when it has taken the snapshot
    /// over: it needs another one, and so on. Thesis §5.1.2. Caught by: a follower that was away
    /// catches up while others write (liveness).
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
    /// A candidate counts votes and not voters: a vote that the network repeats makes a majority in
    /// a cluster of five. Raft paper §5.2. Caught by: election safety (a leader has a majority's
    /// votes); nothing counted before it is durable.
    VoteCountedTwice = "vote-counted-twice",
    /// The target of a hand-over counts the leader's request to campaign as its vote, which the
    /// leader may still give to another candidate. Thesis §3.10. Caught by: election safety (a
    /// leader has a majority's votes).
    TransferCountedAsVote = "wish-counted-as-vote",
    /// A leader counts its own copy of an entry before that is on its disk. Thesis §10.2.1. Caught
    /// by: nothing counted before it is durable.
    OwnCopyCountedEarly = "own-copy-counted-early",
    /// The leader takes its applied index for the read index, and not its commit index. Thesis §6.4
    /// (step 1). Takes: a leader whose store is behind. Caught by: linearizability; K3, since
    /// renewals use the same index; revision monotonicity, since a restarted member is ready by it.
    ReadIndexFromApplied = "read-index-from-applied",
    /// A read is served when its index is committed but not yet applied.
    ReadBeforeApplied = "read-before-applied",
    /// The leader appends every copy of a forwarded proposal that the network duplicates.
    ForwardTakenTwice = "forward-taken-twice",
    /// Pending proposals are resent to a new leader whose log may already contain them.
    ProposedAgainAtOnce = "proposed-again-at-once",
    /// A node grants a pre-vote though it hears a leader: one broken link unseats a leader that all others
    /// hear. Thesis §9.6 (step 2); etcd without pre-votes and check-quorum (Cloudflare, November 2020).
    /// Takes: a follower that does not hear the leader, and reaches the others. Caught by: a healthy leader
    /// stays.
    PreVoteThoughLed = "pre-vote-though-led",
    /// What a leader has heard once counts for ever: it never notices that it is cut off, and its clients
    /// wait for it. Thesis §6.2. Caught by: a leader hears a quorum.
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
    /// A follower acknowledges a snapshot before its log begins behind it on the disk. Raft paper
    /// figure 13. Caught by: nothing acknowledged before it is durable.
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
    /// A configuration is in force only when it is applied, so that a member that lags behind counts by
    /// an old one. etcd #7625, #12359. Caught by: election safety; durability (entries counted as
    /// committed).
    ConfigurationAtApply = "configuration-at-apply",
    /// Who does not count by its own log gives no vote, though the others may need it. etcd #10998.
    /// Caught by: progress after the faults.
    LearnerGivesNoVote = "learner-gives-no-vote",
    /// After a snapshot a member goes on with the voters that it knew before. etcd #9087. Caught by:
    /// election safety; durability; the member's own checks (B2).
    SnapshotKeepsOldVoters = "snapshot-keeps-old-voters",
    /// A member refuses a snapshot in which it does not count. etcd #13741. Caught by: progress after
    /// the faults.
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
    /// Such a member takes all entries of its log to be in the state that it has got, also those behind it,
    /// which nobody may have committed. Takes: the same. Caught by: state-machine safety; what is applied
    /// is committed; the member's own checks.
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
    /// A member whose log was damaged compares candidates with what is left of it: who lacks a
    /// committed entry can win. Alagappan et al., "Protocol-Aware Recovery" (FAST 2018), §3.3. Caught
    /// by: leader completeness; state-machine safety.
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
    /// After a pause a follower counts all of it as silence of its leader, and looks for another one though the
    /// leader's messages were waiting. Raft thesis §9.6. Takes: a pause as long as an election timeout. Caught
    /// by: nobody turns away from a leader.
    PauseTakenForSilence = "pause-taken-for-silence",
    /// A leader whose snapshots are refused as damaged captures and sends the next one at once, for ever. Takes:
    /// spoiled snapshots. Caught by: no work without a reason.
    RefusedSnapshotAtOnce = "refused-snapshot-at-once",
    /// What has come of a snapshot stays, though another leader has sent the entries since. Found in this
    /// project. Takes: a leader that ends while it sends a snapshot. Caught by: nothing is kept without a reason.
    OvertakenSnapshotStays = "overtaken-snapshot-stays",
    /// A partly loaded store stays in memory after its snapshot is abandoned.
    HalfLoadedStoreStays = "half-loaded-store-stays",
    /// A read that comes while a leader asks whether it still leads relies on the answers to that question. Raft
    /// thesis §6.4. Takes: a leader that wakes up with old answers and new reads. Caught by: linearizability; an
    /// answer holds.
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
    /// Between two parts of a snapshot a leader waits until it has nothing to append. Takes: entries in every tick.
    /// Caught by: a follower that was cut off catches up (liveness).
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
    /// A member that may not campaign names its leader for ever, however long that is silent. Takes: a member that has
    /// lost entries, or that does not count. Caught by: nobody turns away from a leader.
    SilentLeaderNamed = "silent-leader-named",
    /// Old values are evicted from memory before the backend has them.
    ArchivedBeforeWritten = "archived-before-written",
    /// A key's new value is evicted from memory instead of the value that it replaced.
    NewestArchived = "newest-archived",
    /// Whoever has kept a part of a snapshot does not say so again when it comes again. Takes: that answer is lost.
    /// Caught by: calls are prompt.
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
    /// A member that has lost its store gives up the leader's snapshot after ten election timeouts, though its parts
    /// come. Found in this project. Takes: a snapshot that takes longer. Caught by: no work without a reason.
    LeadersPartsAreSilence = "leaders-parts-are-silence",
    /// A follower commits up to the end of its log, and not only what the append has matched. Raft paper, figure 2.
    /// Takes: a short append to a longer log. Caught by: state-machine safety.
    CommitBeyondMatch = "commit-beyond-match",
    /// A member that has lost acknowledged entries campaigns. Takes: a damaged log, and no leader. Caught by: leader
    /// completeness.
    CampaignsWithoutEntries = "campaigns-without-entries",
    /// A range delete with `prev_kv` needs read permission only for its first key.
    DeleteShowsUnchecked = "delete-shows-unchecked",
    /// A write that has timed out stays in memory until there is a leader again.
    TimedOutCommandKept = "timed-out-command-kept",
    /// Entries without an answer are sent again, and the peer is not asked first. Found in this project. Takes: a slow
    /// link. Caught by: without faults every call succeeds; liveness.
    LateEntriesCopied = "late-entries-copied",
    /// A part of a snapshot is sent again after the same time, however long the last one took. Found in this project.
    /// Takes: a slow link. Caught by: liveness.
    LatePartsCopied = "late-parts-copied",
    /// Each part of a snapshot waits until the one before it is acknowledged. Found in this project. Takes: a long link.
    /// Caught by: liveness.
    OnePartPerRoundTrip = "one-part-per-round-trip",
    /// A follower takes entries however many wait for its store. Found in this project. Takes: a store that stands
    /// still. Caught by: bounded memory.
    AppendsPileUp = "appends-pile-up",
    /// Watchers catch up in steps that limit the number of changes but not their size.
    LargeChangesReadAtOnce = "large-changes-read-at-once",
    /// A leader whose disk hangs leads on. Found in this project. Caught by: a leader keeps up.
    LeadsWithoutDisk = "leads-without-disk",
    /// The same if only its store stands still. Found in this project. Takes: seconds of that. Caught by: a leader
    /// keeps up.
    LeadsWithoutStore = "leads-without-store",
    /// A follower says nothing while it makes a whole snapshot durable, and its leader begins another one. Found in this
    /// project. Takes: a slow disk at the last part. Caught by: calls are prompt.
    SilentAtLastPart = "silent-at-last-part",
    /// All lease requests wait until a leadership transfer finishes.
    LeasesAwaitHandover = "leases-await-handover",
    /// The leader of three and a member that asks for a read index are taken for a quorum, even if that member does not
    /// count. Caught by: an answer holds.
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
