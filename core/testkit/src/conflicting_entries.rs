//! Which entries an AppendEntries deletes (§5.3, Figure 7).
//!
//! A leader usually probes until its request begins right at the conflict, and most conflicting
//! entries have a lower term. So this world sends the other requests itself.

use quorate_raft::{
    AppendEntries, Config, Entry, Envelope, Index, InitialState, LogId, Membership, Message,
    NodeId, Payload, Raft, Term,
};

use crate::narration::NEW_RUN;

/// The terms of a follower's log, of the leader's entries after the first, and of the result.
const CASES: [[&[u64]; 3]; 5] = [
    [&[1, 2, 2], &[3], &[1, 3]],
    [&[1, 2, 2, 2], &[2, 3], &[1, 2, 3]],
    [&[1, 3, 3], &[2, 4], &[1, 2, 4]],
    [&[1, 2, 2, 2], &[3, 3], &[1, 3, 3]],
    [&[1, 2, 2, 2], &[2], &[1, 2, 2, 2]],
];
const LEADER_TERM: Term = Term(4);

pub(crate) fn world(seed: u64) {
    for [before, sent, expected] in CASES {
        narrate!("{NEW_RUN}the entries of n1 have the terms {before:?}");
        let mut state = InitialState::new(Membership::new((1..=3).map(NodeId)));
        (state.hard_state.term, state.entries) = (LEADER_TERM, entries(1, before));
        let mut raft: Raft = Raft::new(Config::new(NodeId(1), seed), state).unwrap();
        narrate!("the leader sends entries from index 2 on, with the terms {sent:?}");
        let request = AppendEntries {
            prev_log: LogId { index: Index(1), term: Term(1) },
            entries: entries(2, sent),
            leader_commit: Index(0),
            commit_only: false,
        };
        let message = Message::AppendEntries(request);
        raft.step(Envelope { from: NodeId(2), to: NodeId(1), term: LEADER_TERM, message });
        let terms = (1..).map_while(|index| Some(raft.node().log().term(Index(index))?.0));
        expect_eq!(Vec::from_iter(terms), expected, "the terms in the log of n1");
    }
}

fn entries(first: u64, terms: &[u64]) -> Vec<Entry> {
    let ids =
        (first..).zip(terms).map(|(index, term)| LogId { index: Index(index), term: Term(*term) });
    ids.map(|id| Entry { id, payload: Payload::Noop }).collect()
}
