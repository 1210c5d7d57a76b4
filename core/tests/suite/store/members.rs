//! Which membership changes are rejected, and with which of etcd's errors (CL-5 to CL-11).

use RequestError::{LearnerNotReady, MemberNotFound, NotEnoughStarted, NotLearner, Unhealthy};
use quorate_core::api::RequestError;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::wire::MemberChange;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::member_change::Change;
use quorate_core::request::RequestOutcome;
use quorate_core::types::NodeId;
use quorate_testkit::store::harness::{Node, configuration, publish};

/// A learner that every cluster here has.
const LEARNER: u64 = 9;

/// A cluster of `voters`, of which the first `started` have started.
fn cluster(voters: u64, started: u64) -> Node {
    let mut node = Node::new();
    node.execute(configuration(&(1..=voters).collect::<Vec<_>>())).unwrap();
    for id in 1..=started {
        node.execute(publish(id, &format!("n{id}"))).unwrap();
    }
    let learner = change(add(LEARNER, true), false, &[]);
    apply_change(&mut node, learner).unwrap();
    node
}

fn add(id: u64, is_learner: bool) -> Change {
    let peer_ur_ls = vec![format!("http://{id}:2380")];
    Change::Add(Member { id, peer_ur_ls, is_learner, ..Member::default() })
}

/// Applies a change and returns its immediate result. A voter's removal gets its response only once
/// it takes effect.
fn apply_change(node: &mut Node, change: MemberChange) -> Result<(), RequestError> {
    match &node.run(Action::MemberChange(change)).answers[..] {
        [] => Ok(()),
        [(_, RequestOutcome::Applied(outcome))] => outcome.clone().map(drop),
        other => panic!("expected one response: {other:?}"),
    }
}

fn change(change: Change, strict: bool, active: &[u64]) -> MemberChange {
    let active = active.to_vec();
    MemberChange {
        change: Some(change),
        strict,
        most_learners: 1,
        active,
        promotable: vec![LEARNER],
    }
}

/// Peers use this to detect a member that returns with an empty disk.
#[test]
fn the_store_records_which_members_have_published() {
    let node = cluster(3, 2);
    let published = [1, 2, 3, LEARNER].map(|id| node.store.has_published(NodeId(id)));
    assert_eq!(published, [true, true, false, false]);
}

/// A change that could cost the quorum is rejected, unless the strict check is disabled.
#[test]
fn strict_changes_keep_a_quorum() {
    for (voters, started, active, requested, expected) in [
        // The fourth voter has not started, so the other three must have.
        (3, 3, &[1, 2, 3][..], add(4, false), Ok(())),
        (3, 2, &[1, 2, 3], add(4, false), Err(NotEnoughStarted)),
        (3, 3, &[1, 2], add(4, false), Err(Unhealthy)),
        // A single member may add a second one.
        (1, 1, &[1], add(4, false), Ok(())),
        (1, 0, &[1], add(4, false), Err(NotEnoughStarted)),
        (2, 2, &[1, 2], add(4, false), Ok(())),
        (2, 2, &[1], add(4, false), Err(Unhealthy)),
        // A majority of the remaining voters must have started, and must be reachable if the
        // removed one is.
        (3, 3, &[1, 2, 3], Change::Remove(3), Ok(())),
        (3, 2, &[1, 2], Change::Remove(3), Ok(())),
        (3, 2, &[1, 2, 3], Change::Remove(2), Err(NotEnoughStarted)),
        (3, 3, &[1, 2], Change::Remove(3), Ok(())),
        (3, 3, &[1, 2], Change::Remove(2), Err(Unhealthy)),
        (5, 5, &[1, 2, 3], Change::Remove(3), Err(Unhealthy)),
        (1, 1, &[1], Change::Remove(1), Err(NotEnoughStarted)),
        // A learner that is promoted has started.
        (3, 2, &[1, 2], Change::Promote(LEARNER), Ok(())),
        (3, 1, &[1], Change::Promote(LEARNER), Err(NotEnoughStarted)),
        (1, 1, &[1], Change::Promote(LEARNER), Ok(())),
        (2, 0, &[1], Change::Promote(LEARNER), Err(NotEnoughStarted)),
    ] {
        let result = |strict| {
            apply_change(&mut cluster(voters, started), change(requested.clone(), strict, active))
        };
        let case = format!("{started} of {voters} started, {active:?} active, {requested:?}");
        assert_eq!(result(true), expected, "{case}");
        let is_last = voters == 1 && requested == Change::Remove(1);
        let lax = if is_last { Err(NotEnoughStarted) } else { Ok(()) };
        assert_eq!(result(false), lax, "not strict: {case}");
    }
}

/// These checks apply with or without the strict check.
#[test]
fn invalid_membership_changes_are_rejected() {
    let update = |id, of: u64| {
        let peer_ur_ls = vec![format!("http://{of}:2380")];
        Change::Update(Member { id, peer_ur_ls, ..Member::default() })
    };
    for (requested, expected) in [
        (Change::Remove(7), Err(MemberNotFound)),
        (Change::Promote(7), Err(MemberNotFound)),
        (Change::Promote(1), Err(NotLearner)),
        (add(1, false), Err(RequestError::MemberExists)),
        (add(7, true), Err(RequestError::TooManyLearners)),
        (update(7, 7), Err(MemberNotFound)),
        (update(1, 2), Err(RequestError::PeerUrlsExist)),
        (update(1, 1), Ok(())),
        (Change::Remove(LEARNER), Ok(())),
    ] {
        let result = apply_change(&mut cluster(3, 3), change(requested.clone(), true, &[1, 2, 3]));
        assert_eq!(result, expected, "{requested:?}");
    }
    let early = MemberChange { promotable: vec![], ..change(Change::Promote(LEARNER), false, &[]) };
    assert_eq!(apply_change(&mut cluster(3, 3), early), Err(LearnerNotReady));
}

/// After `--force-new-cluster`, the other members must be rejected if they return.
#[test]
fn forcing_a_new_cluster_removes_all_other_members() {
    let mut node = cluster(3, 3);
    node.execute(configuration(&[2])).unwrap();
    let removed = [1, 2, 3, LEARNER].map(|id| node.store.has_removed(NodeId(id)));
    assert_eq!(removed, [true, false, true, true]);
}
