//! The member list, as of the last applied entry (CL-5 to CL-8).
//!
//! ```text
//!   added ------> replicating --caught up--> voter --removed--> leaving ------> gone
//!                      ^                                      (still a voter)    ^
//!   added as           | promoted                                                |
//!   a learner ----> learner ---------------------- removed ----------------------+
//! ```
//! Clients read and change the list. The leader then updates the Raft voters to match
//! (`member/membership.rs`). A removal gets its response only once the cluster no longer depends on
//! the member, so the client can then shut it down.
//!
//! The list is small and rarely changes, so it is stored as a single row.
//!
//! Invariants:
//! - Members are sorted by ID, without duplicates.
//! - Every voter is a member, and a removed member's ID is never reused.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use prost::Message;

use super::Fact;
use super::rows::{Damage, Row, RowKey};
use crate::api::etcdserverpb::Member;
use crate::api::wire::{self, Publish};
use crate::quorum::Configuration;
use crate::types::{NodeId, RequestId};

/// The replicated membership state.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Cluster {
    members: Vec<Member>,
    voters: Configuration,
    /// Voters that are being removed, each with the request that awaits the removal.
    leaving: Vec<(NodeId, RequestId)>,
    removed: BTreeSet<NodeId>,
}

/// A member's role in the member list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberRole {
    /// A non-voting member.
    Learner,
    /// A voter, or a member that becomes one once it has caught up.
    Voter {
        /// Whether it has ever been ready, and so has published a name.
        started: bool,
    },
    /// A member that is being removed, and remains a voter until then.
    Leaving,
}

impl Cluster {
    /// Returns the members, sorted by ID.
    pub(crate) fn members(&self) -> &[Member] {
        &self.members
    }

    /// Returns the member with this ID, if any.
    pub(crate) fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id.0)
    }

    /// Returns the applied Raft configuration.
    pub(crate) fn voters(&self) -> &Configuration {
        &self.voters
    }

    /// Whether a member was removed.
    pub(crate) fn has_removed(&self, id: NodeId) -> bool {
        self.removed.contains(&id)
    }

    pub(crate) fn has_removed_any(&self) -> bool {
        !self.removed.is_empty()
    }

    /// Whether a member is being removed.
    pub(crate) fn is_leaving(&self, id: NodeId) -> bool {
        self.leaving.iter().any(|(leaving, _)| *leaving == id)
    }

    /// Whether `request` waits for its member to stop being a voter.
    pub(crate) fn awaits_removal(&self, request: RequestId) -> bool {
        self.leaving.iter().any(|(_, waiting)| *waiting == request)
    }

    /// Replaces all members, at bootstrap or for `--force-new-cluster`.
    pub(crate) fn configure(&mut self, mut members: Vec<Member>) {
        assert!(!members.is_empty(), "a configuration without members");
        members.sort_by_key(|member| member.id);
        assert!(is_sorted(&members), "a configuration names a member twice");
        let mut removed = core::mem::take(&mut self.removed);
        removed.extend(self.members.iter().map(|member| NodeId(member.id)));
        removed.retain(|gone| members.iter().all(|member| member.id != gone.0));
        *self = Self { voters: default_voters(&members), members, leaving: Vec::new(), removed };
    }

    /// Adds a member, which is not a voter yet.
    pub(crate) fn add(&mut self, member: Member) {
        let index = self.members.partition_point(|each| each.id < member.id);
        self.members.insert(index, member);
        assert!(is_sorted(&self.members), "a member is added twice");
    }

    /// Updates a member, and returns it if it exists.
    pub(crate) fn change(
        &mut self,
        id: NodeId,
        change: impl FnOnce(&mut Member),
    ) -> Option<Member> {
        let member = self.members.iter_mut().find(|member| member.id == id.0)?;
        change(member);
        Some(member.clone())
    }

    /// Removes a member. A voter is only marked as leaving until the configuration drops it.
    pub(crate) fn remove(&mut self, id: NodeId, request: RequestId) {
        if self.voters.counts(id) {
            self.leaving.push((id, request));
        } else {
            self.drop_member(id);
        }
    }

    /// Applies a new Raft configuration. Returns the removals that it completes, with their
    /// requests.
    pub(crate) fn set_voters(&mut self, voters: Configuration) -> Vec<(NodeId, RequestId)> {
        self.voters = voters;
        let voters = &self.voters;
        let gone: Vec<(NodeId, RequestId)> =
            self.leaving.extract_if(.., |(id, _)| !voters.counts(*id)).collect();
        gone.iter().for_each(|(id, _)| self.drop_member(*id));
        let is_member = |id: NodeId| self.member(id).is_some();
        assert!(
            self.voters.all().all(is_member),
            "{} are not all in {:?}",
            self.voters,
            self.members
        );
        gone
    }

    fn drop_member(&mut self, id: NodeId) {
        self.members.retain(|member| member.id != id.0);
        self.removed.insert(id);
    }

    /// Records the name and client URLs that a member published (CL-7). Returns whether it is a
    /// member.
    pub(crate) fn publish(&mut self, publish: Publish) -> bool {
        let update = |member: &mut Member| {
            member.name = publish.name;
            member.client_ur_ls = publish.client_urls;
        };
        self.change(NodeId(publish.id), update).is_some()
    }

    /// Returns the facts for consensus about all current and removed members.
    pub(crate) fn facts(&self) -> impl Iterator<Item = Fact> + '_ {
        let listed = self.members.iter().map(|member| {
            let id = NodeId(member.id);
            Fact::MemberListed(id, self.role_of(id, member))
        });
        listed.chain(self.removed.iter().copied().map(Fact::MemberRemoved))
    }

    fn role_of(&self, id: NodeId, member: &Member) -> MemberRole {
        if self.is_leaving(id) {
            MemberRole::Leaving
        } else if member.is_learner {
            MemberRole::Learner
        } else {
            MemberRole::Voter { started: !member.name.is_empty() }
        }
    }

    /// Returns the backend row, or `None` before the first entry.
    pub(crate) fn row(&self) -> Option<Row> {
        let Self { members, voters, leaving, removed } = self;
        let leaving = leaving.iter().map(|(id, request)| wire::Leaving {
            id: id.0,
            member: request.member.0,
            boot: request.boot,
            n: request.n,
        });
        let table = wire::Configuration {
            members: members.clone(),
            // Omitting this keeps the row of an unchanged cluster readable by release 0.1.0.
            voters: (*voters != default_voters(members)).then(|| voters.into()),
            leaving: leaving.collect(),
            removed: removed.iter().map(|id| id.0).collect(),
        };
        let row =
            || Row { key: RowKey::Members.encode(), value: Some(table.encode_to_vec().into()) };
        (!members.is_empty()).then(row)
    }

    /// Decodes the backend row.
    pub(crate) fn parse(key: &[u8], value: &[u8]) -> Result<Self, Damage> {
        let table = wire::Configuration::decode(value)
            .map_err(|_| Damage::row(key, "is not an encoded list of members"))?;
        let wire::Configuration { members, voters, leaving, removed } = table;
        let leaving = leaving.into_iter().map(|wire::Leaving { id, member, boot, n }| {
            (NodeId(id), RequestId { member: NodeId(member), boot, n })
        });
        let cluster = Self {
            voters: voters.as_ref().map_or_else(|| default_voters(&members), Configuration::from),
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

    pub(super) fn audit(&self) {
        assert!(is_sorted(&self.members), "the members are not sorted by ID");
        for id in self.voters.all().chain(self.leaving.iter().map(|(id, _)| *id)) {
            assert!(self.member(id).is_some(), "voter {id} is not a member");
        }
        for id in &self.removed {
            assert!(self.member(*id).is_none(), "the ID of removed member {id} is reused");
        }
    }
}

fn default_voters(members: &[Member]) -> Configuration {
    let voters = members.iter().filter(|member| !member.is_learner);
    Configuration::of(voters.map(|member| NodeId(member.id)))
}

fn is_sorted(members: &[Member]) -> bool {
    members.windows(2).all(|pair| pair[0].id < pair[1].id)
}
