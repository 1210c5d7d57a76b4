//! Changes in one call, learners and removed nodes.

use quorate_raft::*;

use crate::cluster::{Cluster, ids, voters};

/// Checks that node `n` has applied its removal, and that it neither sends nor gets messages.
fn assert_retired(cluster: &mut Cluster, n: usize) {
    cluster.run(2000);
    let id = cluster.node(n).id();
    assert!(!cluster.appliers[n].membership().has_node(id));
    assert_eq!(cluster.node(n).role(), RoleKind::Follower);
    cluster.outputs.clear();
    cluster.run(500);
    for (from, output) in &cluster.outputs {
        assert!(*from != n && !matches!(output, Output::Send(it) if it.to == id), "{output:?}");
    }
}

#[test]
fn one_call_replaces_every_voter_without_an_election_timeout() {
    let mut cluster = Cluster::new(|_| {});
    cluster.nodes[0].change_membership(voters(3..5)).unwrap();
    assert_eq!(cluster.nodes[0].change_membership(voters(0..2)), Err(ProposeError::ChangePending));
    cluster.run(30);
    assert!(cluster.leader() >= 3);
    assert!(cluster.appliers.iter().all(|it| *it.membership() == voters(3..5)));
    (0..3).for_each(|n| assert_retired(&mut cluster, n));
}

#[test]
fn a_target_needs_one_set_of_voters() {
    let mut cluster = Cluster::new(|_| {});
    for target in [voters([]).with_learners(ids([1])), Membership::joint(ids(0..3), ids(0..2))] {
        assert_eq!(cluster.nodes[0].change_membership(target), Err(ProposeError::InvalidTarget));
    }
}

#[test]
fn the_next_leader_completes_a_change() {
    let mut cluster = Cluster::new(|_| {});
    cluster.nodes[0].change_membership(voters(0..4)).unwrap();
    cluster.flush(0);
    cluster.isolated = vec![0];
    cluster.run(1000);
    assert_eq!(*cluster.appliers[3].membership(), voters(0..4));
}

#[test]
fn a_removed_node_that_wins_an_election_steps_down() {
    let mut cluster = Cluster::new(|_| {});
    cluster.nodes[0].propose_membership(Membership::joint(ids(0..3), ids([0, 2, 3]))).unwrap();
    cluster.run(20);
    cluster.nodes[0].propose_membership(voters([0, 2, 3])).unwrap();
    cluster.isolated = vec![0, 1];
    cluster.run(5);
    cluster.isolated = vec![0];
    assert_retired(&mut cluster, 1);
    assert!(cluster.leader() >= 2);
}

#[test]
fn a_node_that_missed_or_forgot_its_removal_is_informed() {
    for pre_vote in [true, false] {
        let mut cluster = Cluster::new(|config| config.elections.pre_vote = pre_vote);
        cluster.isolated = vec![2];
        cluster.nodes[0].change_membership(voters(0..2)).unwrap();
        cluster.run(1000);
        assert!(cluster.node(0).progress(NodeId(2)).is_none());
        cluster.isolated.clear();
        assert_retired(&mut cluster, 2);
        cluster.restart(2);
        assert_retired(&mut cluster, 2);
    }
}

#[test]
fn a_learner_that_missed_its_removal_is_informed_without_an_election() {
    for pre_vote in [true, false] {
        let mut cluster = Cluster::new(|config| config.elections.pre_vote = pre_vote);
        cluster.nodes[0].change_membership(voters(0..3).with_learners(ids([3]))).unwrap();
        cluster.run(30);
        cluster.isolated = vec![3];
        cluster.nodes[0].change_membership(voters(0..3)).unwrap();
        cluster.run(1000);
        cluster.isolated.clear();
        assert_retired(&mut cluster, 3);
        assert_eq!(cluster.node(0).current_term(), Term(1));
    }
}

#[test]
fn a_learner_survives_compaction_restarts_and_a_failover() {
    let mut cluster = Cluster::new(|config| config.limits.compaction_batch = 1);
    cluster.nodes[0].change_membership(voters(0..3).with_learners(ids([3]))).unwrap();
    cluster.run(30);
    (0..4).for_each(|n| cluster.checkpoint(n));
    cluster.run(1);
    assert!(cluster.disks[1].entries().is_empty());
    (0..4).for_each(|n| cluster.restart(n));
    cluster.isolated = vec![0];
    cluster.run(1000);
    let leader = cluster.leader();
    cluster.nodes[leader].propose("x".into()).unwrap();
    cluster.run(10);
    assert_eq!(cluster.appliers[3].machine().0, b"x");
    assert!(!cluster.nodes[3].campaign());
    assert_eq!(cluster.node(leader).best_successor(|id| id == NodeId(3)), None);
    cluster.nodes[leader].change_membership(voters(0..3)).unwrap();
    assert_retired(&mut cluster, 3);
}

#[test]
fn an_encoded_membership_keeps_a_change_in_progress() {
    let mut cluster = Cluster::new(|_| {});
    cluster.nodes[0].change_membership(voters(1..4).with_learners(ids([0, 4]))).unwrap();
    let (membership, mut bytes) = (cluster.node(0).membership(), Vec::new());
    membership.encode(&mut bytes);
    assert_eq!(Membership::decode(&mut &bytes[..]).as_ref(), Some(membership));
    assert!((0..bytes.len()).all(|end| Membership::decode(&mut &bytes[..end]).is_none()));
    assert_eq!(Membership::decode(&mut &[1; 30][..]), None);
}

#[test]
fn a_removed_leader_steps_down_even_without_a_reachable_successor() {
    let mut cluster = Cluster::new(|_| {});
    cluster.nodes[0].change_membership(voters(1..3)).unwrap();
    for _ in 0..10 {
        ids(1..3).into_iter().for_each(|id| cluster.nodes[0].report_unreachable(id));
        for n in [0, 0, 1, 2, 1, 2] {
            cluster.flush(n);
        }
    }
    assert_eq!(cluster.node(0).role(), RoleKind::Follower);
    let is_transfer =
        |it: &Output| matches!(it, Output::Send(it) if it.message == Message::TimeoutNow);
    assert!(!cluster.outputs.iter().any(|(_, output)| is_transfer(output)));
}
