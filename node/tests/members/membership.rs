//! Adds, promotes, replaces and removes members as an operator would: with `ctl`, and the settings
//! that it prints.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tonic::Code;

use crate::common::cluster::{assert_equal, leader, started};
use crate::common::etcd::can_run;
use crate::common::{Client, SOON, Server, http_post_with, quorate, run_to_exit, wait};

/// Runs a `ctl` command against the running members, asserts that it succeeds, and returns its
/// output.
pub(crate) fn ctl(members: &[Server], line: &str) -> String {
    let (code, text) = run_to_exit(ctl_command(quorate(), &["ctl"], members, line));
    assert_eq!(code, Some(0), "{line}: {text}");
    text
}

fn ctl_command(mut command: Command, first: &[&str], members: &[Server], line: &str) -> Command {
    let running = members.iter().filter(|member| member.is_running());
    let endpoints: Vec<&str> = running.map(|member| &member.client_url[..]).collect();
    command.args(first).arg(format!("--endpoints={}", endpoints.join(",")));
    command.args(line.split_whitespace());
    command
}

/// Extracts a setting from the output of `member add`.
fn setting(printed: &str, name: &str) -> String {
    let line = printed.lines().find_map(|line| line.strip_prefix(&format!("{name}=")));
    line.unwrap_or_else(|| panic!("no {name} in {printed}")).trim_matches('"').to_owned()
}

/// Adds a member and starts it.
pub(crate) fn grow(members: &mut Vec<Server>, name: &str, flags: &str) {
    let mut added = Server::joining(name, |peer| {
        let printed = ctl(members, &format!("member add {name} --peer-urls={peer} {flags}"));
        assert_eq!(setting(&printed, "ETCD_INITIAL_CLUSTER_STATE"), "existing");
        setting(&printed, "ETCD_INITIAL_CLUSTER")
    });
    added.run();
    members.push(added);
}

/// Returns a member's ID in hexadecimal.
pub(crate) async fn id_of(member: &Server) -> String {
    let status = member.client().await.status().await.unwrap();
    format!("{:x}", status.header.unwrap().member_id)
}

/// Waits until the leader has applied all committed entries, including membership changes.
async fn settled(members: &[Server]) {
    let begin = Instant::now();
    loop {
        let status = members[leader(members).await].client().await.status().await.unwrap();
        if status.raft_applied_index == status.raft_index {
            return;
        }
        assert!(begin.elapsed() < SOON);
    }
}

/// Puts until stopped, and fails over to the next member on connection errors, as a client library
/// does. Returns the number of acknowledged puts.
async fn put_all(
    urls: Arc<std::sync::Mutex<Vec<String>>>,
    key: String,
    stop: Arc<AtomicBool>,
) -> u64 {
    let (mut count, mut at) = (0, 0);
    let connect = |at: usize| {
        let urls = urls.lock().unwrap().clone();
        async move { Client::connect(&urls[at % urls.len()]).await }
    };
    let mut client = connect(at).await;
    let mut since = Instant::now();
    while !stop.load(Ordering::Relaxed) {
        match client.put(&key, &count.to_string()).await {
            Ok(_) => {
                count += 1;
                since = Instant::now();
            }
            // A client library would hide a closed or refused connection from its user.
            Err(status) if status.code() == Code::Unavailable || has_closed(&status) => {
                assert!(since.elapsed() < SOON, "{key}: {status}");
                at += 1;
                client = connect(at).await;
            }
            Err(status) => panic!("put {count} of {key}: {status}"),
        }
    }
    count
}

/// Returns whether the connection was closed, possibly gracefully just before the call. tonic
/// reports that as an internal error, where other libraries retry.
fn has_closed(status: &tonic::Status) -> bool {
    let is_goaway = format!("{status:?}").contains("GoAway(b\"\", NO_ERROR");
    // hyper cancels a request that it had not yet sent when the connection closed.
    let is_unsent = format!("{status:?}").contains("hyper::Error(Canceled");
    is_goaway
        || is_unsent
        || (status.code() == Code::Unknown && status.message().contains("transport"))
}

/// One member becomes three, each of them is replaced, and then there is one again. Clients write all
/// the time.
#[tokio::test(flavor = "multi_thread")]
async fn every_member_is_replaced_while_clients_write() {
    let mut members = vec![Server::single()];
    members[0].run();
    let urls = Arc::new(std::sync::Mutex::new(vec![members[0].client_url.clone()]));
    let list = |members: &[Server]| {
        *urls.lock().unwrap() = members.iter().map(|it| it.client_url.clone()).collect();
    };
    let stop = Arc::new(AtomicBool::new(false));
    let load: Vec<_> = (0..4)
        .map(|n| tokio::spawn(put_all(Arc::clone(&urls), format!("key{n}"), Arc::clone(&stop))))
        .collect();
    for name in ["n1", "n2"] {
        grow(&mut members, name, "");
        list(&members);
    }
    for name in ["n3", "n4", "n5"] {
        grow(&mut members, name, "");
        settled(&members).await;
        let id = id_of(&members[0]).await;
        list(&members[1..]);
        ctl(&members, &format!("member remove {id}"));
        let mut removed = members.remove(0);
        assert!(removed.wait_for_exit().success(), "{}", removed.log());
        assert!(removed.log().contains("was removed from its cluster"), "{}", removed.log());
    }
    while members.len() > 1 {
        let id = id_of(&members[0]).await;
        list(&members[1..]);
        ctl(&members, &format!("member remove {id}"));
        assert!(members.remove(0).wait_for_exit().success());
    }
    stop.store(true, Ordering::Relaxed);
    let client = members[0].client().await;
    for (n, load) in load.into_iter().enumerate() {
        let count = load.await.unwrap();
        assert!(count > 0, "client {n} wrote nothing");
        let value = client.get(&format!("key{n}")).await.unwrap().unwrap();
        assert!(value.parse::<u64>().unwrap() + 1 >= count, "{value} after {count} puts");
    }
    let last = ctl(&members, "member list");
    assert_eq!(last.lines().count(), 1, "{last}");
    let id = id_of(&members[0]).await;
    let (code, error) =
        run_to_exit(ctl_command(quorate(), &["ctl"], &members, &format!("member remove {id}")));
    assert_eq!(code, Some(1), "{error}");
    assert!(error.contains("re-configuration failed due to not enough started members"));
}

#[tokio::test(flavor = "multi_thread")]
async fn learner_rejects_most_requests_until_promoted() {
    let mut members = vec![Server::single()];
    members[0].run();
    members[0].client().await.put("x", "1").await.unwrap();
    grow(&mut members, "learner", "--learner");
    let learner = members[1].client().await;
    let error = learner.get("x").await.unwrap_err();
    assert_eq!(error.code(), Code::FailedPrecondition);
    assert_eq!(error.message(), "etcdserver: rpc not supported for learner");
    let status = learner.status().await.unwrap();
    assert!(status.is_learner);
    let (code, body) = members[1].get("/readyz");
    assert!(code == 503 && body.contains("[-]non_learner failed"), "{body}");
    members.reverse();
    for line in ["put x 1", "lock l -- true"] {
        ctl(&members, line); // `ctl` skips the learner.
    }
    members.reverse();
    let id = id_of(&members[1]).await;
    let begin = Instant::now();
    // Only the leader knows the learner's progress, so retry until it has caught up.
    loop {
        let command =
            ctl_command(quorate(), &["ctl"], &members[..1], &format!("member promote {id}"));
        let (code, text) = run_to_exit(command);
        if code == Some(0) {
            break;
        }
        assert!(text.contains("in sync with leader") && begin.elapsed() < SOON, "{text}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    while learner.get("x").await.is_err() {
        assert!(begin.elapsed() < SOON);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let again = ctl_command(quorate(), &["ctl"], &members, &format!("member promote {id}"));
    assert!(run_to_exit(again).1.contains("can only promote a learner member"));
    let (_, body) = members[0].get("/metrics");
    let error = "etcdserver: can only promote a learner member";
    for line in [
        "etcd_server_learner_promote_successes 1\n",
        &format!("etcd_server_learner_promote_failures{{Reason=\"{error}\"}} 1\n"),
    ] {
        assert!(body.contains(line), "no {line} in {body}");
    }
}

/// Follows the advice that a member prints when it has lost its data.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_its_data_is_replaced() {
    let mut members = started(&[]);
    let id = id_of(&members[2]).await;
    members[2].kill();
    leader(&members).await;
    std::fs::remove_dir_all(&members[2].data).unwrap();
    let (code, error) = members[2].run_expecting_failure();
    assert_eq!(code, Some(1), "{error}");
    assert!(error.contains(&format!("member remove {id}")), "{error}");
    ctl(&members, &format!("member remove {id}"));
    members.remove(2);
    grow(&mut members, "new", "");
    assert_equal(&members).await;
}

/// This must hold even right after a crash, before the dead member has timed out.
#[tokio::test(flavor = "multi_thread")]
async fn removal_that_would_lose_the_quorum_is_rejected() {
    let mut members = started(&[]);
    let leader_index = leader(&members).await;
    let (gone, needed) = ((leader_index + 1) % 3, (leader_index + 2) % 3);
    let ids = [id_of(&members[gone]).await, id_of(&members[needed]).await];
    members[gone].kill();
    wait("the leader to notice it", || {
        members[leader_index].log().contains(&format!("peer={}", ids[0])).then_some(())
    });
    let line = format!("member remove {}", ids[1]);
    let (code, text) = run_to_exit(ctl_command(quorate(), &["ctl"], &members, &line));
    assert!(code == Some(1) && text.contains("etcdserver: unhealthy cluster"), "{text}");
    ctl(&members, &format!("member remove {}", ids[0]));
}

/// etcd's log line, which startup scripts wait for.
const REMOVED: &str = "the member has been permanently removed from the cluster";

#[tokio::test(flavor = "multi_thread")]
async fn member_removed_while_down_exits_when_it_restarts() {
    let mut members = started(&[]);
    let id = id_of(&members[1]).await;
    members[1].kill();
    // Wait for a leader, since a request forwarded to a dead one is lost.
    leader(&members).await;
    ctl(&members, &format!("member remove {id}"));
    wait("the log line", || members[0].log().contains("removed member").then_some(()));
    members[1].start();
    assert!(members[1].wait_for_exit().success(), "{}", members[1].log());
    assert!(members[1].log().contains(&format!("member {id} was removed from its cluster")));
    assert!(members[1].log().contains(REMOVED), "{}", members[1].log());
    let list = ctl(&members, "member list");
    assert_eq!(list.lines().count(), 2, "{list}");
}

/// At this point the new member has persisted only its WAL, and nothing in its backend.
#[tokio::test(flavor = "multi_thread")]
async fn added_member_survives_an_immediate_restart() {
    let mut members = vec![Server::single()];
    members[0].run();
    grow(&mut members, "second", "");
    grow(&mut members, "third", "--learner");
    for member in &mut members[1..] {
        member.kill();
        member.run();
        assert!(member.log().contains("--initial-cluster-state=existing"), "{}", member.log());
        assert!(!member.log().contains("--initial-cluster-token"), "{}", member.log());
    }
    members[0].kill();
    members[1].kill();
    members[0].start();
    members[1].run();
    members[0].wait_ready();
    members[0].client().await.put("k", "v").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn member_removed_while_running_exits_on_every_later_start() {
    let mut members = started(&[]);
    let id = id_of(&members[2]).await;
    ctl(&members, &format!("member remove {id}"));
    assert!(members[2].wait_for_exit().success());
    assert!(members[2].log().contains(REMOVED), "{}", members[2].log());
    let (code, output) = members[2].run_expecting_failure();
    assert!(output.contains(REMOVED) && !output.contains("established TCP"), "{output}");
    assert_eq!(code, Some(0), "{output}");
    assert!(output.contains(&format!("member {id} was removed from its cluster")), "{output}");
}

/// The error explains how to add the member.
#[tokio::test(flavor = "multi_thread")]
async fn member_that_was_not_added_cannot_join() {
    let mut first = Server::single();
    first.run();
    let non_member =
        Server::joining("stranger", |peer| format!("m0={},stranger={peer}", first.peer_url));
    let (code, error) = non_member.run_expecting_failure();
    assert_eq!(code, Some(1), "{error}");
    let advice = format!("member add stranger --peer-urls={}", non_member.peer_url);
    assert!(error.contains(&advice), "{error}");
    assert!(!non_member.data.exists(), "nothing is left behind");
}

#[tokio::test(flavor = "multi_thread")]
async fn etcdctl_replaces_a_member() {
    if !can_run("etcdctl_replaces_a_member", &[["etcdctl", "version"]]) {
        return;
    }
    let etcdctl = |members: &[Server], line: &str| {
        let mut command = Command::new("etcdctl");
        command.env("ETCDCTL_API", "3");
        let (code, text) = run_to_exit(ctl_command(command, &[], members, line));
        assert_eq!(code, Some(0), "{line}: {text}");
        text
    };
    let mut members = started(&[]);
    let id = id_of(&members[0]).await;
    let removed = etcdctl(&members, &format!("member remove {id}"));
    assert!(removed.starts_with(&format!("Member {id:>16} removed from cluster")), "{removed}");
    assert!(members.remove(0).wait_for_exit().success());
    let mut new = Server::joining("etcd2", |peer| {
        let printed = etcdctl(&members, &format!("member add etcd2 --peer-urls={peer}"));
        setting(&printed, "ETCD_INITIAL_CLUSTER")
    });
    new.run();
    members.push(new);
    let list = etcdctl(&members, "member list");
    assert_eq!(list.matches("started").count(), 3, "{list}");
    assert_equal(&members).await;
}

/// The first entry of the Raft log still assigns that address to the removed member.
#[tokio::test(flavor = "multi_thread")]
async fn member_moves_to_the_address_of_a_removed_initial_member() {
    let mut members = started(&[]);
    let (moving, gone) = (id_of(&members[1]).await, id_of(&members[2]).await);
    ctl(&members[..2], &format!("member remove {gone}"));
    // Keep the removed `Server` for its peer URL.
    let mut removed = members.remove(2);
    removed.wait_for_exit();
    let url = &removed.peer_url;
    ctl(&members[1..], &format!("member update {moving} --peer-urls={url}"));
    let mut moved = members.remove(1);
    moved.stop("TERM");
    let moved = moved.with_instead(&format!("--listen-peer-urls={url}"));
    members.push(moved.with_instead(&format!("--initial-advertise-peer-urls={url}")));
    members[1].run();
    assert_equal(&members).await;
}

#[test]
fn a_peer_url_that_is_removed_and_added_again_at_once_gets_a_new_id() {
    let members = started(&["--enable-v2", "--strict-reconfig-check=false"]);
    let url = Server::single().peer_url.clone();
    let mut ids = BTreeSet::new();
    for round in 0..18 {
        let via = &members[round % 3];
        let id = if round < 12 {
            let add = json!({"peerURLs": [url], "isLearner": round % 2 == 0}).to_string();
            let (status, body) = via.post("/v3/cluster/member/add", &add);
            assert_eq!(status, 200, "{body}");
            let added: Value = serde_json::from_str(&body).unwrap();
            format!("{:x}", added["member"]["ID"].as_str().unwrap().parse::<u64>().unwrap())
        } else {
            let (header, add) = ("Content-Type: application/json", json!({"peerURLs": [url]}));
            let (status, body) =
                http_post_with(&via.client_url, "/v2/members", header, &add.to_string());
            assert_eq!(status, 201, "{body}");
            serde_json::from_str::<Value>(&body).unwrap()["id"].as_str().unwrap().to_owned()
        };
        ctl(&members, &format!("member remove {id}"));
        assert!(ids.insert(id));
    }
}
