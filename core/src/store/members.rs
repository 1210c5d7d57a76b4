//! Validates and applies membership changes, with etcd's rules and errors (CL-5 to CL-11).
//!
//! The leader adds to the command what a store cannot know: which members are active, and which
//! learners have caught up. All members therefore reach the same result.
//!
//! Difference from etcd: there, an added member is a voter immediately, even if it never starts.
//! Here it becomes one once it has caught up. The `strict` checks still apply, because scripts rely
//! on them.

use alloc::vec::Vec;

use super::cluster::Cluster;
use super::effects::{Outcome, Recorder};
use crate::api::etcdserverpb::{Member, ResponseHeader};
use crate::api::wire::member_change::Change;
use crate::api::wire::{self, MemberChange, Publish, Voters};
use crate::api::{RequestError, Response};
use crate::quorum::{Configuration, majority};
use crate::request::RequestOutcome;
use crate::types::{NodeId, RequestId};

impl Cluster {
    pub(super) fn apply_configuration(
        &mut self,
        configuration: wire::Configuration,
        out: &mut Recorder<'_>,
    ) -> Response {
        let before = self.row();
        self.configure(configuration.members);
        out.replace(before, self.row());
        self.report_members(out);
        Response::Done
    }

    /// Ignored if it comes from a member that was removed.
    pub(super) fn apply_publish(&mut self, publish: Publish, out: &mut Recorder<'_>) -> Response {
        let before = self.row();
        if self.publish(publish) {
            out.replace(before, self.row());
            self.report_members(out);
        }
        Response::Done
    }

    /// Applies a client's membership change. The response to a voter's removal is deferred until it
    /// leaves the configuration.
    pub(super) fn change_members(
        &mut self,
        change: &MemberChange,
        request: Option<RequestId>,
        out: &mut Recorder<'_>,
    ) -> Outcome {
        let (Some(kind), Some(request)) = (&change.change, request) else {
            panic!("a change of members without a change or a client is not proposed")
        };
        let checked = self.check_members(change, kind);
        if let Change::Promote(_) = kind {
            out.effects.promotions.push(checked);
        }
        checked?;
        let before = self.row();
        let member = match kind {
            Change::Add(member) => {
                self.add(member.clone());
                Some(member.clone())
            }
            Change::Remove(id) => {
                self.remove(NodeId(*id), request);
                None
            }
            Change::Promote(id) => self.change(NodeId(*id), |member| member.is_learner = false),
            Change::Update(update) => self.change(NodeId(update.id), |member| {
                member.peer_ur_ls.clone_from(&update.peer_ur_ls);
            }),
        };
        out.replace(before, self.row());
        self.report_members(out);
        Ok(self.members_response(member))
    }

    /// Applies a new Raft configuration, and responds to the removals that it completes.
    pub(super) fn apply_voters(&mut self, voters: &Voters, out: &mut Recorder<'_>) -> Response {
        let before = self.row();
        let gone = self.set_voters(Configuration::from(voters));
        out.replace(before, self.row());
        self.report_members(out);
        for (_, request) in gone {
            out.effects
                .answers
                .push((request, RequestOutcome::Applied(Ok(self.members_response(None)))));
        }
        Response::Done
    }

    /// Reports the member list to consensus, and the change to the driver.
    fn report_members(&self, out: &mut Recorder<'_>) {
        out.effects.facts.extend(self.facts());
        out.effects.members = true;
    }

    /// Responses of the cluster service carry no revision (CL-4).
    fn members_response(&self, member: Option<Member>) -> Response {
        let header = Some(ResponseHeader::default());
        Response::Members { header, member, members: self.members().to_vec() }
    }

    fn check_members(&self, change: &MemberChange, kind: &Change) -> Result<(), RequestError> {
        match kind {
            Change::Add(member) => self.check_added(change, member),
            Change::Remove(id) => self.check_removed(change, NodeId(*id)),
            Change::Promote(id) => self.check_promoted(change, NodeId(*id)),
            Change::Update(update) => {
                self.existing_member(NodeId(update.id))?;
                self.check_urls(update)
            }
        }
    }

    fn existing_member(&self, id: NodeId) -> Result<&Member, RequestError> {
        self.member(id).ok_or(RequestError::MemberNotFound)
    }

    /// Rejects peer URLs that another member uses.
    fn check_urls(&self, member: &Member) -> Result<(), RequestError> {
        let others = self.members().iter().filter(|other| other.id != member.id);
        let taken = others.flat_map(|other| &other.peer_ur_ls);
        let is_taken = taken.into_iter().any(|url| member.peer_ur_ls.contains(url));
        if is_taken { Err(RequestError::PeerUrlsExist) } else { Ok(()) }
    }

    fn check_added(&self, change: &MemberChange, member: &Member) -> Result<(), RequestError> {
        let voters = self.listed_voters();
        // The quorum includes the new member, which has not started.
        let quorum = majority(voters.len() + 1);
        let started = voters.iter().filter(|member| is_started(member)).count();
        // A cluster of one may grow.
        let grows = started == 1 && voters.len() == 1;
        if change.strict && !member.is_learner && started < quorum && !grows {
            return Err(RequestError::NotEnoughStarted);
        }
        if change.strict && !grows && active_count(change, &voters) < quorum {
            return Err(RequestError::Unhealthy);
        }
        let id = NodeId(member.id);
        if self.has_removed(id) {
            return Err(RequestError::MemberNotFound);
        }
        if self.member(id).is_some() {
            return Err(RequestError::MemberExists);
        }
        self.check_urls(member)?;
        let learners = self.members().iter().filter(|member| member.is_learner).count();
        if member.is_learner && learners as u64 >= u64::from(change.most_learners) {
            return Err(RequestError::TooManyLearners);
        }
        Ok(())
    }

    fn check_removed(&self, change: &MemberChange, id: NodeId) -> Result<(), RequestError> {
        if self.existing_member(id)?.is_learner {
            return Ok(());
        }
        let mut rest = self.listed_voters();
        let before = rest.len();
        rest.retain(|member| member.id != id.0);
        let started = rest.iter().filter(|member| is_started(member)).count();
        if rest.is_empty() || (change.strict && started < majority(rest.len())) {
            return Err(RequestError::NotEnoughStarted);
        }
        // Removing a member that is down cannot cost the quorum.
        let is_up = change.active.contains(&id.0) && rest.len() < before;
        if change.strict && is_up && active_count(change, &rest) < majority(rest.len()) {
            return Err(RequestError::Unhealthy);
        }
        Ok(())
    }

    fn check_promoted(&self, change: &MemberChange, id: NodeId) -> Result<(), RequestError> {
        if !self.existing_member(id)?.is_learner {
            return Err(RequestError::NotLearner);
        }
        if !change.promotable.contains(&id.0) {
            return Err(RequestError::LearnerNotReady);
        }
        let voters = self.listed_voters();
        let started = voters.iter().filter(|member| is_started(member)).count();
        if change.strict && started + 1 < majority(voters.len() + 1) {
            return Err(RequestError::NotEnoughStarted);
        }
        Ok(())
    }

    /// Returns the current and prospective voters, excluding those being removed.
    fn listed_voters(&self) -> Vec<&Member> {
        let stays = |member: &&Member| !self.is_leaving(NodeId(member.id));
        self.members().iter().filter(|member| !member.is_learner).filter(stays).collect()
    }
}

fn is_started(member: &Member) -> bool {
    !member.name.is_empty()
}

/// Returns how many of `members` were active according to the leader.
fn active_count(change: &MemberChange, members: &[&Member]) -> usize {
    members.iter().filter(|member| change.active.contains(&member.id)).count()
}
