//! A follower commits at most `min(leaderCommit, index of last new entry)` (Figure 2).
//!
//! Later entries in its log may be a former leader's. They are usually correct anyway, so the
//! mistake would otherwise go unnoticed for thousands of runs.

use quorate_core::member::{Input, Round};
use quorate_core::raft::{AppendEntries, Message, RoleKind};
use quorate_core::types::Index;
use quorate_timeline::Subject;

use crate::base::subjects;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name};

/// The limit that the inputs of the current turn set.
#[derive(Debug, Default)]
pub(crate) struct FollowerCommit {
    limit: Option<CommitLimit>,
}

/// How far an input lets a follower commit. The later variant allows more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum CommitLimit {
    UpTo(Index),
    /// The input may complete a snapshot, which is checked when it is installed.
    Snapshot,
}

impl Checker for FollowerCommit {
    fn on_inputs(&mut self, _: &Cluster, _: usize, inputs: &[Input]) -> Check {
        self.limit = inputs.iter().filter_map(commit_limit).max();
        Ok(())
    }

    fn on_round(&mut self, _: &Cluster, member: usize, turn: &Turn, _: &Round, _: bool) -> Check {
        check(member, turn, self.limit)
    }
}

/// Returns the commit limit that an input sets, if any.
fn commit_limit(input: &Input) -> Option<CommitLimit> {
    if let Input::ChunkWritten { .. } = input {
        return Some(CommitLimit::Snapshot);
    }
    let Input::Receive(envelope) = input else { return None };
    if let Message::AppendEntries(AppendEntries {
        prev_log: prev,
        entries,
        leader_commit: commit,
        ..
    }) = &envelope.message
    {
        return Some(CommitLimit::UpTo(Index(prev.index.0 + entries.len() as u64).min(*commit)));
    }
    if let Message::Heartbeat { leader_commit: commit, .. } = &envelope.message {
        return Some(CommitLimit::UpTo(*commit));
    }
    let Message::InstallSnapshot { chunk, .. } = &envelope.message else { return None };
    Some(CommitLimit::UpTo(chunk.snapshot.index))
}

/// Checks that a follower's commit index stayed within the limit during a turn.
fn check(member: usize, turn: &Turn, limit: Option<CommitLimit>) -> Check {
    let Turn { before, after } = turn;
    let max = match limit {
        Some(CommitLimit::Snapshot) => return Ok(()),
        Some(CommitLimit::UpTo(index)) => index.max(before.commit),
        None => before.commit,
    };
    if after.commit <= max || [before.role, after.role].contains(&RoleKind::Leader) {
        return Ok(());
    }
    let (name, commit) = (Name(member), after.commit);
    let what = format!(
        "follower {name} advances its commit index to {commit}; expected at most {max}, the \
         last entry that the leader confirmed"
    );
    Err(Violation::new(Invariant::StateMachineSafety, what)
        .about([subjects::index(commit), Subject::Member(member)]))
}
