//! Members that come and go, in plans with machines in reserve.
//!
//! ```text
//!   operator --add--> the list of members --applied--> its machine starts, with an empty log
//!   operator --remove--> it counts no longer --> whoever knows that turns it away: it ends for good
//! ```
//! What the lists say is compared with a model of its own, entry by entry.
//!
//! Not here: who counts (core's `member/membership.rs`), and whether quorums overlap (`oracle/`).

use std::collections::BTreeSet;

use quorate_core::api::Failure;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::member_change::Change;
use quorate_core::api::wire::{Command, MemberChange};
use quorate_core::router::{Request, Response};
use quorate_core::startup::Refusal;
use quorate_core::store::{Effects, Store};
use quorate_core::types::NodeId;

use super::calls::CallOrigin;
use super::host::Host;
use super::{Event, Name, World, id};
use crate::clock::{Micros, SECOND};
use crate::counters::Counter;
use crate::data_directory::DataDirectory;
use crate::plan::MemberOp;
use crate::spec;
use crate::verdict::{Invariant, Violation};

/// An added machine is started within this time.
const STARTED: Micros = SECOND;
/// A removed machine runs on for this time at most.
const FAREWELL: Micros = SECOND;

impl World {
    /// An operator asks for a change: the leader, or any member if there is none.
    pub(super) fn change_members(&mut self, number: u32, op: MemberOp, whom: usize) {
        match op {
            MemberOp::Return => return self.start_removed(whom),
            MemberOp::Add | MemberOp::AddLearner => self.empty_removed(whom),
            MemberOp::Remove if self.must_keep(whom) => return,
            MemberOp::Remove | MemberOp::Promote | MemberOp::Readdress => {}
        }
        let who = id(whom).0;
        let member = |is_learner| Member {
            id: who,
            peer_ur_ls: vec![format!("sim://{}", Name(whom))],
            is_learner,
            ..Member::default()
        };
        let change = match op {
            MemberOp::Add => Change::Add(member(false)),
            MemberOp::AddLearner => Change::Add(member(true)),
            MemberOp::Promote => Change::Promote(who),
            MemberOp::Remove => Change::Remove(who),
            MemberOp::Return | MemberOp::Readdress => Change::Update(Member {
                peer_ur_ls: vec![format!("sim://{}/{number}", Name(whom))],
                ..member(false)
            }),
        };
        let strict = self.fate("strict").of(u64::from(number)).below(2) == 0;
        let change = MemberChange {
            change: Some(change),
            strict,
            most_learners: 2,
            ..MemberChange::default()
        };
        let runs = |host: &usize| self.hosts[*host].store().is_some();
        let Some(asked) = self.leader().or_else(|| (0..self.hosts.len()).find(runs)) else {
            return;
        };
        let call = self.call_of_operator(Request::ChangeMembers(change));
        self.put_call(asked, CallOrigin::MemberChange, call);
        if let Some(running) = self.hosts[asked].running() {
            running.member_changes += 1;
        }
    }

    /// A member answers such an operator.
    pub(super) fn change_answered(&mut self, member: usize, told: Result<Response, Failure>) {
        if let Some(running) = self.hosts[member].running() {
            running.member_changes -= 1;
        }
        self.observe(member, told);
    }

    /// Somebody starts a removed member again, with the data that it has.
    fn start_removed(&mut self, member: usize) {
        if std::mem::take(&mut self.hosts[member].removed) {
            self.hosts[member].retired = false;
            self.counters.count(Counter::RemovedStarted);
            self.schedule_at(self.now, Event::Start { host: member });
        }
    }

    /// A removed machine is emptied before it is added again, as one would do it. The cluster knows its
    /// id, and must refuse it.
    fn empty_removed(&mut self, member: usize) {
        let added = member >= self.plan.settings.members as usize;
        if added && std::mem::take(&mut self.hosts[member].removed) {
            self.replace_directory(member, DataDirectory::default());
            (self.hosts[member].founded, self.hosts[member].in_reserve) = (false, true);
        }
    }

    /// A store has applied a change of the members: machines that were added start.
    pub(super) fn members_changed(&mut self, member: usize) {
        let Some(store) = self.hosts[member].store() else { return };
        let listed: Vec<usize> =
            store.members().iter().map(|member| member.id as usize - 1).collect();
        let comparison = listed.iter().map(|member| id(*member)).collect();
        let urls: Vec<Vec<String>> =
            store.members().iter().map(|member| member.peer_ur_ls.clone()).collect();
        for (peer, urls) in listed.iter().zip(urls) {
            self.readdress(member, *peer, &urls);
        }
        for added in listed {
            if std::mem::take(&mut self.hosts[added].in_reserve) {
                self.hosts[added].retired = false;
                self.counters.count(Counter::MembersAdded);
                let after = self.fate("added").of(added as u64).below(STARTED);
                self.schedule_after(after, Event::Start { host: added });
            }
        }
        if let Some(comparison_of) =
            self.hosts[member].running().and_then(|it| it.comparison.as_mut())
        {
            comparison_of.among(comparison);
        }
    }

    /// Whether some member that this one can reach knows that it was removed. Then it is told so, as
    /// soon as it dials.
    pub(super) fn is_turned_away(&self, member: usize) -> bool {
        self.plan.settings.reserve > 0
            && (0..self.hosts.len()).any(|by| {
                self.hosts[by].store().is_some_and(|store| store.has_removed(id(member)))
                    && self.network.is_open(member, by)
            })
    }

    /// Ends a member that was removed, some time after it could learn of that.
    pub(super) fn end_if_removed(&mut self, member: usize) {
        if !self.is_turned_away(member) {
            return;
        }
        let now = self.now;
        let since = *self.hosts[member].turned_away.get_or_insert(now);
        let fate = self.fate("farewell").of(member as u64).of(self.hosts[member].boots);
        if now >= since + fate.below(FAREWELL) {
            self.end_removed(member);
        }
    }

    /// Ends a member that was removed.
    pub(super) fn end_removed(&mut self, member: usize) {
        self.counters.count(Counter::MembersRemoved);
        self.end_refused(member, Refusal::Removed);
        let host = &mut self.hosts[member];
        host.removed = true;
        host.turned_away.get_or_insert(self.now);
    }

    /// Whether every member that should count does, and nobody is about to leave. A change without an answer may still
    /// reach the leader seconds after the faults, and make it hand over.
    pub(super) fn members_are_settled(&self) -> bool {
        if self.hosts.iter().any(Host::changes_members) {
            return false;
        }
        let Some(store) = self.leader().and_then(|leader| self.hosts[leader].store()) else {
            return false;
        };
        let counts = store.configuration();
        let is_settled = |member: &Member| {
            let votes = counts.voters.contains(&NodeId(member.id));
            // One that was refused may never have counted.
            votes != member.is_learner || (!votes && self.hosts[member.id as usize - 1].retired)
        };
        !counts.is_joint() && store.members().iter().all(is_settled)
    }

    /// Whether a member is a learner, as far as it knows.
    pub(super) fn is_learner(&self, member: usize) -> bool {
        self.hosts[member].store().is_some_and(|store| store.is_learner(id(member)))
    }

    /// Whether clients can use a member: it is one, and no learner, as far as the leader knows.
    pub(super) fn serves(&self, member: usize) -> bool {
        let store = self.leader().and_then(|leader| self.hosts[leader].store());
        let votes = |each: &Member| each.id == id(member).0 && !each.is_learner;
        !self.hosts[member].retired && store.is_none_or(|store| store.members().iter().any(votes))
    }
}

/// Who is a learner, according to the log.
#[derive(Debug, Default)]
pub struct Learners(BTreeSet<u64>);

impl Learners {
    /// An entry was applied for the first time. The list must agree.
    pub fn check(
        &mut self,
        command: &[u8],
        effects: &Effects,
        store: &Store,
    ) -> Result<(), Violation> {
        if !effects.members {
            return Ok(());
        }
        let command = <Command as prost::Message>::decode(command).unwrap_or_default();
        if let Some(Action::MemberChange(MemberChange { change: Some(change), .. })) =
            command.action
        {
            match change {
                Change::Add(member) if member.is_learner => drop(self.0.insert(member.id)),
                Change::Promote(id) | Change::Remove(id) => drop(self.0.remove(&id)),
                Change::Add(_) | Change::Update(_) => {}
            }
        }
        let counts = store.configuration();
        if let Some(learner) = self.0.iter().find(|id| spec::is_voter(counts, NodeId(**id))) {
            let what = format!("n{learner} is a learner, and counts: {counts}");
            return Violation::of(Invariant::Membership, what);
        }
        let learners = store.members().iter().filter(|member| member.is_learner);
        let learners: BTreeSet<u64> = learners.map(|member| member.id).collect();
        if learners == self.0 {
            return Ok(());
        }
        let what = format!("learners are {learners:x?}; by the log they are {:x?}", self.0);
        Violation::of(Invariant::Membership, what)
    }
}
