//! A follower keeps its leader for an election timeout of silence, and not for two (§5.2, thesis
//! §9.6).
//!
//! Leaving early fails reads and may depose a working leader. Staying sends clients to a dead one.
//! Time is counted as members count it for elections: a pause of any length is one tick.
//! After a refused redial, the rules of `fast_failover.rs` decide when a follower may leave.

use quorate_core::member::Input;
use quorate_core::raft::{Envelope, Message};
use quorate_core::types::{NodeId, Term};

use crate::base::ids::{id, index_of};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name};

/// Some ticks pass between a receipt and the turn in which consensus learns of it.
const SLACK: u64 = 5;

/// When a member has heard its leader, in ticks of its own.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timer {
    now: u64,
    heard: Option<(Term, u64)>,
    /// The leader that it names, and for how long that has been silent.
    silent: Option<(NodeId, u64)>,
}

/// The election timers of all members, as they should run.
#[derive(Debug)]
pub struct ElectionTimeout {
    timers: Vec<Timer>,
    /// The newest leader among the senders of the current turn's inputs.
    heard: Option<(Term, NodeId)>,
}

impl ElectionTimeout {
    pub fn new(machines: usize) -> Self {
        Self { timers: vec![Timer::default(); machines], heard: None }
    }

    /// No election timer runs for two election timeouts. It stands still while the term and the vote are not durable.
    fn check_silence(
        &mut self,
        cluster: &Cluster,
        member: usize,
        turn: &Turn,
        spoke: bool,
        ticked: bool,
    ) -> Check {
        let most = 2 * cluster.election_timeout().0 + SLACK;
        let counts = ticked && cluster.raft_model.has_durable_term(member);
        let named = turn.after.leader.filter(|leader| *leader != id(member));
        let silent = &mut self.timers[member].silent;
        let before = silent.filter(|(leader, _)| !spoke && Some(*leader) == named);
        *silent = named.map(|it| (it, before.map_or(0, |(_, ticks)| ticks + u64::from(counts))));
        match silent {
            Some((leader, ticks)) if *ticks > most => {
                let what =
                    format!("{} still follows {leader} after {ticks} silent ticks", Name(member));
                Violation::of(Invariant::Patience, what)
            }
            _ => Ok(()),
        }
    }
}

impl Checker for ElectionTimeout {
    fn on_redial_refused(&mut self, cluster: &Cluster, member: usize, peer: usize) -> Check {
        if cluster.hosts[member].view().is_some_and(|view| view.leader == Some(id(peer))) {
            self.timers[member].heard = None;
        }
        Ok(())
    }

    fn on_inputs(&mut self, _: &Cluster, _: usize, inputs: &[Input]) -> Check {
        self.heard = inputs.iter().filter_map(leading).max();
        Ok(())
    }

    fn on_turn_end(
        &mut self,
        cluster: &Cluster,
        member: usize,
        turn: &Turn,
        ticked: bool,
    ) -> Check {
        let spoke = self.heard;
        self.check_silence(cluster, member, turn, spoke.is_some(), ticked)?;
        // Who was removed is not listened to any more.
        let spoke = spoke.filter(|(_, by)| !cluster.hosts[index_of(*by)].dismissed);
        let least = cluster.election_timeout().0;
        let patience = &mut self.timers[member];
        if let Some((term, _)) = spoke {
            patience.heard = Some((term, patience.now));
        }
        patience.now += u64::from(ticked);
        let Turn { before, after } = turn;
        let turns_away =
            before.leader.is_some() && after.leader.is_none() && before.term == after.term;
        let Some((_, at)) = patience.heard.filter(|(term, _)| turns_away && *term == after.term)
        else {
            return Ok(());
        };
        let silence = patience.now - at;
        if silence >= least {
            return Ok(());
        }
        let what = format!(
            "{} abandons the leader of term {} after {silence} ticks; the timeout is {least}",
            Name(member),
            after.term
        );
        Violation::of(Invariant::Patience, what)
    }
}

/// The leader that speaks in an input, and its term.
pub fn leading(input: &Input) -> Option<(Term, NodeId)> {
    match input {
        Input::Receive(Envelope {
            from,
            term,
            message: Message::Append { .. } | Message::Heartbeat { .. } | Message::Snapshot { .. },
            ..
        }) => Some((*term, *from)),
        _ => None,
    }
}
