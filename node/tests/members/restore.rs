//! Disaster recovery from a backup, from a single stopped member, and from an etcd data directory.

use std::fs;
use std::path::Path;

use crate::backup::{content, fill, shown};
use crate::common::cluster::start_all;
use crate::common::etcd::{Release, is_installed};
use crate::common::{Server, ended, http_post_with, quorate};

/// Runs `quorate utl` and returns its exit code and output.
pub fn utl<'a>(line: impl IntoIterator<Item = &'a str>) -> (Option<i32>, String) {
    let mut command = quorate();
    command.arg("utl").args(line);
    ended(command)
}

/// Runs `quorate utl`, asserts that it succeeds, and returns its output.
pub fn done<'a>(line: impl IntoIterator<Item = &'a str>) -> String {
    let (code, text) = utl(line);
    assert_eq!(code, Some(0), "{text}");
    text
}

pub fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Restores a backup into the data directory of a member that has not started yet.
pub fn restore(member: &Server, file: &Path, more: &[&str]) -> String {
    let line = ["snapshot", "restore", text(file)].into_iter().chain(member.founding_flags());
    done(line.chain(more.iter().copied()))
}

/// Starts a three-member cluster from a backup.
fn restored(file: &Path, more: &[&str]) -> Vec<Server> {
    let mut members = Server::cluster(3);
    for member in &members {
        restore(member, file, more);
    }
    start_all(&mut members);
    members
}

#[test]
fn a_cluster_goes_on_from_a_backup_of_etcd_3_4() {
    let etcd = Release::installed("a_cluster_goes_on_from_a_backup_of_etcd_3_4");
    etcd.iter().for_each(a_cluster_goes_on);
}

#[test]
fn a_cluster_goes_on_from_a_backup_of_etcd_3_5() {
    let etcd = Release::three_five("a_cluster_goes_on_from_a_backup_of_etcd_3_5");
    etcd.iter().for_each(a_cluster_goes_on);
}

fn a_cluster_goes_on(release: &Release) {
    let mut etcd = Server::single().into_program(&release.server);
    etcd.run();
    fill(&etcd.client_url);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup");
    shown(&[&release.client], &etcd.client_url, &format!("snapshot save {}", text(&file)));
    let hash = shown(&["etcdctl"], &etcd.client_url, "endpoint hashkv -w json");
    let [ours, theirs] = [
        done(["snapshot", "status", text(&file), "-w", "json"]),
        shown(&[&release.tool], "", &format!("snapshot status {} -w json", text(&file))),
    ]
    .map(|status| status.split(",\"totalKey").next().unwrap().to_owned());
    assert_eq!(ours, theirs, "hash and revision");
    let same = done(["hashkv", text(&file)]);
    assert!(hash.contains(&format!("\"hash\":{}", same.split(',').next().unwrap())), "{same}");
    refuses_all_but_the_whole(&file);

    let mut members = restored(&file, &[]);
    for member in &members {
        assert_eq!(content(&member.client_url), content(&etcd.client_url));
    }
    shown(&["etcdctl"], &members[0].client_url, "put k goes-on");
    for member in &mut members {
        member.stop("TERM");
    }
    start_all(&mut members);
    assert_eq!(
        shown(&["etcdctl"], &members[2].client_url, "get k --print-value-only"),
        "goes-on\n"
    );
    assert!(!members[0].log().contains("the flags would give"), "the data fits the flags");
}

#[test]
fn clients_notice_that_time_went_back_if_the_revision_is_raised() {
    let mut member = Server::single();
    member.run();
    let ctl = [env!("CARGO_BIN_EXE_quorate"), "ctl"];
    shown(&ctl, &member.client_url, "put k old");
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup");
    shown(&ctl, &member.client_url, &format!("snapshot save {}", text(&file)));
    let members = restored(&file, &["--bump-revision=1000", "--mark-compacted"]);
    let endpoint = &members[1].client_url;
    let pair = shown(&ctl, endpoint, "get k -w json");
    assert!(pair.contains("\"revision\":1002") && pair.contains("\"mod_revision\":2"), "{pair}");
    let mut watch = quorate();
    watch.args(["ctl", "--endpoints", endpoint, "watch", "k", "--rev=3"]);
    let (_, refused) = ended(watch);
    assert!(refused.contains("compacted"), "{refused}");
    let (code, text) = utl(["snapshot", "restore", text(&file), "--bump-revision=5"]);
    assert!(code == Some(128) && text.contains("--mark-compacted required"), "{text}");
}

/// Members that were restored from different backups hold different data, though their flags agree.
#[test]
fn members_from_different_backups_do_not_meet() {
    let mut member = Server::single();
    member.run();
    let directory = tempfile::tempdir().unwrap();
    let ctl = [env!("CARGO_BIN_EXE_quorate"), "ctl"];
    let files = ["one", "two"].map(|name| {
        let file = directory.path().join(name);
        shown(&ctl, &member.client_url, &format!("put k {name}"));
        shown(&ctl, &member.client_url, &format!("snapshot save {}", text(&file)));
        file
    });
    let mut members = Server::cluster(3);
    restore(&members[0], &files[0], &[]);
    restore(&members[1], &files[0], &[]);
    restore(&members[2], &files[1], &[]);
    members.iter_mut().for_each(Server::start);
    members[0].wait_ready();
    members[1].wait_ready();
    crate::common::wait("the third to be told apart", || {
        members[2].log().contains("cluster").then_some(())
    });
    assert!(!members[2].log().contains("ready to serve"), "it serves other data");
    assert!(shown(&ctl, &members[1].client_url, "get k --print-value-only").starts_with("one\n"));
}

/// The old WAL starts at the same index, and replaying it would delete the key again.
#[test]
fn the_log_from_before_a_restore_is_not_replayed_over_the_backup() {
    let directory = tempfile::tempdir().unwrap();
    let [file, wal, data] = ["backup", "wal", "data"].map(|name| directory.path().join(name));
    let mut member = Server::single().with(&format!("--wal-dir={}", text(&wal)));
    member.run();
    let ctl = [env!("CARGO_BIN_EXE_quorate"), "ctl"];
    for line in ["put k precious", &format!("snapshot save {}", text(&file)), "del k"] {
        shown(&ctl, &member.client_url, line);
    }
    member.kill();
    let member = member.with_instead(&format!("--data-dir={}", text(&data)));
    restore(&member, &file, &[]);
    let (code, said) = member.refused();
    assert!(code == Some(1) && said.contains("does not belong to"), "{said}");
    let mut member = member.without("--wal-dir");
    member.run();
    assert!(shown(&ctl, &member.client_url, "get k").contains("precious"));
}

#[test]
fn the_key_space_of_a_member_whose_log_is_lost_can_be_saved_alone() {
    let mut member = Server::single();
    member.run();
    let (ctl, file) =
        ([env!("CARGO_BIN_EXE_quorate"), "ctl"], member.data.with_file_name("backup"));
    shown(&ctl, &member.client_url, "put k precious");
    member.stop("TERM");
    fs::remove_dir_all(member.data.join("member/wal")).unwrap();
    let save = ["snapshot", "save", "--data-dir", text(&member.data), text(&file)];
    let (code, said) = utl(save);
    assert!(code == Some(1) && said.contains("--without-log to save"), "{said}");
    let said = done(save.into_iter().chain(["--without-log"]));
    assert!(said.contains("omits all writes after revision 2\n"), "{said}");
    let mut restored = Server::single();
    restore(&restored, &file, &[]);
    restored.run();
    assert!(shown(&ctl, &restored.client_url, "get k").contains("precious"));
}

#[test]
fn the_usual_place_of_the_log_may_be_spelt_out() {
    let mut member = Server::single();
    member.run();
    let (ctl, file) =
        ([env!("CARGO_BIN_EXE_quorate"), "ctl"], member.data.with_file_name("backup"));
    for line in ["put k precious", &format!("snapshot save {}", text(&file))] {
        shown(&ctl, &member.client_url, line);
    }
    let restored = Server::single();
    let wal = format!("--wal-dir={}", text(&restored.data.join("member/wal")));
    restore(&restored, &file, &[&wal]);
    let mut restored = restored.with(&wal);
    restored.run();
    assert!(shown(&ctl, &restored.client_url, "get k").contains("precious"));
}

#[test]
fn no_empty_cluster_is_founded_where_a_restore_was_interrupted() {
    let member = Server::single();
    fs::create_dir_all(member.data.join("member.new/store")).unwrap();
    let (code, said) = member.refused();
    assert!(code == Some(1) && said.contains("an unfinished restore"), "{said}");
    assert!(!member.data.join("member").exists());
}

#[test]
fn two_backups_are_not_written_into_one_file() {
    let mut member = Server::single();
    member.run();
    member.kill();
    let [file, part] = ["backup", "backup.part"].map(|name| member.data.with_file_name(name));
    fs::write(&part, vec![1; 1 << 20]).unwrap();
    let other = fs::File::open(&part).unwrap();
    other.lock().unwrap();
    let save = ["snapshot", "save", "--data-dir", text(&member.data), text(&file)];
    let (code, said) = utl(save);
    assert!(code != Some(0) && said.contains("another backup is being saved"), "{said}");
    assert_eq!(part.metadata().unwrap().len(), 1 << 20);
    other.unlock().unwrap();
    done(save);
    done(["snapshot", "status", text(&file)]);
}

#[test]
fn a_restored_member_says_that_it_is_started_with_another_token() {
    let mut member = Server::single();
    member.run();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup");
    let ctl = [env!("CARGO_BIN_EXE_quorate"), "ctl"];
    shown(&ctl, &member.client_url, &format!("snapshot save {}", text(&file)));
    let mut restored = Server::single().with("--initial-cluster-token=here");
    restore(&restored, &file, &["--initial-cluster-token=there"]);
    restored.run();
    let log = restored.log();
    assert!(log.contains("--initial-cluster-token has no effect"), "{log}");
}

#[test]
fn one_stopped_member_is_enough() {
    let mut members = Server::cluster(3);
    start_all(&mut members);
    let ctl = [env!("CARGO_BIN_EXE_quorate"), "ctl"];
    for n in 0..50 {
        shown(&ctl, &members[0].client_url, &format!("put k{n} {n}"));
    }
    let pairs = |endpoint: &str| shown(&ctl, endpoint, "get k --prefix");
    let before = pairs(&members[2].client_url);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup");
    let save = |member: &Server| {
        let data = format!("--data-dir={}", member.data.display());
        utl(["snapshot", "save", &data, text(&file)])
    };
    let (code, text) = save(&members[2]);
    assert!(code == Some(1) && text.contains("in use by another process"), "{text}");
    members.iter_mut().for_each(Server::kill);
    fs::write(members[2].data.join("member/snap/db"), "left by an etcd that was started here")
        .unwrap();
    let (code, text) = save(&members[2]);
    assert!(code == Some(0) && text.contains("The log ends in term "), "{text}");
    let again = restored(&file, &[]);
    assert_eq!(pairs(&again[0].client_url), before);
    done(["defrag", &format!("--data-dir={}", members[2].data.display())]);
}

#[test]
fn an_etcd_moves_over_with_the_commands_that_the_refusal_names() {
    if !is_installed("an_etcd_moves_over_with_the_commands_that_the_refusal_names") {
        return;
    }
    let mut etcd = Server::single().into_etcd();
    etcd.run();
    fill(&etcd.client_url);
    // A restart appends entries to etcd's WAL that are not v3 requests.
    etcd.stop("TERM");
    etcd.run();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup");
    etcd.stop("TERM");
    done(["snapshot", "save", &format!("--data-dir={}", etcd.data.display()), text(&file)]);
    assert!(done(["snapshot", "status", text(&file)]).contains(", 303, "));
    etcd.run();
    let before = content(&etcd.client_url);
    // The last of these writes are only in etcd's WAL.
    for n in 0..200 {
        shown(&["etcdctl"], &etcd.client_url, &format!("put late{} {n}", n % 7));
    }
    let late = shown(&["etcdctl"], &etcd.client_url, "get late --prefix -w fields");
    etcd.kill();
    let files = || crate::common::metadata_tree(&etcd.data);
    let untouched = files();
    let ours = Server::single().with_instead(&format!("--data-dir={}", etcd.data.display()));
    let (code, refusal) = ours.refused();
    assert_eq!((code, files()), (Some(1), untouched.clone()), "{refusal}");
    let line = refusal.split("quorate utl ").nth(1).unwrap_or_else(|| panic!("{refusal}"));
    let line = line.split(['\n', '\\']).next().unwrap();
    done(line.split(' '));
    assert_eq!(files(), untouched, "etcd's files must be unchanged");
    let new = format!("--data-dir={}.quorate", etcd.data.display());
    let mut ours = ours.with_instead(&new);
    ours.run();
    let pairs = shown(&["etcdctl"], &ours.client_url, "get late --prefix -w fields");
    let from_first_key = |text: &str| text.split_once("\"Key\"").unwrap().1.to_owned();
    assert_eq!(from_first_key(&pairs), from_first_key(&late));
    shown(&["etcdctl"], &ours.client_url, "del late --prefix");
    assert_eq!(content(&ours.client_url)[2..5], before[2..5], "roles and users");
}

/// etcd does not commit its backend during the test, so the last writes are only in its WAL,
/// including those that it denied.
#[test]
fn the_last_writes_of_a_killed_etcd_with_users_come_along() {
    if !is_installed("the_last_writes_of_a_killed_etcd_with_users_come_along") {
        return;
    }
    let mut etcd = Server::single().into_etcd().with("--bcrypt-cost=4");
    etcd.run();
    for line in [
        "user add root:r",
        "user add ann:a",
        "role add own",
        // etcd ends up storing two of these permissions for the same range.
        "role grant-permission own read ann --prefix",
        "role grant-permission own read ann",
        "role grant-permission own write ann",
        "role grant-permission own write ann --prefix",
        "user grant-role ann own",
        "auth enable",
        "--user=root:r put root 0",
    ] {
        shown(&["etcdctl"], &etcd.client_url, line);
    }
    etcd.stop("TERM");
    let mut etcd = etcd.with("--backend-batch-interval=1h");
    etcd.run();
    shown(&["etcdctl"], &etcd.client_url, "--user=root:r put root 1");
    shown(&["etcdctl"], &etcd.client_url, "--user=ann:a put ann 2");
    let mut denied = quorate();
    denied.args(["ctl", "--endpoints", &etcd.client_url, "--user=ann:a", "put", "denied", "3"]);
    assert!(ended(denied).1.contains("permission denied"));
    etcd.kill();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup");
    let data = format!("--data-dir={}", etcd.data.display());
    let (code, said) = utl(["snapshot", "save", &data, "--wal-dir", text(&etcd.data), text(&file)]);
    assert!(code == Some(1) && said.contains("no *.wal files") && !file.exists(), "{said}");
    done(["snapshot", "save", &data, text(&file)]);
    let mut ours = Server::single();
    restore(&ours, &file, &[]);
    ours.run();
    let all = shown(&["etcdctl"], &ours.client_url, "--user=root:r get a --from-key");
    assert_eq!(all, "ann\n2\nroot\n1\n");

    etcd.run();
    let log_in = etcd.post("/v3/auth/authenticate", r#"{"name":"ann","password":"a"}"#).1;
    let log_in: serde_json::Value = serde_json::from_str(&log_in).unwrap();
    let token = format!("Authorization: {}", log_in["token"].as_str().unwrap());
    let txn = r#"{"success":[{"request_put":{"key":"cm9vdA=="}}]}"#;
    assert_eq!(http_post_with(&etcd.client_url, "/v3/kv/txn", &token, txn).0, 403);
    etcd.kill();
    done(["snapshot", "save", &data, text(&file)]);
}

#[test]
fn what_is_no_whole_backup_is_refused_and_leaves_nothing() {
    let mut member = Server::single();
    member.run();
    let ctl = [env!("CARGO_BIN_EXE_quorate"), "ctl"];
    shown(&ctl, &member.client_url, "put k v");
    let directory = tempfile::tempdir().unwrap();
    let good = directory.path().join("good");
    shown(&ctl, &member.client_url, &format!("snapshot save {}", text(&good)));
    refuses_all_but_the_whole(&good);
    let data = format!("--data-dir={}", text(&directory.path().join("new")));
    let (code, said) = utl(["snapshot", "restore", text(directory.path()), &data]);
    assert!(code == Some(1) && said.contains("not a regular file"), "{said}");
    done(["snapshot", "restore", text(&good), &data]);
    let (code, said) = utl(["snapshot", "restore", text(&good), &data]);
    assert!(code == Some(1) && said.contains("not empty or could not be read"), "{said}");
    // The client had these commands before etcd 3.6, and many documents use them.
    let mut client = quorate();
    client.args(["ctl", "--write-out=json", "--endpoints=127.0.0.1:1", "snapshot", "status"]);
    let (code, said) = ended({
        client.arg(&good);
        client
    });
    assert_eq!((code, said), (Some(0), done(["snapshot", "status", text(&good), "-w", "json"])));
}

/// Asserts that corrupted and truncated copies of a backup, and files that are not backups, are
/// rejected with the right error.
fn refuses_all_but_the_whole(good: &Path) {
    let bytes = fs::read(good).unwrap();
    let mut damaged = bytes.clone();
    damaged[13_000] ^= 1;
    let directory = tempfile::tempdir().unwrap();
    let new = directory.path().join("new");
    let data = format!("--data-dir={}", text(&new));
    for (name, bytes, words) in [
        ("damaged", &damaged[..], "expected sha256 ["),
        (
            "without",
            &bytes[..bytes.len() - 32],
            "snapshot missing hash but --skip-hash-check=false",
        ),
        ("cut", &bytes[..bytes.len() - 100], "the database is truncated"),
        ("empty", b"", "not an etcd database"),
        ("text", b"k v\n", "not an etcd database"),
    ] {
        let file = directory.path().join(name);
        fs::write(&file, bytes).unwrap();
        let (code, said) = utl(["snapshot", "restore", text(&file), &data]);
        assert!(code == Some(1) && said.contains(words), "{name}: {said}");
        let (code, said) = utl(["snapshot", "restore", text(&file), &data, "--skip-hash-check"]);
        let may_pass = ["damaged", "without"].contains(&name);
        assert!(code == Some(1) || may_pass, "{name}: {said}");
        assert!(!new.exists() || may_pass, "{name} left something");
        fs::remove_dir_all(&new).ok();
    }
}
