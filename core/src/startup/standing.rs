//! Settles a conflict between data directories in favor of the quorum that is serving.
//!
//! After directories are restored from copies of different ages, the later one has evidence against
//! members that serve. It is outvoted, so it exits, and they do not. The handshake carries each
//! side's [`Standing`] for that.
//!
//! ```text
//!   a member that    yields to
//!   leads others     no peer: if a quorum shares the objection, it loses its leadership first
//!   has served       a peer that has served too
//!   is starting      any peer
//! ```

use alloc::collections::{BTreeMap, BTreeSet};

use super::handshake::Hello;
use super::{Start, Started};
use crate::quorum::majority;
use crate::types::{NodeId, Term};

/// The election timeouts after which a leader has certainly been confirmed by a quorum.
pub(crate) const PROOF_TIMEOUTS: u64 = 4;

/// What consensus has shown about a running process.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Standing {
    /// It has not *served* yet: no entry was committed since it started.
    /// Earlier releases do not report this.
    pub is_starting: bool,
    /// Set if it is the leader of several voters.
    pub leadership: Option<Leadership>,
}

/// A leader's term, and its progress in time.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leadership {
    pub term: Term,
    /// The election timeouts that its consensus has run for.
    pub timeouts: u64,
}

impl Standing {
    /// Whether the objection of one `peer` is enough to stop this process.
    pub(super) fn yields_to(self, peer: Self) -> bool {
        self.leadership.is_none() && (self.is_starting || !peer.is_starting)
    }
}

/// Recognizes the leaders that this data directory can never follow.
#[derive(Debug)]
pub(super) struct LeaderCheck {
    /// The term at startup, if the WAL has entries of it.
    term_at_start: Option<Term>,
    /// The peers' processes that were recorded by then.
    processes_at_start: BTreeMap<NodeId, Start>,
    /// The first claim of the last leader that this member has rejected.
    rejected: Option<(NodeId, Leadership)>,
}

impl LeaderCheck {
    pub fn new(started: &Started) -> Self {
        let last_term = started.wal.entries.last().map(|entry| entry.term);
        let peers = started.roster.others.iter();
        Self {
            term_at_start: last_term.filter(|term| *term == started.wal.hard.term),
            processes_at_start: peers.map(|(peer, known)| (*peer, known.start)).collect(),
            rejected: None,
        }
    }

    /// Whether the peer leads a term of which we have another leader's entries. Their IDs are equal,
    /// so Raft cannot tell them apart. But a term's entries first come from its leader's one process,
    /// which we record before we accept any.
    pub fn is_second_leader(&self, theirs: &Hello) -> bool {
        let Some(leadership) = theirs.evidence.standing.leadership else { return false };
        let recorded = self.processes_at_start.get(&theirs.from.member);
        self.term_at_start == Some(leadership.term)
            && recorded.is_some_and(|start| *start != theirs.from.start)
    }

    /// Records that we reject the peer. Returns whether it keeps leading a quorum nevertheless, and
    /// leaves us too few voters to elect another leader.
    pub fn is_outvoted(&mut self, ours: &Hello, theirs: &Hello) -> bool {
        let (peer, standing) = (theirs.from.member, theirs.evidence.standing);
        let Some(latest) = standing.leadership else { return false };
        match self.rejected {
            Some((leader, first)) if (leader, first.term) == (peer, latest.term) => {
                latest.timeouts.saturating_sub(first.timeouts) >= PROOF_TIMEOUTS
                    && quorums_intersect(&ours.evidence.voters, &theirs.evidence.voters)
            }
            Some(_) | None => {
                self.rejected = Some((peer, latest));
                false
            }
        }
    }
}

/// Whether every majority of `ours` shares a voter with every majority of `theirs`.
fn quorums_intersect(ours: &BTreeSet<NodeId>, theirs: &BTreeSet<NodeId>) -> bool {
    let shared = ours.intersection(theirs).count();
    let needed = |voters: usize| majority(voters).saturating_sub(voters - shared);
    !ours.is_empty() && !theirs.is_empty() && needed(ours.len()) + needed(theirs.len()) > shared
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorums_intersect_unless_the_voters_differ_too_much() {
        let cases: [(&[u64], bool); 7] = [
            (&[1, 2, 3], true),
            (&[2, 3], true),
            (&[1, 2, 3, 4], true),
            (&[2, 3, 4], false),
            (&[3, 4, 5], false),
            (&[3], false),
            (&[], false),
        ];
        let voters = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
        for (ours, expected) in cases {
            assert_eq!(quorums_intersect(&voters(ours), &voters(&[1, 2, 3])), expected, "{ours:?}");
        }
    }
}
