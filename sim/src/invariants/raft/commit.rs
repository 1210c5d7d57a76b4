//! The cluster's single committed log, and the rules for extending it.

use quorate_core::types::{Index, NodeId, Term};
use quorate_timeline::Subject;

use super::{Check, RaftChecker, Turn, index_of};
use crate::base::spec;
use crate::base::subjects;
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::log_model::EntryDigest;

/// One entry of the committed log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Committed {
    pub digest: EntryDigest,
    /// The term in which it was committed.
    pub commit_term: Term,
}

impl RaftChecker {
    pub(super) fn on_commit(&mut self, member: usize, turn: &Turn) -> Check {
        let commit = turn.after.commit;
        if turn.led() {
            self.unless_ignored(self.check_commit_rule(member, commit, turn.after.term))?;
        }
        let first =
            turn.before.commit.next().0.max(self.members[member].requested.base.index.0 + 1);
        for index in (first..=commit.0).map(Index) {
            let Some(digest) = self.members[member].requested.at(index) else {
                let what =
                    format!("n{} commits entry {index}, which is not in its log", member + 1);
                return Err(Violation::new(Invariant::AppliedIsCommitted, what)
                    .about([subjects::index(index), Subject::Member(member)]));
            };
            self.commit(member, index, digest, turn)?;
        }
        Ok(())
    }

    fn check_commit_rule(&self, member: usize, commit: Index, term: Term) -> Check {
        let own = self.members[member].requested.term_at(commit);
        if own != Some(term) {
            let own = own.unwrap_or_default();
            let what = format!(
                "n{} leads term {term} and commits entry {commit}@{own} of an older term",
                member + 1
            );
            return Err(Violation::new(Invariant::CommitRule, what)
                .about([subjects::index(commit), Subject::Member(member)]));
        }
        Ok(())
    }

    fn commit(&mut self, member: usize, index: Index, digest: EntryDigest, turn: &Turn) -> Check {
        if let Some(known) = self.committed.get(index.0 as usize - 1) {
            if known.digest == digest {
                return Ok(());
            }
            let what = format!(
                "a committed entry is lost: n{} commits entry {index}@{}, although {index}@{} was \
                 committed in term {}",
                member + 1,
                digest.term,
                known.digest.term,
                known.commit_term
            );
            return Err(Violation::new(Invariant::StateMachineSafety, what)
                .about([subjects::index(index), Subject::Member(member)]));
        }
        self.committed.push(Committed { digest, commit_term: turn.after.term });
        self.check_quorum(member, (index, digest.term), turn)?;
        self.voters.commit(index, digest.term)
    }

    /// Checks that a newly committed entry is durable on a quorum. The configuration from the start
    /// of the turn is also accepted, because the leader may have changed it after committing.
    fn check_quorum(&self, member: usize, (index, term): (Index, Term), turn: &Turn) -> Check {
        let holds = |voter: NodeId| self.members[index_of(voter)].ever_persisted(index, term);
        let (log, last) = (&self.members[member], turn.before.last.index);
        let configuration = self.voters.in_force(log, &self.committed);
        let previous = self.voters.in_force_at(log, &self.committed, last);
        if spec::is_quorum(configuration, holds) || spec::is_quorum(previous, holds) {
            return Ok(());
        }
        let holders: Vec<NodeId> = configuration.all().filter(|voter| holds(*voter)).collect();
        let what = format!(
            "n{} commits entry {index} of term {term}, which is persisted on {}; expected a \
             quorum of {}",
            member + 1,
            wording::members(holders),
            wording::voters(configuration)
        );
        Err(Violation::new(Invariant::Durability, what)
            .about([subjects::index(index), Subject::Member(member)]))
    }
}
