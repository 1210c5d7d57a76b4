//! Corrupted members: the backend and WAL are repaired automatically, a WAL with a corrupted tail
//! is rejected with the commands to replace the member, and `--force-new-cluster` recovers from the
//! last survivor.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use tonic::Code;

use crate::common::cluster::{assert_equal, leader, put_with_retry, start_all, started};
use crate::common::{Server, http_get, try_http_get, wait};
use crate::directories::copy_all;
use crate::membership::{ctl, id_of};

/// Starts three members, and writes until all have truncated their Raft logs.
pub(crate) async fn with_truncated_logs() -> Vec<Server> {
    let members = started(&["--snapshot-count=20", "--snapshot-catchup-entries=5"]);
    let client = members[leader(&members).await].client().await;
    for key in 0..200 {
        put_with_retry(&client, &format!("k{key:03}"), "value").await;
    }
    for member in &members {
        wait("a shorter log", || member.log().contains("compacted the Raft log").then_some(()));
    }
    members
}

/// Returns the offset of a file's last nonzero byte.
fn last_nonzero(path: &Path) -> usize {
    fs::read(path).unwrap().iter().rposition(|byte| *byte != 0).unwrap()
}

fn flip_bit(path: &Path, at: usize) {
    let byte = fs::read(path).unwrap()[at];
    let file = File::options().write(true).open(path).unwrap();
    file.write_all_at(&[byte ^ 4], at as u64).unwrap();
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> =
        fs::read_dir(directory).unwrap().map(|file| file.unwrap().path()).collect();
    files.retain(|path| path.metadata().unwrap().len() > 0);
    files.sort();
    files
}

fn all_ready(members: &[Server]) {
    for member in members {
        wait("all to be ready", || {
            let response = try_http_get(&member.client_url, "/readyz").ok()?;
            (response.0 == 200).then_some(())
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_backend_is_recovered_from_a_peer() {
    let mut members = with_truncated_logs().await;
    members[2].kill();
    put_with_retry(&members[leader(&members).await].client().await, "meanwhile", "value").await;
    let store = members[2].data.join("member/store");
    fs::remove_dir_all(&store).unwrap();
    members[2].run();
    assert!(members[2].log().contains("recovered the keyspace"), "{}", members[2].log());
    assert_equal(&members).await;
    // The recovered member can form a quorum again.
    members[0].kill();
    put_with_retry(&members[leader(&members).await].client().await, "later", "value").await;
}

/// The backend is lost too, so it cannot be used to repair the WAL.
#[tokio::test(flavor = "multi_thread")]
async fn entries_lost_to_wal_corruption_are_recovered_from_peers() {
    let mut members = with_truncated_logs().await;
    members[1].kill();
    let wal = members[1].data.join("member/wal");
    let newest = files(&wal).pop().unwrap();
    flip_bit(&newest, last_nonzero(&newest) / 2);
    fs::remove_dir_all(members[1].data.join("member/store")).unwrap();
    put_with_retry(&members[leader(&members).await].client().await, "meanwhile", "value").await;
    members[1].run();
    assert!(members[1].log().contains("repaired the corrupted WAL"), "{}", members[1].log());
    assert_equal(&members).await;
    assert!(!wal.join("promised.wal").exists(), "the repair is complete");
    // The repaired member is a voter again, and may become the leader.
    members[0].kill();
    put_with_retry(&members[leader(&members).await].client().await, "later", "value").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupted_wal_tail_is_rejected_with_replacement_commands() {
    let mut members = with_truncated_logs().await;
    let id = id_of(&members[1]).await;
    members[1].kill();
    let newest = files(&members[1].data.join("member/wal")).pop().unwrap();
    flip_bit(&newest, last_nonzero(&newest));
    let (code, error) = members[1].run_expecting_failure();
    assert_eq!(code, Some(1), "{error}");
    let peer = &members[1].peer_url;
    for part in [
        newest.to_str().unwrap(),
        &format!("quorate ctl member remove {id}, "),
        &format!("quorate ctl member add m1 --peer-urls={peer}, "),
    ] {
        assert!(error.contains(part), "{part} is not in {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn survivor_forces_a_new_cluster_that_grows_again() {
    let mut members = with_truncated_logs().await;
    let id = id_of(&members[0]).await;
    members.iter_mut().for_each(Server::kill);
    let flag = "--force-new-cluster";
    let mut rest = members.split_off(1);
    let mut last = members.remove(0).with(flag);
    last.run();
    let client = last.client().await;
    assert_eq!(client.get("k199").await.unwrap().as_deref(), Some("value"));
    client.put("alone", "value").await.unwrap();
    assert_eq!(id_of(&last).await, id, "it is the same member");
    let mut members = vec![last];
    assert_eq!(ctl(&members, "member list").lines().count(), 1);
    // A former member that restarts learns that it was removed.
    rest[0].start();
    assert!(rest[0].wait_for_exit().success(), "{}", rest[0].log());
    crate::membership::grow(&mut members, "new", "");
    // The flag is still set, but must not remove the new member.
    members[0].kill();
    members[0].run();
    assert!(members[0].log().contains("--force-new-cluster was already applied"));
    assert_eq!(ctl(&members, "member list").lines().count(), 2);
    assert_equal(&members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn forced_member_takes_no_snapshot_from_the_members_it_removed() {
    let mut members = with_truncated_logs().await;
    members.iter_mut().for_each(Server::kill);
    let mut last = members.remove(0).with("--force-new-cluster");
    for _ in 0..2 {
        last.run();
        last.kill();
        fs::remove_file(last.data.join("member/forced")).unwrap(); // Lets the flag apply again.
    }
    last.run();
    last.kill();
    let store = last.data.join("member/store");
    fs::remove_dir_all(store.join("keyspaces")).unwrap();
    let before = crate::common::files(&store);
    start_all(&mut members);
    for _ in 0..2 {
        let (code, output) = last.run_expecting_failure();
        last = last.without("--force-new-cluster");
        assert!(code == Some(1) && output.contains("--force-new-cluster removed"), "{output}");
    }
    assert!(crate::common::files(&store) == before, "the backend changed");
}

/// This happens if the data disk is not mounted, for example.
#[tokio::test(flavor = "multi_thread")]
async fn member_without_data_cannot_force_a_new_cluster() {
    let mut members = started(&[]);
    put_with_retry(&members[leader(&members).await].client().await, "precious", "value").await;
    let mut emptied = members.remove(0).with("--force-new-cluster");
    emptied.kill();
    fs::remove_dir_all(&emptied.data).unwrap();
    let (code, output) = emptied.run_expecting_failure();
    assert!(code == Some(1) && output.contains("this member has no data"), "{output}");
    assert!(output.contains("is not the data directory that member"), "{output}");
    assert_eq!(ctl(&members, "member list").lines().count(), 3);
}

/// Its flags still list its former peers, so it would otherwise wait for them to repair its WAL.
#[tokio::test(flavor = "multi_thread")]
async fn forcing_a_sole_member_discards_its_lost_entries() {
    let mut last = started(&[]).remove(0).with("--force-new-cluster");
    last.kill();
    last.run();
    last.stop("TERM");
    let (store, before) = (last.data.join("member/store"), last.data.with_file_name("store"));
    copy_all(&store, &before);
    last.run();
    let client = last.client().await;
    for key in 0..200 {
        client.put(&format!("k{key:03}"), "value").await.unwrap();
    }
    last.kill();
    let newest = files(&last.data.join("member/wal")).pop().unwrap();
    flip_bit(&newest, last_nonzero(&newest) / 2);
    // Simulate a backend that has not been written since the copy.
    fs::remove_dir_all(&store).and_then(|()| fs::rename(before, &store)).unwrap();
    fs::remove_file(last.data.join("member/forced")).unwrap();
    last.run();
    assert!(last.log().contains("discarding the lost entries"), "{}", last.log());
    last.client().await.put("later", "value").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn force_new_cluster_applies_only_once_on_a_single_member() {
    let mut members = vec![Server::single().with("--force-new-cluster")];
    members[0].run();
    crate::membership::grow(&mut members, "new", "");
    members[0].stop("TERM");
    members[0].run();
    assert_eq!(ctl(&members, "member list").lines().count(), 2);
}

/// The backend lags the WAL by seconds, and does not list the second member yet.
#[tokio::test(flavor = "multi_thread")]
async fn force_new_cluster_removes_a_just_added_member() {
    let mut members = vec![Server::single()];
    members[0].run();
    crate::membership::grow(&mut members, "new", "");
    members.iter_mut().for_each(Server::kill);
    let mut members = vec![members.remove(0).with("--force-new-cluster")];
    members[0].run();
    assert_eq!(ctl(&members, "member list").lines().count(), 1);
}

/// A member that cannot reach the peers it needs reports that on every endpoint, and recovers
/// automatically once they are back.
#[tokio::test(flavor = "multi_thread")]
async fn member_without_a_backend_reports_what_it_waits_for() {
    let mut members = with_truncated_logs().await;
    let id = id_of(&members[2]).await;
    members.iter_mut().for_each(Server::kill);
    fs::remove_dir_all(members[2].data.join("member/store")).unwrap();
    members[2].start();
    let reason = "this member cannot serve yet: its backend is corrupted, and it needs a snapshot";
    let fetch = |path: &str| {
        wait(path, || try_http_get(&members[2].client_url, path).ok().filter(|it| !it.1.is_empty()))
    };
    for (path, status, text) in [
        ("/health", 503, "{\"health\":\"false\",\"reason\":\"this member cannot serve yet: "),
        ("/readyz", 503, "[-]linearizable_read failed: this member cannot serve yet: "),
        ("/readyz/non_learner", 503, "[-]non_learner failed: this member cannot serve yet: "),
        ("/livez", 200, "ok\n"),
        ("/version", 200, "{\"etcdserver\":"),
        ("/metrics", 200, "etcd_server_has_leader 0\n"),
        ("/v3/kv/range", 503, reason),
    ] {
        let (code, response) = fetch(path);
        assert!(code == status && response.contains(text), "{path}: {code} {response}");
    }
    let (status, response) = http_get(&members[2].peer_url, "/quorate/members");
    assert!(status == 503 && response.starts_with(reason), "other members: {response}");

    let client = members[2].client().await;
    let status = client.status().await.unwrap();
    assert_eq!(format!("{:x}", status.header.unwrap().member_id), id);
    assert!(status.errors[0].starts_with(reason), "{:?}", status.errors);
    let peer_url = &members[0].peer_url;
    wait("it to say whom it does not reach", || {
        fetch("/health").1.contains(&format!("{peer_url}: ")).then_some(())
    });
    // A client with no other endpoint retries, and then gets the reason.
    let first = client.get("k000").await.unwrap_err();
    let second = client.get("k000").await.unwrap_err();
    assert_eq!((first.code(), second.code()), (Code::Unavailable, Code::Unavailable));
    assert!(second.message().starts_with(reason), "{first}, then {second}");

    members[0].start();
    members[1].start();
    all_ready(&members);
    assert_equal(&members).await;
    let (_, response) = members[2].get("/metrics");
    let fetched = |line: &str| line.starts_with("etcd_network_snapshot_receive_success{From=");
    assert!(response.lines().any(fetched), "{response}");
}

/// The member keeps voting, but its only running peer has not reached the start of its Raft log.
#[tokio::test(flavor = "multi_thread")]
async fn member_without_a_backend_waits_for_an_up_to_date_peer() {
    let mut members = with_truncated_logs().await;
    members[0].kill();
    let client = members[1].client().await;
    for key in 0..100 {
        put_with_retry(&client, &format!("k{key:03}"), "newer").await;
    }
    members[1].kill();
    members[2].kill();
    fs::remove_dir_all(members[2].data.join("member/store")).unwrap();
    members[0].start();
    members[2].start();
    wait("it to run", || {
        let log = members[2].log();
        log.contains("this member keeps voting, and fetches the keyspace from a peer").then_some(())
    });
    let reason = "this member cannot serve yet: its backend is corrupted, and it needs a snapshot";
    for (path, status, text) in [
        ("/health", 503, reason),
        ("/readyz", 503, reason),
        ("/metrics", 200, "etcd_server_id{server_id=\""),
        ("/livez", 200, "ok\n"),
    ] {
        wait(path, || {
            let (code, response) = try_http_get(&members[2].client_url, path).ok()?;
            (code == status && response.contains(text)).then_some(())
        });
    }
    members[1].start();
    all_ready(&members);
    assert_equal(&members).await;
    let found = members[2].client().await.get("k099").await.unwrap();
    assert_eq!(found.as_deref(), Some("newer"));
}

#[tokio::test(flavor = "multi_thread")]
async fn joining_member_reports_that_its_cluster_is_unreachable() {
    let mut first = Server::single();
    first.run();
    let mut members = vec![first];
    let mut added = Server::joining("late", |peer| {
        ctl(&members, &format!("member add late --peer-urls={peer}"));
        format!("m0={},late={peer}", members[0].peer_url)
    });
    members[0].kill();
    added.start();
    let reason = "this member cannot serve yet: it is contacting the cluster to join: http://";
    wait("the reason", || {
        let response = try_http_get(&added.client_url, "/health").ok()?;
        (response.0 == 503 && response.1.contains(reason)).then_some(())
    });
    assert!(added.stop("TERM").success(), "{}", added.log());
    added.start();
    members[0].run();
    added.wait_ready();
    members.push(added);
    assert_equal(&members).await;
}
