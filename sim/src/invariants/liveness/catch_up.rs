//! Partitions a follower until it needs a snapshot, and requires it to catch up under load.
//!
//! The leader must keep the entries that are written while the snapshot is transferred. A cluster
//! that fails to do so looks healthy as soon as its clients pause, so here they never do. In half
//! of these runs the leader also appends an entry on every tick.

use quorate_core::api::etcdserverpb::LeaseRevokeRequest;
use quorate_core::router::Request as ApiRequest;

use super::Liveness;
use crate::base::counters::Counter;
use crate::base::time::{Micros, SECOND};
use crate::cluster::{Cluster, Name};
use crate::faults::partitions::links_around;
use crate::plan::types::Direction;
use crate::workloads::{Workloads, operator};

/// A follower keeps up if it has applied all but so many of the committed entries,
const NEAR: u64 = 32;
/// and must do so for this long, because right after a snapshot it always does.
const STEADY: Micros = SECOND;
/// How much longer this phase may take than others: a large snapshot is sent in small parts.
pub const CATCH_UP: Micros = 30 * SECOND;
/// Nobody has a lease with this id.
const NO_LEASE: i64 = i64::MAX;

/// The follower that must catch up, and how far it is.
#[derive(Clone, Copy, Debug)]
pub struct CatchUp {
    laggard: usize,
    stage: Stage,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// It is cut off.
    Away,
    /// It is reconnected, and behind.
    Behind,
    /// It has kept up since then.
    InStep(Micros),
}

impl Liveness {
    /// Cuts a follower off and lets the others write, if the plan says so and they are a quorum
    /// without it. Returns whether it did.
    pub fn begin_catch_up(&mut self, cluster: &mut Cluster, workloads: &mut Workloads) -> bool {
        let members = cluster.hosts.len();
        let in_service = cluster.hosts.iter().filter(|host| !host.retired).count();
        let Some(leader) = cluster.leader() else { return false };
        if !cluster.plan.settings.catchup_check || in_service <= members / 2 + 1 {
            return false;
        }
        let Some(laggard) = cluster.follower_of(leader) else { return false };
        cluster.log(format_args!("{} is cut off", Name(laggard)));
        cluster.network.cut(&links_around(members, &[laggard], Direction::Both), true);
        self.catch_up = Some(CatchUp { laggard, stage: Stage::Away });
        cluster.timeline.lagging = Some(laggard);
        workloads.clients.resume_probers(cluster);
        true
    }

    /// Checks how far the follower is.
    pub fn follow_catch_up(&mut self, cluster: &mut Cluster) {
        keep_leader_busy(cluster);
        let Some(CatchUp { laggard, stage }) = self.catch_up else { return };
        let Some(leader) = cluster.leader().and_then(|member| cluster.hosts[member].view()) else {
            return;
        };
        let Some(follower) = cluster.hosts[laggard].view() else { return };
        let stage = match stage {
            Stage::Away if leader.base.index <= follower.last.index => Stage::Away,
            Stage::Away => {
                cluster.log(format_args!("{} is let back in", Name(laggard)));
                cluster
                    .network
                    .cut(&links_around(cluster.hosts.len(), &[laggard], Direction::Both), false);
                cluster.out.count(Counter::Races);
                cluster.timeline.reconnected_at = Some(cluster.now);
                Stage::Behind
            }
            Stage::Behind | Stage::InStep(_) if follower.applied.0 + NEAR < leader.commit.0 => {
                Stage::Behind
            }
            Stage::Behind => Stage::InStep(cluster.now),
            Stage::InStep(since) => Stage::InStep(since),
        };
        self.catch_up = Some(CatchUp { laggard, stage });
    }

    /// Whether the follower has caught up, and has kept up for a while.
    pub fn has_caught_up(&self, cluster: &Cluster) -> bool {
        let since = self.catch_up.and_then(|catch_up| match catch_up.stage {
            Stage::Away | Stage::Behind => None,
            Stage::InStep(since) => Some(since),
        });
        since.is_some_and(|since| cluster.now >= since + STEADY)
    }
}

/// Has the leader append an entry that changes nothing: there is no such lease.
fn keep_leader_busy(cluster: &mut Cluster) {
    if cluster.fate("busy leader").below(2) == 0 {
        return;
    }
    let Some(leader) = cluster.leader() else { return };
    let request = ApiRequest::LeaseRevoke(LeaseRevokeRequest { id: NO_LEASE });
    operator::send(cluster, leader, request);
}
