//! Counts the situations that a stage is meant to test. Runs without them prove nothing.

use std::ops::AddAssign;

use crate::plan::CYCLE;
use crate::stage::Stage;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tally {
    pub leader_changes: u64,
    /// The steps in which a node lost uncommitted entries.
    pub truncations: u64,
    /// The snapshots that running nodes installed.
    pub snapshots: u64,
}

/// What each full cycle of themes must have. The Python solution has at least twice as many.
const REQUIRED: Tally = Tally { leader_changes: 20, truncations: 2, snapshots: 2 };

impl Tally {
    /// Describes what this many seeds should have had, but did not. A few seeds need nothing.
    pub(crate) fn shortfall(self, stage: Stage, seeds: u64) -> Option<String> {
        let counts = [
            ("leader changes", Stage::Elections, self.leader_changes, REQUIRED.leader_changes),
            ("truncated logs", Stage::Replication, self.truncations, REQUIRED.truncations),
            ("installed snapshots", Stage::Snapshots, self.snapshots, REQUIRED.snapshots),
        ];
        counts.into_iter().find_map(|(name, first_stage, count, per_cycle)| {
            let required = seeds / CYCLE * per_cycle;
            (stage >= first_stage && count < required).then(|| {
                format!(
                    "{seeds} seeds had only {count} {name}, and a pass needs {required}. Use the \
                     same timeouts throughout, and report each change of the log in `done`"
                )
            })
        })
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.leader_changes += other.leader_changes;
        self.truncations += other.truncations;
        self.snapshots += other.snapshots;
    }
}
