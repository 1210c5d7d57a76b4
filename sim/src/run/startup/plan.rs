//! A startup plan: its settings, and the steps of the operator.

use crate::plan::words;

pub(super) const MACHINES: usize = 4;
/// The maximum of [`Step::overlap`]. Any step settles in less time.
pub(super) const MAX_OVERLAP: u64 = 1000;

words! {
    /// What the operator does with a machine.
    pub(crate) Action {
        /// Adds it as a voter, or promotes it.
        Add = "add",
        /// Adds it as a learner.
        AddLearner = "add-learner",
        /// Removes its member.
        Remove = "remove",
        /// Removes its member, and adds it again with a new ID.
        Replace = "replace",
        /// Kills it, and starts it without `--force-new-cluster`.
        Restart = "restart",
        /// Cuts the power of all machines. They restart with the flags that they had.
        Outage = "outage",
        /// Deletes its backend, unless it is the sole voter.
        LoseBackend = "lose-backend",
        /// Copies its directory while it runs.
        Copy = "copy",
        /// Starts it with an empty directory.
        EmptyDisk = "empty-disk",
        /// Like `EmptyDisk`, with its original bootstrap flags.
        OldFlags = "old-flags",
        /// Starts it with its last copy.
        OldDisk = "old-disk",
        /// Starts it with a copy of another member's directory.
        WrongDisk = "wrong-disk",
        /// Starts it with `--force-new-cluster`, and leaves the flag there.
        Force = "force",
        /// Saves a backup from it.
        Backup = "backup",
        /// Restores the last backup on all machines up to this one.
        Restore = "restore",
        /// Empties all machines, and bootstraps a cluster with the first flags, and so the same IDs.
        Rebuild = "rebuild",
        /// Cuts its power and restarts it. Its connections become silent, but stay open.
        PowerCut = "power-cut",
        /// Runs a copy of its directory on another machine, while it keeps running.
        RunCopy = "run-copy",
        /// Like `RunCopy`, for all members at once.
        RunCopies = "run-copies",
        /// Like `RunCopy`, with its last copy, which may be from an earlier start.
        RunOldCopy = "run-old-copy",
        /// Like `RunCopy`, with `--force-new-cluster`.
        RunForcedCopy = "run-forced-copy",
        /// Like `RunCopy`, with its flags and an empty directory.
        RunEmpty = "run-empty",
        /// Deletes its backend, even if it is the sole voter.
        LoseAnyBackend = "lose-any-backend",
        /// Adds it as a voter. A copy of a member reaches it before the original does.
        AddBesideCopy = "add-beside-copy",
        /// Makes it apply one entry differently, as if its log were from another history.
        Diverge = "diverge",
        /// Moves its directory while it runs, and back after it has reacted.
        MoveDir = "move-dir",
        /// Stops all members, and starts two of three initial members with empty directories.
        EmptyQuorum = "empty-quorum",
        /// Starts it with `--force-new-cluster`, although the others have a quorum.
        ForceOutdated = "force-outdated",
        /// Stops all members, and starts them with `--force-new-cluster` at the same time.
        ForceAll = "force-all",
        /// Bootstraps a cluster of its own, and restarts it with flags that list the members.
        LateFlags = "late-flags",
    }
}

words! {
    /// What interrupts the startups of a step. Each process is then started again.
    pub(crate) Interruption {
        /// The process is killed after the given number of operations.
        Crash = "crash",
        /// The machine loses power after the given number of operations.
        PowerLoss = "power-loss",
        /// The disk has only the given number of free bytes.
        DiskFull = "disk-full",
    }
}

/// Everything that decides a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StartupPlan {
    pub(super) seed: u64,
    /// The number of initial members.
    pub(super) members: usize,
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Step {
    pub action: Action,
    /// Counted from 0.
    pub machine: usize,
    /// Whether the machine is partitioned from the others at first.
    pub partitioned: bool,
    pub interruption: Option<(Interruption, u64)>,
    /// The next step begins after this many ticks, whether or not the cluster has settled.
    pub overlap: Option<u64>,
}

impl Action {
    /// Whether only plans with overlapping steps draw it. Its lines are validated strictly, because
    /// no earlier release has accepted them.
    pub(super) fn is_extension(self) -> bool {
        matches!(
            self,
            Self::LoseAnyBackend
                | Self::AddBesideCopy
                | Self::Diverge
                | Self::MoveDir
                | Self::EmptyQuorum
                | Self::LateFlags
                | Self::ForceOutdated
                | Self::ForceAll
        )
    }

    pub(super) fn is_restart(self) -> bool {
        matches!(self, Self::Restart | Self::Outage | Self::PowerCut)
    }

    pub(super) fn loses_backend(self) -> bool {
        matches!(self, Self::LoseBackend | Self::LoseAnyBackend)
    }

    /// Whether its outcome is predictable even if the cluster has not settled.
    pub(super) fn can_overlap(self) -> bool {
        self.is_restart()
            || self.loses_backend()
            || matches!(self, Self::Add | Self::AddLearner | Self::Remove)
    }

    pub(super) fn can_be_partitioned(self) -> bool {
        matches!(
            self,
            Self::EmptyDisk
                | Self::OldFlags
                | Self::OldDisk
                | Self::Force
                | Self::ForceOutdated
                | Self::RunCopy
                | Self::RunCopies
                | Self::RunOldCopy
                | Self::RunForcedCopy
                | Self::RunEmpty
        )
    }
}
