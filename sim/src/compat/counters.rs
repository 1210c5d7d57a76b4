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
        Reordered, Delayed, CutOff, CutInFlight, Cuts, OneWayCuts, PartialCuts, Dialled, Undialled,
        DeadDialled, OneWayConnections, Muted, Unconnected, OverPeers, OneWayTold, Unheard,
        SilentReplaced, Crashes, PowerLosses, ImaginedOutages, Stops, Resigned, Restarts,
        StartCrashes, SectorsLost, SectorsKept, NamesLost, TornTails, Segments, SegmentsAhead,
        SegmentsNotMade, PlansHeldUp, SegmentsRemoved, Fallbacks, Pauses, Stalls, SlowDisks,
        DiskErrors, FullDisks, BitsRotten, LogsLost, RotFound, LogsMended, EntriesLost,
        LogsBeyondRepair, DirectoriesLost, StoresLost, StoresReplaced, CopiesBroughtBack,
        DirectoriesRefused, Joins, ClockJumps, ClockDrifts, AimedFaults, Calls, Answered, Refused,
        Unknown, GivenUp, NeverProposed, Settled, JudgedCalls, FieldReads, AnswersJudged,
        LeaseGraces, Disturbances, EarlyCalls, Crowded, Observed, NonsenseRefused, OldReads,
        StaleReads, SteppedReads, StreamedPages, Moves, SnapshotsBegun, SnapshotParts, Races,
        SnapshotsSpoilt, SnapshotsWithoutRoom, SnapshotsInstalled, SnapshotsResumed, Transfers,
        Txns, TxnsNested, TxnsTaken, TxnsNotTaken, Compactions, TombstonesAtMark, SweepSteps,
        RowsRemoved, SweepsPinned, ChangesArchived, HistoryReads, SweepsCut, LeasesGranted,
        LeasesRenewed, LeasesGone, KeepAliveStreams, StreamedRenewals, LeasesExpired,
        LeaseEndsOvertaken, Watches, WatchesRefused, WatchesResumed, WatchEvents, Fragments,
        ProgressMessages, StreamsFull, CatchUps, BacklogsFull, WatchersCompacted, EventsConfirmed,
        EventsRequired, BirthsChecked, PairsBefore, LeaseEndsTimed, RenewalsChecked, LeaseReads,
        LeaseRemovals, RightsChanged, RolesTold, LogIns, WrongPasswords, CommandsRefused,
        WatchersDenied, AlarmsChanged, OwnCompactions, Comparisons, Backups, MembersAdded,
        MembersRemoved, LateAnswers, RemovedStarted, LocksGranted, LocksAwaited, LocksGivenUp,
        HoldersPaused, FencedWrites, LeadersObserved, V2Events, V2Answers, VotersChanged,
        VersionsChanged, ReleasesRefused, Revealed, SecondOpinions,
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
