//! The identity check of the peer handshake.
//!
//! Each side sends a [`Hello`]: which data directory it has, and what it has recorded about the
//! other side. Both then evaluate the same two messages, so both learn the outcome, whichever one
//! dialed. That matters because a stale sole voter has no peers to dial.
//!
//! ```text
//!   the peer has recorded                                     the member is
//!   its removal, or cut it off with --force-new-cluster       removed
//!   another incarnation of it                                 replaced
//!   a later start of its incarnation                          an old copy
//!   being a voter, of which the sole voter knows nothing      an old copy
//! ```
//! `admission.rs` decides what follows when a member is stale, or both appear to be.

use alloc::collections::BTreeSet;

use super::{Introduction, Known, RejectReason, Standing, Status};
use crate::types::NodeId;
use crate::wal::Identity;

/// What a member sends in a handshake, as the request or as the response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hello {
    /// The sender's cluster, and the member that it expects at this address.
    pub to: Identity,
    /// The sender and its data directory.
    pub from: Introduction,
    /// What the sender has recorded.
    pub evidence: Evidence,
}

/// What the sender of a [`Hello`] has recorded about its cluster and the recipient.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Evidence {
    /// The recipient's latest known start.
    pub known: Option<Known>,
    /// The sender is still connected to the process of that start.
    pub connected: bool,
    /// The recipient has published its client URLs, so it once took part.
    pub published: bool,
    /// The recipient was removed.
    pub removed: bool,
    /// The sender is the sole voter, and the recipient has never been a voter.
    pub sole_voter: bool,
    /// The sender is a sole voter that another peer may yet reject, so its start is not recorded.
    pub listening: bool,
    /// The voters of the configuration that the sender has applied.
    pub voters: BTreeSet<NodeId>,
    /// The members that the sender removed with `--force-new-cluster`.
    pub cut_off: BTreeSet<NodeId>,
    /// Whether the sender serves or leads.
    pub standing: Standing,
}

/// Evidence that a member must not take part.
#[derive(Clone, Copy, Debug)]
pub(super) struct Objection {
    pub reason: RejectReason,
    pub weight: Weight,
}

/// When two members object to each other, the heavier objection prevails.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Weight {
    /// A stale member could raise it too.
    Ordinary,
    /// The objector has seen a later state of the same directory.
    LaterState,
    /// An operator chose the objector with `--force-new-cluster`.
    Forced,
}

impl Hello {
    /// Creates a handshake message.
    #[must_use]
    pub fn new(to: Identity, from: Introduction, evidence: Evidence) -> Self {
        Self { to, from, evidence }
    }

    /// Returns the sender's objection, if any, to the sender of `other`, its intended recipient.
    pub(super) fn objection_to(&self, other: &Self) -> Option<Objection> {
        // A directory that has not joined has recorded nothing that a quorum relies on.
        if !self.from.joined {
            return None;
        }
        let Evidence { known, published, removed, .. } = self.evidence;
        let is_cut_off = self.has_cut_off(other);
        let removed = removed || is_cut_off;
        let status = Status { promised: true, published, removed };
        let reason = match other.from.check(known, status) {
            Err(RejectReason::Copy) if self.serves_with(other) => return None,
            Err(reason) => reason,
            Ok(()) if self.has_outgrown(other) => RejectReason::Copy,
            Ok(()) => return None,
        };
        // A member that was forced in an earlier cluster with the same IDs has no authority here.
        let is_same_cluster = (known.is_none() || self.knows_directory_of(other))
            && (other.evidence.known.is_none() || other.knows_directory_of(self));
        let weight = if is_cut_off && is_same_cluster {
            Weight::Forced
        } else if reason == RejectReason::Copy {
            Weight::LaterState
        } else {
            Weight::Ordinary
        };
        Some(Objection { reason, weight })
    }

    /// Whether the sender is a voter of which `other`, a sole voter, knows nothing. Only a sole
    /// voter itself can commit the entry that adds a second one, so `other` has lost that entry.
    /// This also detects a copy that was taken while the member ran.
    pub(super) fn has_outgrown(&self, other: &Self) -> bool {
        other.evidence.sole_voter && self.is_voter() && !other.has_cut_off(self)
    }

    pub(super) fn serves_with(&self, other: &Self) -> bool {
        self.evidence.standing.serves_with(other.evidence.standing)
    }

    pub(super) fn takes_part(&self) -> bool {
        self.from.joined && !self.evidence.listening
    }

    pub(super) fn knows_directory_of(&self, other: &Self) -> bool {
        self.evidence.known.is_some_and(|known| known.start.directory == other.from.start.directory)
    }

    /// A lagging member that was forced did not know all voters. One that shares a configuration
    /// with a member that was cut off belongs to the old cluster as well.
    pub(super) fn has_cut_off(&self, other: &Self) -> bool {
        let cut_off = &self.evidence.cut_off;
        cut_off.contains(&other.from.member)
            || (other.is_voter() && !cut_off.is_disjoint(&other.evidence.voters))
    }

    fn is_voter(&self) -> bool {
        self.evidence.voters.contains(&self.from.member)
    }
}
