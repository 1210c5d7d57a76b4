//! The members of the cluster, as of the last applied entry (CL-5 to CL-8).
//!
//! ```text
//!   added ----> listed, gets the log ----caught up----> counts ----removed----> leaving ----> gone
//!                   |        ^                                                 (still counts)   ^
//!   added as        |        | promoted                                                         |
//!   a learner ----> learner -+---------------------------- removed --------------------------- +
//! ```
//! The list is what clients see and change. Who counts in quorums follows it, step by step, by entries
//! of the leader (`member/membership.rs`). So a removal is answered when the cluster can do without
//! that member, and its client may then switch it off.
//!
//! The table is small and changes rarely, so it is one row, which a change replaces as a whole.
//!
//! Invariants:
//! - B1. Members are sorted by id, each id once.
//! - B2. Whoever counts is a member, and the id of a removed member never comes back.
//!
//! Not here: which changes are refused (`members.rs`).

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use prost::Message;

use super::Fact;
use super::rows::{Damage, Row, RowKey};
use crate::api::etcdserverpb::Member;
use crate::api::wire::{self, Publish};
use crate::quorum::Configuration;
use crate::types::{NodeId, RequestId};

/// The members, sorted by id.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Cluster {
    members: Vec<Member>,
    /// Who counts in quorums.
    voters: Configuration,
    /// Voters that are to go, each with the request that is answered then.
    leaving: Vec<(NodeId, RequestId)>,
    removed: BTreeSet<NodeId>,
}

/// How a member stands in the list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// It does not count, and is not to.
    Learner,
    /// It counts, or is to as soon as it has caught up.
    Voter {
        /// Whether it has ever been ready: then it has a name.
        started: bool,
    },
    /// It is to be removed, and counts until then.
    Leaving,
}

impl Cluster {
    /// The members, sorted by id.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// A member; none if there is no such one.
    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id.0)
    }

    /// Who counts in quorums.
    pub fn voters(&self) -> &Configuration {
        &self.voters
    }

    /// Whether a member was removed.
    pub fn has_removed(&self, id: NodeId) -> bool {
        self.removed.contains(&id)
    }

    /// Whether a member is to be removed.
    pub fn is_leaving(&self, id: NodeId) -> bool {
        self.leaving.iter().any(|(leaving, _)| *leaving == id)
    }

    /// Whether a request waits until its member counts no longer.
    pub fn awaits_removal(&self, request: RequestId) -> bool {
        self.leaving.iter().any(|(_, waiting)| *waiting == request)
    }

    /// Replaces all of them: the cluster is founded, or one member goes on alone.
    pub fn configure(&mut self, mut members: Vec<Member>) {
        assert!(!members.is_empty(), "a configuration without members");
        members.sort_by_key(|member| member.id);
        assert!(is_sorted(&members), "B1: a configuration names a member twice");
        let mut removed = core::mem::take(&mut self.removed);
        removed.extend(self.members.iter().map(|member| NodeId(member.id)));
        removed.retain(|gone| members.iter().all(|member| member.id != gone.0));
        *self = Self { voters: all_vote(&members), members, leaving: Vec::new(), removed };
    }

    /// Adds a member, which does not count yet.
    pub fn add(&mut self, member: Member) {
        let at = self.members.partition_point(|each| each.id < member.id);
        self.members.insert(at, member);
        assert!(is_sorted(&self.members), "B1: a member is added twice");
    }

    /// Changes a member, if there is such a one.
    pub fn change(&mut self, id: NodeId, change: impl FnOnce(&mut Member)) -> Option<Member> {
        let member = self.members.iter_mut().find(|member| member.id == id.0)?;
        change(member);
        Some(member.clone())
    }

    /// Removes a member. If it counts, that waits until it does not.
    pub fn remove(&mut self, id: NodeId, request: RequestId) {
        if self.voters.counts(id) {
            self.leaving.push((id, request));
        } else {
            self.drop_member(id);
        }
    }

    /// The leader has changed who counts. Returns the removals that are completed with that: the
    /// requests that have waited, and the members.
    pub fn settle(&mut self, voters: Configuration) -> Vec<(NodeId, RequestId)> {
        self.voters = voters;
        let voters = &self.voters;
        let gone: Vec<(NodeId, RequestId)> =
            self.leaving.extract_if(.., |(id, _)| !voters.counts(*id)).collect();
        gone.iter().for_each(|(id, _)| self.drop_member(*id));
        let is_member = |id: NodeId| self.member(id).is_some();
        assert!(self.voters.all().all(is_member), "B2: {} in {:?}", self.voters, self.members);
        gone
    }

    fn drop_member(&mut self, id: NodeId) {
        self.members.retain(|member| member.id != id.0);
        self.removed.insert(id);
    }

    /// Notes the name and client URLs that a member announced (CL-7). Returns whether it is a
    /// member.
    pub fn publish(&mut self, publish: Publish) -> bool {
        let note = |member: &mut Member| {
            member.name = publish.name;
            member.client_ur_ls = publish.client_urls;
        };
        self.change(NodeId(publish.id), note).is_some()
    }

    /// What consensus must know of all members, and of those that were removed.
    pub fn facts(&self) -> impl Iterator<Item = Fact> + '_ {
        let listed = self.members.iter().map(|member| {
            let id = NodeId(member.id);
            Fact::MemberListed(id, self.standing(id, member))
        });
        listed.chain(self.removed.iter().copied().map(Fact::MemberRemoved))
    }

    fn standing(&self, id: NodeId, member: &Member) -> Standing {
        if self.is_leaving(id) {
            Standing::Leaving
        } else if member.is_learner {
            Standing::Learner
        } else {
            Standing::Voter { started: !member.name.is_empty() }
        }
    }

    /// The row of the table; none while it is empty, as before the first entry.
    pub fn row(&self) -> Option<Row> {
        let Self { members, voters, leaving, removed } = self;
        let leaving = leaving.iter().map(|(id, request)| wire::Leaving {
            id: id.0,
            member: request.member.0,
            boot: request.boot,
            n: request.n,
        });
        let table = wire::Configuration {
            members: members.clone(),
            // Clusters that were never changed have the row that the first release knows.
            voters: (*voters != all_vote(members)).then(|| voters.into()),
            leaving: leaving.collect(),
            removed: removed.iter().map(|id| id.0).collect(),
        };
        let row =
            || Row { key: RowKey::Members.encode(), value: Some(table.encode_to_vec().into()) };
        (!members.is_empty()).then(row)
    }

    /// Reads the row of the table.
    pub fn parse(key: &[u8], value: &[u8]) -> Result<Self, Damage> {
        let table = wire::Configuration::decode(value)
            .map_err(|_| Damage::row(key, "is not an encoded list of members"))?;
        let wire::Configuration { members, voters, leaving, removed } = table;
        let leaving = leaving.into_iter().map(|wire::Leaving { id, member, boot, n }| {
            (NodeId(id), RequestId { member: NodeId(member), boot, n })
        });
        let cluster = Self {
            voters: voters.as_ref().map_or_else(|| all_vote(&members), Configuration::from),
            members,
            leaving: leaving.collect(),
            removed: removed.into_iter().map(NodeId).collect(),
        };
        let same = cluster.row().is_some_and(|row| row.value.as_deref() == Some(value));
        if !same || !is_sorted(&cluster.members) {
            return Err(Damage::row(key, "is not a canonically encoded member list"));
        }
        Ok(cluster)
    }
}

fn all_vote(members: &[Member]) -> Configuration {
    let voters = members.iter().filter(|member| !member.is_learner);
    Configuration::of(voters.map(|member| NodeId(member.id)))
}

fn is_sorted(members: &[Member]) -> bool {
    members.windows(2).all(|pair| pair[0].id < pair[1].id)
}
