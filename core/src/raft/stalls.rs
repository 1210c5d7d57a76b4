//! A leader whose own log or store does not keep up gives way.
//!
//! ```text
//!   log     lacks a committed entry --2 election timeouts--------+
//!                                                                +--> hand-over --an election timeout--> steps down
//!   store   reports no progress ------2 of them and 3 s----------+
//! ```
//! A leader sends entries and heartbeats while its disk still writes (thesis §10.2.1), so its followers notice nothing
//! if that disk hangs. But it applies only what is durable in its own log, and only as fast as its store is written. So
//! it would answer no question about a lease, and soon take no more writes, for as long as it leads.
//!
//! Of the log, only committed entries count: a quorum without this node has written them, so it can do better. Nobody
//! tells how far other stores are. The store gets more time, since large entries take as long on every node.
//!
//! Not here: the hand-over (`handover.rs`).

use super::{Leadership, Raft, Role};
use crate::planted;
use crate::planted::Bug;
use crate::types::{Index, NodeId, Ticks};

/// What a store may take longer than a log.
const LARGE_ENTRY: Ticks = Ticks::from_millis(3000);

/// What a leader waits for.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stalls {
    log: Wait,
    store: Wait,
}

impl Stalls {
    /// The ticks that count.
    fn longest(&self) -> u64 {
        self.log.ticks().max(self.store.ticks().saturating_sub(LARGE_ENTRY.0))
    }
}

/// The entry that a part is to reach, and for how long that has been so; none if it has nothing to do.
#[derive(Clone, Copy, Debug, Default)]
struct Wait(Option<(Index, u64)>);

impl Wait {
    /// A tick has passed. The part has come to `reached`; if it waits for nothing, `goal` is next.
    fn tick(&mut self, reached: Index, goal: Index) {
        let waiting = self.0.filter(|(goal, _)| *goal > reached);
        let waiting = waiting.or((goal > reached).then_some((goal, 0)));
        self.0 = waiting.map(|(goal, ticks)| (goal, ticks + 1));
    }

    fn ticks(self) -> u64 {
        self.0.map_or(0, |(_, ticks)| ticks)
    }
}

impl Raft {
    /// Whether this node leads, and is to give way.
    pub(super) fn is_stalled(&self) -> bool {
        let Role::Leader(leadership) = &self.role else { return false };
        leadership.stalls.longest() >= 2 * self.config.election.0 && !self.is_alone()
    }

    /// A tick has passed for a leader.
    pub(super) fn tick_stalls(&mut self) {
        let Role::Leader(Leadership { stalls, .. }) = &mut self.role else { return };
        stalls.log.tick(self.log.durable(), self.log.committed());
        if !planted!(self.config.planted, Bug::LeadsWithoutStore) {
            stalls.store.tick(self.applied, self.log.applying().min(self.applied.next()));
        }
        let is_overdue = stalls.longest() >= 3 * self.config.election.0;
        if !self.is_stalled() || planted!(self.config.planted, Bug::LeadsWithoutDisk) {
            return;
        }
        if is_overdue {
            self.follow(None);
        } else if !self.is_handing_over()
            && let Some(target) = self.draw_target()
        {
            self.hand_over(target);
        }
    }

    /// Any other voter, unless that one is not there. Two whose stores hang would always find each other the best.
    fn draw_target(&mut self) -> Option<NodeId> {
        let voters = self.voters();
        let drawn = voters[self.random.below(voters.len() as u64) as usize];
        self.transfer_target(|node| node == drawn)
    }
}
