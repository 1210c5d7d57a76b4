//! Enables simulated peer connections, and their faults.
//!
//! ```text
//!   one undialable member                for the whole run
//!   DNS names that are published late    right after a start
//!   addresses that change                connections go silent, and the name does not resolve
//!   one-way connections                  for the rest of their lifetime
//!   a dead peer URL                      listed before the working one, for the whole run
//! ```

use quorate_core::random::Random;

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::MILLI;
use crate::plan::{FaultKind, Moment, Target, Trigger, Who};

/// One in this many runs has connection faults. For busy plans the rate is doubled.
const ONE_IN: u64 = 4;
/// How many of those per million give each member a dead peer URL.
const DEAD_URLS_PPM: u32 = 300_000;

impl PlanBuilder {
    /// Adds connections and their faults.
    pub(super) fn connections(&mut self) {
        let own = Random::new(KeyedRng::new(self.settings.seed, "connections").number());
        let main_random = std::mem::replace(&mut self.random, own);
        let share = self.density.if_busy(ONE_IN / 2, ONE_IN);
        if self.settings.members > 1 && self.random.below(share) == 0 {
            self.settings.network = crate::plan::NetworkModel::Connections;
            self.has_connection_faults = true;
            if self.chance(30) {
                self.settings.undialable_member = u64::from(self.member());
            }
            for _ in 0..self.between(0, 4) {
                self.disconnect();
            }
            let rng = KeyedRng::new(self.settings.seed, "dead addresses");
            self.settings.dead_peer_urls = rng.happens(DEAD_URLS_PPM).into();
        }
        self.random = main_random;
    }

    fn disconnect(&mut self) {
        let target = Target::Member(self.member());
        let at = self.span(200 * MILLI, self.settings.duration);
        let (short, long) =
            (self.span(50 * MILLI, 500 * MILLI), self.span(500 * MILLI, 5000 * MILLI));
        match self.between(0, 5) {
            0 => self.add(Trigger::At(at), long, FaultKind::Undialable(target)),
            1 => self.add(Trigger::At(at), long, FaultKind::AddressChange(target)),
            2 | 3 => self.add(Trigger::At(at), short, FaultKind::OneWay(target)),
            _ => {
                let starts =
                    Trigger::Nth { who: Who::Anyone, moment: Moment::Starts, nth: 1, after: at };
                self.add(starts, long, FaultKind::Undialable(Target::It));
                self.add(Trigger::At(at), short, FaultKind::Crash(target));
            }
        }
    }
}
