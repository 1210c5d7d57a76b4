//! Kills the leader while a follower must not campaign: it is a learner, repairs its WAL, or
//! fetches a lost backend. Members have up to three peer URLs.

use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::{Actor, FaultKind, Files, MemberOp, Moment, Plan, Target, Trigger, Who};

/// The share of suitable plans with connection faults or membership changes, per million.
const SHARE_PPM: u32 = 300_000;
/// The downtime of the follower that loses data.
const RESTART: Micros = 50 * MILLI;
const KILL_LEADER: FaultKind = FaultKind::Crash(Target::Leader);

impl Plan {
    pub(super) fn with_degraded_failover(mut self, has_connection_faults: bool) -> Self {
        let (rng, settings) =
            (KeyedRng::new(self.settings.seed, "degraded failover"), &mut self.settings);
        let has_spare = settings.spare_machines > 0;
        let is_suitable = (has_connection_faults || has_spare)
            && settings.members >= 3
            && settings.background_requests
            && !settings.require_success;
        if !is_suitable || !rng.happens(SHARE_PPM) {
            return self;
        }
        (settings.network, settings.fast_failover) = (crate::plan::NetworkModel::Connections, true);
        settings.dead_peer_urls = rng.named("urls").below(3);
        let (members, quarter) = (settings.members, settings.duration / 4 / MILLI * MILLI);
        if has_spare {
            let learner =
                FaultKind::Members(Target::Member(members as u8 + 1), MemberOp::AddLearner);
            self.add_fault_at(quarter / 2, MILLI, learner);
        }
        for episode in 1..4 {
            let (rng, at) = (rng.of(episode), episode * quarter);
            let follower = 1 + rng.named("follower").below(members) as u8;
            match rng.below(if has_spare { 4 } else { 2 }) {
                0 => self.kill_during_wal_repair(at, follower),
                1 => self.kill_during_backend_recovery(at, follower),
                _ => self.add_fault_at(at, self.settings.election_timeout, KILL_LEADER),
            }
        }
        self
    }

    fn kill_during_wal_repair(&mut self, at: Micros, follower: u8) {
        let target = Target::Member(follower);
        // Only entries that have not reached the backend can be lost.
        self.add_fault_at(
            at.saturating_sub(SECOND),
            SECOND,
            FaultKind::Stall(target, Actor::Storage),
        );
        self.add_fault_at(at, RESTART, FaultKind::Corrupt(target, Files::WalSegments));
        // The next leader announces itself, and dies before it can resend the lost entries.
        self.add_fault_at(at, RESTART, FaultKind::Crash(Target::All));
        let stall = FaultKind::Stall(Target::It, Actor::Consensus);
        for (moment, what) in [(Moment::Leads, stall), (Moment::Syncs, KILL_LEADER)] {
            let when = Trigger::Nth { who: Who::Leader, moment, nth: 1, after: at + RESTART };
            self.add_fault(when, self.settings.election_timeout, what);
        }
    }

    fn kill_during_backend_recovery(&mut self, at: Micros, follower: u8) {
        let (target, settings) = (Target::Member(follower), &mut self.settings);
        // With a complete WAL, the follower would rebuild its backend alone.
        settings.compaction_batch = settings.compaction_batch.min(8);
        settings.trailing_entries = settings.trailing_entries.min(8);
        self.add_fault_at(at, RESTART, FaultKind::LoseBackend(target));
        self.add_fault_at(
            at + RESTART + MILLI,
            SECOND,
            FaultKind::Stall(target, Actor::Snapshotter),
        );
        self.add_fault_at(at + SECOND / 2, self.settings.election_timeout, KILL_LEADER);
    }
}
