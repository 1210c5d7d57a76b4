//! Model of the peer handshake that detects replaced or copied data directories.
//!
//! - A *lineage* is the true history of a directory: its ID and all of its starts.
//! - *Evidence* is what one side knows about the other, and sends in its `Hello`.
//! - A *refusal* is a reason to consider the other side's directory stale.
//! - An *objection* is a refusal by a member that has joined, with a priority in case both object.

use std::collections::BTreeSet;

use quorate_core::startup::{Evidence, Hello, Introduction, Known, RejectReason};
use quorate_core::types::NodeId;
use quorate_core::wal::Identity;

use super::lineage::Lineage;

/// What one member has recorded about another.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    pub lineage: Lineage,
    /// Whether it was recorded before the first election.
    pub is_initial: bool,
    pub has_joined: bool,
}

#[derive(Debug)]
pub(crate) struct Side {
    pub id: NodeId,
    pub lineage: Lineage,
    pub has_joined: bool,
    pub is_listening: bool,
    pub is_sole_voter: bool,
    pub voters: BTreeSet<NodeId>,
    /// The members that `--force-new-cluster` removed.
    pub cut_off: BTreeSet<NodeId>,
    /// This and the remaining fields describe the other side.
    pub record: Option<Record>,
    pub is_connected: bool,
    pub saw_publish: bool,
    pub saw_removal: bool,
}

/// The priority of an objection, in ascending order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// The other side was removed, or its directory was replaced.
    Ordinary,
    /// The other side runs on an outdated copy of its directory.
    LaterStart,
    /// `--force-new-cluster` removed the other side.
    Forced,
}

impl Side {
    pub(crate) fn introduce(&self) -> Introduction {
        self.lineage.introduce(self.id, self.has_joined)
    }

    pub(crate) fn hello(&self, to: Identity) -> Hello {
        let evidence = Evidence {
            known: self.record.as_ref().map(|it| Known {
                start: it.lineage.start(),
                founder: it.is_initial,
                joined: it.has_joined,
            }),
            connected: self.is_connected,
            published: self.saw_publish,
            removed: self.saw_removal,
            sole_voter: self.is_sole_voter,
            listening: self.is_listening,
            voters: self.voters.clone(),
            cut_off: self.cut_off.clone(),
            ..Evidence::default()
        };
        Hello::new(to, self.introduce(), evidence)
    }

    /// Why the identity file and the keyspace of this side show that `other` is stale.
    pub(crate) fn refusal(&self, other: &Self) -> Option<RejectReason> {
        if self.saw_removal {
            return Some(RejectReason::Removed);
        }
        match &self.record {
            None => (self.saw_publish && !other.has_joined).then_some(RejectReason::Replaced),
            Some(record) if self.knows_directory(other) == Some(true) => {
                other.lineage.has_forked_from(&record.lineage).then_some(RejectReason::Copy)
            }
            Some(record) if record.has_joined => Some(RejectReason::Replaced),
            // Another directory's join is pending (`Seen`). One that has joined supersedes it.
            Some(_) => (!other.has_joined).then_some(RejectReason::Seen),
        }
    }

    pub(crate) fn objection(&self, other: &Self) -> Option<(Priority, RejectReason)> {
        if !self.has_joined {
            return None;
        }
        if self.has_forced_out(other) {
            let records = [self.knows_directory(other), other.knows_directory(self)];
            let is_earlier_cluster = records.contains(&Some(false));
            let priority = if is_earlier_cluster { Priority::Ordinary } else { Priority::Forced };
            return Some((priority, RejectReason::Removed));
        }
        match self
            .refusal(other)
            .or(self.is_forgotten_voter(other).then_some(RejectReason::Copy))?
        {
            RejectReason::Copy => Some((Priority::LaterStart, RejectReason::Copy)),
            reason => Some((Priority::Ordinary, reason)),
        }
    }

    /// Whether it is a voter, although `other` believes itself the only one.
    pub(crate) fn is_forgotten_voter(&self, other: &Self) -> bool {
        other.is_sole_voter && self.voters.contains(&self.id) && !other.has_forced_out(self)
    }

    /// Whether its record, if any, names the directory that `other` has.
    pub(crate) fn knows_directory(&self, other: &Self) -> Option<bool> {
        self.record.as_ref().map(|it| it.lineage.directory == other.lineage.directory)
    }

    /// Its record after it has accepted `other`. `has_promised` is whether this side has ever voted
    /// or followed a leader; a peer first seen after that is not recorded as an initial member.
    pub(crate) fn updated_record(&self, other: &Self, has_promised: bool) -> Record {
        let (is_initial, had_joined) = match &self.record {
            None => (!has_promised, false),
            Some(it) if self.knows_directory(other) == Some(true) => (it.is_initial, it.has_joined),
            Some(_) => (false, false),
        };
        let has_joined = had_joined || other.has_joined;
        Record { lineage: other.lineage.clone(), is_initial, has_joined }
    }

    /// Forcing a new cluster also removes the voters that the forced member had not heard of.
    fn has_forced_out(&self, other: &Self) -> bool {
        let votes_with = |id| other.voters.contains(&other.id) && other.voters.contains(id);
        self.cut_off.iter().any(|id| *id == other.id || votes_with(id))
    }
}
