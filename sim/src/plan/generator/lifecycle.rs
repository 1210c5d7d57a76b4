//! Members that publish their URLs after each start, some that are stopped in an orderly way, and
//! clients that occupy the connections of a member without a word.
//!
//! A leader that is to stop first hands leadership over. To make this hard, some other member,
//! which may be the one it has chosen, is cut off soon after.
//!
//! This is drawn last and with a generator of its own, so that it does not change what else a seed
//! draws.

use quorate_core::random::Random;

use super::Draw;
use crate::base::fate::Fate;
use crate::base::time::{MILLI, SECOND};
use crate::plan::types::{FaultKind, Target, Trigger};

/// In so many of a hundred runs members publish their URLs.
const PUBLISH: u64 = 50;
/// In so many of a hundred runs some members are told to stop.
const STOPPED: u64 = 15;

impl Draw {
    /// Adds all of this.
    pub(super) fn lifecycle(&mut self) {
        let own = Random::new(Fate::new(self.settings.seed, "presence").number());
        let others = std::mem::replace(&mut self.random, own);
        self.settings.publish_attributes = self.chance(PUBLISH);
        if self.chance(STOPPED) {
            for _ in 0..self.between(1, 3) {
                self.stop();
            }
        }
        if self.settings.peer_connections && self.chance(50) {
            self.strangers();
        }
        self.random = others;
    }

    /// Strangers occupy the connections of a member, and another member must dial it.
    fn strangers(&mut self) {
        let at = self.span(500 * MILLI, self.settings.duration);
        let whom = self.member();
        let other = 1 + whom as u64 % self.settings.members;
        self.add(Trigger::At(at), MILLI, FaultKind::Strangers(Target::Member(whom)));
        let soon = at + self.span(0, 500 * MILLI);
        let lasts = self.span(50 * MILLI, 500 * MILLI);
        self.add(Trigger::At(soon), lasts, FaultKind::Crash(Target::Member(other as u8)));
    }

    fn stop(&mut self) {
        let at = self.span(500 * MILLI, self.settings.duration);
        let whom = Target::Member(self.member());
        let whom = if self.chance(75) { Target::Leader } else { whom };
        let lasts = self.span(200 * MILLI, 5 * SECOND);
        self.add(Trigger::At(at), lasts, FaultKind::Stop(whom));
        if self.chance(60) {
            let successor = Target::Member(self.member());
            let soon = at + self.span(0, 10 * MILLI);
            let cut = self.isolate(successor);
            self.add(Trigger::At(soon), lasts, cut);
        }
    }
}
