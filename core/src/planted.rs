//! Bugs that can be planted on purpose, to prove that the simulator finds them.
//!
//! `planted!(bug, Bug::Name)` is a condition at the line concerned; longer code of a bug is in a
//! file `bugs.rs` near by. The condition is the constant `false` unless the crate is built with
//! `--cfg planted`, so a normal binary contains none of them. In a planted build the constructors
//! take the bug, one at a time, without statics.
//!
//! Not here: the runs that must find them. `make bugs` does these (`sim/src/bugs.rs`).

use core::fmt;

macro_rules! bugs {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal,)+) => {
        /// A bug. Each comment says what it breaks, where it is known from, and what must catch it.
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

            /// What it breaks, where it is known from, and what must catch it.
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
    /// The only voter serves a linearizable read at once, though it has not applied all that is
    /// committed. Thesis §6.4, step 4. Caught by: an answer holds; linearizability.
    LoneReadBeforeApply = "lone-read-before-apply",
    /// The torn tail of the log is taken for a record after a power loss: what was never
    /// written whole counts as written. etcd #14127. Caught by: nothing acknowledged before it is
    /// durable; log matching; leader append-only; the member's own checks.
    TornTailAccepted = "torn-tail-accepted",
    /// The applied index becomes durable apart from the data that it describes: a crash between the
    /// two skips entries for ever. etcd #13766. Caught by: replica equality; revision never goes
    /// back.
    AppliedApartFromData = "applied-apart-from-data",
    /// A progress message is sent though watchers of the stream are still catching up, and with the
    /// store's revision. etcd #15220. Caught by: bookmarkable (watch).
    ProgressOvertakesEvents = "progress-overtakes-events",
    /// After a snapshot was installed, watchers begin one revision too early: the last one comes
    /// again. etcd #15271. Caught by: unique, ordered, resumable, bookmarkable (watch).
    InstallRepeatsTheLast = "install-repeats-the-last",
    /// After a snapshot was installed, watchers count as synced: events in between are never sent.
    /// etcd #8411, #9281, #9775. Caught by: reliable, resumable (watch).
    InstallSkipsTheGap = "install-skips-the-gap",
    /// What did not fit into a slow client's stream while it caught up is dropped instead of read
    /// again. etcd #17529. Caught by: reliable, resumable (watch).
    StarvedWatcherSkips = "starved-watcher-skips",
    /// A watcher for a future revision gets older events, too. etcd #19487, #20221. Caught by:
    /// filter, resumable (watch: no event below the start revision).
    FutureWatchHearsEarly = "future-watch-hears-early",
    /// The events of a transaction with several changes are sent twice. etcd #17247. Caught by:
    /// unique (watch).
    LargeTransactionToldTwice = "large-transaction-told-twice",
    /// Cancelling an unknown id ends watcher 0: zero stands for "none" as well. etcd #14563.
    /// Caught by: reliable, cancel (watch).
    CancelUnknownEndsZero = "cancel-unknown-ends-zero",
    /// Cancelling an unknown id is answered as if there had been such a watcher. A client that has
    /// used the id again takes that for the end of the new one. Caught by: cancel (watch).
    CancelUnknownIsAnswered = "cancel-unknown-is-answered",
    /// A watcher without a start revision begins one revision later than its header says, so a
    /// client that relies on the header misses one. etcd #11496. Caught by: reliable, resumable
    /// (watch).
    WatchFromNowStartsLate = "watch-from-now-starts-late",
    /// The pair before a change is read at the change's own revision. Semantics WA-9.
    /// Caught by: prev-kv (watch).
    PreviousAtItsOwnRevision = "previous-at-its-own-revision",
    /// A fragment of a message is not marked as such: the client takes it for the whole. Semantics
    /// WA-13. Caught by: atomic, fragment (watch).
    FragmentNotMarked = "fragment-not-marked",
    /// Filters are not applied to events that are read from the history. Semantics WA-10. Caught
    /// by: filter (watch).
    FilterIgnoredInThePast = "filter-ignored-in-the-past",
    /// A deposed leader keeps its deadlines of leases, and lets the new leader revoke leases by
    /// them, though that has renewed them. etcd #12528, #15247. Caught by: a lease lives for its
    /// TTL after its last acknowledged grant or renewal (K3).
    EndByDeposedLeader = "end-by-deposed-leader",
    /// A leader renews without asking a quorum whether it still leads: a deposed one renews leases
    /// that its successor ends. etcd #12528. Caught by: K3; the member's own checks (N1 of
    /// `member/lease.rs`).
    RenewWithoutQuorum = "renew-without-quorum",
    /// A new leader gives every lease its whole TTL, whatever the checkpoint says: a long lease
    /// lives for ever if leaders change often. etcd #9888. Caught by: a lease that nobody renews
    /// ends in bounded time (K4).
    TtlInFullAtLeaderChange = "ttl-in-full-at-leader-change",
    /// A checkpoint changes the table in memory only, and is gone after a restart. etcd #13491,
    /// #13508. Caught by: replica equality after a restart, or a start that is refused because the
    /// rows do not add up; K4.
    CheckpointNotStored = "checkpoint-not-stored",
    /// A leader writes only one checkpoint of each lease in its term. etcd #17132. Caught by: K4.
    CheckpointOnce = "checkpoint-once",
    /// A lease is renewed though it is over and its end is under way. etcd #20615. Caught by: no
    /// renewal of a lease that has ended is acknowledged (K3).
    RenewAfterEnd = "renew-after-end",
    /// A renewal is acknowledged while a checkpoint could still shorten the lease for the next
    /// leader. Caught by: K3.
    RenewBeforeCheckpointIsVoid = "renew-before-checkpoint-is-void",
    /// The leader ends a lease by its id alone, and so ends one that was granted since with the
    /// same id. Caught by: K3.
    EndByIdAlone = "end-by-id-alone",
    /// A key that is put with another lease than before is attached to none, and is not deleted
    /// with the new one. etcd #10686. Caught by: the keys of a lease that ended are gone, other
    /// keys stay (K5); linearizability; replica equality.
    AttachmentLost = "attachment-lost",
    /// Keys of leases with a negative id are not attached again at a restart. etcd #12535, #13676.
    /// Caught by: replica equality; K5.
    NegativeLeasesForgotten = "negative-leases-forgotten",
    /// The keys of a lease are removed in an order that differs from member to member. etcd #6558.
    /// Caught by: replica equality.
    KeysOfLeaseUnsorted = "keys-of-lease-unsorted",
    /// A member answers without the leader that a lease does not exist, though it has only not
    /// applied the grant yet. etcd #13932. Caught by: a lease that exists is not reported as gone,
    /// nor renewed when it is gone (K3).
    RenewFromOwnTable = "renew-from-own-table",
    /// Compaction removes a tombstone that is exactly at its mark, so a watch from there misses a
    /// delete. etcd #18089, #19179. Takes: delete, compact at that revision, sweep, watch from it.
    /// Caught by: reliable, resumable (watch).
    TombstoneAtMarkRemoved = "tombstone-at-mark-removed",
    /// Operations of a transaction are checked one by one as they are applied: those before a
    /// refused one stay. etcd #14110. Takes: a put, and behind it a put with an unknown lease or a
    /// range at a revision that cannot be read. Caught by: linearizability (no refused write is
    /// seen).
    TxnCheckedAsItGoes = "txn-checked-as-it-goes",
    /// The rebuilt index takes tombstones for pairs, so deleted keys come back to life after a
    /// restart, and the next put goes on with a generation that had ended. etcd #8127. Takes:
    /// delete, store, restart, and a put or a read of that key. Caught by: replica equality;
    /// linearizability; or a start that is refused because the rows do not add up.
    GenerationsMixed = "generations-mixed",
    /// After a restart the revision is that of the newest record, and compaction removes the
    /// tombstone at its mark: the revision goes down and is given twice. etcd #17780. Takes: delete
    /// the newest key, compact at that revision, sweep, store, restart. Caught by: revision never
    /// goes back; replica equality; the hub's own checks (T2).
    RevisionFromRecords = "revision-from-records",
    /// A range inside a transaction is refused as compacted by how far removal has come on this
    /// member. etcd #18667. Takes: a transaction with a put and a range below the mark, while
    /// members are at different points of removal. Caught by: replica equality; linearizability.
    CompactedByProgress = "compacted-by-progress",
    /// HashKV includes compacted records until they are removed. etcd #6626, #8214, #9630. Takes:
    /// HashKV of two members at one revision, at different points of removal. Caught by: replica
    /// equality of HashKV.
    HashCountsRemoved = "hash-counts-removed",
    /// The durable compact revision is the one up to which removal has finished: a restart forgets
    /// a compaction whose removal was under way. etcd #9630, semantics KV-28. Takes: compact, sweep
    /// a part or nothing, store, restart. Caught by: replica equality; a member can start.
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
    /// A late answer to an earlier question is taken for the answer to the open one. etcd #20418.
    /// Caught by: linearizability.
    StaleReadAnswer = "stale-read-answer",
    /// A torn batch at the end of the log is taken for damage. etcd #15069. Caught by: a member
    /// starts after every crash.
    TornTailRefused = "torn-tail-refused",
    /// The file of the next segment is taken into use while a helper still fills it with zeros:
    /// they overwrite acknowledged entries. Quorate 04b6cfd (a second file was ordered under the
    /// name of one that was not taken yet). Takes: a helper that is slower than the log. Caught by:
    /// nothing acknowledged before it is durable; a member starts after every crash.
    SegmentTakenUnready = "segment-taken-unready",
    /// A write is acknowledged only when the files that it lets go of are removed. Found in this project. Takes: a
    /// full segment that nobody needs any more. Caught by: calls are prompt.
    ReceiptAwaitsRemoval = "receipt-awaits-removal",
    /// The log goes on behind its last good batch without removing the remains of a torn one there.
    /// Takes: a torn tail, then a shorter batch, then a restart. Caught by: a member starts after
    /// every crash.
    TornTailWrittenOver = "torn-tail-written-over",
    /// What a start reads counts as durable, though only the page cache may hold it: the process
    /// had died between a write and its sync. Caught by: nothing acknowledged before it is durable.
    RecoveredNotSynced = "recovered-not-synced",
    /// The log begins behind a snapshot that is not whole on the disk. etcd #11888.
    /// Caught by: a member starts after every crash; the member's own checks.
    LogResetBeforeSnapshot = "log-reset-before-snapshot",
    /// The file of a snapshot is removed when the store has taken it over, and the durable copy has
    /// not. etcd #7628, #7834. Caught by: a member starts after every crash.
    SnapshotForgottenEarly = "snapshot-forgotten-early",
    /// The file of a snapshot gets its final name before it is synced. etcd #13933.
    /// Caught by: nothing acknowledged before it is durable; a member starts after every crash.
    SnapshotNamedBeforeSync = "snapshot-named-before-sync",
    /// The applied position is written with the first rows of a snapshot, and not after all of
    /// them: a copy that was being replaced counts as complete. Takes: a crash while the copy is
    /// replaced. Caught by: a member starts after every crash.
    PositionBeforeRows = "position-before-rows",
    /// An older copy of a data directory is accepted if it was started more often than the other
    /// members remember of the original. Takes: a copy that starts twice before it reaches another
    /// member. Caught by: the member's own checks; leader completeness; election safety.
    CopyCountsOn = "copy-counts-on",
    /// A start removes the file of a snapshot as soon as the store's copy shows that it holds it,
    /// though the process that wrote that was killed before it synced. Quorate 04b6cfd. Takes: a
    /// kill while the copy is replaced, and a power loss right after the next start. Caught by: a
    /// member starts after every crash.
    SnapshotClearedEarly = "snapshot-cleared-early",
    /// Rows that waited to be written when a snapshot took the store's place are written on top of
    /// it. Takes: a snapshot that is installed soon after entries were applied, and a restart.
    /// Caught by: a member starts after every crash.
    RowsOutliveTheirStore = "rows-outlive-their-store",
    /// A restart takes a removal for finished that was under way: the rest of it stays for ever.
    /// Takes: compact, sweep a part or nothing, store, restart, store, restart. Caught by: a member
    /// starts after every crash (L4 of `store/load.rs`).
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
    /// A deposed leader returns a forward though it took a copy of it before: the origin forwards
    /// it again, to the next leader. Takes: a forward that the network repeats, one copy on each
    /// side of a change of leader. Caught by: no request is applied twice.
    ReturnedThoughTaken = "returned-though-taken",
    /// Messages go over the newest connection as soon as its dialler has greeted, and the one
    /// before is closed. But a dialler that never got the answer has given up the connection, and
    /// messages are lost. Takes: an answer to a greeting that is lost. Caught by: members find each
    /// other (liveness).
    NewestConnectionWins = "newest-connection-wins",
    /// A member sends only on connections that it has dialled: one that the others cannot dial
    /// receives nothing. The first release did so. Caught by: liveness.
    OnlyDialledConnections = "only-dialled-connections",
    /// The pause before a member dials again grows with each failure, and is never short again.
    /// Caught by: members that can reach each other are connected in time (liveness).
    PausesNeverReset = "pauses-never-reset",
    /// A keep-alive that arrives while a question about its lease is under way is answered with the
    /// result of that question. But that renewed the lease before the request. Semantics LE-8.
    /// Caught by: a lease lives for its TTL after its last acknowledged grant or renewal (K3);
    /// linearizability, since the answer shows a revision from before the request.
    RepeatJoinsTheAsked = "repeat-joins-the-asked",
    /// A started member serves clients as soon as it knows a leader, from a store that has not
    /// caught up: it shows an older state than it showed before it stopped. Semantics KV-22. Takes:
    /// a read, a crash, and a serializable read right after the start. Caught by: the revision
    /// never goes back; replica equality.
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
    /// A read is served when its index is committed, and not yet applied. Thesis §6.4 (step 4).
    /// Caught by: linearizability.
    ReadBeforeApplied = "read-before-applied",
    /// A leader admits every copy of a forward that the network repeats. Thesis §6.3. Caught by: no
    /// request is applied twice.
    ForwardTakenTwice = "forward-taken-twice",
    /// Commands that were proposed to the former leader are proposed again as soon as there is a new one,
    /// which may hold them already. Takes: a leader that is lost after its followers have got the
    /// command, and before they know that it is committed. Caught by: no request is applied twice.
    ProposedAgainAtOnce = "proposed-again-at-once",
    /// A node grants a pre-vote though it hears a leader: one broken link unseats a leader that all others
    /// hear. Thesis §9.6 (step 2); etcd without pre-votes and check-quorum (Cloudflare, November 2020).
    /// Takes: a follower that does not hear the leader, and reaches the others. Caught by: a healthy leader
    /// stays.
    PreVoteThoughLed = "pre-vote-though-led",
    /// What a leader has heard once counts for ever: it never notices that it is cut off, and its clients
    /// wait for it. Thesis §6.2. Caught by: a leader hears a quorum.
    HeardOnceForAll = "heard-once-for-all",
    /// The next round of reads replaces the one that is under way, whose reads are never answered. Takes:
    /// reads of several clients at one member. Caught by: without faults every call succeeds.
    RoundReplacesRound = "round-replaces-round",
    /// Forwards that wait for a hand-over are forgotten if it fails. Thesis §3.10. Takes: a successor that
    /// cannot be reached. Caught by: a hand-over loses no write.
    HeldForwardsForgotten = "held-forwards-forgotten",
    /// A checkpoint contains what is left of a lease in whole seconds, rounded down: the next
    /// leader ends it too early. Semantics LE-14. Caught by: K3.
    CheckpointRoundedDown = "checkpoint-rounded-down",
    /// A watcher that starts exactly at the compact revision is cancelled, though nothing that it
    /// needs is gone. Semantics WA-7. Caught by: compaction (watch).
    WatchEndsAtMark = "watch-ends-at-mark",
    /// The hub learns of a compaction only with the changes that are published. While it is behind,
    /// a watcher from a compacted revision gets only the remaining events, as if they were all.
    /// Semantics WA-7. Takes: a hub that stands still, a compaction, and a watch from below it.
    /// Caught by: compaction (watch).
    MarkHeardLate = "mark-heard-late",
    /// The later steps of a long read see what was written since the first one. Semantics KV-11.
    /// Caught by: linearizability.
    LaterPagesAreNewer = "later-pages-are-newer",
    /// Each page of a streamed range is read at the revision that is current when the client takes
    /// it. Semantics KV-37. Caught by: linearizability.
    StreamedPagesAreNewer = "streamed-pages-are-newer",
    /// The next page of a streamed range begins with the last key of the page before, which so comes
    /// twice. Semantics KV-37. Caught by: linearizability.
    PageBeginsWithTheLastKey = "page-begins-with-the-last-key",
    /// A follower acknowledges a snapshot before its log begins behind it on the disk. Raft paper
    /// figure 13. Caught by: nothing acknowledged before it is durable.
    SnapshotAcknowledgedEarly = "snapshot-acknowledged-early",
    /// Changes that wait for the hub of the watchers count as consumed when they leave the queue
    /// between the threads, though they still wait behind it: the memory of a slow hub grows
    /// without bound. Takes: a hub that stands still while much is written. Caught by: what waits
    /// for watchers is bounded.
    BacklogNeverFull = "backlog-never-full",
    /// The hub is told to skip to a newer revision while older changes are still on their way to
    /// it. Takes: a hub that is far behind, and goes on. Caught by: the hub's own checks (V1, T2).
    BacklogOpenedEarly = "backlog-opened-early",
    /// A member that lost its data directory may take part with a new one: it votes and
    /// acknowledges entries though it has forgotten its earlier votes. The first release did so.
    /// Caught by: leader completeness; election safety; the leader's own checks.
    NewDirectoryBelieved = "new-directory-believed",
    /// An older copy of a data directory is taken for the newest state of its member. Caught by the
    /// same.
    OlderCopyBelieved = "older-copy-believed",
    /// Messages that wait for consensus are limited by their number instead of their size: some
    /// have 8 MiB. Quorate 04b6cfd. Takes: a member that stands still while others write. Caught
    /// by: what waits for consensus is bounded.
    InboxCountsMessages = "inbox-counts-messages",
    /// A connection without a greeting keeps its place: with enough of them, no member can connect
    /// any more. Quorate 04b6cfd. Takes: connections without a greeting, and a member that must
    /// dial. Caught by: members that can reach each other are connected in time (liveness).
    SilentConnectionsStay = "silent-connections-stay",
    /// A started member publishes its name and URLs only once, even if that fails: clients still
    /// get its former URLs. Semantics BO-10. Takes: a leader that fails meanwhile. Caught by: all
    /// members know where each one is (liveness).
    PublishedOnce = "published-once",
    /// A member whose store lags refuses its own name and URLs like any write, so it is not ready while others write.
    /// Semantics KV-35. Takes: a start behind a long log. Caught by: liveness.
    PublicationRefused = "publication-refused",
    /// Changes of users and roles are not written to the durable copy: after a restart a member
    /// decides by older rights than the others. etcd #11651. Takes: a change of rights, store,
    /// restart, and a write with that user. Caught by: replica equality; rights.
    UsersNotStored = "users-not-stored",
    /// A raised alarm is not written to the durable copy: after a restart a member applies what the
    /// others refuse. As etcd #11651, which forgot changes of rights. Takes: an alarm, store, restart,
    /// a put. Caught by: replica equality.
    AlarmNotStored = "alarm-not-stored",
    /// Automatic compaction does not wait for its retention: history goes that somebody may still
    /// want. Caught by: retention.
    RetentionNotWaitedFor = "retention-not-waited-for",
    /// Members are compared by hashes that do not belong together, since one of them has given up more
    /// history: healthy ones seem wrong. Takes: a compaction while members are asked. Caught by: same
    /// keys.
    OtherCompactionsCompared = "other-compactions-compared",
    /// A backup takes in what is written while it is made: it is of no moment, and its file may be no
    /// database. Takes: a put during a backup. Caught by: backups.
    BackupReadsOn = "backup-reads-on",
    /// History is removed while a backup reads it: the pages that it has counted are not those that it
    /// writes. Takes: a compaction during a backup. Caught by: backups.
    BackupNotKept = "backup-not-kept",
    /// A backup goes on though its member has replaced its store by a snapshot: half of the file is of
    /// another moment. Found in this project. Takes: a member that is caught up during a backup. Caught
    /// by: backups.
    BackupOutlivesStore = "backup-outlives-store",
    /// The right to watch every key from one on is checked like that to watch this key.
    /// GHSA-xg4h-6gfc-h4m8. Caught by: rights.
    OpenWatchCheckedAsKey = "open-watch-checked-as-key",
    /// Some calls are not checked at all, compactions among them. CVE-2026-33413. Takes: such a
    /// call by a client who is no root. Caught by: rights.
    CompactionUnchecked = "compaction-unchecked",
    /// What a member asks for itself is refused while users are checked, since it names none: history that
    /// is to go by itself stays, and so do keys of API version 2. Found by reading. Caught by: a member's
    /// own commands count.
    MembersAreNobody = "members-are-nobody",
    /// Of a put in a transaction, only the right to write its key is checked: not that to see the
    /// former pair, and not those for the keys of its lease. CVE-2026-44283. Caught by: rights.
    PutOfTxnHalfChecked = "put-of-txn-half-checked",
    /// Operations of nested transactions are not checked. CVE-2026-33343. Caught by: rights.
    NestedTxnUnchecked = "nested-txn-unchecked",
    /// Whether a command is permitted is decided when it is proposed, and not when it is applied.
    /// etcd #11651. Takes: a right that is taken away meanwhile. Caught by: rights.
    RightsOfProposal = "rights-of-proposal",
    /// A user whose permissions touch none of a key's neighbours may use it all the same: when
    /// permissions are merged, the keys between them are added. Semantics AU-5. Caught by: rights.
    GapsGranted = "gaps-granted",
    /// A user keeps the rights of a role when these are taken from the role. Semantics AU-5. Caught
    /// by: rights; replica equality after a restart.
    RightsOutliveTheirRole = "rights-outlive-their-role",
    /// Who has logged in stays logged in when the password changes. Semantics AU-13, AU-18. Caught
    /// by: rights.
    TokenOutlivesPassword = "token-outlives-password",
    /// Watchers go on when the right to read their keys is taken away. Quorate's own rule. Caught
    /// by: rights.
    WatchOutlivesRight = "watch-outlives-right",
    /// The keys that a transaction compares are not checked: so a user can find out any value.
    /// Semantics TX-15. Caught by: rights.
    ComparesUnchecked = "compares-unchecked",
    /// A leader that is to stop waits without a limit until another one leads. Takes: a chosen
    /// successor that is cut off. Caught by: a member that is to stop does so (liveness).
    StopWaitsForSuccessor = "stop-waits-for-heir",
    /// A new leader changes who counts before it has committed an entry of its own term, and without a
    /// joint configuration: two quorums that share no voter. Ongaro on raft-dev, July 2015. Caught by:
    /// successive configurations; leader completeness; state-machine safety.
    ChangeBeforeOwnEntry = "change-before-own-entry",
    /// Several voters change in one step, without a joint configuration in between. Thesis §4.3. Caught
    /// by: successive configurations.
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
    /// An added voter counts before it has started or caught up. etcd #11640, #15096. Caught by: a
    /// voter counts when it has caught up.
    VoterCountsAtOnce = "voter-counts-at-once",
    /// New peer URLs make a learner a voter. etcd #20051, #21736. Caught by: a learner stays one until
    /// it is promoted.
    UpdateMakesVoter = "update-makes-voter",
    /// Changes of the members are not in the durable copy of the store. etcd #13514, #13922. Caught by:
    /// replica equality after a restart; the member's own checks.
    MembersNotStored = "members-not-stored",
    /// A leader that is to go removes itself instead of handing over first. Thesis §4.2.2. Caught by:
    /// members change safely.
    LeaderRemovesItself = "leader-removes-itself",
    /// A learner counts in quorums once it has caught up, though nobody has promoted it. Thesis §4.2.1;
    /// semantics CL-9. Caught by: a learner never counts.
    LearnerCounts = "learner-counts",
    /// The id of a removed member can be used again, and the leader goes on with what it knew of the
    /// former one: the new one is to commit what it does not hold. etcd #21178. Takes: a learner that is
    /// removed, and added again with an emptied directory. Caught by: the member's own checks (L2).
    RemovedIdComesBack = "removed-id-comes-back",
    /// A member whose key space is lost has forgotten its vote, since it begins anew. Raft paper figure 2.
    /// Takes: a lost key space. Caught by: nothing acknowledged before it is durable; one leader a term; a
    /// member starts after every crash.
    RepairForgetsVote = "repair-forgets-vote",
    /// Such a member takes all entries of its log to be in the state that it has got, also those behind it,
    /// which nobody may have committed. Takes: the same. Caught by: state-machine safety; what is applied
    /// is committed; the member's own checks.
    RepairSkipsLog = "repair-skips-log",
    /// The leader raises the version of the cluster by the members that it hears, though one is away that may
    /// come back with an earlier release. Semantics CL-15. Takes: members that run different releases.
    /// Caught by: version of the cluster.
    SilentMembersIgnored = "silent-members-ignored",
    /// Whoever has waited for a lock gets it, though his own key is gone: his lease has ended. etcd
    /// #11456 (Jepsen 3.4.3). Takes: a waiter whose lease ends before the holder leaves. Caught by:
    /// a lock has one holder (K1).
    LockWithoutOwnKey = "lock-without-own-key",
    /// A waiter gets the lock when the one before it in the queue has left, though the holder is
    /// still there. Takes: three contenders, of whom the second gives up. Caught by: a lock has one
    /// holder (K1).
    LockAfterOneDelete = "lock-after-one-delete",
    /// A holder writes without looking at the number of its lock. It is the client's bug: etcd #9921,
    /// #10811, #11408. Takes: a holder that is paused until its lease has ended. Caught by: nothing
    /// is written under a lock that has another holder (K2).
    WriteWithoutToken = "write-without-token",
    /// A call that has given up removes its key by the name, and so the lock of a client that has
    /// repeated the call with the same lease. etcd #22082. Caught by: a lock ends by its holder or
    /// its lease (K1).
    LeaveByNameAlone = "leave-by-name-alone",
    /// When a leader has left, an observer takes the next candidate that comes for the new one, though others
    /// have waited longer. Semantics LO-12. Takes: candidates that wait. Caught by: observers hear who leads.
    NextCandidateLeads = "next-candidate-leads",
    /// An observer is not told of the next leader if the one before has changed his value since that one came.
    /// Semantics LO-12. Takes: a leader that speaks and leaves. Caught by: observers hear who leads.
    OlderLeaderNotTold = "older-leader-not-told",
    /// A forward that is lost while its leader goes on is not sent again: the write times out. Semantics
    /// KV-38. Takes: a connection that another one replaces. Caught by: a hand-over loses no write; without
    /// faults, every call succeeds.
    ForwardedOnce = "forwarded-once",
    /// A range with an order takes the first pairs by key, and sorts only those. Semantics KV-14. Takes: a
    /// read with an order and a limit. Caught by: a read finds what it asks for.
    LimitBeforeOrder = "limit-before-order",
    /// A new leader gives leases no more than what the log says is left of them, though their clients may
    /// have renewed them since. Semantics LE-7. Caught by: a new leader gives leases time.
    LeaderWithoutGrace = "leader-without-grace",
    /// Once a watch of a stream is cancelled, its id is given to the next one: the client takes late
    /// messages for those of the new watch. Semantics WA-3. Caught by: watch ids.
    WatchIdGivenAgain = "watch-id-given-again",
    /// The id that a client had chosen for a watcher is given to another one when a compaction has ended
    /// the first: a late cancel ends the second. Semantics WA-3. Caught by: watch ids.
    CompactedWatchIdGivenAgain = "compacted-watch-id-given-again",
    /// A member whose log was damaged compares candidates with what is left of it: who lacks a
    /// committed entry can win. Alagappan et al., "Protocol-Aware Recovery" (FAST 2018), §3.3. Caught
    /// by: leader completeness; state-machine safety.
    LostEntriesForgotten = "lost-entries-forgotten",
    /// A member goes on with a mended log in the term in which it acknowledged what is lost: the leader
    /// relies on entries that are gone. The same paper. Caught by: the member's own checks; nothing
    /// acknowledged before it is durable.
    MendedLogKeepsTerm = "mended-log-keeps-term",
    /// A member tells the time that is left of a lease with the keys of a store that is older than the
    /// leader's answer. Semantics LE-11. Takes: a question at a member that lags behind. Caught by: an answer
    /// holds.
    KeysOlderThanAnswer = "keys-older-than-answer",
    /// A compare of many keys takes several steps, and forgets between two of them that one of the keys
    /// exists. Semantics TX-5. Takes: a range that ends with deleted keys. Caught by: a read finds what it asks
    /// for.
    CompareForgetsItsKeys = "compare-forgets-its-keys",
    /// A checkpoint is applied by the id of its lease alone, and so shortens one that was granted since with
    /// the same id. Semantics LE-14. Takes: a lease that is granted again while a checkpoint is written. Caught
    /// by: a lease has its own checkpoints.
    CheckpointByIdAlone = "checkpoint-by-id-alone",
    /// A physical compaction that is refused, because another one was faster, does not wait until history is
    /// removed. Semantics KV-26. Takes: two compactions at one revision. Caught by: an answer holds.
    RefusedCompactionHurries = "refused-compaction-hurries",
    /// After a failure a member is dialled at the same address again, though it has another one. Takes: an
    /// address that leads nowhere. Caught by: members that can reach each other are connected in time
    /// (liveness).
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
    /// The store that was being made of a snapshot stays in memory when that is given up. Found in this project. Takes:
    /// the same. Caught by: nothing is kept without a reason.
    HalfLoadedStoreStays = "half-loaded-store-stays",
    /// A read that comes while a leader asks whether it still leads relies on the answers to that question. Raft
    /// thesis §6.4. Takes: a leader that wakes up with old answers and new reads. Caught by: linearizability; an
    /// answer holds.
    LateReadsJoin = "late-reads-join",
    /// A member keeps the capture of its store when nobody gets a snapshot any more, and so never removes
    /// compacted history again. Takes: a snapshot for another member, and a compaction. Caught by: a cluster at rest
    /// holds nothing for anybody (liveness).
    CaptureKept = "capture-kept",
    /// A transaction with puts is applied though an alarm says that there is no room. Semantics MA-2. Caught by: an
    /// entry does what it asks for.
    TxnNeedsNoRoom = "txn-needs-no-room",
    /// A watcher that was told of one event is never again told of its progress. Semantics WA-15. Caught by: watch
    /// progress.
    NoProgressAfterEvents = "no-progress-after-events",
    /// A member that answers a comparison late is compared by its hash of another revision: a false alarm. Takes: an
    /// answer that comes in the next round. Caught by: same keys.
    OtherRoundsCompared = "other-rounds-compared",
    /// Of two connections on which a peer hears this member, one alone counts as confirmed, and the other one is dialled
    /// anew for ever. Caught by: no work without a reason.
    OneConnectionConfirmed = "one-connection-confirmed",
    /// Who waits for a lock watches from the revision of his own key, which was compacted: again and again until he
    /// has the lock. Takes: a compaction while somebody waits. Caught by: no work without a reason.
    WaitFromOwnKey = "wait-from-own-key",
    /// An observer of an election misses what a new leader says in the message that shows him. Semantics LO-12. Takes:
    /// a watch that catches up. Caught by: observers hear who leads.
    ObserverSkipsMessage = "observer-skips-message",
    /// Between two parts of a snapshot a leader waits until it has nothing to append. Takes: entries in every tick.
    /// Caught by: a follower that was cut off catches up (liveness).
    SnapshotAwaitsQuiet = "snapshot-awaits-quiet",
    /// What a mended log lacks is forgotten just before the missing entries are written. "Protocol-Aware Recovery for
    /// Consensus-Based Storage", FAST 2018. Takes: power that goes between the two. Caught by: nothing acknowledged
    /// before it is durable.
    PromiseRemovedEarly = "promise-removed-early",
    /// Whoever is about to leave counts among those who stay: both members of a cluster of two may go. Semantics CL-6.
    /// Takes: two removals at once. Caught by: an entry does what it asks for.
    LeavingMembersStay = "leaving-members-stay",
    /// A leader does not tell with a change of the members whom it hears, so that changes are refused for no reason.
    /// Semantics CL-11. Caught by: an entry does what it asks for.
    ChangeWithoutSight = "change-without-sight",
    /// The hub of the watchers ends its turn with enough messages, and does not say that inputs are left. Takes: many
    /// messages at once. Caught by: who rests has nothing to do.
    HubForgetsTheRest = "hub-forgets-the-rest",
    /// The last page of a streamed range counts the keys that exist by then. Semantics KV-12. Takes: writes between two
    /// pages, and a limit. Caught by: a read finds what it asks for.
    StreamCountsWhatIsNow = "stream-counts-what-is-now",
    /// A member that may not campaign names its leader for ever, however long that is silent. Takes: a member that has
    /// lost entries, or that does not count. Caught by: nobody turns away from a leader.
    SilentLeaderNamed = "silent-leader-named",
    /// Replaced pairs leave the memory before the durable copy has them. Takes: a read of the past. Caught by:
    /// assertion.
    ArchivedBeforeWritten = "archived-before-written",
    /// The pair is archived that a change has written, and not the one that it has replaced. Caught by: assertion.
    NewestArchived = "newest-archived",
    /// Whoever has kept a part of a snapshot does not say so again when it comes again. Takes: that answer is lost.
    /// Caught by: calls are prompt.
    KeptPartToldOnce = "kept-part-told-once",
    /// A lock stays with a client that had gone before it was told that it has it. Semantics LO-6. Takes: a client
    /// that gives up just when its turn comes. Caught by: nothing left of a cancelled wait.
    UntoldLockStays = "untold-lock-stays",
    /// A new leader does not answer what its clients asked the former one about leases. Takes: a question that is under
    /// way when the leader changes. Caught by: calls are prompt; without faults every call succeeds.
    FormerLeaderAsked = "former-leader-asked",
    /// The quota counts what was compacted. Semantics MA-2. Takes: a compaction in a store that was nearly full. Caught
    /// by: an answer holds.
    RoomByLargestSize = "room-by-largest-size",
    /// A log-in counts though the password that it was checked with has changed meanwhile. Semantics AU-18. Takes: a
    /// log-in during the change. Caught by: rights.
    LogInOutlivesPassword = "log-in-outlives-password",
    /// The shortest lease is rounded down to whole seconds. Semantics LE-2. Takes: an election timeout of a second.
    /// Caught by: a new leader gives leases time.
    ShortestLeaseRoundedDown = "shortest-lease-rounded-down",
    /// A change of the members that takes too long counts as never proposed, though it is in the log. Semantics KV-36.
    /// Caught by: an answer holds.
    LateChangeDenied = "late-change-denied",
    /// Who waits for a lock fails if the leader changes while he looks whether it is his turn. etcd. Semantics LO-16.
    /// Caught by: liveness.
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
    /// Who deletes a range and asks for its pairs needs the right to read only its first key. Semantics AU-6. Caught
    /// by: rights.
    DeleteShowsUnchecked = "delete-shows-unchecked",
    /// The command of a write that has timed out is kept until there is a leader again. Takes: no leader for longer than
    /// a write waits. Caught by: nothing is kept without a reason.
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
    /// A step for watchers that catch up reads so many changes, however large they are. Found in this project.
    /// Caught by: bounded memory.
    LargeChangesReadAtOnce = "large-changes-read-at-once",
    /// A leader whose disk hangs leads on. Found in this project. Caught by: a leader keeps up.
    LeadsWithoutDisk = "leads-without-disk",
    /// The same if only its store stands still. Found in this project. Takes: seconds of that. Caught by: a leader
    /// keeps up.
    LeadsWithoutStore = "leads-without-store",
    /// A follower says nothing while it makes a whole snapshot durable, and its leader begins another one. Found in this
    /// project. Takes: a slow disk at the last part. Caught by: calls are prompt.
    SilentAtLastPart = "silent-at-last-part",
    /// Questions about leases wait until a hand-over is over. Found in this project. Takes: one that fails. Caught by:
    /// calls are prompt.
    LeasesAwaitHandover = "leases-await-handover",
    /// The leader of three and a member that asks for a read index are taken for a quorum, even if that member does not
    /// count. Caught by: an answer holds.
    LearnerConfirmsItsRead = "learner-confirms-its-read",
    /// A leader begins a change to voters of whom it hears no quorum. Found in this project. Takes: a removal while
    /// another member is down. Caught by: members change safely.
    ChangeNeedsTheAbsent = "change-needs-the-absent",
    /// A call for a lock begins when its member has become ready, though its client has gone: a late `Unlock` takes a lock
    /// that is held again. Found in this project. Takes: a member without a quorum since its start. Caught by: nothing
    /// left of a cancelled wait.
    AbandonedCallBegins = "abandoned-call-begins",
    /// A put that keeps its value counts for the quota without it. Semantics MA-2. Takes: such a put in a store that is nearly
    /// full. Caught by: an answer holds.
    KeptValueIsFree = "kept-value-is-free",
}

impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Whether a bug is planted here: constant false in every build but a planted one.
#[macro_export]
macro_rules! planted {
    ($planted:expr, $bug:expr) => {
        cfg!(planted) && $planted == Some($bug)
    };
}
