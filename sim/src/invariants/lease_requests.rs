//! A leader answers lease requests promptly, after applying all that was committed when they
//! arrived.

use std::collections::BTreeMap;

use quorate_core::actors::Round;
use quorate_core::request::Answer;
use quorate_core::types::RequestId;

use crate::clock::{Micros, SECOND};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::{Cluster, Name};
use crate::ids::id;
use crate::oracle::Turn;
use crate::verdict::{Invariant, Violation};

/// Whoever has led for so long must have answered what is as old.
const LONG: Micros = 2 * SECOND;

/// What is known of such questions.
#[derive(Debug, Default)]
pub struct LeaseRequests {
    /// Since when each member leads.
    leads: BTreeMap<usize, Micros>,
}

impl Checker for LeaseRequests {
    /// Consensus has given these answers.
    fn on_answers(
        &mut self,
        cluster: &Cluster,
        member: usize,
        answers: &[(RequestId, Answer)],
    ) -> Check {
        let (open, leads) = (&cluster.ledger.lease_requests, &self.leads);
        if open.is_empty() {
            return Ok(());
        }
        let applied = cluster.hosts[member].view().map_or(0, |view| view.applied.0);
        let mut wrong = None;
        for (id, answer) in answers {
            let Some((asked, committed)) = open.get(id).copied() else { continue };
            let led = leads.get(&member).is_some_and(|since| *since < asked);
            if led && applied < committed && matches!(answer, Answer::Lease(_)) {
                wrong.get_or_insert((*id, committed));
            }
        }
        if let Some((id, committed)) = wrong {
            let what = format!(
                "{} answers {id} at entry {applied}, although {committed} was already committed",
                Name(member)
            );
            return Violation::of(Invariant::AnswersHold, what);
        }
        Ok(())
    }

    fn on_outputs(&mut self, cluster: &Cluster, member: usize, turn: &Turn, _: &Round) -> Check {
        if turn.changed_role() || turn.was_elected() {
            self.note_leading(cluster, member, turn.was_elected());
        }
        Ok(())
    }

    /// Time has passed for a member. If it leads, no question may be as old as that.
    fn on_round(
        &mut self,
        cluster: &Cluster,
        member: usize,
        _: &Turn,
        _: &Round,
        ticked: bool,
    ) -> Check {
        if !ticked {
            return Ok(());
        }
        let is_long = |since: &Micros| cluster.now - since > LONG;
        let host = &cluster.hosts[member];
        if cluster.ledger.lease_requests.is_empty() || !self.leads.get(&member).is_some_and(is_long)
        {
            return Ok(());
        }
        // What is asked may still have to be applied.
        let is_behind = host.view().is_none_or(|view| view.applied < view.commit);
        let oldest = cluster.ledger.oldest_lease_request(id(member), host.boots);
        match oldest.filter(|(_, (since, _))| is_long(since) && !is_behind) {
            None => Ok(()),
            Some((id, (since, _))) => {
                let what =
                    format!("leader {} has not answered {id} since {since} us", Name(member));
                Violation::of(Invariant::Promptness, what)
            }
        }
    }
}

impl LeaseRequests {
    /// A member leads from now on, or does so no longer.
    fn note_leading(&mut self, cluster: &Cluster, member: usize, leads: bool) {
        if leads {
            self.leads.insert(member, cluster.now);
        } else {
            self.leads.remove(&member);
        }
    }
}
