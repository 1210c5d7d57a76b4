//! Upgrades members from the base feature level while learners join and the membership changes.
//!
//! The first transaction that repeats a key would raise the level permanently. So one initial
//! member stays at the base level until a learner has been added, and the decision then depends on
//! the new members.

use crate::base::keyed_rng::KeyedRng;
use crate::base::time::MILLI;
use crate::plan::{FaultKind, MemberOp, Plan, Request, Target, Txn, TxnOp};

/// The share of plans with membership changes, per million.
const SHARE_PPM: u32 = 400_000;

impl Plan {
    pub(super) fn with_mixed_levels(mut self) -> Self {
        let (rng, settings) =
            (KeyedRng::new(self.settings.seed, "mixed levels"), &mut self.settings);
        if settings.spare_machines == 0 || !rng.happens(SHARE_PPM) {
            return self;
        }
        (settings.feature_levels, settings.repeated_txn_keys) = (true, true);
        settings.base_level_count = settings.spare_machines + 1;
        settings.feature_rollbacks = rng.named("rollbacks").below(2) == 0;
        let (last, machines) = (settings.members as u8, settings.machines() as u8);
        let quarter = settings.duration / 4 / MILLI;
        let learner = FaultKind::Members(Target::Member(last + 1), MemberOp::AddLearner);
        self.add_fault_at(quarter / 2 * MILLI, MILLI, learner);
        for member in last..=machines {
            let rng = rng.of(member.into());
            let latest = if member == last { quarter / 2 } else { 2 * quarter };
            let (at, lasts) = (quarter + rng.below(latest), 20 + rng.named("lasts").below(400));
            self.add_fault_at(at * MILLI, lasts * MILLI, FaultKind::Crash(Target::Member(member)));
        }
        for op in &mut self.ops {
            if let Request::Put(put) = &op.request
                && rng.named("txn").of(op.number.into()).below(2) == 0
            {
                let success = vec![TxnOp::Put(put.clone())];
                op.request =
                    Request::Txn(Txn { compares: Vec::new(), success, failure: Vec::new() });
            }
        }
        self
    }
}
