//! The model's membership (CL-5 to CL-11). It trusts the leader's report of which peers are active.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::api::Refusal;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::wire::member_change::Change;
use quorate_core::api::wire::{MemberChange, Publish, Voters};

use crate::invariants::wording;

/// All members, and those that were.
#[derive(Debug, Default)]
pub struct Members {
    listed: BTreeMap<u64, Member>,
    /// Who counts in quorums.
    counts: BTreeSet<u64>,
    /// They go as soon as they do not count any more.
    leaving: BTreeSet<u64>,
    removed: BTreeSet<u64>,
}

impl Members {
    /// The cluster is founded.
    pub fn found(&mut self, members: &[Member]) {
        self.listed = members.iter().map(|member| (member.id, member.clone())).collect();
        self.counts = self.listed.keys().copied().collect();
    }

    /// A member makes itself known.
    pub fn publish(&mut self, publish: &Publish) {
        if let Some(member) = self.listed.get_mut(&publish.id) {
            member.name.clone_from(&publish.name);
            member.client_ur_ls.clone_from(&publish.client_urls);
        }
    }

    /// The leader changes who counts.
    pub fn settle(&mut self, voters: &Voters) {
        self.counts = voters.voters.iter().chain(&voters.outgoing).copied().collect();
        let counts = &self.counts;
        for gone in self.leaving.extract_if(.., |id| !counts.contains(id)) {
            self.listed.remove(&gone);
            self.removed.insert(gone);
        }
    }

    /// What speaks against a change.
    pub fn reasons(&self, asked: &MemberChange, add: &mut impl FnMut(Refusal, bool)) {
        let Some(change) = &asked.change else { return };
        let stays = |member: &&Member| !member.is_learner && !self.leaving.contains(&member.id);
        let stay: Vec<&Member> = self.listed.values().filter(stays).collect();
        let started = |members: &[&Member]| members.iter().filter(|it| !it.name.is_empty()).count();
        let heard = |members: &[&Member]| {
            members.iter().filter(|member| asked.heard.contains(&member.id)).count()
        };
        let taken = |urls: &[String], id: u64| {
            let others = self.listed.values().filter(|other| other.id != id);
            others.into_iter().any(|other| other.peer_ur_ls.iter().any(|url| urls.contains(url)))
        };
        // Of the members that would then count, the new one has not started.
        let quorum_of = |members: usize| members / 2 + 1;
        let larger = quorum_of(stay.len() + 1);
        match change {
            Change::Add(member) => {
                let is_first = stay.len() == 1 && started(&stay) == 1;
                let strict = asked.strict && !is_first;
                let learners = self.listed.values().filter(|it| it.is_learner).count();
                let is_full = learners as u64 >= u64::from(asked.most_learners);
                add(
                    Refusal::NotEnoughStarted,
                    strict && !member.is_learner && started(&stay) < larger,
                );
                add(Refusal::Unhealthy, strict && heard(&stay) < larger);
                add(Refusal::MemberNotFound, self.removed.contains(&member.id));
                add(Refusal::MemberExists, self.listed.contains_key(&member.id));
                add(Refusal::PeerUrlsExist, taken(&member.peer_ur_ls, member.id));
                add(Refusal::TooManyLearners, member.is_learner && is_full);
            }
            Change::Remove(id) => {
                let member = self.listed.get(id);
                add(Refusal::MemberNotFound, member.is_none());
                if member.is_none_or(|member| member.is_learner) {
                    return;
                }
                let rest: Vec<&Member> = stay.iter().copied().filter(|it| it.id != *id).collect();
                let (quorum, is_missed) = (quorum_of(rest.len()), rest.len() < stay.len());
                let few = rest.is_empty() || (asked.strict && started(&rest) < quorum);
                let is_up = is_missed && asked.heard.contains(id);
                add(Refusal::NotEnoughStarted, few);
                add(Refusal::Unhealthy, asked.strict && is_up && heard(&rest) < quorum);
            }
            Change::Promote(id) => {
                let member = self.listed.get(id);
                add(Refusal::MemberNotFound, member.is_none());
                add(Refusal::NotLearner, member.is_some_and(|member| !member.is_learner));
                add(Refusal::LearnerNotReady, !asked.in_step.contains(id));
                let few = asked.strict && started(&stay) + 1 < larger;
                add(Refusal::NotEnoughStarted, few);
            }
            Change::Update(member) => {
                add(Refusal::MemberNotFound, !self.listed.contains_key(&member.id));
                add(Refusal::PeerUrlsExist, taken(&member.peer_ur_ls, member.id));
            }
        }
    }

    /// A change that nothing speaks against.
    pub fn change(&mut self, asked: &MemberChange) {
        match &asked.change {
            Some(Change::Add(member)) => drop(self.listed.insert(member.id, member.clone())),
            Some(Change::Remove(id)) if self.counts.contains(id) => drop(self.leaving.insert(*id)),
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

    /// Whether a change is the removal of a member that has not gone yet.
    pub fn is_unfinished(&self, asked: &MemberChange) -> bool {
        matches!(asked.change, Some(Change::Remove(id)) if self.leaving.contains(&id))
    }

    /// What a store shows that is not so.
    pub fn difference(&self, shown: &[Member]) -> Option<String> {
        let same = self.listed.values().eq(shown);
        (!same).then(|| {
            format!("the members are {}", wording::contrast(&shown, &self.listed.values()))
        })
    }
}
