//! Whether a new data directory may join when peers are silent or disagree, and what it records.

use quorate_core::link::TimeoutScale;
use quorate_core::startup::{self, Incarnation, Input, JoinReply, Newcomer, Output, RejectReason};
use quorate_core::startup::{Bootstrap, Roster, Status, Verdict};
use quorate_core::types::{NodeId, Ticks};
use quorate_testkit::wal::disk::Disk;

/// A machine behind a firewall neither responds nor refuses the connection.
#[test]
fn a_bootstrap_by_a_quorum_does_not_wait_for_a_silent_member() {
    let (responsive, silent) = (NodeId(2), NodeId(3));
    let mut newcomer =
        Newcomer::new([responsive, silent], Bootstrap::Quorum, TimeoutScale::default());
    let mut out = Vec::new();
    newcomer.step(Input::Tick(Ticks(1)), &mut out);
    assert_eq!(out, [Output::Ask(responsive), Output::Ask(silent)]);
    let reply = JoinReply::Remembered { founder: true, joined: false };
    newcomer.step(Input::Answered(responsive, reply), &mut out);
    assert_eq!(newcomer.verdict(), None, "the other one may just be slow");
    newcomer.step(Input::Tick(Ticks(200)), &mut out);
    assert_eq!(newcomer.verdict(), Some(Verdict::Join));
}

/// The silent member may have the data that the other two have lost.
#[test]
fn a_bootstrap_waits_for_every_member_unless_a_peer_has_completed_it() {
    let (responsive, silent) = (NodeId(2), NodeId(3));
    for (from, joined) in [(silent, false), (responsive, true)] {
        let scale = TimeoutScale::default();
        let mut newcomer = Newcomer::new([responsive, silent], Bootstrap::AllMembers, scale);
        let reply = JoinReply::Remembered { founder: true, joined: false };
        newcomer.step(Input::Answered(responsive, reply), &mut Vec::new());
        newcomer.step(Input::Unreached(silent), &mut Vec::new());
        assert_eq!((newcomer.verdict(), newcomer.missing_members()), (None, vec![silent]));
        let reply = JoinReply::Remembered { founder: true, joined };
        newcomer.step(Input::Answered(from, reply), &mut Vec::new());
        assert_eq!(newcomer.verdict(), Some(Verdict::Join));
    }
}

/// The other peer has lost its directory, and would bootstrap the cluster again.
#[test]
fn evidence_of_an_existing_cluster_outlasts_the_peer_that_gave_it() {
    let (old, emptied) = (NodeId(2), NodeId(3));
    let mut newcomer = Newcomer::new([old, emptied], Bootstrap::Quorum, TimeoutScale::default());
    for input in [
        Input::Answered(old, JoinReply::Remembered { founder: false, joined: true }),
        Input::Unreached(old),
        Input::Answered(emptied, JoinReply::Remembered { founder: true, joined: false }),
    ] {
        newcomer.step(input, &mut Vec::new());
    }
    assert_eq!(newcomer.verdict(), None);
}

/// One peer has recorded another directory, which may have joined. The others outvote it.
#[test]
fn a_quorum_can_admit_a_directory_that_one_peer_rejects() {
    let mut newcomer =
        Newcomer::new((2..=5).map(NodeId), Bootstrap::Quorum, TimeoutScale::default());
    let joined = JoinReply::Remembered { founder: false, joined: true };
    let replies = [JoinReply::Refused(RejectReason::Seen), joined, joined, joined];
    for (from, reply) in (2..).map(NodeId).zip(replies) {
        assert_eq!(newcomer.verdict(), None);
        newcomer.step(Input::Answered(from, reply), &mut Vec::new());
    }
    assert_eq!(newcomer.verdict(), Some(Verdict::Join));
}

/// A member lost its directory before it participated, and a quorum admitted its new one.
#[test]
fn a_directory_that_never_joined_makes_way_for_one_that_has() {
    let (member, status) = (NodeId(2), Status::default());
    let (first, mut second) = (Roster::new(Incarnation(7)), Roster::new(Incarnation(8)));
    let mut other = Roster::new(Incarnation(1));
    assert!(other.meet(&first.introduce(member), status).is_ok());
    assert_eq!(other.meet(&second.introduce(member), status), Err(RejectReason::Seen));
    second.join();
    assert!(other.meet(&second.introduce(member), status).is_ok());
    assert_eq!(other.meet(&first.introduce(member), status), Err(RejectReason::Replaced));
}

#[test]
fn the_identity_file_round_trips() {
    let (mut disk, mut remembered) = (Disk::default(), None);
    for token in 1..40 {
        let roster = Roster::start(remembered, Some(true), Incarnation(7), token);
        let mut roster = roster.expect("its log is there");
        let other = Roster::new(Incarnation(token)).introduce(NodeId(token));
        roster.meet(&other, Status { promised: token % 2 == 0, ..Status::default() }).unwrap();
        disk.run_all(&roster.save());
        remembered = startup::read(&disk).unwrap();
        assert_eq!(remembered, Some(roster));
    }
}
