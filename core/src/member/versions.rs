//! How the leader has the version of the cluster follow the releases that its members run (CL-15).
//!
//! ```text
//!   each member, to all others: "I run 3.6"          drivers hand it in: Input::Runs
//!                      |
//!   the leader, once a second: does that change the version? --yes--> an entry that tells it
//! ```
//! The entry holds what the leader has seen, and the store decides (`version.rs`). There is one only if
//! every member has told its release, and is heard: a member that is down may come back with an earlier
//! one. The first releases of Quorate do not tell it, and end at such an entry: so there is none while
//! one of them takes part.
//!
//! Not here: how members tell each other (`node/server/src/peer/`), downgrades that clients ask for
//! (`router/reading.rs`).

use alloc::collections::BTreeSet;

use super::Member;
use crate::api::wire::command::Action;
use crate::store::Fact;
use crate::types::{LogId, NodeId, Ticks};
use crate::version::{ClusterVersion, Release, Releases, Running};

/// Between two looks.
const INTERVAL: Ticks = Ticks::from_millis(1000);

/// What a member knows of versions.
#[derive(Clone, Debug)]
pub struct Versions {
    cluster: ClusterVersion,
    told: Releases,
    /// The last entry about releases that this member has written as the leader.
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
    /// A member has told which release it runs.
    pub fn note(&mut self, member: NodeId, release: Option<Release>) {
        self.told.note(member, release);
    }

    /// The store has applied something.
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
    /// Looks at the releases of all members, if it is time for that.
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
