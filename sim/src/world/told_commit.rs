//! A follower commits no more than it was told, and was shown to hold (Raft paper, figure 2).
//!
//! ```text
//!   append prev=4 entries 5..6 commit=9        follower's log  1 2 3 4 5 6 7 8
//!                                              may commit      up to 6: 7 and 8 may be a former leader's
//! ```
//! Mostly the entries behind are the right ones all the same, so that nobody would notice for thousands of runs.
//!
//! Not here: what a leader may commit, and that all commit the same (`oracle/commit.rs`).

use quorate_core::member::Input;
use quorate_core::raft::{Message, RoleKind};
use quorate_core::types::Index;

use super::Name;
use crate::oracle::Turn;
use crate::verdict::{Invariant, Violation};

/// How far an input lets a follower commit. The later variant allows more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Told {
    UpTo(Index),
    /// It may complete a snapshot, which is judged when it is installed.
    Snapshot,
}

/// What an input tells, if anything.
pub(super) fn told(input: &Input) -> Option<Told> {
    if let Input::Kept { .. } = input {
        return Some(Told::Snapshot);
    }
    let Input::Receive(envelope) = input else { return None };
    if let Message::Append { prev, entries, commit, .. } = &envelope.message {
        return Some(Told::UpTo(Index(prev.index.0 + entries.len() as u64).min(*commit)));
    }
    if let Message::Heartbeat { commit, .. } = &envelope.message {
        return Some(Told::UpTo(*commit));
    }
    let Message::Snapshot { chunk, .. } = &envelope.message else { return None };
    Some(Told::UpTo(chunk.snapshot.index))
}

/// A turn is over, in which a member was `told` so much.
pub(super) fn check(member: usize, turn: &Turn, told: Option<Told>) -> Result<(), Violation> {
    let Turn { before, after } = turn;
    let most = match told {
        Some(Told::Snapshot) => return Ok(()),
        Some(Told::UpTo(index)) => index.max(before.commit),
        None => before.commit,
    };
    if after.commit <= most || [before.role, after.role].contains(&RoleKind::Leader) {
        return Ok(());
    }
    let (name, commit) = (Name(member), after.commit);
    let what = format!("{name} commits {commit}, and knows that its log is right up to {most}");
    Violation::of(Invariant::StateMachineSafety, what)
}
