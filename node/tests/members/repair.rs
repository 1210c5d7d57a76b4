//! Corrupted members: the backend and WAL are repaired automatically, a WAL with a corrupted tail
//! is rejected with the commands to replace the member, and `--force-new-cluster` recovers from the
//! last survivor.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use tonic::Code;

use crate::common::cluster::{assert_equal, leader, put_somehow, start_all, started};
use crate::common::{Server, http_get, try_http_get, wait};
use crate::directories::copy_all;
use crate::membership::{ctl, id_of};

/// Starts three members, and writes until all have truncated their Raft logs.
pub async fn with_short_logs() -> Vec<Server> {
    let members = started(&["--snapshot-count=20", "--snapshot-catchup-entries=5"]);
    let client = members[leader(&members).await].client().await;
    for key in 0..200 {
        put_somehow(&client, &format!("k{key:03}"), "value").await;
    }
    for member in &members {
        wait("a shorter log", || member.log().contains("compacted the Raft log").then_some(()));
    }
    members
}

/// Returns the offset of a file's last nonzero byte.
fn end(path: &Path) -> usize {
    fs::read(path).unwrap().iter().rposition(|byte| *byte != 0).unwrap()
}

fn damage(path: &Path, at: usize) {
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
            let page = try_http_get(&member.client_url, "/readyz").ok()?;
            (page.0 == 200).then_some(())
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_key_space_comes_from_another_member() {
    let mut members = with_short_logs().await;
    members[2].kill();
    put_somehow(&members[leader(&members).await].client().await, "meanwhile", "value").await;
    let store = members[2].data.join("member/store");
    fs::remove_dir_all(&store).unwrap();
    members[2].run();
    assert!(members[2].log().contains("recovered the keyspace"), "{}", members[2].log());
    assert_equal(&members).await;
    // The recovered member can form a quorum again.
    members[0].kill();
    put_somehow(&members[leader(&members).await].client().await, "later", "value").await;
}

/// The backend is lost too, so it cannot be used to repair the WAL.
#[tokio::test(flavor = "multi_thread")]
async fn what_a_damaged_log_has_lost_comes_from_the_other_members() {
    let mut members = with_short_logs().await;
    members[1].kill();
    let wal = members[1].data.join("member/wal");
    let newest = files(&wal).pop().unwrap();
    damage(&newest, end(&newest) / 2);
    fs::remove_dir_all(members[1].data.join("member/store")).unwrap();
    put_somehow(&members[leader(&members).await].client().await, "meanwhile", "value").await;
    members[1].run();
    assert!(members[1].log().contains("repaired the corrupted WAL"), "{}", members[1].log());
    assert_equal(&members).await;
    assert!(!wal.join("promised.wal").exists(), "the repair is complete");
    // The repaired member is a voter again, and may become the leader.
    members[0].kill();
    put_somehow(&members[leader(&members).await].client().await, "later", "value").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_whose_end_is_damaged_is_refused_with_the_commands_that_help() {
    let mut members = with_short_logs().await;
    let id = id_of(&members[1]).await;
    members[1].kill();
    let newest = files(&members[1].data.join("member/wal")).pop().unwrap();
    damage(&newest, end(&newest));
    let (code, refused) = members[1].refused();
    assert_eq!(code, Some(1), "{refused}");
    let peer = &members[1].peer_url;
    for part in [
        newest.to_str().unwrap(),
        &format!("quorate ctl member remove {id}, "),
        &format!("quorate ctl member add m1 --peer-urls={peer}, "),
    ] {
        assert!(refused.contains(part), "{part} is not in {refused}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_member_goes_on_alone_and_the_cluster_grows_again() {
    let mut members = with_short_logs().await;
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
    assert!(rest[0].end().success(), "{}", rest[0].log());
    crate::membership::grow(&mut members, "new", "");
    // The flag is still set, but must not remove the new member.
    members[0].kill();
    members[0].run();
    assert!(members[0].log().contains("--force-new-cluster was already applied"));
    assert_eq!(ctl(&members, "member list").lines().count(), 2);
    assert_equal(&members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_went_on_alone_takes_no_key_space_from_those_that_it_has_cut_off() {
    let mut members = with_short_logs().await;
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
        let (code, said) = last.refused();
        last = last.without("--force-new-cluster");
        assert!(code == Some(1) && said.contains("--force-new-cluster removed"), "{said}");
    }
    assert!(crate::common::files(&store) == before, "the backend changed");
}

/// This happens if the data disk is not mounted, for example.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_its_data_does_not_go_on_alone() {
    let mut members = started(&[]);
    put_somehow(&members[leader(&members).await].client().await, "precious", "value").await;
    let mut emptied = members.remove(0).with("--force-new-cluster");
    emptied.kill();
    fs::remove_dir_all(&emptied.data).unwrap();
    let (code, said) = emptied.refused();
    assert!(code == Some(1) && said.contains("this member has no data"), "{said}");
    assert!(said.contains("is not the data directory that member"), "{said}");
    assert_eq!(ctl(&members, "member list").lines().count(), 3);
}

/// Its flags still list its former peers, so it would otherwise wait for them to repair its WAL.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_alone_and_has_lost_entries_can_go_on_without_them() {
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
    damage(&newest, end(&newest) / 2);
    // Simulate a backend that has not been written since the copy.
    fs::remove_dir_all(&store).and_then(|()| fs::rename(before, &store)).unwrap();
    fs::remove_file(last.data.join("member/forced")).unwrap();
    last.run();
    assert!(last.log().contains("discarding the lost entries"), "{}", last.log());
    last.client().await.put("later", "value").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn forcing_a_member_that_is_alone_has_had_its_effect_too() {
    let mut members = vec![Server::single().with("--force-new-cluster")];
    members[0].run();
    crate::membership::grow(&mut members, "new", "");
    members[0].stop("TERM");
    members[0].run();
    assert_eq!(ctl(&members, "member list").lines().count(), 2);
}

/// The backend lags the WAL by seconds, and does not list the second member yet.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_just_added_is_cut_off() {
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
async fn a_member_without_its_key_space_says_what_it_waits_for() {
    let mut members = with_short_logs().await;
    let id = id_of(&members[2]).await;
    members.iter_mut().for_each(Server::kill);
    fs::remove_dir_all(members[2].data.join("member/store")).unwrap();
    members[2].start();
    let reason = "this member cannot serve yet: its backend is corrupted, and it needs a snapshot";
    let asked = |path: &str| {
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
        let (answered, page) = asked(path);
        assert!(answered == status && page.contains(text), "{path}: {answered} {page}");
    }
    let (status, page) = http_get(&members[2].peer_url, "/quorate/members");
    assert!(status == 503 && page.starts_with(reason), "other members: {page}");

    let client = members[2].client().await;
    let status = client.status().await.unwrap();
    assert_eq!(format!("{:x}", status.header.unwrap().member_id), id);
    assert!(status.errors[0].starts_with(reason), "{:?}", status.errors);
    let told = &members[0].peer_url;
    wait("it to say whom it does not reach", || {
        asked("/health").1.contains(&format!("{told}: ")).then_some(())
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
    let (_, page) = members[2].get("/metrics");
    let fetched = |line: &str| line.starts_with("etcd_network_snapshot_receive_success{From=");
    assert!(page.lines().any(fetched), "{page}");
}

/// The member keeps voting, but its only running peer has not reached the start of its Raft log.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_its_key_space_waits_for_one_that_is_far_enough() {
    let mut members = with_short_logs().await;
    members[0].kill();
    let client = members[1].client().await;
    for key in 0..100 {
        put_somehow(&client, &format!("k{key:03}"), "newer").await;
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
            let (answered, page) = try_http_get(&members[2].client_url, path).ok()?;
            (answered == status && page.contains(text)).then_some(())
        });
    }
    members[1].start();
    all_ready(&members);
    assert_equal(&members).await;
    let found = members[2].client().await.get("k099").await.unwrap();
    assert_eq!(found.as_deref(), Some("newer"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_looks_for_its_cluster_says_so() {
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
        let page = try_http_get(&added.client_url, "/health").ok()?;
        (page.0 == 503 && page.1.contains(reason)).then_some(())
    });
    assert!(added.stop("TERM").success(), "{}", added.log());
    added.start();
    members[0].run();
    added.wait_ready();
    members.push(added);
    assert_equal(&members).await;
}
