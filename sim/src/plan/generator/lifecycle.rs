//! URL publication after each start, graceful shutdowns, and silent connections that occupy a
//! member's peer port.
//!
//! A stopping leader first transfers leadership. To make that hard, a random member, possibly the
//! target, is partitioned shortly afterwards.

use quorate_core::random::Random;

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, SECOND};
use crate::plan::{FaultKind, Target, Trigger};

/// The percentage of runs in which members publish their URLs, if the base settings omit that.
const PUBLISH_PERCENT: u64 = 50;
/// The percentage of runs with graceful shutdowns.
const STOP_PERCENT: u64 = 15;

impl PlanBuilder {
    pub(super) fn lifecycle(&mut self) {
        let own = Random::new(KeyedRng::new(self.settings.seed, "presence").number());
        let main_random = std::mem::replace(&mut self.random, own);
        self.settings.publish_attributes |= self.chance(PUBLISH_PERCENT);
        if self.chance(STOP_PERCENT) {
            for _ in 0..self.between(1, 3) {
                self.stop();
            }
        }
        if self.has_connection_faults && self.chance(50) {
            self.silent_connections();
        }
        self.random = main_random;
    }

    /// Floods a member with silent connections, and restarts a peer so that it must dial that
    /// member.
    fn silent_connections(&mut self) {
        let at = self.span(500 * MILLI, self.settings.duration);
        let target = self.member();
        let other = 1 + target as u64 % self.settings.members;
        self.add(Trigger::At(at), MILLI, FaultKind::IdleConnections(Target::Member(target)));
        let soon = at + self.span(0, 500 * MILLI);
        let lasts = self.span(50 * MILLI, 500 * MILLI);
        self.add(Trigger::At(soon), lasts, FaultKind::Crash(Target::Member(other as u8)));
    }

    fn stop(&mut self) {
        let at = self.span(500 * MILLI, self.settings.duration);
        let target = Target::Member(self.member());
        let target = if self.chance(75) { Target::Leader } else { target };
        let lasts = self.span(200 * MILLI, 5 * SECOND);
        self.add(Trigger::At(at), lasts, FaultKind::Stop(target));
        if self.chance(60) {
            let successor = Target::Member(self.member());
            let soon = at + self.span(0, 10 * MILLI);
            let partition = self.isolate(successor);
            self.add(Trigger::At(soon), lasts, partition);
        }
    }
}
