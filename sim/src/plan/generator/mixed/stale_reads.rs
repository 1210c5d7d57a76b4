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

use crate::base::time::SECOND;
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::profile::Profile;
use crate::plan::{Actor, Direction, FaultKind, InFlight, Target};

/// How long it takes until there is one leader again, in election timeouts.
const ROUND: u64 = 8;

/// With the server's election timeout, a run would take minutes.
pub(crate) fn is_suitable(draft: &Draft) -> bool {
    draft.profile == Profile::Stale && draft.plan.settings.election_timeout < SECOND
}

/// Adds as many leader stalls as fit into the run.
pub(crate) fn stall_leaders(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    let election = plan.settings.election_timeout;
    // With this latency, heartbeats are in flight most of the time.
    plan.settings.latency = election / 10;
    let mut at = SECOND / 2;
    while at + ROUND * election < plan.settings.duration {
        let lasts = draws.between(25, 39) * election / 10;
        plan.add_fault_at(at, lasts, FaultKind::Stall(Target::Leader, Actor::Consensus));
        let isolate = FaultKind::Isolate {
            target: Target::Leader,
            with: 0,
            direction: Direction::Both,
            in_flight: InFlight::Lands,
        };
        plan.add_fault_at(at + election / 2, 4 * election, isolate);
        at += ROUND * election;
    }
}
