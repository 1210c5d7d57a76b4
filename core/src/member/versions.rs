//! Keeps the cluster version in line with the releases that the members run (CL-15).
//!
//! Each member reports its release to its peers (`Input::PeerRelease`). Once per second, the leader checks
//! whether the reports change the cluster version. If so, it proposes an entry with what it
//! observed, and the store decides (`version.rs`).
//!
//! Every member must have reported and be responsive, because one that is down may return with an
//! older release.

use alloc::collections::BTreeSet;

use super::Member;
use super::followers;
use crate::api::wire::command::Action;
use crate::store::Fact;
use crate::types::{LogId, NodeId, Ticks};
use crate::version::{ClusterVersion, Release, Releases, Running};

const CHECK_INTERVAL: Ticks = Ticks::from_millis(1000);

/// The cluster version, and the releases that the members reported.
#[derive(Clone, Debug)]
pub(crate) struct Versions {
    cluster: ClusterVersion,
    reported: Releases,
    /// The last version entry that this member proposed as leader.
    last_proposed: LogId,
    next_check: Ticks,
}

impl Default for Versions {
    fn default() -> Self {
        let (reported, cluster) = (Releases::default(), ClusterVersion::FIRST);
        Self { cluster, reported, last_proposed: LogId::default(), next_check: CHECK_INTERVAL }
    }
}

impl Versions {
    /// Records the release that `member` reported.
    pub(crate) fn note(&mut self, member: NodeId, release: Release) {
        self.reported.note(member, release);
    }

    /// Mirrors applied changes of the cluster version.
    pub(crate) fn on_applied(&mut self, facts: &[Fact]) {
        for fact in facts {
            match fact {
                Fact::Restored => self.cluster = ClusterVersion::FIRST,
                Fact::Version(version) => self.cluster = *version,
                Fact::LeaseGranted(..)
                | Fact::LeaseRevoked(_)
                | Fact::LeaseExpired(_)
                | Fact::LeaseRemaining(..)
                | Fact::MemberListed(..)
                | Fact::MemberRemoved(_) => {}
            }
        }
    }
}

impl Member {
    /// Periodically checks the members' releases, and proposes an update if needed.
    pub(super) fn check_cluster_version(&mut self) {
        if self.now < self.versions.next_check {
            return;
        }
        self.versions.next_check = Ticks(self.now.0 + CHECK_INTERVAL.0);
        let knows_version = self.has_applied_all_until(self.versions.last_proposed);
        if !knows_version || !self.raft.node().can_change_membership() {
            return;
        }
        let active: BTreeSet<NodeId> = followers::responsive(self.raft.node()).collect();
        let Versions { cluster, reported, .. } = &self.versions;
        let running = reported.running(self.membership.listed(), |member| active.contains(&member));
        let changes = |running: &Running| cluster.updated_for(*running) != *cluster;
        if let Some(running) = running.filter(changes) {
            self.propose_internal(Action::Running(running.into()));
            self.versions.last_proposed = self.raft.node().log().last();
        }
    }
}
