//! When a RequestVote resets the election timer (Figure 2).
//!
//! A wrong reset only delays an election, which a cluster rarely shows. So this world reads the
//! timer. It has no pre-vote, with which every new term resets it.

use quorate_raft::{
    Config, Entry, Envelope, Index, InitialState, LogId, Membership, Message, NodeId, Output,
    Payload, Raft, Term, Ticks,
};

use crate::narration::NEW_RUN;

const OUTDATED: LogId = LogId { index: Index(0), term: Term(0) };
const CURRENT: LogId = LogId { index: Index(1), term: Term(1) };

pub(crate) fn world(seed: u64) {
    let mut config = Config::new(NodeId(1), seed);
    (config.election_timeout, config.elections.pre_vote) = (Ticks(100), false);
    let mut state = InitialState::new(Membership::new((1..=3).map(NodeId)));
    (state.hard_state.term, state.entries) =
        (Term(1), vec![Entry { id: CURRENT, payload: Payload::Noop }]);
    narrate!("{NEW_RUN}n1 is a follower without pre-vote, and its log ends with {CURRENT}");
    let raft = &mut Raft::new(config, state).unwrap();

    request_vote(raft, 2, Term(2), OUTDATED, false);
    request_vote(raft, 3, Term(2), CURRENT, true);
    request_vote(raft, 2, Term(2), CURRENT, false);
    request_vote(raft, 2, Term(3), CURRENT, true);
}

fn request_vote(raft: &mut Raft, candidate: u64, term: Term, last_log: LogId, is_due: bool) {
    (0..=2).for_each(|_| raft.tick(Ticks(1)));
    let before = raft.node().election_elapsed().0;
    narrate!("the election timer of n1 has run for {before} ticks");
    narrate!("n{candidate} requests a vote in term {term}, with the last entry {last_log}");
    let (from, message) = (NodeId(candidate), Message::RequestVote { last_log });
    raft.step(Envelope { from, to: NodeId(1), term, message });
    for output in raft.flush() {
        if let Output::Persist(write) = output {
            raft.persisted(write.number);
        }
    }
    let elapsed = raft.node().election_elapsed().0;
    if raft.node().voted_for() != Some(from) {
        narrate!("n1 rejects the request");
        expect_eq!(elapsed, before, "the ticks on the election timer after a rejected request");
    } else if is_due {
        narrate!("n1 grants its vote");
        expect_eq!(elapsed, 0, "the ticks on the election timer after a granted vote");
    }
    expect_eq!(raft.node().voted_for() == Some(from), is_due, "whether n1 votes for n{candidate}");
}
