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

/// Who has heard whom.
#[derive(Debug, Default)]
pub struct ReadQuorum {
    /// When the newest message of a leader left that each member has heeded, or when that has last asked it for a read
    /// index, by leader and member.
    newest: BTreeMap<(usize, usize), Micros>,
    /// Who counted for each leader before members changed, and until when.
    former: Vec<(usize, Configuration, Micros)>,
}

impl ReadQuorum {
    /// A member has handled its inbox, which may have taken it to a later term.
    pub fn note_heard(&mut self, cluster: &Cluster, member: usize, turn: &Turn) {
        let terms = turn.before.term..=turn.after.term;
        let Some(running) = cluster.hosts[member].as_running() else { return };
        for (from, _, sent) in running.arrivals.iter().copied().filter(|it| terms.contains(&it.1)) {
            let newest = self.newest.entry((from, member)).or_default();
            *newest = (*newest).max(sent);
        }
    }

    /// A member sends this. If it is a question to the leader, it follows that one.
    pub fn note_asker(&mut self, cluster: &Cluster, member: usize, envelope: &Envelope) {
        if matches!(envelope.message, Message::AskReadIndex { .. }) {
            self.newest.insert((index_of(envelope.to), member), cluster.now);
        }
    }

    /// A member is about to write, which may change who counts for it.
    pub fn note_former_voters(&mut self, cluster: &Cluster, member: usize, write: &Write) {
        if cluster.may_reconfigure && !write.entries.is_empty() {
            let counts = cluster.raft_model.configuration_of(member);
            match self.former.iter_mut().find(|it| it.0 == member && it.1 == *counts) {
                Some((.., until)) => *until = cluster.now,
                None => self.former.push((member, counts.clone(), cluster.now)),
            }
        }
    }

    /// Whether some leader was heard by a quorum since this time, itself included: of any who have counted for it since.
    pub fn is_confirmed(&self, cluster: &Cluster, since: Micros) -> bool {
        let confirms = |(leader, counts): (usize, &Configuration)| {
            let heard = |to| self.newest.get(&(leader, to)).is_some_and(|at| *at >= since);
            spec::is_quorum(counts, |node| node == id(leader) || heard(index_of(node)))
        };
        let present =
            (0..cluster.hosts.len()).map(|it| (it, cluster.raft_model.configuration_of(it)));
        let former = self.former.iter().filter(|(.., until)| *until >= since);
        present.chain(former.map(|(leader, counts, _)| (*leader, counts))).any(confirms)
    }
}
