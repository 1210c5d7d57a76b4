//! Which votes make a candidate the leader (§5.2, §6).
//!
//! A cluster rarely holds an election during a membership change, so this world casts the votes itself.

use quorate_raft::{Config, Envelope, InitialState, Membership, Message, NodeId, Output, Raft};

use crate::narration::NEW_RUN;

pub(crate) fn world(seed: u64) {
    let ids = |numbers: &[u64]| Vec::from_iter(numbers.iter().copied().map(NodeId));
    narrate!("{NEW_RUN}the voters are n1 to n5");
    election(seed, Membership::new(ids(&[1, 2, 3, 4, 5])), &[2, 2, 3]);
    narrate!("{NEW_RUN}the voters are n1 to n3, and n4 is a learner");
    election(seed, Membership::new(ids(&[1, 2, 3])).with_learners(ids(&[4])), &[4, 2]);
    narrate!("{NEW_RUN}a joint configuration leads from n1, n2 and n3 to n1, n4 and n5");
    let joint = Membership::joint(ids(&[1, 2, 3]), ids(&[1, 4, 5]));
    election(seed, joint.clone(), &[2, 3, 4]);
    narrate!("{NEW_RUN}a joint configuration leads from n1, n2 and n3 to n1, n4 and n5");
    election(seed, joint, &[4, 5, 2]);
}

/// Lets n1 campaign. Only the last of the `votes` completes a quorum.
fn election(seed: u64, membership: Membership, votes: &[u64]) {
    let mut config = Config::new(NodeId(1), seed);
    config.elections.pre_vote = false;
    let mut raft: Raft = Raft::new(config, InitialState::new(membership)).unwrap();
    narrate!("n1 campaigns, and votes for itself");
    raft.campaign();
    for output in raft.flush() {
        if let Output::Persist(write) = output {
            raft.persisted(write.number);
        }
    }
    for (count, voter) in (1..).zip(votes) {
        narrate!("a vote of n{voter} arrives");
        let (term, message) =
            (raft.node().current_term(), Message::RequestVoteResponse { vote_granted: true });
        raft.step(Envelope { from: NodeId(*voter), to: NodeId(1), term, message });
        expect_eq!(raft.node().is_leader(), count == votes.len(), "whether n1 leads");
    }
}
