//! The commit index of a follower whose log has a stale tail.

use bytes::Bytes;
use quorate_core::member::Input;
use quorate_core::raft::{AppendEntries, Entry, Envelope, Message};
use quorate_core::types::{Index, LogId, NodeId, Term};
use quorate_testkit::single_member::SingleMember;

fn append(term: u64, prev: LogId, entries: &[u64], commit: Index) -> Input {
    let entry = |index: &u64| Entry { index: Index(*index), term: Term(2), command: Bytes::new() };
    let entries = entries.iter().map(entry).collect();
    let message = Message::AppendEntries(AppendEntries {
        prev_log: prev,
        entries,
        leader_commit: commit,
        commit_only: false,
    });
    Input::Receive(Envelope { from: NodeId(term), to: NodeId(1), term: Term(term), message })
}

/// A follower commits only up to the last entry known to match the leader's log (Figure 2).
#[test]
fn only_entries_that_the_leader_has_are_committed() {
    let mut follower = SingleMember::new(3);
    let base = follower.member.view().last;
    follower.handle([append(2, base, &[base.index.0 + 1, base.index.0 + 2], base.index)]);
    let first = LogId { index: base.index.next(), term: Term(2) };
    assert_eq!(follower.member.view().last.index, first.index.next());
    // The leader of term 3 has committed a different entry after the first one.
    follower.handle([append(3, first, &[], first.index.next())]);
    assert_eq!(follower.member.view().commit, first.index);
}
