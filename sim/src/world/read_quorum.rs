//! A quorum has heard the leader since the question that a read index answers.
//!
//! ```text
//!   n3 asks        n1, the leader --heartbeat--> n2 --echo--> n1 --> n3 may read
//!        `---------- sent later ----------'
//! ```
//! The question itself says as much of n3, which followed the leader when it asked.
//!
//! An older message proves nothing: its receiver may have helped another leader since, which has written more. That
//! seldom happens in between, so a stale read is rare, and the permission itself is judged.
//!
//! Not here: how recent the store must be then (`read_index.rs`).

use std::collections::BTreeMap;

use quorate_core::quorum::Configuration;
use quorate_core::raft::{Envelope, Message};
use quorate_core::types::Term;
use quorate_core::wal::Write;

use super::{World, id};
use crate::clock::Micros;
use crate::ids::index_of;
use crate::oracle::Turn;
use crate::spec;

/// Who has heard whom.
#[derive(Debug, Default)]
pub struct Heard {
    /// When the newest message of a leader left that each member has heeded, or when that has last asked it for a read
    /// index, by leader and member.
    newest: BTreeMap<(usize, usize), Micros>,
    /// Who counted for each leader before members changed, and until when.
    former: Vec<(usize, Configuration, Micros)>,
}

/// A message of a leader: its sender, its term, and when it left.
pub type Arrival = (usize, Term, Micros);

/// What a message that was sent then says of who hears whom, if it is one of a leader.
pub fn arrival(envelope: &Envelope, sent: Micros) -> Option<Arrival> {
    let leads = matches!(envelope.message, Message::Append { .. } | Message::Heartbeat { .. });
    leads.then(|| (index_of(envelope.from), envelope.term, sent))
}

impl World {
    /// A member has handled its inbox, which may have taken it to a later term.
    pub(super) fn note_heard(&mut self, member: usize, turn: &Turn) {
        let terms = turn.before.term..=turn.after.term;
        let Some(running) = self.hosts[member].running() else { return };
        for (from, _, sent) in running.arrivals.drain(..).filter(|it| terms.contains(&it.1)) {
            let newest = self.heard.newest.entry((from, member)).or_default();
            *newest = (*newest).max(sent);
        }
    }

    /// A member sends this. If it is a question to the leader, it follows that one.
    pub(super) fn note_asker(&mut self, member: usize, envelope: &Envelope) {
        if matches!(envelope.message, Message::AskReadIndex { .. }) {
            self.heard.newest.insert((index_of(envelope.to), member), self.now);
        }
    }

    /// A member is about to write, which may change who counts for it.
    pub(super) fn note_former_voters(&mut self, member: usize, write: &Write) {
        if self.plan.settings.reserve > 0 && !write.entries.is_empty() {
            let counts = self.oracle.configuration_of(member);
            match self.heard.former.iter_mut().find(|it| it.0 == member && it.1 == *counts) {
                Some((.., until)) => *until = self.now,
                None => self.heard.former.push((member, counts.clone(), self.now)),
            }
        }
    }

    /// Whether some leader was heard by a quorum since this time, itself included: of any who have counted for it since.
    pub(super) fn is_confirmed(&self, since: Micros) -> bool {
        let confirms = |(leader, counts): (usize, &Configuration)| {
            let heard = |to| self.heard.newest.get(&(leader, to)).is_some_and(|at| *at >= since);
            spec::is_quorum(counts, |node| node == id(leader) || heard(index_of(node)))
        };
        let present = (0..self.hosts.len()).map(|it| (it, self.oracle.configuration_of(it)));
        let former = self.heard.former.iter().filter(|(.., until)| *until >= since);
        present.chain(former.map(|(leader, counts, _)| (*leader, counts))).any(confirms)
    }
}
