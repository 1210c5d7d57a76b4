//! `--migrate-from-etcd`: members of a genuine etcd are replaced in turn, on their own directories.

mod irregular_files;
mod rollback;

use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::backup::checked_output;
use crate::common::cluster::start_all;
use crate::common::etcd::Release;
use crate::common::watch::{Stream, from, one};
use crate::common::writers::Writers;
use crate::common::{Server, files, run_to_exit, send_http, wait};
use crate::migration::{assert_has_keys, change, releases};
use crate::restore::{path_str, utl, utl_ok};

const FLAG: &str = "--migrate-from-etcd";
const DROP_V2: &str = "--migrate-drop-v2-keys";

fn etcd_cluster(release: &Release, size: usize) -> Vec<Server> {
    let members = Server::cluster(size).into_iter();
    let mut members: Vec<_> = members.map(|it| it.into_program(&release.server)).collect();
    start_all(&mut members);
    members
}

/// Kills a member if it is running, and starts Quorate in its place.
fn replace(member: &mut Server) {
    if member.is_running() {
        member.kill();
    }
    member.become_quorate(&[FLAG]);
    member.start();
}

fn await_log(member: &Server, line: &str) {
    wait(line, || member.log().contains(line).then_some(()));
}

fn ctl(member: &Server, line: &str) -> String {
    checked_output(&["etcdctl"], &member.client_url, line)
}

fn unfence(member: &Server) -> (Option<i32>, String) {
    utl(["unfence", "--data-dir", path_str(&member.data)])
}

fn copy(from: &Path, to: &Path) {
    assert!(
        std::process::Command::new("cp").arg("-R").args([from, to]).status().unwrap().success()
    );
}

fn assert_etcd_is_fenced(release: &Release, member: &Server) {
    let before = files(&member.data);
    let mut etcd = std::process::Command::new(&release.server);
    etcd.args(member.bootstrap_flags()).args(["--listen-peer-urls", &member.peer_url]);
    for flag in ["--listen-client-urls", "--advertise-client-urls"] {
        etcd.args([flag, &member.client_url]);
    }
    let (code, output) = run_to_exit(etcd);
    let (expected, cause) = match member.data.join("proxy").exists() {
        true => (1, "member and proxy directories"),
        false => (2, "is a directory"),
    };
    assert!(code == Some(expected) && output.contains(cause), "{output}");
    assert_eq!(files(&member.data), before);
}

async fn migrate_under_load(release: &Release, size: usize) {
    let mut members = etcd_cluster(release, size);
    let mut clients = Vec::new();
    for member in &members {
        clients.push(member.client().await);
    }
    let ids = |list: Vec<quorate_core::api::etcdserverpb::Member>| {
        let mut ids: Vec<_> = list.into_iter().map(|it| (it.id, it.name, it.peer_ur_ls)).collect();
        ids.sort();
        ids
    };
    let before = (clients[0].status().await.unwrap(), ids(clients[0].members().await.unwrap()));
    let writers = Writers::start(clients.clone(), "value", Duration::from_millis(10));
    let more_writes = || {
        let count = writers.count();
        wait("more writes", || (writers.count() > count + 20).then_some(()));
    };
    for (replaced, member) in members.iter_mut().enumerate() {
        more_writes();
        replace(member);
        if 2 * (replaced + 1) > size {
            member.wait_ready();
        } else {
            await_log(member, "waiting until a quorum");
        }
    }
    more_writes();
    let acknowledged = writers.stop().await;
    for member in &members {
        member.client().await.get("a linearizable read").await.unwrap();
        assert_has_keys(member, &acknowledged).await;
    }
    let client = members[0].client().await;
    let after = client.status().await.unwrap();
    let own = |status: &quorate_core::api::etcdserverpb::StatusResponse| {
        status.header.map(|header| (header.cluster_id, header.member_id))
    };
    assert_eq!((own(&after), ids(client.members().await.unwrap())), (own(&before.0), before.1));
    assert!(after.raft_term > before.0.raft_term && after.raft_index > before.0.raft_index);
}

#[tokio::test(flavor = "multi_thread")]
async fn three_members_migrate_under_load_and_keep_their_ids() {
    for release in releases("three_members_migrate_under_load_and_keep_their_ids") {
        migrate_under_load(&release, 3).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn five_members_migrate_under_load() {
    if let Some(release) = Release::installed("five_members_migrate_under_load") {
        migrate_under_load(&release, 5).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn history_leases_users_and_alarms_carry_over_once() {
    for release in releases("history_leases_users_and_alarms_carry_over_once") {
        let member = Server::single().into_program(&release.server).with("--bcrypt-cost=4");
        let wal = member.data.with_file_name("wal");
        let mut member = member.with(&format!("--wal-dir={}", path_str(&wal)));
        member.run();
        let lease = ctl(&member, "lease grant 900").split(' ').nth(1).unwrap().to_owned();
        for line in ["put k 1", "put k 2", "compact 3", "put k 3", "del k", "put k 4"] {
            ctl(&member, line);
        }
        ctl(&member, &format!("put leased 1 --lease {lease}"));
        let raise = r#"{"action": "ACTIVATE", "memberID": "7", "alarm": "NOSPACE"}"#;
        assert_eq!(member.post("/v3/maintenance/alarm", raise).0, 200);
        // The last of these are only in the WAL.
        for line in ["role add dev", "user add ann:secret", "user add root:secret"] {
            ctl(&member, line);
        }
        for line in ["user grant-role ann dev", "user grant-role root root"] {
            ctl(&member, line);
        }
        ctl(&member, "role grant-permission dev read k");
        ctl(&member, "auth enable");
        replace(&mut member);
        member.wait_ready();

        let root = |member: &Server, line: &str| ctl(member, &format!("--user root:secret {line}"));
        assert_eq!(ctl(&member, "--user ann:secret get k --rev 3"), "k\n2\n");
        assert!(root(&member, &format!("lease timetolive {lease} --keys")).contains("[leased]"));
        assert!(root(&member, "alarm list").contains("memberID:7 alarm:NOSPACE"));
        root(&member, "alarm disarm");
        root(&member, "auth disable");
        let mut watch = Stream::open(&member.client_url).await;
        watch.watch(from(4, one("k"))).await;
        assert_eq!(member.client().await.put("k", "5").await.unwrap(), 8);
        let events = watch.events(4).await.into_iter();
        assert_eq!(events.map(|it| it.kv.unwrap().mod_revision).collect::<Vec<_>>(), [4, 5, 6, 8]);
        drop(watch);

        // The flag is still set and etcd's files remain, but a restart must not migrate again.
        member.kill();
        assert_etcd_is_fenced(&release, &member);
        assert!(unfence(&member).1.contains("has migrated"));
        member.run();
        assert_eq!(ctl(&member, "get k"), "k\n5\n");
        member.kill();
        let snap = member.data.join("member/snap");
        assert!(!snap.join("db").is_file() && wal.join("etcd").exists());

        // Putting etcd's files back must not undo the later writes.
        fs::remove_dir_all(snap.join("db")).unwrap();
        fs::rename(snap.join("etcd/db"), snap.join("db")).unwrap();
        fs::remove_dir_all(member.data.join("member/store")).unwrap();
        fs::remove_file(member.data.join("member/identity")).unwrap();
        let (code, output) = member.run_expecting_failure();
        assert!(code == Some(1) && output.contains("has already migrated"), "{output}");
        let (_, output) =
            utl(["unfence", "--data-dir", path_str(&member.data), "--wal-dir", path_str(&wal)]);
        assert!(output.contains("still has Quorate's WAL"), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_member_is_live_and_can_return_to_etcd() {
    let Some(release) = Release::installed("a_waiting_member_is_live_and_can_return_to_etcd")
    else {
        return;
    };
    let mut members = etcd_cluster(&release, 3);
    let member = &mut members[0];
    let mut dry_run = member.quorate_command();
    dry_run.arg("--migrate-dry-run");
    let (code, report) = run_to_exit(dry_run);
    assert!(code == Some(0) && report.contains("when 2 of 3 voters are replaced"), "{report}");
    assert!(!member.data.join("proxy").exists());

    let socket = member.data.with_file_name("systemd");
    let systemd = std::os::unix::net::UnixDatagram::bind(&socket).unwrap();
    systemd.set_read_timeout(Some(crate::common::SOON)).unwrap();
    member.stop("TERM");
    let before = files(&member.data);
    member.become_quorate(&[FLAG]);
    member.start_with(member.command().env("NOTIFY_SOCKET", socket));
    let mut message = [0; 1000];
    while systemd.recv(&mut message).map(|length| &message[..length]).unwrap() != b"READY=1" {}
    assert_eq!(member.get("/livez").0, 200);
    wait("the reason", || {
        let (status, reason) = member.get("/readyz");
        assert_eq!(status, 503);
        (reason.matches("(it runs etcd)").count() >= 2 && reason.contains("m2 at")).then_some(())
    });
    assert!(unfence(member).1.contains("in use by another process"));
    assert!(member.stop("TERM").success());
    assert_etcd_is_fenced(&release, member);
    let mut member = members.remove(0).without(FLAG);
    assert!(member.run_expecting_failure().1.contains("quorate utl unfence"));

    assert_eq!(unfence(&member).0, Some(0));
    assert_eq!(files(&member.data), before);
    member = member.into_program(&release.server);
    member.run();
    ctl(&member, "put back again");
}

/// kubeadm's first member has flags that name only itself.
#[tokio::test(flavor = "multi_thread")]
async fn a_grown_cluster_migrates_with_its_learner_and_survives_the_loss_of_a_member() {
    let test = "a_grown_cluster_migrates_with_its_learner_and_survives_the_loss_of_a_member";
    let Some(release) = Release::installed(test) else { return };
    let etcd = |it: Server| it.into_program(&release.server).with("--strict-reconfig-check=false");
    let mut members = vec![etcd(Server::single())];
    members[0].run();
    let mut list = format!("m0={}", members[0].peer_url);
    for name in ["m1", "m2", "learner"] {
        let mut id = String::new();
        let mut member = etcd(Server::joining(name, |url| {
            let add = format!("add {name} --learner --peer-urls={url}");
            id = wait("the addition", || change(&members[0], &add));
            list += &format!(",{name}={url}");
            list.clone()
        }));
        member.run();
        if name != "learner" {
            wait("the promotion", || change(&members[0], &format!("promote {id}")));
        }
        members.push(member);
    }
    ctl(&members[0], "put k before");
    for waiting in [3, 1] {
        replace(&mut members[waiting]);
        await_log(&members[waiting], "waiting until a quorum");
    }
    replace(&mut members[2]);
    members[1..].iter().for_each(Server::wait_ready);
    await_log(&members[1], "it runs etcd, or is not a member");

    // The quorum now depends on the member that is replaced last.
    members[2].kill();
    replace(&mut members[0]);
    members[0].wait_ready();
    assert_eq!(ctl(&members[0], "get k"), "k\nbefore\n");
    let listed = members[0].client().await.members().await.unwrap();
    let learners: Vec<_> = listed.iter().filter(|it| it.is_learner).map(|it| &it.name).collect();
    assert_eq!((listed.len(), learners), (4, vec![&"learner".to_owned()]));
}

#[test]
fn a_failed_conversion_changes_nothing() {
    let Some(release) = Release::installed("a_failed_conversion_changes_nothing") else { return };
    let mut member = Server::single().into_program(&release.server).with("--enable-v2");
    member.run();
    let mut running = member.quorate_command();
    running.args([
        FLAG,
        "--listen-client-urls=http://127.0.0.1:0",
        "--listen-peer-urls=http://127.0.0.1:0",
    ]);
    assert!(run_to_exit(running).1.contains("stop the etcd process"));
    assert_eq!(member.post("/v2/keys/queue?value=1", "").0, 201);
    member.stop("TERM");
    let before = files(&member.data);
    member.become_quorate(&[FLAG]);
    let mut dry_run = member.command();
    dry_run.arg("--migrate-dry-run");
    for (code, output) in [run_to_exit(dry_run), member.run_expecting_failure()] {
        assert!(code == Some(1) && output.contains("v2 keys, which are not migrated"), "{output}");
    }
    assert_eq!(files(&member.data), before);
}

#[test]
fn v2_keys_block_a_migration_until_they_are_deleted_or_given_up() {
    let test = "v2_keys_block_a_migration_until_they_are_deleted_or_given_up";
    let Some(release) = Release::installed(test) else { return };
    // The keys are in the WAL, or in a snapshot.
    for count in ["--snapshot-count=100000", "--snapshot-count=1"] {
        let mut etcd =
            Server::single().into_program(&release.server).with("--enable-v2").with(count);
        let migrate = |etcd: &Server, flags: &[&str]| {
            let new = tempfile::tempdir().unwrap();
            let directories =
                ["--data-dir", path_str(&etcd.data), "--new-data-dir", path_str(new.path())];
            utl([&["migrate"], &directories[..], flags].concat())
        };
        for (requests, has_keys) in [
            (&["PUT /v2/keys/a/b?value=1", "DELETE /v2/keys/a/b"][..], false),
            (&["PUT /v2/keys/c?value=1&prevExist=true", "PUT /v2/keys/c?prevValue=1"], false),
            (&["PUT /v2/keys/c?value=1&prevExist=false&prevValue=2"], true),
            (&["DELETE /v2/keys/c"], false),
            (&["POST /v2/keys/queue?value=1", "DELETE /v2/keys/queue?recursive=true"], false),
            (
                &[
                    "PUT /v2/keys/a/b?value=1",
                    "DELETE /v2/keys/a/b?prevValue=2",
                    "DELETE /v2/keys/a?dir=true",
                ],
                true,
            ),
        ] {
            etcd.run();
            for request in requests {
                send_http(&etcd.client_url, request, "", "").unwrap();
            }
            etcd.stop("TERM");
            let (code, output) = migrate(&etcd, &[]);
            assert_eq!(code, Some(i32::from(has_keys)), "{count} {requests:?}: {output}");
            assert_eq!(output.contains("Add --drop-v2-keys"), has_keys, "{output}");
        }
        assert_eq!(migrate(&etcd, &["--drop-v2-keys"]).0, Some(0));

        let mut member = etcd.without("--enable-v2");
        member.become_quorate(&[FLAG]);
        let (code, output) = member.run_expecting_failure();
        assert!(code == Some(1) && output.contains(DROP_V2), "{output}");
        member.with(DROP_V2).run();
    }
}

fn restore_with_etcd(release: &Release, member: &Server, backup: &Path) {
    let mut restore = std::process::Command::new(&release.tool);
    restore.args(["snapshot", "restore", path_str(backup)]).args(member.bootstrap_flags());
    let (code, output) = run_to_exit(restore);
    assert_eq!(code, Some(0), "{output}");
}

#[test]
fn directories_that_etcds_tools_restored_start_without_the_flag() {
    let mut source = Server::single();
    source.run();
    let mut put = crate::common::quorate();
    put.args(["ctl", "--endpoints", &source.client_url, "put", "k", "v"]);
    assert_eq!(run_to_exit(put).0, Some(0));
    source.kill();
    let backup = source.data.with_file_name("backup");
    utl_ok(["snapshot", "save", "--data-dir", path_str(&source.data), path_str(&backup)]);
    let test = "directories_that_etcds_tools_restored_start_without_the_flag";
    for (release, size) in releases(test).zip([1, 3]) {
        let mut members = Server::cluster(size);
        members.iter().for_each(|member| restore_with_etcd(&release, member, &backup));
        start_all(&mut members);
        assert_eq!(ctl(&members[size - 1], "get k"), "k\nv\n");
    }
}

#[test]
fn a_member_that_is_added_to_etcd_exits_and_explains_the_migration() {
    let test = "a_member_that_is_added_to_etcd_exits_and_explains_the_migration";
    let Some(release) = Release::installed(test) else { return };
    let etcd = etcd_cluster(&release, 1).remove(0);
    let added = Server::joining("m1", |url| {
        change(&etcd, &format!("add m1 --learner --peer-urls={url}")).unwrap();
        format!("m0={},m1={url}", etcd.peer_url)
    });
    let (code, output) = added.run_expecting_failure();
    assert!(code == Some(1) && output.contains("runs etcd") && output.contains(FLAG), "{output}");
    assert!(!added.data.exists());
}
