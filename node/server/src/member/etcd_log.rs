//! Log messages that scripts wait for. Their text and field names are etcd's, and must not change.

use std::time::Instant;

use quorate_core::api::etcdserverpb::Member;
use quorate_core::member::View;
use quorate_core::raft::RoleKind;
use quorate_core::types::{Index, NodeId};
use quorate_core::wal::Identity;
use tracing::info;

/// The part of a member's Raft state whose changes are logged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct RaftState {
    role: RoleKind,
    term: u64,
    leader: Option<NodeId>,
}

impl RaftState {
    /// Logs the state in which a member starts.
    pub(crate) fn start(id: NodeId, view: &View) -> Self {
        let state = Self::of(view);
        state.log_role(id);
        state
    }

    /// Logs the changes since the last call.
    pub(crate) fn update(&mut self, id: NodeId, view: &View) {
        let before = std::mem::replace(self, Self::of(view));
        let term = self.term;
        if (before.role, before.term) != (self.role, term) {
            self.log_role(id);
        }
        match (before.leader, self.leader) {
            (None, Some(new)) => info!("raft.node: {id} elected leader {new} at term {term}"),
            (Some(old), None) => info!("raft.node: {id} lost leader {old} at term {term}"),
            (Some(old), Some(new)) if old != new => {
                info!("raft.node: {id} changed leader from {old} to {new} at term {term}");
            }
            (None, None) | (Some(_), Some(_)) => {}
        }
    }

    fn of(view: &View) -> Self {
        Self { role: view.role, term: view.term.0, leader: view.leader }
    }

    fn log_role(self, id: NodeId) {
        let role = match self.role {
            RoleKind::Follower => "follower",
            RoleKind::PreCandidate => "pre-candidate",
            RoleKind::Candidate => "candidate",
            RoleKind::Leader => "leader",
        };
        info!("{id} became {role} at term {}", self.term);
    }
}

/// Logs the differences between two member lists.
pub(crate) fn members_changed(identity: Identity, before: &[Member], after: &[Member]) {
    let Identity { cluster, member: local } = identity;
    macro_rules! log {
        ($($rest:tt)+) => { info!("cluster-id" = %cluster, "local-member-id" = %local, $($rest)+) };
    }
    for new in after {
        let (id, urls) = (NodeId(new.id), &new.peer_ur_ls);
        let Some(old) = before.iter().find(|old| old.id == new.id) else {
            log!(
                "added-peer-id" = %id,
                "added-peer-peer-urls" = ?urls,
                "added-peer-is-learner" = new.is_learner,
                "added member"
            );
            continue;
        };
        if old.is_learner && !new.is_learner {
            log!("promoted-member-id" = %id, "promote member");
        }
        if old.peer_ur_ls != *urls {
            log!(
                "updated-remote-peer-id" = %id,
                "updated-remote-peer-urls" = ?urls,
                "updated member"
            );
        }
    }
    for old in before.iter().filter(|old| after.iter().all(|new| new.id != old.id)) {
        log!(
            "removed-remote-peer-id" = %NodeId(old.id),
            "removed-remote-peer-urls" = ?old.peer_ur_ls,
            "removed member"
        );
    }
}

/// Logs that no history below `revision` is left. Removal `began` then, unless it was resumed.
pub(crate) fn compaction_finished(revision: i64, began: Option<Instant>) {
    let took = began.map(|began| tracing::field::debug(began.elapsed()));
    info!("compact-revision" = revision, took, "finished scheduled compaction");
}

/// Reports a backend checkpoint as etcd's snapshot, every `--snapshot-count` entries. Like that
/// snapshot, it allows the Raft log to be truncated.
pub(crate) struct Checkpoints {
    /// The value of `--snapshot-count`.
    pub interval: u64,
    /// The applied index of the last reported checkpoint.
    pub reported: Index,
}

impl Checkpoints {
    /// Runs `persist`, which makes the entries up to `applied` durable in the backend.
    pub(crate) fn save<E>(
        &mut self,
        id: NodeId,
        applied: Index,
        persist: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        if applied.0.saturating_sub(self.reported.0) <= self.interval {
            return persist();
        }
        info!(
            "local-member-id" = %id,
            "local-member-applied-index" = applied.0,
            "local-member-snapshot-index" = self.reported.0,
            "local-member-snapshot-count" = self.interval,
            "triggering snapshot"
        );
        persist()?;
        info!("snapshot-index" = applied.0, "saved snapshot to disk");
        self.reported = applied;
        Ok(())
    }
}
