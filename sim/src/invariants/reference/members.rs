//! The model's membership (CL-5 to CL-11). It trusts the leader's report of which peers are active.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::api::RequestError;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::wire::member_change::Change;
use quorate_core::api::wire::{MemberChange, Publish, Voters};

use crate::base::wording;

/// The current and the removed members.
#[derive(Debug, Default)]
pub(crate) struct Members {
    listed: BTreeMap<u64, Member>,
    /// The voters, including the outgoing ones of a joint configuration.
    voters: BTreeSet<u64>,
    /// Members that are removed as soon as they are no longer voters.
    leaving: BTreeSet<u64>,
    removed: BTreeSet<u64>,
}

impl Members {
    /// Sets the initial members.
    pub(crate) fn bootstrap(&mut self, members: &[Member]) {
        self.listed = members.iter().map(|member| (member.id, member.clone())).collect();
        self.voters = self.listed.keys().copied().collect();
    }

    /// Records a member's name and client URLs.
    pub(crate) fn publish(&mut self, publish: &Publish) {
        if let Some(member) = self.listed.get_mut(&publish.id) {
            member.name.clone_from(&publish.name);
            member.client_ur_ls.clone_from(&publish.client_urls);
        }
    }

    /// Applies a new voter configuration, and completes the removals that waited for it.
    pub(crate) fn set_voters(&mut self, voters: &Voters) {
        self.voters = voters.voters.iter().chain(&voters.outgoing).copied().collect();
        let current = &self.voters;
        for gone in self.leaving.extract_if(.., |id| !current.contains(id)) {
            self.listed.remove(&gone);
            self.removed.insert(gone);
        }
    }

    /// Reports each error with which a change may be rejected.
    pub(crate) fn possible_errors(
        &self,
        request: &MemberChange,
        add: &mut impl FnMut(RequestError, bool),
    ) {
        let Some(change) = &request.change else { return };
        let stays = |member: &&Member| !member.is_learner && !self.leaving.contains(&member.id);
        let staying: Vec<&Member> = self.listed.values().filter(stays).collect();
        let started = |members: &[&Member]| members.iter().filter(|it| !it.name.is_empty()).count();
        let active = |members: &[&Member]| {
            members.iter().filter(|member| request.active.contains(&member.id)).count()
        };
        let taken = |urls: &[String], id: u64| {
            let others = self.listed.values().filter(|other| other.id != id);
            others.into_iter().any(|other| other.peer_ur_ls.iter().any(|url| urls.contains(url)))
        };
        // A new voter raises the quorum, but has not started yet.
        let quorum_of = |members: usize| members / 2 + 1;
        let larger = quorum_of(staying.len() + 1);
        match change {
            Change::Add(member) => {
                let is_first = staying.len() == 1 && started(&staying) == 1;
                let strict = request.strict && !is_first;
                let learners = self.listed.values().filter(|it| it.is_learner).count();
                let is_full = learners as u64 >= u64::from(request.most_learners);
                add(
                    RequestError::NotEnoughStarted,
                    strict && !member.is_learner && started(&staying) < larger,
                );
                add(RequestError::Unhealthy, strict && active(&staying) < larger);
                add(RequestError::MemberNotFound, self.removed.contains(&member.id));
                add(RequestError::MemberExists, self.listed.contains_key(&member.id));
                add(RequestError::PeerUrlsExist, taken(&member.peer_ur_ls, member.id));
                add(RequestError::TooManyLearners, member.is_learner && is_full);
            }
            Change::Remove(id) => {
                let member = self.listed.get(id);
                add(RequestError::MemberNotFound, member.is_none());
                if member.is_none_or(|member| member.is_learner) {
                    return;
                }
                let rest: Vec<&Member> =
                    staying.iter().copied().filter(|it| it.id != *id).collect();
                let (quorum, is_missed) = (quorum_of(rest.len()), rest.len() < staying.len());
                let few = rest.is_empty() || (request.strict && started(&rest) < quorum);
                let is_up = is_missed && request.active.contains(id);
                add(RequestError::NotEnoughStarted, few);
                add(RequestError::Unhealthy, request.strict && is_up && active(&rest) < quorum);
            }
            Change::Promote(id) => {
                let member = self.listed.get(id);
                add(RequestError::MemberNotFound, member.is_none());
                add(RequestError::NotLearner, member.is_some_and(|member| !member.is_learner));
                add(RequestError::LearnerNotReady, !request.promotable.contains(id));
                let few = request.strict && started(&staying) + 1 < larger;
                add(RequestError::NotEnoughStarted, few);
            }
            Change::Update(member) => {
                add(RequestError::MemberNotFound, !self.listed.contains_key(&member.id));
                add(RequestError::PeerUrlsExist, taken(&member.peer_ur_ls, member.id));
            }
        }
    }

    /// Applies a valid change.
    pub(crate) fn change(&mut self, request: &MemberChange) {
        match &request.change {
            Some(Change::Add(member)) => drop(self.listed.insert(member.id, member.clone())),
            Some(Change::Remove(id)) if self.voters.contains(id) => drop(self.leaving.insert(*id)),
            Some(Change::Remove(id)) => {
                self.listed.remove(id);
                self.removed.insert(*id);
            }
            Some(Change::Promote(id)) => {
                self.listed.entry(*id).and_modify(|member| member.is_learner = false);
            }
            Some(Change::Update(update)) => {
                if let Some(member) = self.listed.get_mut(&update.id) {
                    member.peer_ur_ls.clone_from(&update.peer_ur_ls);
                }
            }
            None => {}
        }
    }

    /// Whether a change removes a member that is still a voter.
    pub(crate) fn is_unfinished(&self, request: &MemberChange) -> bool {
        matches!(request.change, Some(Change::Remove(id)) if self.leaving.contains(&id))
    }

    /// Describes how a store's member list differs from the model's, if it does.
    pub(crate) fn difference(&self, actual: &[Member]) -> Option<String> {
        let same = self.listed.values().eq(actual);
        (!same).then(|| {
            format!("the members are {}", wording::contrast(&actual, &self.listed.values()))
        })
    }
}
