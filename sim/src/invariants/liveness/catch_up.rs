//! Partitions a follower until it needs a snapshot, and requires it to catch up under load.
//!
//! The leader must keep the entries that are written while the snapshot is transferred. A cluster
//! that fails to do so looks healthy as soon as its clients pause, so here they never do. In half
//! of these runs the leader also appends an entry on every tick.

use quorate_core::api::etcdserverpb::LeaseRevokeRequest;
use quorate_core::router::Request as ApiRequest;
use quorate_timeline::Category;

use super::Liveness;
use super::disturbance::can_spare_a_follower;
use crate::base::counters::Counter;
use crate::base::time::{Micros, SECOND};
use crate::cluster::Cluster;
use crate::faults::partitions::links_around;
use crate::plan::Direction;
use crate::workloads::{Workloads, operator};

/// A follower has caught up if at most this many committed entries are unapplied.
const MAX_LAG: u64 = 32;
/// How long it must stay caught up, because right after a snapshot it always is.
const MIN_STEADY_TIME: Micros = SECOND;
/// The extra time for this phase, because a large snapshot is sent in small chunks.
pub(crate) const CATCH_UP_TIME: Micros = 30 * SECOND;
/// An ID that no lease has.
const NO_LEASE: i64 = i64::MAX;

/// The follower that must catch up, and its progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CatchUp {
    laggard: usize,
    stage: Stage,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    Partitioned,
    /// It is reconnected, but still lagging.
    Lagging,
    /// It has kept up since this time.
    CaughtUp(Micros),
}

impl Liveness {
    /// Partitions a follower while clients write, if the plan enables this check and the other
    /// members form a quorum. Returns whether it did.
    pub(crate) fn begin_catch_up(
        &mut self,
        cluster: &mut Cluster,
        workloads: &mut Workloads,
    ) -> bool {
        let members = cluster.hosts.len();
        let Some(leader) = cluster.leader() else { return false };
        if !cluster.plan.settings.catchup_check || !can_spare_a_follower(cluster) {
            return false;
        }
        let Some(laggard) = cluster.follower_of(leader) else { return false };
        cluster.log(laggard, Category::Faults, format_args!("is cut off"));
        cluster.network.cut(&links_around(members, &[laggard], Direction::Both), true);
        self.catch_up = Some(CatchUp { laggard, stage: Stage::Partitioned });
        cluster.timeline.lagging = Some(laggard);
        workloads.clients.resume_probers(cluster);
        true
    }

    /// Tracks the follower's progress, and reconnects it once it needs a snapshot.
    pub(crate) fn advance_catch_up(&mut self, cluster: &mut Cluster) {
        keep_leader_busy(cluster);
        let Some(CatchUp { laggard, stage }) = self.catch_up else { return };
        let Some(leader) = cluster.leader().and_then(|member| cluster.hosts[member].view()) else {
            return;
        };
        let Some(follower) = cluster.hosts[laggard].view() else { return };
        // A snapshot that waits for the link to return keeps the leader from truncating its log.
        let sender = cluster.leader().and_then(|member| cluster.hosts[member].as_running());
        let is_snapshot = |(work, _)| work == "outgoing snapshots";
        let needs_snapshot = leader.base.index > follower.last.index
            || (cluster.plan.settings.has_peer_streams()
                && sender.is_some_and(|it| it.consensus.in_flight().any(is_snapshot)));
        let stage = match stage {
            Stage::Partitioned if !needs_snapshot => Stage::Partitioned,
            Stage::Partitioned => {
                cluster.log(laggard, Category::Faults, format_args!("is let back in"));
                cluster
                    .network
                    .cut(&links_around(cluster.hosts.len(), &[laggard], Direction::Both), false);
                cluster.out.count(Counter::CatchUpsUnderLoad);
                cluster.timeline.reconnected_at = Some(cluster.now);
                Stage::Lagging
            }
            Stage::Lagging | Stage::CaughtUp(_)
                if follower.applied.0 + MAX_LAG < leader.commit.0 =>
            {
                Stage::Lagging
            }
            Stage::Lagging => Stage::CaughtUp(cluster.now),
            Stage::CaughtUp(since) => Stage::CaughtUp(since),
        };
        self.catch_up = Some(CatchUp { laggard, stage });
    }

    /// Whether the follower has caught up, and has kept up for a while.
    pub(crate) fn has_caught_up(&self, cluster: &Cluster) -> bool {
        let since = self.catch_up.and_then(|catch_up| match catch_up.stage {
            Stage::Partitioned | Stage::Lagging => None,
            Stage::CaughtUp(since) => Some(since),
        });
        since.is_some_and(|since| cluster.now >= since + MIN_STEADY_TIME)
    }
}

/// Makes the leader append an entry without effect, by revoking a nonexistent lease.
fn keep_leader_busy(cluster: &mut Cluster) {
    if cluster.keyed_rng("busy leader").below(2) == 0 {
        return;
    }
    let Some(leader) = cluster.leader() else { return };
    let request = ApiRequest::LeaseRevoke(LeaseRevokeRequest { id: NO_LEASE });
    operator::send(cluster, leader, request);
}
