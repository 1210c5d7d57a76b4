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
//!   is starting      any peer, except a starting one that it has overruled before
//! ```
//! A later copy whose log does not contradict the leader's serves too. It then drops its record of a
//! peer's forgotten start, because both have caught up with one history.

use alloc::collections::BTreeSet;

use super::handshake::Hello;
use crate::quorum::majority;
use crate::types::{NodeId, Term};

/// The election timeouts after which a leader has certainly been confirmed by a quorum.
pub(crate) const PROOF_TIMEOUTS: u64 = 4;

/// What consensus has shown about a running process.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Standing {
    /// It has not *served* yet: no entry was committed since it started.
    /// Earlier releases do not report this.
    pub is_starting: bool,
    /// Its term, and the leader of that term if it knows one.
    pub follows: Option<(Term, NodeId)>,
    /// Set if it is the leader of several voters.
    pub leadership: Option<Leadership>,
}

/// A leader's term, and its progress in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Leadership {
    /// The term that it leads.
    pub term: Term,
    /// The election timeouts that its consensus has run for.
    pub timeouts: u64,
}

impl Standing {
    pub(super) fn serves_with(self, peer: Self) -> bool {
        !self.is_starting
            && !peer.is_starting
            && self.follows.is_some()
            && self.follows == peer.follows
    }

    /// Whether it follows a leader, or leads, and the sender of `theirs` is outside that quorum.
    pub(super) fn has_quorum_without(self, theirs: &Hello) -> bool {
        self.follows.is_some_and(|(_, leader)| leader != theirs.from.member)
            && self.follows != theirs.evidence.standing.follows
    }

    /// Whether the objection of one `peer` is enough to stop this process.
    pub(super) fn yields_to(self, peer: Self) -> bool {
        self.leadership.is_none() && (self.is_starting || !peer.is_starting)
    }
}

/// Recognizes a leader whose quorum keeps serving although this member rejects it.
#[derive(Debug, Default)]
pub(super) struct RejectedLeader {
    first_claim: Option<(NodeId, Leadership)>,
}

impl RejectedLeader {
    /// Records that we reject the peer. Returns whether it keeps leading a quorum nevertheless, and
    /// either leaves us too few voters to elect another leader, or was removed by our forced cluster
    /// of one. That quorum ignores the removal, so both would serve.
    pub(crate) fn has_outvoted(&mut self, ours: &Hello, theirs: &Hello) -> bool {
        let (peer, standing) = (theirs.from.member, theirs.evidence.standing);
        let has_forced_in_vain = ours.evidence.voters.len() == 1 && ours.has_cut_off(theirs);
        // A sole voter needs no time to prove its quorum.
        let is_sole_leader = theirs.evidence.voters.iter().eq([&peer])
            && standing.follows.is_some_and(|(_, leader)| leader == peer);
        let Some(latest) = standing.leadership else { return has_forced_in_vain && is_sole_leader };
        match self.first_claim {
            Some((leader, first)) if (leader, first.term) == (peer, latest.term) => {
                latest.timeouts.saturating_sub(first.timeouts) >= PROOF_TIMEOUTS
                    && (has_forced_in_vain
                        || quorums_intersect(&ours.evidence.voters, &theirs.evidence.voters))
            }
            Some(_) | None => {
                self.first_claim = Some((peer, latest));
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
