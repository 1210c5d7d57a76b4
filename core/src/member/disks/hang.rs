//! Detects a follower whose disk hangs while a quorum commits without it.
//!
//! It still receives heartbeats, so its watchers would wait in silence. If the quorum waits too, they
//! miss nothing, and no other member would serve them better.

use crate::raft::Raft;
use crate::types::{Index, Ticks};

const TIMEOUT: Ticks = Ticks::from_millis(10_000);

/// The work that has made no progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Hang {
    /// A write to the WAL or to a snapshot file.
    Write,
    /// Apply, which reads and writes the backend.
    Apply,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HangDetector {
    pub hang: Option<Hang>,
    /// Since when a snapshot chunk has waited for the disk.
    pub chunk_since: Option<Ticks>,
    /// Since when entries have waited after this one.
    pub apply_since: Option<(Index, Ticks)>,
}

impl HangDetector {
    /// Call it every tick. `wal_wait` is how long the WAL's current batch has been running.
    pub(crate) fn update(
        &mut self,
        raft: &Raft,
        now: Ticks,
        wal_wait: Ticks,
        is_left_behind: bool,
    ) {
        let (log, applied) = (raft.node().log(), raft.node().last_applied());
        let unchanged = self.apply_since.filter(|(index, _)| *index == applied);
        // A member that has lost its backend waits for a peer's snapshot, not for its disk.
        let has_work = log.applying_index() > applied && !raft.is_apply_blocked();
        self.apply_since = unchanged.or(has_work.then_some((applied, now)));
        self.chunk_since.take_if(|_| raft.pending().incoming_snapshots == 0);
        let hang = if wal_wait.max(self.chunk_wait(now)) >= TIMEOUT {
            // An older leader does not report that it has left this member behind.
            let lacks_committed = is_left_behind || log.commit_index() > log.durable_index();
            (lacks_committed || self.hang.is_some()).then_some(Hang::Write)
        } else {
            None
        };
        let hang = hang.or((self.apply_wait(now) >= TIMEOUT).then_some(Hang::Apply));
        self.hang = hang.filter(|_| !raft.node().is_only_voter());
    }

    pub(crate) fn chunk_wait(&self, now: Ticks) -> Ticks {
        self.chunk_since.map_or(Ticks(0), |since| Ticks(now.0 - since.0))
    }

    pub(crate) fn apply_wait(&self, now: Ticks) -> Ticks {
        self.apply_since.map_or(Ticks(0), |(_, since)| Ticks(now.0 - since.0))
    }
}
