//! Copies of data directories that run alongside their originals, as when a cluster is cloned.

use std::fs;

use crate::common::cluster::{assert_equal, put_with_retry, started};
use crate::common::{Server, wait};
use crate::directories::copy_all;
use crate::membership::{ctl, grow};

/// Copies the directory of a running member, as a disk snapshot would.
fn snapshot(original: &Server, copy: &Server) {
    original.signal("STOP");
    copy_all(&original.data, &copy.data);
    original.signal("CONT");
}

fn copy_of(original: &Server) -> Server {
    let copy = Server::single();
    snapshot(original, &copy);
    copy
}

fn identity(member: &Server) -> String {
    fs::read_to_string(member.data.join("member/identity")).unwrap()
}

/// Waits until every member has recorded the current start of all others. Returns their records.
pub(crate) fn recorded(members: &[Server]) -> Vec<String> {
    wait("the members to record each other", || {
        let files: Vec<String> = members.iter().map(identity).collect();
        let is_known = |file: &String| {
            let token = file.lines().nth(1).unwrap().split(' ').nth(3).unwrap();
            let has_joined = |line: &str| line.contains(token) && line.ends_with("joined");
            files.iter().all(|other| other.lines().any(has_joined))
        };
        files.iter().all(is_known).then_some(files)
    })
}

fn deferrals(copy: &Server) -> usize {
    copy.log().matches("another process is already running as member").count()
}

/// Starts a copy, and waits until it logs that `peers` peers have deferred it.
fn start_deferred(copy: &mut Server, peers: usize) {
    let before = deferrals(copy);
    copy.start();
    wait("the copy to be deferred", || (deferrals(copy) >= before + peers).then_some(()));
}

async fn assert_restarts(members: &mut [Server]) {
    for member in members.iter_mut() {
        member.kill();
        member.run();
    }
    put_with_retry(&members[0].client().await, "after", "restart").await;
    assert_equal(members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_records_nothing_from_its_running_copy() {
    let mut members = started(&[]);
    let before = recorded(&members);
    let mut copies = Server::cluster(3);
    members.iter().zip(&copies).for_each(|(member, copy)| snapshot(member, copy));
    put_with_retry(&members[0].client().await, "k", "later").await;
    for _ in 0..3 {
        copies.iter_mut().for_each(|copy| start_deferred(copy, 2));
        copies.iter_mut().for_each(Server::kill);
    }
    assert_eq!(recorded(&members), before);
    assert!(members.iter().all(|member| deferrals(member) > 0), "the peers log no warning");
    assert_restarts(&mut members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_stopped_member_waits_and_is_rejected_once_the_original_stops() {
    let mut members = started(&[]);
    let mut copy = Server::single();
    members[0].stop("TERM");
    copy_all(&members[0].data, &copy.data);
    members[0].run();
    recorded(&members);
    start_deferred(&mut copy, 2);
    assert!(!identity(&copy).contains("rejected"));
    members[0].kill();
    assert_eq!(copy.wait_for_exit().code(), Some(1));
    members[0].run();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_restarts_finds_the_original_first() {
    let mut members = started(&[]);
    recorded(&members);
    let mut copy = copy_of(&members[0]);
    start_deferred(&mut copy, 2);
    for at in [1, 2, 1, 2] {
        members[at].kill();
        members[at].run();
        recorded(&members);
    }
    copy.kill();
    assert_restarts(&mut members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_of_a_sole_voter_and_of_its_learner_wait() {
    let mut members = vec![Server::single()];
    members[0].run();
    grow(&mut members, "learner", "--learner");
    let before = recorded(&members);
    members.iter().for_each(|member| start_deferred(&mut copy_of(member), 1));
    assert_eq!(recorded(&members), before);
    assert_restarts(&mut members).await;
}

/// The copy still lists the original's peer URL, so a member that is added to it dials the original.
#[tokio::test(flavor = "multi_thread")]
async fn a_forced_copy_that_grows_does_not_stop_the_original() {
    let mut members = started(&[]);
    recorded(&members);
    let mut staging =
        [copy_of(&members[0]).with("--force-new-cluster").with("--force-without-peer-check")];
    staging[0].run();
    let mut added = Server::joining("added", |peer| {
        ctl(&staging, &format!("member add added --peer-urls={peer}"));
        format!("m0={},added={peer}", staging[0].peer_url)
    });
    added.start();
    wait("the copy to be deferred", || (deferrals(&staging[0]) > 0).then_some(()));
    drop((staging, added));
    assert_restarts(&mut members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_flags_on_another_machine_leave_no_record() {
    let mut members = started(&[]);
    let before = recorded(&members);
    for state in ["--initial-cluster-state=new", "--initial-cluster-state=existing"] {
        let flags = members[0].bootstrap_flags().filter(|flag| !flag.starts_with("--data-dir"));
        let (code, text) =
            flags.fold(Server::single().with(state), Server::with_instead).run_expecting_failure();
        assert!(code == Some(1) && text.contains("is not the data directory"), "{text}");
    }
    assert_eq!(recorded(&members), before);
    assert_restarts(&mut members).await;
}

/// Like a machine without power, a paused process neither responds nor closes its connections.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_restarts_while_its_old_connections_are_silent() {
    let mut members = started(&[]);
    recorded(&members);
    let mut restarted = Server::single();
    members[0].signal("STOP");
    copy_all(&members[0].data, &restarted.data);
    restarted.run();
    members[1].kill();
    put_with_retry(&restarted.client().await, "needs", "the restarted member").await;
}
