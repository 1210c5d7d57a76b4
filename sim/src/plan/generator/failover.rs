//! Adds fast failover to the plans with connection faults, and faults that give followers true
//! and false evidence of a dead leader.
//!
//! The choices have their own RNG key, so the rest of a seed's plan does not depend on them.

use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros};
use crate::plan::{FaultKind, InFlight, Plan, Target, Trigger};

impl Plan {
    pub(super) fn with_fast_failover(mut self) -> Self {
        if self.settings.machines() == 1 {
            return self;
        }
        (self.settings.fast_failover, self.settings.rejecting_firewalls) = (true, true);
        let rng = KeyedRng::new(self.settings.seed, "fast failover");
        let episodes = if self.settings.require_success { 0 } else { rng.below(4) };
        for rng in (0..episodes).map(|episode| rng.of(episode)) {
            let at = rng.named("at").below(self.settings.duration / MILLI) * MILLI;
            if rng.named("kind").below(3) == 0 {
                self.add_fault_at(at, span(rng, 1000), FaultKind::Crash(Target::Leader));
            } else {
                self.flap(at, rng);
            }
        }
        self
    }

    /// Repeatedly rejects a link of one member, which is often the leader. Outages may overlap.
    fn flap(&mut self, mut at: Micros, rng: KeyedRng) {
        let members = self.settings.machines() as u64;
        let member = rng.named("member").below(members);
        for rng in (0..2 + rng.named("flaps").below(5)).map(|flap| rng.of(flap)) {
            let peer = (member + 1 + rng.named("peer").below(members - 1)) % members;
            let (member, peer) = (member as u8 + 1, peer as u8 + 1);
            let cut = FaultKind::Cut(vec![(member, peer), (peer, member)], InFlight::Drops);
            self.add_fault_at(at, span(rng, 250), cut);
            at += span(rng.named("next"), 600);
        }
    }

    /// Adds a fault, unless it would begin after the workload.
    pub(super) fn add_fault_at(&mut self, at: Micros, lasts: Micros, what: FaultKind) {
        if at < self.settings.duration {
            self.add_fault(Trigger::At(at), lasts, what);
        }
    }
}

fn span(rng: KeyedRng, max_millis: u64) -> Micros {
    (1 + rng.named("span").below(max_millis)) * MILLI
}
