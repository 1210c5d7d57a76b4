//! Members that must dial each other, and some that cannot be dialled.
//!
//! ```text
//!   one member that nobody can dial             for the whole run
//!   names that are published late               right after a start
//!   addresses that change                       connections go silent, and the name leads nowhere
//!   connections that carry one way only         for as long as they live
//!   an address that leads nowhere               before the right one, for the whole run
//! ```
//! This is drawn last and with a generator of its own, so that it does not change what else a seed
//! draws.
//!
//! Not here: what happens to a connection (`env/network/connections.rs`).

use quorate_core::random::Random;

use super::Draw;
use crate::base::fate::Fate;
use crate::base::time::MILLI;
use crate::plan::types::{FaultKind, Moment, Target, Trigger, Who};

/// One run in so many simulates connections, and twice as many busy ones.
const SHARE: u64 = 4;
/// Of these, in so many of a million each member has a dead address.
const DEAD_ADDRESSES: u32 = 300_000;

impl Draw {
    /// Adds connections and their faults.
    pub(super) fn connections(&mut self) {
        let own = Random::new(Fate::new(self.settings.seed, "connections").number());
        let others = std::mem::replace(&mut self.random, own);
        let share = self.density.if_busy(SHARE / 2, SHARE);
        if self.settings.members > 1 && self.random.below(share) == 0 {
            self.settings.peer_connections = true;
            if self.chance(30) {
                self.settings.undialable_member = u64::from(self.member());
            }
            for _ in 0..self.between(0, 4) {
                self.disconnect();
            }
            let fate = Fate::new(self.settings.seed, "dead addresses");
            self.settings.dead_peer_urls = fate.happens(DEAD_ADDRESSES).into();
        }
        self.random = others;
    }

    fn disconnect(&mut self) {
        let whom = Target::Member(self.member());
        let at = self.span(200 * MILLI, self.settings.duration);
        let (short, long) =
            (self.span(50 * MILLI, 500 * MILLI), self.span(500 * MILLI, 5000 * MILLI));
        match self.between(0, 5) {
            0 => self.add(Trigger::At(at), long, FaultKind::Undialled(whom)),
            1 => self.add(Trigger::At(at), long, FaultKind::Moved(whom)),
            2 | 3 => self.add(Trigger::At(at), short, FaultKind::OneWay(whom)),
            _ => {
                let starts =
                    Trigger::Nth { who: Who::Anyone, moment: Moment::Starts, nth: 1, after: at };
                self.add(starts, long, FaultKind::Undialled(Target::It));
                self.add(Trigger::At(at), short, FaultKind::Crash(whom));
            }
        }
    }
}
