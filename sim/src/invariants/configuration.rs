//! A member uses the newest configuration in its log, and the learners are those that the log
//! names.

use std::collections::BTreeSet;

use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::member_change::Change;
use quorate_core::api::wire::{Command, MemberChange};
use quorate_core::member::Round;
use quorate_core::quorum::Configuration;
use quorate_core::store::{Effects, Store};
use quorate_core::types::NodeId;

use crate::base::spec;
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::checker::{AppliedEntry, Check, Checker};
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name};

/// The IDs of the learners, according to the Raft log.
#[derive(Debug, Default)]
pub(crate) struct Learners(BTreeSet<u64>);

impl Learners {
    /// Updates the model with a newly applied entry, and compares it with the store's member list.
    pub(crate) fn check(&mut self, command: &Command, effects: &Effects, store: &Store) -> Check {
        if !effects.members {
            return Ok(());
        }
        if let Some(Action::MemberChange(MemberChange { change: Some(change), .. })) =
            &command.action
        {
            match change {
                Change::Add(member) if member.is_learner => drop(self.0.insert(member.id)),
                Change::Promote(id) | Change::Remove(id) => drop(self.0.remove(id)),
                Change::Add(_) | Change::Update(_) => {}
            }
        }
        let configuration = store.configuration();
        if let Some(learner) = self.0.iter().find(|id| spec::is_voter(configuration, NodeId(**id)))
        {
            let what = format!(
                "learner n{learner} is among the {}; expected a promotion first",
                wording::voters(configuration)
            );
            return Violation::of(Invariant::Membership, what);
        }
        let learners = store.members().iter().filter(|member| member.is_learner);
        let learners: BTreeSet<u64> = learners.map(|member| member.id).collect();
        if learners == self.0 {
            return Ok(());
        }
        let what = format!(
            "the learners are {}; expected {}, according to the Raft log",
            wording::members(learners.into_iter().map(NodeId)),
            wording::members(self.0.iter().copied().map(NodeId))
        );
        Violation::of(Invariant::Membership, what)
    }
}

impl Checker for Learners {
    /// Checks that a member uses the latest configuration in its log.
    fn on_outputs(&mut self, cluster: &Cluster, member: usize, _: &Turn, round: &Round) -> Check {
        if round.writes.is_empty() {
            return Ok(());
        }
        let Some(running) = cluster.hosts[member].as_running() else { return Ok(()) };
        let (configuration, expected) =
            (running.consensus.configuration(), cluster.raft_model.configuration_of(member));
        // A joining member has no configuration until it has a log.
        if configuration == expected || *configuration == Configuration::default() {
            return Ok(());
        }
        let what = format!(
            "{} uses {}; expected {}, the latest configuration in its Raft log",
            Name(member),
            wording::voters(configuration),
            wording::voters(expected)
        );
        Violation::of(Invariant::Membership, what)
    }

    fn on_first_apply(
        &mut self,
        cluster: &Cluster,
        member: usize,
        applied: &AppliedEntry,
    ) -> Check {
        let store = cluster.hosts[member].store();
        store.map_or(Ok(()), |store| self.check(applied.command, applied.effects, store))
    }
}
