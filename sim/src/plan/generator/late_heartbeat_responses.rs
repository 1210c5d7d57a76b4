//! A deposed leader resumes with old heartbeat responses and new reads.
//!
//! ```text
//!   leader     asks a quorum | stalled ....................... | echoes and reads are waiting: may it answer?
//!   followers           echo |        | cut off from it: elect another leader, and write
//!   clients                                            read here
//! ```
//! Echoes confirm only reads that came before the question (Raft thesis §6.4). Whoever lets later reads
//! join that round answers with what was true before that. No random schedule showed it.
//!
//! All of it is drawn as fates of its own (`base/fate.rs`), so that it does not change what else a seed draws.

use super::{Draw, Profile};
use crate::base::fate::Fate;
use crate::base::time::SECOND;
use crate::plan::types::{Actor, Direction, FaultKind, InFlight, Settings, Target, Trigger};

/// How many of the runs of the profile `Stale` have it, in millionths.
const SHARE: u32 = 400_000;
/// How long it takes until there is one leader again, in election timeouts.
const ROUND: u64 = 8;

impl Draw {
    /// Adds as many such stalls as there is time for.
    pub(super) fn late_heartbeat_responses(&mut self) {
        let fate = Fate::new(self.settings.seed, "late echoes");
        if self.profile != Profile::Stale || !fate.happens(self.density.of(SHARE)) {
            return;
        }
        let election = self.settings.election_timeout;
        if election >= SECOND {
            return; // A run would take minutes.
        }
        // Questions are under way most of the time.
        self.settings.latency = election / 10;
        self.settings.jitter = self.settings.jitter.min(election / 10);
        // Over such links, a follower that gets little at a time could never keep up with the clients.
        self.settings.max_inflight_bytes = Settings::DEFAULT.max_inflight_bytes;
        self.settings.max_inflight_appends = Settings::DEFAULT.max_inflight_appends;
        let stall = FaultKind::Stall(Target::Leader, Actor::Consensus);
        let mut at = SECOND / 2;
        while at + ROUND * election < self.settings.duration {
            let lasts = (25 + fate.of(at).below(15)) * election / 10;
            self.add(Trigger::At(at), lasts, stall.clone());
            let cut = FaultKind::Isolate {
                target: Target::Leader,
                with: 0,
                direction: Direction::Both,
                in_flight: InFlight::Lands,
            };
            self.add(Trigger::At(at + election / 2), 4 * election, cut);
            at += ROUND * election;
        }
    }
}
