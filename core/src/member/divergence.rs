//! Detects a log that contradicts the leader's, before Raft acts on the message that shows it.
//!
//! Raft assumes that no disk goes back in time. Directories that are restored from live copies
//! break that: they forget votes and acknowledged entries, so two histories can both be committed.
//!
//! ```text
//!   a message from      shows that                                     result
//!   the leader          it lacks an entry that we have committed       this member exits
//!                       we lack an entry that we acknowledged to it    this member exits
//!   a follower          it has more entries than we, its leader        the message is dropped
//!   a candidate         it lacks an entry that we have committed       the message is dropped
//! ```
//! Invariant: none of this happens while Raft's assumptions hold.

use core::fmt;

use quorate_raft::Log;

use crate::raft::{Entry, Envelope, Message, Node};
use crate::types::{Index, LogId, NodeId, Term};

/// A message that Raft's rules cannot explain.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Contradiction {
    /// Its sender.
    pub peer: NodeId,
    evidence: Evidence,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Evidence {
    /// The sender's log has this entry, and ours has committed or stored another history.
    OtherEntry(LogId),
    LostEntry {
        acknowledged: Index,
        last: Index,
    },
    /// The leader confirmed its commit index after this process started with a higher one.
    AheadOfLeader {
        committed: Index,
        confirmed: Index,
    },
    SecondLeader {
        term: Term,
        first: NodeId,
    },
    UnknownEntry {
        acknowledged: Index,
        last: Index,
    },
}

enum Verdict {
    Deliver,
    Drop(Evidence),
    Exit(Evidence),
}

/// Screens the messages of one process.
#[derive(Debug)]
pub(super) struct DivergenceCheck {
    boot: u64,
    committed_at_start: Index,
    /// The first leader that this process has seen in its latest term with a leader.
    leader: Option<(Term, NodeId)>,
    /// Why this member must exit.
    pub divergence: Option<Contradiction>,
    /// A dropped message that is not reported yet, and the term and sender of the last one.
    pub warning: Option<Contradiction>,
    warned: Option<(Term, NodeId)>,
}

impl DivergenceCheck {
    pub fn new(node: &Node, boot: u64) -> Self {
        let committed_at_start = node.log().commit_index();
        Self {
            boot,
            committed_at_start,
            leader: None,
            divergence: None,
            warning: None,
            warned: None,
        }
    }

    /// Returns whether Raft may have the message.
    pub fn admits(&mut self, node: &Node, envelope: &Envelope) -> bool {
        let (peer, term) = (envelope.from, node.current_term());
        if self.divergence.is_some() {
            return false;
        }
        if let Some(leader) = node.leader_id() {
            self.leader = Some((term, leader));
        }
        match self.judge(node, envelope) {
            Verdict::Deliver => return true,
            Verdict::Exit(evidence) => self.divergence = Some(Contradiction { peer, evidence }),
            Verdict::Drop(evidence) => {
                if self.warned.replace((term, peer)) != Some((term, peer)) {
                    self.warning = Some(Contradiction { peer, evidence });
                }
            }
        }
        false
    }

    fn judge(&self, node: &Node, envelope: &Envelope) -> Verdict {
        let (log, term, last) = (node.log(), node.current_term(), node.log().last());
        match envelope.message {
            Message::Append { .. } | Message::Heartbeat { .. } | Message::Snapshot { .. }
                if envelope.term >= term =>
            {
                self.judge_leader(node, envelope)
            }
            Message::ReadIndex { boot, index: confirmed, .. }
                if boot == self.boot && confirmed < self.committed_at_start =>
            {
                let committed = self.committed_at_start;
                Verdict::Exit(Evidence::AheadOfLeader { committed, confirmed })
            }
            Message::AppendAccepted { matched }
                if node.is_leader() && envelope.term == term && matched > last.index =>
            {
                Verdict::Drop(Evidence::UnknownEntry { acknowledged: matched, last: last.index })
            }
            // As leader, this candidate would make the members that are serving exit.
            Message::RequestPreVote { last: theirs } | Message::RequestVote { last: theirs }
                if theirs.is_as_recent_as(last) && contradicts_committed(log, theirs) =>
            {
                Verdict::Drop(Evidence::OtherEntry(theirs))
            }
            _ => Verdict::Deliver,
        }
    }

    fn judge_leader(&self, node: &Node, envelope: &Envelope) -> Verdict {
        if let Some((term, first)) = self.leader
            && term == envelope.term
            && first != envelope.from
        {
            // The entries of two leaders have the same IDs, so a log can never follow both.
            let evidence = Evidence::SecondLeader { term, first };
            let has_leader = node.leader_id().is_some();
            return if has_leader { Verdict::Drop(evidence) } else { Verdict::Exit(evidence) };
        }
        contradiction_with_leader(node.log(), envelope).map_or(Verdict::Deliver, Verdict::Exit)
    }
}

fn contradiction_with_leader(log: &Log<Entry>, envelope: &Envelope) -> Option<Evidence> {
    let last = log.last().index;
    let other_entry = match &envelope.message {
        Message::Heartbeat { commit, .. } if *commit > last => {
            return Some(Evidence::LostEntry { acknowledged: *commit, last });
        }
        Message::Append { prev, .. } if contradicts_committed(log, *prev) => Some(*prev),
        Message::Append { entries, .. } => {
            let differs = |entry: &&Entry| {
                contradicts_committed(log, entry.id())
                    || (entry.term == envelope.term && has_other_command(log, entry))
            };
            entries
                .iter()
                .take_while(|entry| entry.index <= last.next())
                .find(differs)
                .map(Entry::id)
        }
        Message::Snapshot { chunk, .. } if contradicts_committed(log, chunk.snapshot) => {
            Some(chunk.snapshot)
        }
        _ => None,
    };
    other_entry.map(Evidence::OtherEntry)
}

/// Whether a log that contains `id` lacks one of our committed entries. Terms never decrease along
/// a log, so this can hold even if we have no entry at that index.
fn contradicts_committed(log: &Log<Entry>, id: LogId) -> bool {
    let commit = log.commit_index();
    match log.term(id.index.min(commit)) {
        Some(term) if id.index <= commit => id.term != term,
        Some(term) => id.term < term,
        None => id.term > log.base().term,
    }
}

/// Members that have forgotten a term can elect another leader for it.
fn has_other_command(log: &Log<Entry>, entry: &Entry) -> bool {
    log.contains(entry.id())
        && log.slice(entry.index, 0).first().is_some_and(|own| own.command != entry.command)
}

impl fmt::Display for Contradiction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member {} ", self.peer)?;
        match self.evidence {
            Evidence::OtherEntry(LogId { index, term }) => write!(
                f,
                "has an entry at index {index} of term {term} that contradicts this member's Raft log"
            ),
            Evidence::LostEntry { acknowledged, last } => write!(
                f,
                "has this member's acknowledgment of index {acknowledged}, but this member's Raft \
                 log ends at {last}"
            ),
            Evidence::AheadOfLeader { committed, confirmed } => write!(
                f,
                "leads with commit index {confirmed}, but this member had already committed index \
                 {committed}"
            ),
            Evidence::SecondLeader { term, first } => {
                write!(f, "leads term {term}, but so did member {first}")
            }
            Evidence::UnknownEntry { acknowledged, last } => write!(
                f,
                "has committed index {acknowledged}, but this leader's Raft log ends at {last}"
            ),
        }
    }
}
