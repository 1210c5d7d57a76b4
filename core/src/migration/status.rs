//! The status that a migrating member persists and reports to its peers. The field tags are a
//! stored format.

use alloc::vec::Vec;

use prost::{Enumeration, Message};

use crate::api::etcdserverpb::Member;
use crate::quorum::majority;
use crate::store::Store;
use crate::types::{ClusterId, Index, LogId, NodeId, Term};
use crate::wal::Identity;

/// How far a member has come. It only advances, except that the operator can lift a fence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Enumeration)]
#[repr(i32)]
pub enum Stage {
    /// Its log is converted, and etcd cannot start on its directory. The fence can still be lifted.
    Fenced = 0,
    /// It has offered its log to the agreement, and must never run etcd on it again.
    Offered = 1,
    /// It knows the chosen log.
    Decided = 2,
    /// Its directory is a Quorate member's.
    Complete = 3,
}

/// A Paxos ballot. Round 0 precedes all ballots.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Ballot {
    /// One more than the highest round that the proposer knew.
    #[prost(uint64, tag = "1")]
    pub round: u64,
    /// The member that started the ballot.
    #[prost(uint64, tag = "2")]
    pub proposer: u64,
}

/// The voters of one configuration.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Voters {
    /// Their IDs.
    #[prost(uint64, repeated, tag = "1")]
    pub ids: Vec<u64>,
}

/// Describes one member's etcd log, and the data that it was converted to.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Log {
    /// The member whose log it is.
    #[prost(uint64, tag = "1")]
    pub owner: u64,
    /// The term of the last entry.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The index of the last entry.
    #[prost(uint64, tag = "3")]
    pub index: u64,
    /// The configuration at the commit index, and each later one. Any of them may be in effect.
    #[prost(message, repeated, tag = "4")]
    pub configurations: Vec<Voters>,
    /// The voters and learners of all those configurations.
    #[prost(message, repeated, tag = "5")]
    pub members: Vec<Member>,
    /// The length of the converted data in bytes.
    #[prost(uint64, tag = "6")]
    pub size: u64,
    /// The CRC-32C of the converted data.
    #[prost(uint32, tag = "7")]
    pub checksum: u32,
}

/// One member's part in a migration.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Status {
    /// etcd's cluster ID.
    #[prost(uint64, tag = "1")]
    pub cluster: u64,
    /// The member's own log.
    #[prost(message, required, tag = "2")]
    pub log: Log,
    /// How far it has come.
    #[prost(enumeration = "Stage", tag = "3")]
    pub stage: i32,
    /// It accepts nothing in a lower ballot.
    #[prost(message, required, tag = "4")]
    pub promised: Ballot,
    /// The last ballot in which it accepted a log.
    #[prost(message, required, tag = "5")]
    pub accepted: Ballot,
    /// The log that it accepted then or, from [`Stage::Decided`] on, the chosen one.
    #[prost(message, optional, tag = "6")]
    pub choice: Option<Log>,
}

impl Log {
    /// Returns the position of the converted data: one entry after the log, which sets the
    /// membership.
    #[must_use]
    pub fn base(&self) -> LogId {
        LogId { index: Index(self.index.saturating_add(1)), term: Term(self.term) }
    }

    /// Whether neither the index nor the term of `entry` exceeds that of the last entry.
    #[must_use]
    pub fn reaches(&self, entry: LogId) -> bool {
        entry.index.0 <= self.index && entry.term.0 <= self.term
    }

    /// Whether member `own`, which runs on `store`, can tell that no member of this log still runs
    /// etcd. Converted data has no client URLs, so a member that has published any runs Quorate.
    #[must_use]
    pub fn has_migrated(&self, own: NodeId, store: &Store) -> bool {
        let ids = || store.members().iter().map(|member| NodeId(member.id));
        let ran_etcd = |id: &NodeId| self.member(id.0).is_some();
        ids().any(|id| id == own)
            && ids().filter(ran_etcd).all(|id| id == own || store.has_published(id))
    }

    /// Whether no leader has appended to it, as after a restore.
    #[must_use]
    pub fn is_restored(&self) -> bool {
        self.term <= 1
    }

    /// The member with this ID, if the log lists it.
    #[must_use]
    pub fn member(&self, id: u64) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Orders logs by how up-to-date they are (§5.4.1).
    pub(super) fn rank(&self) -> (u64, u64, u64) {
        (self.term, self.index, self.owner)
    }

    /// Whether `group` has a majority of each configuration.
    pub(super) fn is_quorum(&self, group: &[&Status]) -> bool {
        let has_majority = |voters: &Voters| {
            let present = group.iter().filter(|status| voters.ids.contains(&status.log.owner));
            present.count() >= majority(voters.ids.len())
        };
        !self.configurations.is_empty() && self.configurations.iter().all(has_majority)
    }
}

impl Status {
    /// The status of a member that has just converted `log` and fenced its directory.
    #[must_use]
    pub fn fenced(cluster: ClusterId, log: Log) -> Self {
        Self { cluster: cluster.0, log, ..Self::default() }
    }

    /// The member's IDs, which are the same in etcd and in Quorate.
    #[must_use]
    pub fn identity(&self) -> Identity {
        Identity { cluster: ClusterId(self.cluster), member: NodeId(self.log.owner) }
    }

    /// The chosen log, if this member knows it.
    #[must_use]
    pub fn decision(&self) -> Option<&Log> {
        self.choice.as_ref().filter(|_| self.stage() >= Stage::Decided)
    }

    pub(super) fn has_offered(&self) -> bool {
        self.stage() >= Stage::Offered
    }
}
