//! Replaces a leader whose disk or state machine has stalled.
//!
//! A leader keeps sending entries and heartbeats while its own disk hangs, so followers see no
//! reason for an election. But it can apply nothing, and so cannot serve its clients. After two
//! election timeouts it tries to transfer leadership, and after three it steps down.
//!
//! The disk counts as stalled only while it lacks a committed entry, which proves that a quorum is
//! faster. There is no such evidence for the state machine, so it gets a grace period, which
//! restarts whenever it reports progress.

use super::Transfer;
use crate::node::Role;
use crate::{Config, Index, LogEntry, Node, Ticks};

/// Extra time for the state machine, since a large entry is equally slow on every node.
const APPLY_GRACE: Ticks = Ticks::from_millis(3000);

/// Measures how long a leader has waited for its disk and its state machine.
#[derive(Clone, Debug, Default)]
pub(crate) struct StallDetector {
    disk: Wait,
    apply: Wait,
}

impl StallDetector {
    pub(crate) fn tick<E: LogEntry, M>(node: &mut Node<E, M>) {
        let leader = node.role.expect_leader();
        let (stalls, applied) = (&mut leader.stalls, node.last_applied);
        stalls.disk.tick(node.log.durable_index(), node.log.commit_index());
        stalls.apply.tick(applied, node.log.applying_index().min(applied.next()));
        let must_step_down = stalls.longest_wait() >= 3 * node.config.election_timeout.0;
        if !node.is_stalled() {
            return;
        }
        if must_step_down {
            node.become_follower(None);
        } else if !node.is_transferring() {
            // Choose at random: two stalled nodes could keep choosing each other as the best.
            let voters = node.other_voters();
            let target = voters[node.random.below(voters.len() as u64) as usize];
            if node.progress(target).is_some_and(|progress| progress.activity.is_active()) {
                Transfer::start(node, target);
            }
        }
    }

    pub(crate) fn apply_progressed<E: LogEntry, M>(node: &mut Node<E, M>) {
        if let Role::Leader(leader) = &mut node.role {
            leader.stalls.apply = Wait::default();
        }
    }

    #[inline]
    pub(crate) fn is_stalled(&self, config: &Config) -> bool {
        self.longest_wait() >= 2 * config.election_timeout.0
    }

    #[inline]
    fn longest_wait(&self) -> u64 {
        self.disk.ticks().max(self.apply.ticks().saturating_sub(APPLY_GRACE.0))
    }
}

/// The index being waited for, if any, and the ticks spent waiting.
#[derive(Clone, Copy, Debug, Default)]
struct Wait(Option<(Index, u64)>);

impl Wait {
    /// Keeps waiting until the current goal is `reached`, then starts over with `next_goal`.
    #[inline]
    fn tick(&mut self, reached: Index, next_goal: Index) {
        self.0 = match self.0 {
            Some((goal, ticks)) if goal > reached => Some((goal, ticks + 1)),
            Some(_) | None => (next_goal > reached).then_some((next_goal, 1)),
        };
    }

    fn ticks(self) -> u64 {
        self.0.map_or(0, |(_, ticks)| ticks)
    }
}
