//! The invariants that are checked while a run is in progress.
//!
//! An invariant is a type that implements [`Checker`]. It owns its state and receives only a shared
//! reference to the cluster, so it cannot influence the run. No other code can read its state.
//!
//! # Adding an invariant
//!
//! 1. Add a module to this directory, with a type that implements the [`Checker`] methods it needs.
//!    `monotonic_revision.rs` is a short example.
//! 2. Register it in [`all`] with one line: `.and(my_module::MyInvariant::default())`.
//!
//! Raft's safety properties are checked by [`crate::invariants::raft`], client histories by [`crate::invariants::history`],
//! and progress by [`crate::invariants::liveness`].
//!
//! # Exemptions
//!
//! Timing invariants count only the time that a member could use (`cluster/member_time.rs`).
//! Availability checks excuse a member that is installing a snapshot, and a transfer target with an
//! undetected dead connection or a disk slower than the election timeout. Latency checks exclude
//! the first election, deliberate disturbances of the leader, and the time to create a WAL segment.
//! With an election timeout below 1 s, a slow leader's transfer can come after the isolation
//! check's ten timeouts, and fail a read.

mod archive_alerts;
mod archive_gaps;
mod archive_restarts;
mod archiving;
mod availability;
mod bounded_queues;
mod cluster_version;
mod configuration;
mod corrupt_reads;
mod diagnosis;
mod efficiency;
mod election_timeout;
mod failover;
mod feature_levels;
mod follower_commit;
pub(crate) mod history;
mod hung_disks;
mod isolation;
mod join_quorum;
mod latency;
mod lease_grace;
mod lease_requests;
pub(crate) mod liveness;
mod loads;
mod maintenance;
mod monotonic_revision;
mod pauses;
mod permissions;
mod pinned_history;
mod power_loss;
mod problem_causes;
mod proposals;
mod quota;
pub(crate) mod raft;
mod range_options;
mod read_index;
mod read_quorum;
mod reference;
mod rejections;
mod replies;
mod require_leader;
mod response_memory;
mod restart;
mod restore;
mod results;
mod retention;
mod slow_links;
mod snapshot_transfer;
mod stepped_apply;
mod transfers;
mod v2_keys;
mod value_cache;
mod wakeups;
mod watch_progress;

use crate::cluster::checker::Checker;

/// All invariants. If one observation violates several, the first in this list is reported.
pub(crate) fn all(machines: usize) -> impl Checker + Send {
    follower_commit::FollowerCommit::default()
        .and(wakeups::Wakeups::default())
        .and(lease_requests::LeaseRequests::default())
        .and(cluster_version::VersionRules::default())
        .and(proposals::Proposals::default())
        .and(maintenance::Maintenance::default())
        .and(lease_grace::LeaseGrace::default())
        .and(snapshot_transfer::SnapshotTransfer::new(machines))
        .and(configuration::Learners::default())
        .and(v2_keys::V2Keys::default())
        .and(reference::Reference::default())
        .and(read_index::ReadIndexes::default())
        .and(retention::HistoryRetention::default())
        .and(restart::Restart)
        .and(efficiency::Efficiency::default())
        .and(availability::Availability::default())
        .and(slow_links::SlowLinks::default())
        .and(isolation::Isolation::default())
        .and(diagnosis::Diagnoses::default())
        .and(problem_causes::ProblemCauses::default())
        .and(hung_disks::HungDisks::default())
        .and(election_timeout::ElectionTimeout::new(machines))
        .and(failover::Failover::new(machines))
        .and(feature_levels::FeatureLevels::default())
        .and(permissions::Permissions::default())
        .and(monotonic_revision::MonotonicRevision::default())
        .and(replies::Replies::default())
        .and(range_options::RangeOptions::default())
        .and(rejections::Rejections)
        .and(corrupt_reads::CorruptReads)
        .and(quota::Quota)
        .and(pauses::Pauses::new(machines))
        .and(transfers::Transfers::new(machines))
        .and(response_memory::ResponseMemory)
        .and(pinned_history::PinnedHistory)
        .and(power_loss::PowerLoss::default())
        .and(restore::Restore)
        .and(archiving::Archiving::default())
        .and(archive_alerts::ArchiveAlerts::default())
        .and(archive_gaps::ArchiveGaps::default())
        .and(archive_restarts::ArchiveRestarts::default())
        .and(join_quorum::JoinQuorum::default())
        .and(bounded_queues::BoundedQueues)
        .and(require_leader::RequireLeader::default())
        .and(watch_progress::WatchProgress::default())
        .and(value_cache::ValueCache)
        .and(loads::Loads::default())
        .and(stepped_apply::SteppedApply::default())
}

#[cfg(test)]
mod tests {
    use quorate_core::api::etcdserverpb::{RangeResponse, ResponseHeader};

    use super::*;
    use crate::base::violation::{Invariant, Violation};
    use crate::cluster::Cluster;
    use crate::cluster::checker::{Check, ClientCall};
    use crate::cluster::reply::Reply;
    use crate::plan::Plan;

    /// No two replies leave at the same time.
    #[derive(Default)]
    struct OneReplyAtATime {
        last: Option<u64>,
    }

    impl Checker for OneReplyAtATime {
        fn on_client_reply(
            &mut self,
            cluster: &Cluster,
            _: usize,
            _: ClientCall,
            _: &Reply,
        ) -> Check {
            if self.last.replace(cluster.now) == Some(cluster.now) {
                return Violation::of(Invariant::Assertion, "two replies at once".to_owned());
            }
            Ok(())
        }
    }

    #[test]
    fn an_added_invariant_keeps_its_state_and_runs_after_the_others() {
        let mut cluster = Cluster::new(Plan::draw(1), raft::RaftChecker::new, None);
        let mut checker = all(cluster.hosts.len()).and(OneReplyAtATime::default());
        for (now, boot, revision, violated) in [
            (1, 1, 7, None),
            (2, 2, 7, None),
            (2, 2, 7, Some(Invariant::Assertion)),
            (2, 2, 6, Some(Invariant::RevisionMonotonicity)),
        ] {
            (cluster.now, cluster.hosts[0].boots) = (now, boot);
            let header = Some(ResponseHeader { revision, ..Default::default() });
            let reply = Reply::Range(RangeResponse { header, ..Default::default() });
            let call = ClientCall { number: 1, pending: None };
            let check = checker.on_client_reply(&cluster, 0, call, &reply);
            assert_eq!(check.err().map(|violation| violation.invariant), violated);
        }
    }
}
