//! The counters of format 2.

use std::fmt;

use ref_cast::RefCast;

use super::mirror::Mirror;
use crate::base::counters as current;
use crate::plan::text::PlanError;

names! {
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    Counter = current::Counter, by name {
        Elections, LeaderlessTerms, Truncations, Committed, Sent, Delivered, Lost, Duplicated,
        Reordered, Delayed, CutOff => DroppedByPartition, CutInFlight => PartitionedInFlight,
        Cuts => Partitions, OneWayCuts => OneWayPartitions, PartialCuts => PartialPartitions,
        Dialled, Undialled, DeadDialled, OneWayConnections, Muted, Unconnected,
        OverPeers => SentOverInbound, OneWayTold => OneWayWarnings, Unheard => InboxOverflows,
        SilentReplaced, Crashes, PowerLosses, ImaginedOutages => PowerLossChecks, Stops, Resigned,
        Restarts, StartCrashes, SectorsLost, SectorsKept, NamesLost => DirectoryChangesLost,
        TornTails, Segments, SegmentsAhead => SegmentsPreallocated,
        SegmentsNotMade => PreallocationFailures, PlansHeldUp => PreallocationWaits,
        SegmentsRemoved, Fallbacks => BackendRollbacks, Pauses, Stalls, SlowDisks, DiskErrors,
        FullDisks, BitsRotten => BitsFlipped, LogsLost => WalsLost, RotFound => CorruptionDetected,
        LogsMended => WalsRepaired, EntriesLost, LogsBeyondRepair => WalsUnrepairable,
        DirectoriesLost, StoresLost, StoresReplaced, CopiesBroughtBack => OldCopiesRestored,
        DirectoriesRefused => DirectoriesRejected, Joins, ClockJumps, ClockDrifts,
        AimedFaults => TriggeredFaults, Calls, Answered => Responses, Refused => Rejections,
        Unknown, GivenUp => Timeouts, NeverProposed, Settled, JudgedCalls => RequiredCalls,
        FieldReads, AnswersJudged => ResponsesChecked, LeaseGraces, Disturbances, EarlyCalls,
        Crowded => Overloads, Observed, NonsenseRefused => InvalidRequests, OldReads, StaleReads,
        SteppedReads, StreamedPages, Moves => ClientFailovers, SnapshotsBegun,
        SnapshotParts => SnapshotChunks, Races => CatchUpsUnderLoad,
        SnapshotsSpoilt => ChunksCorrupted, SnapshotsWithoutRoom => ChunksWithoutSpace,
        SnapshotsInstalled, SnapshotsResumed, Transfers, Txns, TxnsNested, TxnsTaken, TxnsNotTaken,
        Compactions, TombstonesAtMark => TombstonesAtCompaction, SweepSteps, RowsRemoved,
        SweepsPinned, ChangesArchived, HistoryReads, SweepsCut => SweepsInterrupted, LeasesGranted,
        LeasesRenewed, LeasesGone, KeepAliveStreams, StreamedRenewals, LeasesExpired,
        LeaseEndsOvertaken, Watches, WatchesRefused => WatchesRejected, WatchesResumed, WatchEvents,
        Fragments, ProgressMessages, StreamsFull, CatchUps, BacklogsFull, WatchersCompacted,
        EventsConfirmed, EventsRequired, BirthsChecked => CreationsChecked,
        PairsBefore => PrevKvsChecked, LeaseEndsTimed, RenewalsChecked, LeaseReads, LeaseRemovals,
        RightsChanged => PermissionsChanged, RolesTold => AuthQueries, LogIns => Authentications,
        WrongPasswords, CommandsRefused => CommandsDenied, WatchersDenied, AlarmsChanged,
        OwnCompactions, Comparisons, Backups, MembersAdded, MembersRemoved,
        LateAnswers => LateResponses, RemovedStarted, LocksGranted, LocksAwaited,
        LocksGivenUp => LocksAbandoned, HoldersPaused, FencedWrites, LeadersObserved, V2Events,
        V2Answers => V2Reads, VotersChanged, VersionsChanged, ReleasesRefused => ReleasesRejected,
        Revealed => HistoriesRechecked, SecondOpinions => CrossChecks,
    }
}

conversions!(Counter = current::Counter, Counters = current::Counters);

impl Counter {
    pub const OF_LOCKS: [Self; 6] = [
        Self::LocksGranted,
        Self::LocksAwaited,
        Self::LocksGivenUp,
        Self::HoldersPaused,
        Self::FencedWrites,
        Self::LeadersObserved,
    ];
}

/// Holds all counts, including those that [`Counter`] cannot name.
#[derive(Clone, PartialEq, Eq, Debug, Default, RefCast)]
#[repr(transparent)]
pub struct Counters(pub(super) current::Counters);

impl Mirror for Counters {
    type Current = current::Counters;

    fn up(self) -> Self::Current {
        self.0
    }

    fn down(current: Self::Current) -> Result<Self, PlanError> {
        Ok(Self(current))
    }
}

impl Counters {
    pub fn count(&mut self, what: Counter) {
        self.add(what, 1);
    }

    pub fn add(&mut self, what: Counter, times: u64) {
        self.0.add(what.up(), times);
    }

    pub fn get(&self, what: Counter) -> u64 {
        self.0.get(what.up())
    }

    pub fn merge(&mut self, other: &Self) {
        self.0.merge(&other.0);
    }

    pub fn missing(&self) -> Vec<Counter> {
        self.0.missing().into_iter().flat_map(Counter::down).collect()
    }
}

impl fmt::Display for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.to_string().lines().take(Counter::ALL.len()).try_for_each(|it| writeln!(f, "{it}"))
    }
}
