//! A follower keeps its leader for an election timeout of silence, and not for two (§5.2, thesis
//! §9.6).
//!
//! Leaving early fails reads and may depose a working leader. Staying sends clients to a dead one.
//! After a refused redial, the rules of `failover/` decide when a follower may leave.

use quorate_core::member::Input;
use quorate_core::raft::{Envelope, Message};
use quorate_core::types::{NodeId, Term};

use crate::base::ids::{id, index_of};
use crate::base::time::{Micros, Span, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker, LinkEvent};
use crate::cluster::member_time::MemberTime;
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name, links};

/// Consensus learns that a write is durable some ticks after the fact.
const SLACK: Micros = 5 * TICK;

/// When a member last heard from its leader.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Timer {
    heard: Option<(Term, MemberTime)>,
    /// The leader that it follows, and since when that leader has been silent.
    silent: Option<(NodeId, MemberTime)>,
}

/// The election timers of all members, as they should run.
#[derive(Debug)]
pub(crate) struct ElectionTimeout {
    timers: Vec<Timer>,
    /// The newest leader among the senders of the current turn's inputs, and when the turn began.
    heard: Option<((Term, NodeId), MemberTime)>,
}

impl ElectionTimeout {
    pub(crate) fn new(machines: usize) -> Self {
        Self { timers: vec![Timer::default(); machines], heard: None }
    }

    /// Checks that a follower abandons a silent leader within the longest election timeout. The
    /// timer is paused while the hard state is not durable.
    fn check_silence(
        &mut self,
        cluster: &Cluster,
        member: usize,
        turn: &Turn,
        heard: bool,
        ticked: bool,
    ) -> Check {
        let (now, limit) =
            (cluster.time_of(member), cluster.plan.settings.longest_election_timeout() + SLACK);
        let named = turn.after.leader.filter(|leader| *leader != id(member));
        let silent = &mut self.timers[member].silent;
        let Some((leader, since)) = silent.as_mut().filter(|(it, _)| !heard && Some(*it) == named)
        else {
            *silent = named.map(|leader| (leader, now));
            return Ok(());
        };
        if ticked && !cluster.raft_model.has_durable_term(member) {
            since.skip_tick();
        }
        let silence = now.usable_since(*since);
        if silence <= limit {
            return Ok(());
        }
        let what = format!(
            "{} still follows n{leader} after {} without a message from it; expected at most {}",
            Name(member),
            Span(silence),
            Span(limit)
        );
        Violation::of(Invariant::ElectionTiming, what)
    }
}

impl Checker for ElectionTimeout {
    fn on_forced_timeout(&mut self, _: &Cluster, member: usize) -> Check {
        self.timers[member].heard = None;
        Ok(())
    }

    fn on_link(
        &mut self,
        cluster: &Cluster,
        member: usize,
        peer: usize,
        event: LinkEvent,
    ) -> Check {
        if event == LinkEvent::Refused
            && links::has_fast_failover(cluster)
            && !links::has_socket(cluster, member, peer)
            && cluster.hosts[member].view().is_some_and(|view| view.leader == Some(id(peer)))
        {
            self.timers[member].heard = None;
        }
        Ok(())
    }

    fn on_inputs(&mut self, cluster: &Cluster, member: usize, inputs: &[Input]) -> Check {
        self.heard =
            inputs.iter().filter_map(sending_leader).max().zip(Some(cluster.time_of(member)));
        Ok(())
    }

    fn on_turn_end(
        &mut self,
        cluster: &Cluster,
        member: usize,
        turn: &Turn,
        ticked: bool,
    ) -> Check {
        let heard = self.heard;
        self.check_silence(cluster, member, turn, heard.is_some(), ticked)?;
        // Messages from a removed member are ignored.
        let heard = heard.filter(|((_, by), _)| !cluster.hosts[index_of(*by)].removal_requested);
        let min = cluster.election_timeout().0 * TICK;
        let timer = &mut self.timers[member];
        if let Some(((term, _), at)) = heard {
            timer.heard = Some((term, at));
        }
        let Turn { before, after } = turn;
        let abandons_leader =
            before.leader.is_some() && after.leader.is_none() && before.term == after.term;
        let Some((_, at)) = timer.heard.filter(|(term, _)| abandons_leader && *term == after.term)
        else {
            return Ok(());
        };
        let silence = cluster.time_of(member).usable_since(at);
        if silence >= min {
            return Ok(());
        }
        let what = format!(
            "{} abandons the leader of term {} after {} of silence; expected at least the \
             election timeout of {}",
            Name(member),
            after.term,
            Span(silence),
            Span(min)
        );
        Violation::of(Invariant::ElectionTiming, what)
    }
}

/// Returns the term and sender, if the input is a message that only a leader sends.
pub(crate) fn sending_leader(input: &Input) -> Option<(Term, NodeId)> {
    match input {
        Input::Receive(Envelope {
            from,
            term,
            message:
                Message::AppendEntries(_) | Message::Heartbeat { .. } | Message::InstallSnapshot { .. },
            ..
        }) => Some((*term, *from)),
        _ => None,
    }
}
