//! A deposed leader resumes with old heartbeat responses and new reads.
//!
//! ```text
//!   leader     heartbeat | stalled ................... | finds responses and reads waiting
//!   followers    respond |     | partitioned from it: elect another leader, and write
//!   clients                                   read at the old leader
//! ```
//! Heartbeat responses confirm only reads that arrived before the heartbeat was sent (thesis §6.4).
//! A leader that lets later reads join that round serves stale data. No random schedule showed
//! this.

use super::{PlanBuilder, Profile};
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::SECOND;
use crate::plan::{Actor, Direction, FaultKind, InFlight, Settings, Target, Trigger};

/// How many of the runs of the profile `Stale` have it, in millionths.
const SHARE_PPM: u32 = 400_000;
/// How long it takes until there is one leader again, in election timeouts.
const ROUND: u64 = 8;

impl PlanBuilder {
    /// Adds as many leader stalls as fit into the run.
    pub(super) fn late_heartbeat_responses(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "late echoes");
        if self.profile != Profile::Stale || !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        let election = self.settings.election_timeout;
        if election >= SECOND {
            return; // A run would take minutes.
        }
        // With this latency, heartbeats are in flight most of the time.
        self.settings.latency = election / 10;
        self.settings.jitter = self.settings.jitter.min(election / 10);
        // Over such links, a follower with a small window could never keep up.
        self.settings.max_inflight_bytes = Settings::DEFAULT.max_inflight_bytes;
        self.settings.max_inflight_appends = Settings::DEFAULT.max_inflight_appends;
        let stall = FaultKind::Stall(Target::Leader, Actor::Consensus);
        let mut at = SECOND / 2;
        while at + ROUND * election < self.settings.duration {
            let lasts = (25 + rng.of(at).below(15)) * election / 10;
            self.add(Trigger::At(at), lasts, stall.clone());
            let partition = FaultKind::Isolate {
                target: Target::Leader,
                with: 0,
                direction: Direction::Both,
                in_flight: InFlight::Lands,
            };
            self.add(Trigger::At(at + election / 2), 4 * election, partition);
            at += ROUND * election;
        }
    }
}
