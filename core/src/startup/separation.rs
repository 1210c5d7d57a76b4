//! Detects that a single member's `--initial-cluster` lists a member of a separate cluster (BO-12).
//!
//! That flag applies only to an empty directory. So members that first started alone, for example
//! from a package's defaults, stay separate clusters, although clients take them for one.
//!
//! The driver asks the listed peers before the member serves, and again while it is alone. A
//! starting member sends no report, so a member that is already serving outlasts the other. The
//! exit is recorded until the flags list no peer. Otherwise the two would take turns at restarts.

use super::members::unapplied;
use super::{PeerReport, Started};
use crate::request::changes_members;
use crate::store::Store;
use crate::wal::Identity;

/// What follows from the report of a separate cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Separation {
    /// The member has always been alone, so the flag has never described its cluster. It exits.
    Exit,
    /// The flag may be left over from an earlier membership. The member reports the mismatch.
    Mismatch,
}

/// The check of one process.
#[derive(Clone, Copy, Debug)]
pub struct SeparationCheck {
    identity: Identity,
    process: u64,
    has_always_been_alone: bool,
}

impl SeparationCheck {
    /// Returns the check, if the member is the only one of its cluster. `has_inherited_data` is
    /// whether it was restored, migrated or forced.
    #[must_use]
    pub fn new(started: &Started, has_inherited_data: bool) -> Option<Self> {
        let Started { wal, store, roster, .. } = started;
        let has_changes =
            unapplied(store, &wal.entries).iter().any(|it| changes_members(&it.command));
        (started.members.len() == 1).then_some(Self {
            identity: wal.identity,
            process: roster.own.token,
            has_always_been_alone: !has_inherited_data && !has_changes && !roster.has_peers(),
        })
    }

    /// Whether the member, whose store this is, is still alone.
    #[must_use]
    pub fn applies(&self, store: &Store) -> bool {
        store.members().len() <= 1
    }

    /// Whether the member has always been alone, so that a report can make it exit.
    #[must_use]
    pub fn may_exit(&self, store: &Store) -> bool {
        self.has_always_been_alone && !store.has_removed_any()
    }

    /// Evaluates the report from a listed peer URL. Returns `None` if it shows no separate cluster.
    #[must_use]
    pub fn evaluate(&self, report: &PeerReport, store: &Store) -> Option<Separation> {
        // Equal flags give equal IDs, but the URL may also lead back to this process. Another member
        // of a cluster with this ID is left to the handshake, which knows which of the two is stale.
        let is_twin = report.identity == self.identity && report.process != self.process;
        let is_separate = report.identity.cluster != self.identity.cluster || is_twin;
        // Two members that were forced during a partition never dial each other.
        let has_other_leader = report.leader.is_some_and(|it| it != self.identity.member);
        if !self.applies(store) || report.is_being_forced {
            None
        } else if self.may_exit(store) {
            is_separate.then_some(Separation::Exit)
        } else {
            (is_separate || has_other_leader).then_some(Separation::Mismatch)
        }
    }
}
