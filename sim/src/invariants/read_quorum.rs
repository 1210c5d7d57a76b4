//! Tracks whether a quorum has heard from a leader since a read arrived, for `read_index.rs`.
//!
//! An earlier message proves nothing, because its recipient may have elected another leader since.
//! A follower's ReadIndex request shows that it followed the leader when it sent the request.

use std::collections::BTreeMap;

use quorate_core::quorum::Configuration;
use quorate_core::raft::{Envelope, Message};
use quorate_core::wal::Write;

use crate::base::ids::{id, index_of};
use crate::base::spec;
use crate::base::time::Micros;
use crate::cluster::Cluster;
use crate::cluster::raft_model::Turn;

/// The latest contact between each leader and each member.
#[derive(Debug, Default)]
pub(crate) struct ReadQuorum {
    /// By leader and member: when the leader sent the latest message that the member handled, or
    /// when the member last sent it a ReadIndex request.
    newest: BTreeMap<(usize, usize), Micros>,
    /// Each member's earlier configurations, and until when they were in effect.
    former: Vec<(usize, Configuration, Micros)>,
}

impl ReadQuorum {
    /// Records the leader messages that a member handled in a turn, which may span several terms.
    pub(crate) fn note_heard(&mut self, cluster: &Cluster, member: usize, turn: &Turn) {
        let terms = turn.before.term..=turn.after.term;
        let Some(running) = cluster.hosts[member].as_running() else { return };
        for (from, _, sent) in running.arrivals.iter().copied().filter(|it| terms.contains(&it.1)) {
            let newest = self.newest.entry((from, member)).or_default();
            *newest = (*newest).max(sent);
        }
    }

    /// Records an outgoing ReadIndex request, which shows that its sender follows the recipient.
    pub(crate) fn note_request(&mut self, cluster: &Cluster, member: usize, envelope: &Envelope) {
        if matches!(envelope.message, Message::ReadIndex { .. }) {
            self.newest.insert((index_of(envelope.to), member), cluster.now);
        }
    }

    /// Saves a member's configuration before a write that may change it.
    pub(crate) fn note_former_voters(&mut self, cluster: &Cluster, member: usize, write: &Write) {
        if cluster.may_reconfigure && !write.entries.is_empty() {
            let configuration = cluster.raft_model.configuration_of(member);
            match self.former.iter_mut().find(|it| it.0 == member && it.1 == *configuration) {
                Some((.., until)) => *until = cluster.now,
                None => self.former.push((member, configuration.clone(), cluster.now)),
            }
        }
    }

    /// Whether a quorum, including the leader, has heard from some leader since this time. Any
    /// configuration that the leader has had since then is accepted.
    pub(crate) fn is_confirmed(&self, cluster: &Cluster, since: Micros) -> bool {
        let confirms = |(leader, configuration): (usize, &Configuration)| {
            let heard = |to| self.newest.get(&(leader, to)).is_some_and(|at| *at >= since);
            spec::is_quorum(configuration, |node| node == id(leader) || heard(index_of(node)))
        };
        let present =
            (0..cluster.hosts.len()).map(|it| (it, cluster.raft_model.configuration_of(it)));
        let former = self.former.iter().filter(|(.., until)| *until >= since);
        present
            .chain(former.map(|(leader, configuration, _)| (*leader, configuration)))
            .any(confirms)
    }
}
