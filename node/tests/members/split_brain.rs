//! A cluster grown from one member, as kubeadm does it. The first member's `--initial-cluster`
//! names only itself, so a stale data directory makes it the sole voter again.

use std::fs;
use std::path::{Path, PathBuf};

use crate::common::cluster::{assert_equal, put_with_retry, start_all, started, wait_leaderless};
use crate::common::{Server, files, quorate, run_to_exit, wait};
use crate::directories::copy_all;
use crate::membership::{ctl, grow, id_of};

fn start_first_member() -> Vec<Server> {
    let mut members = vec![Server::single()];
    members[0].run();
    members
}

/// Adds two members, and kills the first one once both are voters. Returns its ID.
async fn grow_and_kill_first(members: &mut Vec<Server>) -> String {
    grow(members, "b", "");
    grow(members, "c", "");
    // Only a voter can become the leader.
    for at in [1, 2] {
        let target = u64::from_str_radix(&id_of(&members[at]).await, 16).unwrap();
        let body = format!("{{\"targetID\":\"{target}\"}}");
        let transfers =
            |via: &Server| via.post("/v3/maintenance/transfer-leadership", &body).0 == 200;
        wait("a leadership transfer", || members.iter().any(transfers).then_some(()));
    }
    put_with_retry(&members[2].client().await, "balance", "100").await;
    assert_equal(members).await;
    let id = id_of(&members[0]).await;
    members[0].kill();
    id
}

fn copy_of(member: &Server) -> PathBuf {
    let copy = member.data.with_extension("copy");
    copy_all(&member.data, &copy);
    copy
}

fn put_back(copy: &Path, member: &Server) {
    fs::remove_dir_all(&member.data).and_then(|()| fs::rename(copy, &member.data)).unwrap();
}

/// The first member exits, its peers keep serving, and it stays rejected without them.
async fn assert_rejected(members: &mut [Server], id: &str, cause: &str) {
    let check = |(code, text): (Option<i32>, String)| {
        assert_eq!(code, Some(1), "{text}");
        for part in [cause, &format!("member remove {id}"), "member add m0"] {
            assert!(text.contains(part), "{part} is not in {text}");
        }
    };
    check(members[0].run_expecting_failure());
    let client = members[1].client().await;
    put_with_retry(&client, "later", "value").await;
    assert_eq!(client.get("balance").await.unwrap().as_deref(), Some("100"));
    members[1..].iter_mut().for_each(Server::kill);
    let before = files(&members[0].data);
    check(members[0].run_expecting_failure());
    assert_eq!(files(&members[0].data), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_first_member_is_rejected() {
    let mut members = start_first_member();
    let id = grow_and_kill_first(&mut members).await;
    fs::remove_dir_all(&members[0].data).unwrap();
    assert_rejected(&mut members, &id, "is not the data directory").await;
    let learned = |peer: &Server| peer.log().contains("is registered with another data directory");
    assert!(members[1..].iter().any(learned), "{}", members[1].log());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_member_that_was_replaced_cannot_bootstrap_with_its_old_flags() {
    let mut members = start_first_member();
    let id = grow_and_kill_first(&mut members).await;
    ctl(&members, &format!("member remove {id}"));
    ctl(&members, &format!("member add m0 --learner --peer-urls={}", members[0].peer_url));
    fs::remove_dir_all(&members[0].data).unwrap();
    assert_rejected(&mut members, &id, "--initial-cluster-state existing").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_snapshot_from_before_the_growth_is_rejected_until_it_is_forced() {
    let mut members = start_first_member();
    members[0].client().await.put("balance", "1").await.unwrap();
    members[0].signal("STOP");
    let copy = copy_of(&members[0]);
    members[0].signal("CONT");
    let id = grow_and_kill_first(&mut members).await;
    put_back(&copy, &members[0]);
    assert_rejected(&mut members, &id, "is an older copy").await;
    let mut last = members.remove(0).with("--force-new-cluster");
    last.run();
    assert_eq!(last.client().await.get("balance").await.unwrap().as_deref(), Some("1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_member_that_started_alone_exits_when_its_peers_return() {
    let mut members = start_first_member();
    members[0].kill();
    let copy = copy_of(&members[0]);
    members[0].run();
    let id = grow_and_kill_first(&mut members).await;
    members[1..].iter_mut().for_each(Server::kill);
    put_back(&copy, &members[0]);
    members[0].run();
    start_all(&mut members[1..]);
    assert_eq!(members[0].wait_for_exit().code(), Some(1), "{}", members[0].log());
    assert_rejected(&mut members, &id, "is an older copy").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_of_an_earlier_cluster_with_the_same_ids_stops_no_healthy_member() {
    let mut members = started(&[]);
    members.iter_mut().for_each(Server::kill);
    let copy = copy_of(&members[0]);
    members.iter().for_each(|member| fs::remove_dir_all(&member.data).unwrap());
    start_all(&mut members);
    put_with_retry(&members[1].client().await, "balance", "100").await;
    let id = id_of(&members[0]).await;
    members[0].kill();
    put_back(&copy, &members[0]);
    assert_rejected(&mut members, &id, "is not the data directory").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_can_be_forced_again_after_a_start_without_the_flag() {
    let mut members = start_first_member();
    for _ in 0..2 {
        grow(&mut members, "lost", "");
        members.iter_mut().for_each(Server::kill);
        members = vec![members.remove(0).with("--force-new-cluster")];
        members[0].run();
        assert_eq!(ctl(&members, "member list").lines().count(), 1);
        members[0].kill();
        members = vec![members.remove(0).without("--force-new-cluster")];
        members[0].run();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_quorum_waits_for_the_member_that_has_the_data() {
    let mut members = started(&[]);
    put_with_retry(&members[2].client().await, "balance", "100").await;
    members.iter_mut().for_each(Server::kill);
    for member in &mut members[..2] {
        fs::remove_dir_all(&member.data).unwrap();
        member.start();
    }
    let waits = "needs all initial members, and waits for m2";
    wait("the warnings", || members[..2].iter().all(|it| it.log().contains(waits)).then_some(()));
    let mut status = quorate();
    status.args(["ctl", "--endpoints", &members[0].client_url, "status"]);
    let (code, text) = run_to_exit(status);
    assert!(code != Some(0) && text.contains(waits), "{text}");
    assert!(text.contains("m2 is unreachable") && !text.contains("m1 is unreachable"), "{text}");
    members[2].start();
    for member in &mut members[..2] {
        assert_eq!(member.wait_for_exit().code(), Some(1), "{}", member.log());
    }
    members[2].kill();
    let mut last = members.remove(2).with("--force-new-cluster");
    last.run();
    assert_eq!(last.client().await.get("balance").await.unwrap().as_deref(), Some("100"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flag_lets_a_quorum_bootstrap_and_a_late_member_needs_none() {
    let mut members = Server::cluster(3);
    let mut late = members.remove(2);
    let mut members: Vec<_> =
        members.into_iter().map(|member| member.with("--bootstrap-with-quorum")).collect();
    start_all(&mut members);
    put_with_retry(&members[0].client().await, "balance", "100").await;
    late.run();
    members.push(late);
    assert_equal(&members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outdated_member_cannot_be_forced_beside_its_peers() {
    let mut members = started(&[]);
    let mut outdated = members.remove(2).with("--force-new-cluster");
    outdated.stop("TERM");
    put_with_retry(&members[0].client().await, "order", "paid").await;
    let before = files(&outdated.data.join("member/wal"));
    let (code, error) = outdated.run_expecting_failure();
    assert!(code == Some(1) && error.contains("--force-new-cluster is rejected"), "{error}");
    assert!(error.contains("utl snapshot save --data-dir"), "{error}");

    members[1].kill();
    wait_leaderless(&members[0].client().await).await;
    let (code, error) = outdated.run_expecting_failure();
    assert!(code == Some(1) && error.contains("has a later Raft log"), "{error}");
    assert_eq!(files(&outdated.data.join("member/wal")), before);

    members[1].run();
    let mut outdated = outdated.with("--force-without-peer-check");
    outdated.start();
    assert_eq!(outdated.wait_for_exit().code(), Some(1), "{}", outdated.log());
    assert!(outdated.log().contains("First save the writes"), "{}", outdated.log());
    put_with_retry(&members[1].client().await, "later", "value").await;
    assert_equal(&members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_latest_survivor_can_be_forced_while_an_outdated_one_runs() {
    let mut members = started(&[]);
    members[2].kill();
    put_with_retry(&members[0].client().await, "order", "paid").await;
    members[..2].iter_mut().for_each(Server::kill);
    members[2].start();
    wait("its status", || members[2].try_get("/version").ok());
    let mut forced = members.remove(0).with("--force-new-cluster");
    forced.run();
    assert_eq!(forced.client().await.get("order").await.unwrap().as_deref(), Some("paid"));
    assert!(members[1].wait_for_exit().success(), "{}", members[1].log());
    assert!(members[1].log().contains("first save them: `quorate utl snapshot save"));
}

#[tokio::test(flavor = "multi_thread")]
async fn at_most_one_of_the_members_that_are_forced_at_once_serves() {
    let mut members = started(&[]);
    members.iter_mut().for_each(Server::kill);
    let mut members = Vec::from_iter(members.into_iter().map(|it| it.with("--force-new-cluster")));
    members.iter_mut().for_each(Server::start);
    let is_rejected = |member: &Server| member.log().contains("--force-new-cluster is rejected");
    let is_forced = |member: &Server| member.log().contains("permanently removing");
    wait("their decisions", || {
        members.iter().all(|it| is_rejected(it) || is_forced(it)).then_some(())
    });
    assert!(members.iter().filter(|it| is_forced(it)).count() <= 1);
}

#[test]
fn a_member_that_was_rejected_beside_a_forced_one_stays_rejected() {
    let mut members = started(&[]);
    members.iter_mut().for_each(Server::kill);
    let mut members = Vec::from_iter(members.into_iter().map(|it| it.with("--force-new-cluster")));
    members[0].run();
    for is_forced_down in [false, true] {
        if is_forced_down {
            members[0].kill();
        }
        let (code, error) = members[1].run_expecting_failure();
        assert!(code == Some(1) && error.contains("another member was forced"), "{error}");
        assert!(error.contains("First save its data: `quorate utl snapshot save"), "{error}");
    }
    fs::remove_file(members[1].data.join("member/forced")).unwrap();
    members[1].run();
}

#[test]
fn members_that_were_forced_in_turn_report_each_other() {
    let mut members = started(&[]);
    members.iter_mut().for_each(Server::kill);
    members.pop();
    let mut members = Vec::from_iter(members.into_iter().map(|it| it.with("--force-new-cluster")));
    for member in &mut members {
        member.run();
        member.kill();
    }
    start_all(&mut members);
    wait_for_mismatch(&members[0]);
}

fn wait_for_mismatch(member: &Server) {
    wait("the mismatch", || {
        let mut status = quorate();
        status.args(["ctl", "--endpoints", &member.client_url, "status"]);
        run_to_exit(status).1.contains("lists a member of a separate cluster").then_some(())
    });
}

/// Configures two members, and returns them with flags that list only themselves, and the flag that
/// lists both.
fn separate_members() -> (Vec<Server>, String) {
    let members = Server::cluster(2);
    let both = members[0].bootstrap_flags().find(|it| it.starts_with("--initial-cluster="));
    let both = both.unwrap().to_owned();
    let alone = |(n, member): (usize, Server)| {
        let flag = format!("--initial-cluster=m{n}={}", member.peer_url);
        member.with_instead(&flag)
    };
    (members.into_iter().enumerate().map(alone).collect(), both)
}

#[test]
fn a_member_that_has_always_been_alone_exits_beside_a_listed_cluster() {
    let (mut members, both) = separate_members();
    start_all(&mut members);
    members.iter_mut().for_each(Server::kill);
    let second = members.remove(1).with_instead(&both);
    let mut first = members.remove(0).with_instead(&both);
    // A listed peer that is down is no evidence.
    first.run();
    let (code, error) = second.run_expecting_failure();
    assert!(code == Some(1) && error.contains("serves the separate cluster"), "{error}");
    assert!(error.contains("First save this member's data: `quorate utl snapshot save"), "{error}");
    assert_eq!(first.get("/health").0, 200);
    // Otherwise the two would take turns, each with its own data.
    first.kill();
    let (code, error) = second.run_expecting_failure();
    assert!(code == Some(1) && error.contains("an earlier start found"), "{error}");
    assert!(error.contains("First save this member's data"), "{error}");
    first.run();

    let alone = format!("--initial-cluster=m1={}", second.peer_url);
    let mut second = second.with_instead(&alone);
    second.run();
    assert_eq!(first.wait_for_exit().code(), Some(1), "{}", first.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shrunk_member_only_reports_a_separate_cluster_at_a_former_peer() {
    let mut members = Server::cluster(2);
    start_all(&mut members);
    let removed = id_of(&members[1]).await;
    ctl(&members[..1], &format!("member remove {removed}"));
    members[1].wait_for_exit();
    fs::remove_dir_all(&members[1].data).unwrap();
    let alone = format!("--initial-cluster=m1={}", members[1].peer_url);
    let mut other = members.remove(1).with_instead(&alone).with("--initial-cluster-token=other");
    other.run();
    members[0].stop("TERM");
    members[0].run();
    wait_for_mismatch(&members[0]);
    put_with_retry(&members[0].client().await, "later", "value").await;
}
