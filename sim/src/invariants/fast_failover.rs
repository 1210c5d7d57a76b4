//! Within an election timeout of hearing from its leader, a follower abandons that leader or grants
//! a pre-vote only with evidence: a refused redial, and no message from the leader since. With that
//! evidence it abandons the leader at once.

use std::collections::BTreeMap;

use quorate_core::member::Input;
use quorate_core::raft::{Envelope, Message};
use quorate_core::types::{NodeId, Term};

use super::election_timeout::leading;
use crate::base::ids::{id, index_of};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name};

/// Derives each member's evidence from its messages and connections.
#[derive(Debug)]
pub struct FastFailover(Vec<Follower>);

#[derive(Clone, Debug, Default)]
struct Follower {
    term: Term,
    /// Absent after an election timeout of silence.
    contact: Option<Contact>,
    /// Unanswered pre-vote requests by sender: their number, and whether any may be granted.
    requests: BTreeMap<NodeId, (usize, bool)>,
}

#[derive(Clone, Copy, Debug)]
struct Contact {
    leader: NodeId,
    silent_ticks: u64,
    has_evidence: bool,
}

impl FastFailover {
    pub fn new(machines: usize) -> Self {
        Self(vec![Follower::default(); machines])
    }
}

impl Follower {
    fn observe_term(&mut self, term: Term) {
        if term > self.term {
            (self.term, self.contact) = (term, None);
        }
    }

    fn set_evidence(&mut self, peer: NodeId, has_evidence: bool) {
        if let Some(contact) = self.contact.as_mut().filter(|contact| contact.leader == peer) {
            contact.has_evidence = has_evidence;
        }
    }

    fn receive(&mut self, cluster: &Cluster, input: &Input) {
        let Input::Receive(Envelope { from, term, message, .. }) = input else { return };
        let is_request = matches!(message, Message::RequestPreVote { .. });
        if *message == Message::TimeoutNow {
            self.observe_term(term.next());
        } else if !is_request {
            self.observe_term(*term);
        }
        self.set_evidence(*from, false);
        if leading(input) == Some((self.term, *from)) {
            self.contact = Some(Contact { leader: *from, silent_ticks: 0, has_evidence: false });
        }
        // Members ignore the messages of a removed leader.
        self.contact.take_if(|contact| cluster.hosts[index_of(contact.leader)].dismissed);
        if is_request {
            let (count, may_grant) = self.requests.entry(*from).or_default();
            *count += 1;
            *may_grant |= self.contact.is_none_or(|contact| contact.has_evidence);
        }
    }
}

impl Checker for FastFailover {
    fn on_running(&mut self, _: &Cluster, member: usize) -> Check {
        self.0[member] = Follower::default();
        Ok(())
    }

    fn on_redial_refused(&mut self, _: &Cluster, member: usize, peer: usize) -> Check {
        self.0[member].set_evidence(id(peer), true);
        Ok(())
    }

    fn on_inputs(&mut self, cluster: &Cluster, member: usize, inputs: &[Input]) -> Check {
        if cluster.plan.settings.fast_failover
            && let Some(view) = cluster.hosts[member].view()
        {
            self.0[member].observe_term(view.term);
            inputs.iter().for_each(|input| self.0[member].receive(cluster, input));
        }
        Ok(())
    }

    fn on_send(&mut self, _: &Cluster, member: usize, envelope: &Envelope, _: u64) -> Check {
        let Message::PreVote { granted, .. } = envelope.message else { return Ok(()) };
        let requests = &mut self.0[member].requests;
        let Some((count, may_grant)) = requests.remove(&envelope.to) else { return Ok(()) };
        if count > 1 {
            requests.insert(envelope.to, (count - 1, may_grant));
        }
        if granted && !may_grant {
            let what = format!("{} grants an early pre-vote without evidence", Name(member));
            return Violation::of(Invariant::Patience, what);
        }
        Ok(())
    }

    fn on_turn_end(
        &mut self,
        cluster: &Cluster,
        member: usize,
        turn: &Turn,
        ticked: bool,
    ) -> Check {
        let follower = &mut self.0[member];
        follower.observe_term(turn.after.term);
        follower.contact.take_if(|contact| {
            contact.silent_ticks += u64::from(ticked);
            contact.silent_ticks >= cluster.election_timeout().0
        });
        let Some(Contact { leader, has_evidence, .. }) = follower.contact else { return Ok(()) };
        let what = match (turn.after.leader == Some(leader), has_evidence) {
            (false, false) => "abandons its leader without evidence",
            // With several addresses, one refusal is not enough.
            (true, true) if cluster.plan.settings.dead_peer_urls == 0 => {
                "still follows a leader that refused a redial"
            }
            (true, _) | (false, true) => return Ok(()),
        };
        Violation::of(Invariant::Patience, format!("{} {what}", Name(member)))
    }
}
