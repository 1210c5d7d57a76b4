//! Counts the runs in which two long-running activities overlapped on one member.
//!
//! Bugs hide where two activities meet, and a counter for each does not show whether they did.
//!
//! No pair is impossible, because each activity gives up the store between its steps. That includes
//! the three that look exclusive. An install is pending while an earlier entry finishes, and lasts
//! until the backend is replaced. The member already serves the new store by then, so it can start
//! a backup, or send that store as a leader or to a member that lost its backend.

use std::fmt;

/// Work that a member does in several steps.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Activity {
    /// An entry is suspended between two steps.
    Apply,
    /// Evicted values are being loaded for a client or for watchers.
    Load,
    /// A client has not read all of a response or of a streamed range.
    Response,
    /// A watcher is unsynced.
    Watch,
    /// Values are due for eviction.
    Evict,
    /// Compacted history is not yet removed.
    Compact,
    /// A backup is being read.
    Backup,
    /// A snapshot is being read for another member.
    Send,
    /// A received snapshot is replacing the store and the backend.
    Install,
    /// The member handles a membership change, has a joint configuration, or is a learner.
    Members,
}

const COUNT: usize = 10;

impl Activity {
    /// All activities, in the order of the table.
    pub const ALL: &[Self] = &[
        Self::Apply,
        Self::Load,
        Self::Response,
        Self::Watch,
        Self::Evict,
        Self::Compact,
        Self::Backup,
        Self::Send,
        Self::Install,
        Self::Members,
    ];

    /// Returns the column heading and the full name.
    const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Apply => ("entry", "suspended entry"),
            Self::Load => ("load", "value load"),
            Self::Response => ("unread", "unread response"),
            Self::Watch => ("watcher", "unsynced watcher"),
            Self::Evict => ("evict", "eviction"),
            Self::Compact => ("compact", "compaction"),
            Self::Backup => ("backup", "backup"),
            Self::Send => ("send", "snapshot send"),
            Self::Install => ("install", "snapshot install"),
            Self::Members => ("members", "membership change"),
        }
    }
}

impl fmt::Display for Activity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.names().1)
    }
}

/// For each pair of activities, the number of runs in which it occurred. Displays as a table.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Overlaps([[u32; COUNT]; COUNT]);

impl Overlaps {
    /// Records what one member is doing at one moment of a run.
    pub(crate) fn observe(&mut self, is_active: impl Fn(Activity) -> bool) {
        let active: [bool; COUNT] = std::array::from_fn(|index| is_active(Activity::ALL[index]));
        for (row, _) in self.0.iter_mut().zip(active).filter(|(_, is_active)| *is_active) {
            row.iter_mut().zip(active).for_each(|(runs, is_active)| *runs |= u32::from(is_active));
        }
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        let cells = self.0.as_flattened_mut().iter_mut().zip(other.0.as_flattened());
        cells.for_each(|(runs, more)| *runs += more);
    }

    /// Returns the pairs that occurred in no run. All pairs are possible.
    #[must_use]
    pub fn missing(&self) -> Vec<(Activity, Activity)> {
        let with_earlier =
            |second: Activity| Activity::ALL[..second as usize].iter().map(move |it| (*it, second));
        let pairs = Activity::ALL.iter().copied().flat_map(with_earlier);
        pairs.filter(|(first, second)| self.0[*first as usize][*second as usize] == 0).collect()
    }
}

impl fmt::Display for Overlaps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Runs in which two activities overlapped on one member:\n{:19}", "")?;
        Activity::ALL[..COUNT - 1].iter().try_for_each(|it| write!(f, "{:>8}", it.names().0))?;
        for (index, activity) in Activity::ALL.iter().enumerate().skip(1) {
            write!(f, "\n  {activity:<17}")?;
            self.0[index][..index].iter().try_for_each(|runs| write!(f, "{runs:>8}"))?;
        }
        writeln!(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_counts_once_for_each_pair_that_was_simultaneous() {
        let (mut run, mut sweep) = (Overlaps::default(), Overlaps::default());
        for other in [Activity::Load, Activity::Load, Activity::Members] {
            run.observe(|it| it == Activity::Apply || it == other);
        }
        sweep.merge(&run);
        sweep.merge(&run);
        assert_eq!(sweep.missing().len(), 43);
        assert!(sweep.missing().contains(&(Activity::Load, Activity::Members)));
        assert_eq!(sweep.to_string().lines().nth(2), Some("  value load              2"));
    }
}
