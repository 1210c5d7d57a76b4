//! Keeps the cluster version in line with the releases that the members run (CL-15).
//!
//! Each member reports its release to its peers (`Input::Runs`). Once per second, the leader checks
//! whether the reports change the cluster version. If so, it proposes an entry with what it
//! observed, and the store decides (`version.rs`).
//!
//! Every member must have reported and be responsive, because one that is down may return with an
//! older release. Quorate's first releases do not report, and would exit on such an entry, so none
//! is proposed while one of them is a member.

use alloc::collections::BTreeSet;

use super::Member;
use crate::api::wire::command::Action;
use crate::store::Fact;
use crate::types::{LogId, NodeId, Ticks};
use crate::version::{ClusterVersion, Release, Releases, Running};

const INTERVAL: Ticks = Ticks::from_millis(1000);

/// The cluster version, and the releases that the members reported.
#[derive(Clone, Debug)]
pub struct Versions {
    cluster: ClusterVersion,
    told: Releases,
    /// The last version entry that this member proposed as leader.
    asked: LogId,
    next_look: Ticks,
}

impl Default for Versions {
    fn default() -> Self {
        let (told, cluster) = (Releases::default(), ClusterVersion::FIRST);
        Self { cluster, told, asked: LogId::default(), next_look: INTERVAL }
    }
}

impl Versions {
    /// Records the release that `member` reported.
    pub fn note(&mut self, member: NodeId, release: Option<Release>) {
        self.told.note(member, release);
    }

    /// Mirrors applied changes of the cluster version.
    pub fn learn(&mut self, facts: &[Fact]) {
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
    pub(super) fn look_at_releases(&mut self) {
        if self.now < self.versions.next_look {
            return;
        }
        self.versions.next_look = Ticks(self.now.0 + INTERVAL.0);
        let knows_version = self.has_applied_all_until(self.versions.asked);
        if !knows_version || !self.raft.can_change_membership() {
            return;
        }
        let heard: BTreeSet<NodeId> = self.raft.answering().collect();
        let Versions { cluster, told, .. } = &self.versions;
        let running = told.running(self.membership.listed(), |member| heard.contains(&member));
        let changes = |running: &Running| cluster.among(*running) != *cluster;
        if let Some(running) = running.filter(changes) {
            self.propose_own(Action::Running(running.into()));
            self.versions.asked = self.raft.node().log().last();
        }
    }
}
