//! Which changes of the members are refused, and with which of etcd's texts (CL-5 to CL-11).

use Refusal::{LearnerNotReady, MemberNotFound, NotEnoughStarted, NotLearner, Unhealthy};
use quorate_core::api::Refusal;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::wire::MemberChange;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::member_change::Change;
use quorate_core::request::Answer;
use quorate_core::types::NodeId;
use quorate_testkit::store::harness::{Node, configuration, publish};

/// A learner that every cluster here has.
const LEARNER: u64 = 9;

/// A cluster of `voters`, of which the first `started` have started.
fn cluster(voters: u64, started: u64) -> Node {
    let mut node = Node::new();
    node.answer(configuration(&(1..=voters).collect::<Vec<_>>())).unwrap();
    for id in 1..=started {
        node.answer(publish(id, &format!("n{id}"))).unwrap();
    }
    let learner = change(add(LEARNER, true), false, &[]);
    told(&mut node, learner).unwrap();
    node
}

fn add(id: u64, is_learner: bool) -> Change {
    let peer_ur_ls = vec![format!("http://{id}:2380")];
    Change::Add(Member { id, peer_ur_ls, is_learner, ..Member::default() })
}

/// What the client is told at once. Whoever removes a voter is answered once that counts no more.
fn told(node: &mut Node, change: MemberChange) -> Result<(), Refusal> {
    match &node.run(Action::MemberChange(change)).answers[..] {
        [] => Ok(()),
        [(_, Answer::Applied(outcome))] => outcome.clone().map(drop),
        other => panic!("one asked: {other:?}"),
    }
}

fn change(change: Change, strict: bool, heard: &[u64]) -> MemberChange {
    let heard = heard.to_vec();
    MemberChange { change: Some(change), strict, most_learners: 1, heard, in_step: vec![LEARNER] }
}

/// By that the others know a member that comes back with an empty disk.
#[test]
fn who_was_ready_once_has_published() {
    let node = cluster(3, 2);
    let published = [1, 2, 3, LEARNER].map(|id| node.store.has_published(NodeId(id)));
    assert_eq!(published, [true, true, false, false]);
}

/// What could leave the cluster without a quorum is refused, unless that check is switched off.
#[test]
fn strict_changes_keep_a_quorum() {
    for (voters, started, heard, what, wanted) in [
        // With a fourth voter, which has not started, three must have.
        (3, 3, &[1, 2, 3][..], add(4, false), Ok(())),
        (3, 2, &[1, 2, 3], add(4, false), Err(NotEnoughStarted)),
        (3, 3, &[1, 2], add(4, false), Err(Unhealthy)),
        // Whoever is alone may get a second one.
        (1, 1, &[1], add(4, false), Ok(())),
        (1, 0, &[1], add(4, false), Err(NotEnoughStarted)),
        (2, 2, &[1, 2], add(4, false), Ok(())),
        (2, 2, &[1], add(4, false), Err(Unhealthy)),
        // Of those that stay, a majority must have started, and be heard if the one that goes is.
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
        let told =
            |strict| told(&mut cluster(voters, started), change(what.clone(), strict, heard));
        let of = format!("{started} of {voters} started, {heard:?} heard, {what:?}");
        assert_eq!(told(true), wanted, "{of}");
        let is_last = voters == 1 && what == Change::Remove(1);
        let lax = if is_last { Err(NotEnoughStarted) } else { Ok(()) };
        assert_eq!(told(false), lax, "not strict: {of}");
    }
}

/// Some changes make no sense, strict or not.
#[test]
fn changes_of_the_wrong_member_are_refused() {
    let update = |id, of: u64| {
        let peer_ur_ls = vec![format!("http://{of}:2380")];
        Change::Update(Member { id, peer_ur_ls, ..Member::default() })
    };
    for (what, wanted) in [
        (Change::Remove(7), Err(MemberNotFound)),
        (Change::Promote(7), Err(MemberNotFound)),
        (Change::Promote(1), Err(NotLearner)),
        (add(1, false), Err(Refusal::MemberExists)),
        (add(7, true), Err(Refusal::TooManyLearners)),
        (update(7, 7), Err(MemberNotFound)),
        (update(1, 2), Err(Refusal::PeerUrlsExist)),
        (update(1, 1), Ok(())),
        (Change::Remove(LEARNER), Ok(())),
    ] {
        let told = told(&mut cluster(3, 3), change(what.clone(), true, &[1, 2, 3]));
        assert_eq!(told, wanted, "{what:?}");
    }
    let early = MemberChange { in_step: vec![], ..change(Change::Promote(LEARNER), false, &[]) };
    assert_eq!(told(&mut cluster(3, 3), early), Err(LearnerNotReady));
}

/// `--force-new-cluster`: the others must not be heard if they come back.
#[test]
fn whoever_goes_on_alone_has_removed_all_others() {
    let mut node = cluster(3, 3);
    node.answer(configuration(&[2])).unwrap();
    let removed = [1, 2, 3, LEARNER].map(|id| node.store.has_removed(NodeId(id)));
    assert_eq!(removed, [true, false, true, true]);
}
