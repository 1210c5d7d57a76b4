//! Which invariants a planted bug may break.
//!
//! If a bug is found by a check that is not about it, that was luck. So each bug names the
//! invariants that it breaks, and a hunt goes on behind a seed that breaks any other one.
//!
//! Some bugs name several, because it depends on the run which is broken first: a vote that is sent
//! before it is durable shows at once, or only when there are two leaders. Where the core checks
//! itself (*assertion*, *a member must start*), its own checks find the bug.

use quorate_core::planted::Bug;

use crate::base::violation::Invariant::{self, *};

/// The invariants that this bug may break.
#[must_use]
pub const fn expected(bug: Bug) -> &'static [Invariant] {
    match bug {
        Bug::VoteBeforeDurable => &[Durability, ElectionSafety],
        Bug::AppendBeforeSync => &[Durability, LeaderCompleteness],
        Bug::CommitOlderTerm => &[CommitRule, LeaderCompleteness, StateMachineSafety],
        // Whatever is said of leases needs the quorum as reads do.
        Bug::ReadWithoutQuorum => &[Linearizability, LeaseLives, LeaseStaysDead, AnswersHold],
        Bug::LeaderReadsAlone => &[Linearizability, AnswersHold],
        Bug::StaleReadAnswer => &[Linearizability, AnswersHold],
        // By such an index a member is ready before it has applied anything, and lists no members.
        Bug::ReadBeforeOwnEntry => &[Linearizability, ReplicaEquality, Assertion, AnswersHold],
        Bug::TornTailAccepted => &[Durability, LogMatching, LeaderAppendOnly, Assertion],
        Bug::TornTailRefused | Bug::TornTailWrittenOver => &[MemberMustStart],
        Bug::SegmentTakenUnready => &[Durability, MemberMustStart],
        Bug::ReceiptAwaitsRemoval => &[Promptness],
        Bug::RecoveredNotSynced => &[Durability],
        Bug::AppliedApartFromData => &[ReplicaEquality, RevisionMonotonicity],
        Bug::ProgressOvertakesEvents => &[WatchBookmarkable],
        Bug::InstallRepeatsTheLast => {
            &[WatchUnique, WatchOrdered, WatchResumable, WatchBookmarkable, Assertion]
        }
        Bug::InstallSkipsTheGap => &[WatchReliable, WatchResumable],
        Bug::StarvedWatcherSkips => &[WatchReliable, WatchResumable, WatchBookmarkable],
        // It may also end as compacted, though it was to begin later.
        Bug::FutureWatchHearsEarly => &[WatchFilter, WatchResumable, WatchCompaction],
        Bug::LargeTransactionToldTwice => &[WatchUnique],
        Bug::LoneReadBeforeApply => &[AnswersHold, Linearizability],
        Bug::CancelUnknownIsAnswered => &[WatchCancel],
        Bug::CancelUnknownEndsZero => &[WatchCancel, WatchReliable, WatchBookmarkable],
        Bug::WatchFromNowStartsLate => &[WatchReliable, WatchResumable],
        Bug::PreviousAtItsOwnRevision => &[WatchPrevKv],
        Bug::FragmentNotMarked => &[WatchAtomic, WatchFragment],
        Bug::FilterIgnoredInThePast => &[WatchFilter],
        Bug::EndByDeposedLeader | Bug::EndByIdAlone => &[LeaseLives],
        Bug::RenewBeforeCheckpointIsVoid => &[LeaseLives, AnswersHold],
        Bug::RenewWithoutQuorum => &[LeaseLives, LeaseStaysDead, Assertion, AnswersHold],
        Bug::RenewAfterEnd => &[LeaseStaysDead, LeaseLives],
        Bug::RenewFromOwnTable => &[LeaseStaysDead, LeaseLives, AnswersHold],
        Bug::TtlInFullAtLeaderChange | Bug::CheckpointOnce => &[LeaseEnds],
        Bug::CheckpointNotStored => &[MemberMustStart, ReplicaEquality, LeaseEnds],
        Bug::AttachmentLost => &[LeaseTakesKeys, ReplicaEquality, Linearizability],
        Bug::NegativeLeasesForgotten => &[ReplicaEquality, LeaseTakesKeys, RowsSuffice],
        Bug::KeysOfLeaseUnsorted => &[ReplicaEquality],
        Bug::TombstoneAtMarkRemoved => &[WatchReliable, WatchResumable],
        Bug::TxnCheckedAsItGoes => &[Linearizability],
        Bug::GenerationsMixed => &[MemberMustStart, ReplicaEquality, Linearizability, WatchPrevKv],
        Bug::RevisionFromRecords => &[RevisionMonotonicity, ReplicaEquality, Assertion],
        Bug::CompactedByProgress => &[ReplicaEquality, Linearizability],
        Bug::HashCountsRemoved => &[ReplicaEquality, SameKeys],
        Bug::SilentMembersIgnored => &[ClusterVersion],
        Bug::LockWithoutOwnKey | Bug::LockAfterOneDelete | Bug::LeaveByNameAlone => &[OneHolder],
        Bug::WriteWithoutToken => &[Fenced],
        Bug::NextCandidateLeads | Bug::OlderLeaderNotTold | Bug::ObserverSkipsMessage => {
            &[TrueLeader]
        }
        Bug::CompactionForgotten => &[ReplicaEquality, MemberMustStart, RowsSuffice],
        Bug::HandoverToStaleLog => &[LeaderCompleteness],
        Bug::VoteIgnoresLog => &[LeaderCompleteness, StateMachineSafety],
        Bug::StaleAppendTruncates => &[Durability, LeaderCompleteness, Assertion],
        Bug::HeartbeatCommitsAll => &[Assertion, StateMachineSafety],
        Bug::NextBelowMatch => &[Assertion],
        Bug::SecondSnapshotRemovesFirst => &[Assertion, MemberMustStart],
        Bug::LogResetBeforeSnapshot => &[MemberMustStart, Assertion],
        Bug::SnapshotForgottenEarly | Bug::SnapshotClearedEarly => &[MemberMustStart],
        Bug::PositionBeforeRows => &[MemberMustStart],
        Bug::RowsOutliveTheirStore => &[MemberMustStart],
        Bug::RemovalTakenForFinished => &[MemberMustStart, RowsSuffice],
        Bug::SnapshotNamedBeforeSync => &[Durability, MemberMustStart],
        Bug::LogForgottenBehindSnapshot => &[Liveness],
        Bug::ReturnedThoughTaken => &[AppliedOnce],
        Bug::RepeatJoinsTheAsked => &[LeaseLives, Linearizability],
        // What it shows too early may also be the list of members.
        Bug::ReadyWithoutCatchingUp => &[RevisionMonotonicity, ReplicaEquality, AnswersHold],
        Bug::BacklogNeverFull | Bug::InboxCountsMessages => &[BoundedMemory],
        Bug::BacklogOpenedEarly => &[Assertion],
        Bug::SnapshotOverNewerLog => &[Assertion, Durability],
        Bug::NewestConnectionWins | Bug::OnlyDialledConnections | Bug::PausesNeverReset => {
            &[Liveness]
        }
        Bug::PublishedOnce | Bug::PublicationRefused => &[Liveness],
        Bug::StopWaitsForSuccessor | Bug::SilentConnectionsStay => &[Liveness],
        Bug::AlarmNotStored => &[ReplicaEquality],
        Bug::RetentionNotWaitedFor => &[Retention],
        Bug::OtherCompactionsCompared | Bug::OtherRoundsCompared => &[SameKeys],
        Bug::OneConnectionConfirmed | Bug::WaitFromOwnKey => &[Thrift],
        Bug::BackupReadsOn | Bug::BackupNotKept | Bug::BackupOutlivesStore => &[Backups],
        Bug::UsersNotStored => &[ReplicaEquality, Rights, MemberMustStart],
        Bug::RightsOutliveTheirRole => &[Rights, ReplicaEquality, RowsSuffice],
        Bug::OpenWatchCheckedAsKey
        | Bug::CompactionUnchecked
        | Bug::MembersAreNobody
        | Bug::PutOfTxnHalfChecked
        | Bug::NestedTxnUnchecked
        | Bug::RightsOfProposal
        | Bug::GapsGranted
        | Bug::TokenOutlivesPassword
        | Bug::WatchOutlivesRight
        | Bug::ComparesUnchecked => &[Rights],
        Bug::ChangeBeforeOwnEntry => {
            &[Membership, Durability, LeaderCompleteness, StateMachineSafety, ElectionSafety]
        }
        Bug::ChangeWithoutJoint | Bug::VoterCountsAtOnce | Bug::UpdateMakesVoter => &[Membership],
        Bug::LeaderRemovesItself | Bug::LearnerCounts | Bug::ChangeNeedsTheAbsent => &[Membership],
        Bug::RemovedIdComesBack => &[Assertion, Thrift],
        Bug::RepairForgetsVote => &[Durability, ElectionSafety, MemberMustStart],
        Bug::RepairSkipsLog => {
            &[StateMachineSafety, AppliedIsCommitted, MemberMustStart, Assertion]
        }
        Bug::ConfigurationAtApply => &[ElectionSafety, Durability, Membership],
        // Such a member may lead, and write voters into the log that are no members any more.
        Bug::SnapshotKeepsOldVoters => &[ElectionSafety, Durability, Membership, Assertion],
        Bug::LearnerGivesNoVote | Bug::SnapshotFromBeforeRefused => &[Liveness],
        Bug::MembersNotStored => &[ReplicaEquality, MemberMustStart, Assertion],
        Bug::VoteCountedTwice => &[ElectionSafety, Durability],
        Bug::TransferCountedAsVote => &[ElectionSafety],
        Bug::OwnCopyCountedEarly => &[Durability],
        // A member is ready by such an index, too, and then shows less than before its restart.
        Bug::ReadIndexFromApplied => {
            &[Linearizability, RevisionMonotonicity, LeaseLives, LeaseStaysDead, AnswersHold]
        }
        // Who lacks a right is refused as of such a read.
        Bug::ReadBeforeApplied => &[Linearizability, AnswersHold],
        Bug::ForwardTakenTwice | Bug::ProposedAgainAtOnce => &[AppliedOnce],
        Bug::PreVoteThoughLed => &[LeaderStays],
        Bug::HeardOnceForAll => &[LeaderIsHeard],
        Bug::RoundReplacesRound => &[CallsSucceed],
        Bug::HeldForwardsForgotten => &[HandoverKeepsWrites],
        Bug::ForwardedOnce => &[HandoverKeepsWrites, CallsSucceed],
        Bug::CheckpointRoundedDown => &[LeaseLives, Thrift],
        Bug::LeaderWithoutGrace => &[LeaseGrace, LeaseLives],
        Bug::LimitBeforeOrder => &[ReadFields],
        Bug::WatchIdGivenAgain | Bug::CompactedWatchIdGivenAgain => &[WatchIds],
        Bug::WatchEndsAtMark | Bug::MarkHeardLate => &[WatchCompaction],
        Bug::LaterPagesAreNewer | Bug::StreamedPagesAreNewer | Bug::PageBeginsWithTheLastKey => {
            &[Linearizability, ReadFields]
        }
        Bug::LostEntriesForgotten => {
            &[LeaderCompleteness, StateMachineSafety, Durability, Assertion]
        }
        Bug::KeysOlderThanAnswer | Bug::RefusedCompactionHurries => &[AnswersHold],
        Bug::CompareForgetsItsKeys => &[ReadFields, Linearizability],
        Bug::CheckpointByIdAlone => &[OwnCheckpoint],
        Bug::SameAddressAgain => &[Liveness],
        Bug::CaptureKept => &[NothingKept],
        Bug::TxnNeedsNoRoom => &[EntryEffects],
        Bug::NoProgressAfterEvents => &[WatchProgress],
        Bug::LateReadsJoin => &[Linearizability, AnswersHold],
        Bug::MendedLogKeepsTerm => &[Durability, Assertion],
        Bug::PauseTakenForSilence => &[Patience],
        Bug::RefusedSnapshotAtOnce => &[Thrift],
        Bug::OvertakenSnapshotStays | Bug::HalfLoadedStoreStays => &[NothingKept],
        Bug::SnapshotAcknowledgedEarly | Bug::PromiseRemovedEarly => &[Durability],
        Bug::SnapshotAwaitsQuiet => &[Liveness],
        Bug::LeavingMembersStay | Bug::ChangeWithoutSight => &[EntryEffects],
        Bug::HubForgetsTheRest => &[WorkIsDone],
        Bug::StreamCountsWhatIsNow => &[ReadFields, Linearizability],
        Bug::SilentLeaderNamed => &[Patience],
        Bug::ArchivedBeforeWritten | Bug::NewestArchived => &[Assertion],
        Bug::LeadersPartsAreSilence => &[Thrift, Liveness],
        Bug::CommitBeyondMatch => &[StateMachineSafety],
        Bug::CampaignsWithoutEntries => &[LeaderCompleteness],
        Bug::DeleteShowsUnchecked => &[Rights],
        Bug::TimedOutCommandKept => &[NothingKept],
        Bug::AppendsPileUp | Bug::LargeChangesReadAtOnce => &[BoundedMemory],
        Bug::KeptPartToldOnce | Bug::SilentAtLastPart | Bug::LeasesAwaitHandover => &[Promptness],
        Bug::LeadsWithoutDisk | Bug::LeadsWithoutStore => &[LeaderKeepsUp],
        Bug::UntoldLockStays | Bug::AbandonedCallBegins => &[NothingLeft],
        Bug::FormerLeaderAsked => &[Promptness, CallsSucceed],
        Bug::RoomByLargestSize
        | Bug::KeptValueIsFree
        | Bug::LateChangeDenied
        | Bug::LearnerConfirmsItsRead => &[AnswersHold],
        Bug::LogInOutlivesPassword => &[Rights],
        Bug::ShortestLeaseRoundedDown => &[LeaseGrace],
        Bug::WaitEndsWithLeader | Bug::LatePartsCopied | Bug::OnePartPerRoundTrip => &[Liveness],
        Bug::LateEntriesCopied => &[CallsSucceed, Liveness],
        Bug::NewDirectoryBelieved | Bug::OlderCopyBelieved | Bug::CopyCountsOn => {
            &[LeaderCompleteness, ElectionSafety, Durability, Assertion]
        }
    }
}
