//! A request that was reported as never proposed is never applied (KV-36), and a member keeps no
//! proposal whose client has received a response.

use std::collections::BTreeSet;

use quorate_core::api::Unavailable;
use quorate_core::member::Round;
use quorate_core::request::RequestOutcome;
use quorate_core::types::RequestId;

use crate::base::subjects;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{AppliedEntry, Check, Checker};
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name};

/// The requests that were applied, and those that were reported as never proposed.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    applied: BTreeSet<RequestId>,
    never_proposed: BTreeSet<RequestId>,
}

impl Checker for Proposals {
    fn on_first_apply(&mut self, _: &Cluster, _: usize, applied: &AppliedEntry) -> Check {
        let Some(id) = quorate_core::request::requester_of(&applied.entry.command) else {
            return Ok(());
        };
        self.applied.insert(id);
        if self.never_proposed.contains(&id) {
            return Err(violation(id));
        }
        Ok(())
    }

    fn on_responses(
        &mut self,
        _: &Cluster,
        _: usize,
        responses: &[(RequestId, RequestOutcome)],
    ) -> Check {
        for (id, _) in responses.iter().filter(|(_, response)| is_never_proposed(response)) {
            self.never_proposed.insert(*id);
            if self.applied.contains(id) {
                return Err(violation(*id));
            }
        }
        Ok(())
    }

    /// A member without a leader has no more commands to propose than requests.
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
        let leaderless = cluster.hosts[member].as_running().filter(|it| it.view.leader.is_none());
        let Some(running) = leaderless else { return Ok(()) };
        let commands = running.consensus.in_flight().find(|(what, _)| *what == "proposals");
        let (commands, requests) = (commands.map_or(0, |(_, count)| count), running.view.pending);
        if commands > requests {
            let what = format!(
                "{} has {commands} queued proposals; expected at most {requests}, one per \
                 pending request",
                Name(member)
            );
            return Violation::of(Invariant::NoLeak, what);
        }
        Ok(())
    }
}

/// Whether a response reports that the request was never proposed.
fn is_never_proposed(response: &RequestOutcome) -> bool {
    matches!(response, RequestOutcome::Failed(Unavailable::NeverProposed))
}

/// Returns the violation for an applied request that was reported as never proposed.
fn violation(id: RequestId) -> Violation {
    let what = format!(
        "request {id} was applied, but n{} reported to its client that it was never proposed",
        id.member
    );
    Violation::new(Invariant::AccurateResponses, what)
        .about([subjects::request(id), subjects::node(id.member)])
}
