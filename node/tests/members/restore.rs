//! Disaster recovery from a backup, from a single stopped member, and from an etcd data directory.

use std::fs;
use std::path::Path;

use crate::archive::assert_contains;
use crate::backup::{checked_output, content, fill};
use crate::common::cluster::start_all;
use crate::common::etcd::{Release, is_installed};
use crate::common::{Server, http_post_with, quorate, run_to_exit};
use crate::ctl_revert::{command, ctl, revision};

/// Makes a restore keep the revisions and the history.
pub(crate) const EXACT: &str = "--bump-revision=0";

/// Runs `quorate utl` and returns its exit code and output.
pub(crate) fn utl<'a>(line: impl IntoIterator<Item = &'a str>) -> (Option<i32>, String) {
    let mut command = quorate();
    command.arg("utl").args(line);
    run_to_exit(command)
}

/// Runs `quorate utl`, asserts that it succeeds, and returns its output.
pub(crate) fn utl_ok<'a>(line: impl IntoIterator<Item = &'a str>) -> String {
    let (code, text) = utl(line);
    assert_eq!(code, Some(0), "{text}");
    text
}

pub(crate) fn path_str(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Restores a backup into the data directory of a member that has not started yet.
pub(crate) fn restore(member: &Server, file: &Path, extra_flags: &[&str]) -> String {
    let line = ["snapshot", "restore", path_str(file)].into_iter().chain(member.bootstrap_flags());
    utl_ok(line.chain(extra_flags.iter().copied()))
}

/// Starts a three-member cluster from a backup.
fn restored(file: &Path, extra_flags: &[&str]) -> Vec<Server> {
    let mut members = Server::cluster(3);
    for member in &members {
        restore(member, file, extra_flags);
    }
    start_all(&mut members);
    members
}

#[test]
fn a_cluster_restores_a_backup_of_etcd_3_4() {
    let etcd = Release::installed("a_cluster_restores_a_backup_of_etcd_3_4");
    etcd.iter().for_each(check_restore_from_etcd_backup);
}

#[test]
fn a_cluster_restores_a_backup_of_etcd_3_5() {
    let etcd = Release::three_five("a_cluster_restores_a_backup_of_etcd_3_5");
    etcd.iter().for_each(check_restore_from_etcd_backup);
}

fn check_restore_from_etcd_backup(release: &Release) {
    let mut etcd = Server::single().into_program(&release.server);
    etcd.run();
    fill(&etcd.client_url);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup");
    checked_output(
        &[&release.client],
        &etcd.client_url,
        &format!("snapshot save {}", path_str(&file)),
    );
    let hash = checked_output(&["etcdctl"], &etcd.client_url, "endpoint hashkv -w json");
    let [ours, theirs] = [
        utl_ok(["snapshot", "status", path_str(&file), "-w", "json"]),
        checked_output(
            &[&release.tool],
            "",
            &format!("snapshot status {} -w json", path_str(&file)),
        ),
    ]
    .map(|status| status.split(",\"totalKey").next().unwrap().to_owned());
    assert_eq!(ours, theirs, "hash and revision");
    let same = utl_ok(["hashkv", path_str(&file)]);
    assert!(hash.contains(&format!("\"hash\":{}", same.split(',').next().unwrap())), "{same}");
    assert_rejects_invalid_backups(&file);

    let mut members = restored(&file, &[EXACT]);
    for member in &members {
        assert_eq!(content(&member.client_url), content(&etcd.client_url));
    }
    checked_output(&["etcdctl"], &members[0].client_url, "put k goes-on");
    for member in &mut members {
        member.stop("TERM");
    }
    start_all(&mut members);
    assert_eq!(
        checked_output(&["etcdctl"], &members[2].client_url, "get k --print-value-only"),
        "goes-on\n"
    );
    assert!(!members[0].log().contains("the flags would give"), "the data fits the flags");
}

#[test]
fn a_restore_reuses_no_revision_unless_it_is_an_exact_copy() {
    let mut source = Server::single();
    source.run();
    let file = source.data.with_file_name("backup");
    ctl(&source, &format!("put k old; put k saved; snapshot save {}", path_str(&file)));
    for (flags, bump) in [
        (&[][..], 1_000_000_000),
        (&["--bump-revision=1000"], 1000),
        (&["--bump-revision=1000", "--mark-compacted"], 1000),
    ] {
        let mut member = Server::single();
        assert_contains(&restore(&member, &file, flags), &format!("the revision by {bump} "));
        member.run();
        assert_eq!(revision(&member), 3 + bump);
        assert_contains(&ctl(&member, "get k -w json"), "\"mod_revision\":3,");
        assert_contains(&run_to_exit(command(&member, "watch k --rev=5")).1, "compacted");
    }

    // `ctl` parses the same flags in its own way.
    let mut exact = Server::single();
    let flags = Vec::from_iter(exact.bootstrap_flags()).join(" ");
    let output = ctl(&source, &format!("snapshot restore {} {EXACT} {flags}", path_str(&file)));
    assert!(!output.contains("bumped"), "{output}");
    exact.run();
    assert_eq!((revision(&exact), ctl(&exact, "get k --rev=2").as_str()), (3, "k\nold\n"));

    for flags in [&["--mark-compacted=false"][..], &[EXACT, "--mark-compacted"]] {
        let (code, text) = utl([&["snapshot", "restore", path_str(&file)], flags].concat());
        assert!(code == Some(128) && text.contains("omit --mark-compacted"), "{text}");
    }
}

#[test]
fn a_key_whose_lease_is_gone_is_restored_and_does_not_expire() {
    let mut source = Server::single();
    source.run();
    // As a varint, this ID is "aaaaaaaa" with the high bit set in all bytes but the last.
    let id = (0..8).fold(0_i64, |id, _| id << 7 | i64::from(b'a'));
    assert_eq!(source.post("/v3/lease/grant", &format!(r#"{{"ID":"{id}","TTL":600}}"#)).0, 200);
    let file = source.data.with_file_name("backup");
    ctl(&source, &format!("put k v --lease={id:x}; snapshot save {}", path_str(&file)));
    assert!(!restore(&Server::single(), &file, &[]).contains("Warning"));

    // The key's lease is its field 6.
    let mut bytes = fs::read(&file).unwrap();
    let at = bytes.windows(9).position(|it| it == b"\x30\xe1\xe1\xe1\xe1\xe1\xe1\xe1a").unwrap();
    bytes[at + 1] += 1;
    fs::write(&file, bytes).unwrap();
    let (mut member, gone) = (Server::single(), format!("{:016x}", id + 1));
    assert_contains(&restore(&member, &file, &["--skip-hash-check"]), &format!("lease {gone},"));
    member.run();
    assert_eq!(ctl(&member, "get k"), "k\nv\n");
    assert_contains(&ctl(&member, &format!("lease timetolive {gone} --keys")), "TTL(9000000000s)");
    assert_eq!(ctl(&member, &format!("lease revoke {gone}; get k")).lines().count(), 1);
}

/// Members that were restored from different backups hold different data, though their flags agree.
#[test]
fn members_from_different_backups_do_not_form_a_cluster() {
    let mut member = Server::single();
    member.run();
    let directory = tempfile::tempdir().unwrap();
    let ctl = [env!("CARGO_BIN_EXE_quorate"), "ctl"];
    let files = ["one", "two"].map(|name| {
        let file = directory.path().join(name);
        checked_output(&ctl, &member.client_url, &format!("put k {name}"));
        checked_output(&ctl, &member.client_url, &format!("snapshot save {}", path_str(&file)));
        file
    });
    let mut members = Server::cluster(3);
    restore(&members[0], &files[0], &[]);
    restore(&members[1], &files[0], &[]);
    restore(&members[2], &files[1], &[]);
    members.iter_mut().for_each(Server::start);
    members[0].wait_ready();
    members[1].wait_ready();
    crate::common::wait("the third member to be rejected", || {
        members[2].log().contains("cluster").then_some(())
    });
    assert!(!members[2].log().contains("ready to serve"), "it serves other data");
    assert!(
        checked_output(&ctl, &members[1].client_url, "get k --print-value-only")
            .starts_with("one\n")
    );
}

/// The old WAL starts at the same index, and replaying it would delete the key again.
#[test]
fn the_wal_from_before_a_restore_is_not_replayed_over_the_backup() {
    let directory = tempfile::tempdir().unwrap();
    let [file, wal, data] = ["backup", "wal", "data"].map(|name| directory.path().join(name));
    let mut member = Server::single().with(&format!("--wal-dir={}", path_str(&wal)));
    member.run();
    let ctl = [env!("CARGO_BIN_EXE_quorate"), "ctl"];
    for line in ["put k precious", &format!("snapshot save {}", path_str(&file)), "del k"] {
        checked_output(&ctl, &member.client_url, line);
    }
    member.kill();
    let member = member.with_instead(&format!("--data-dir={}", path_str(&data)));
    restore(&member, &file, &[]);
    let (code, output) = member.run_expecting_failure();
    assert!(code == Some(1) && output.contains("does not belong to"), "{output}");
    let mut member = member.without("--wal-dir");
    member.run();
    assert!(checked_output(&ctl, &member.client_url, "get k").contains("precious"));
}

#[test]
fn the_keyspace_can_be_saved_when_the_wal_is_lost() {
    let mut member = Server::single();
    member.run();
    let (ctl, file) =
        ([env!("CARGO_BIN_EXE_quorate"), "ctl"], member.data.with_file_name("backup"));
    checked_output(&ctl, &member.client_url, "put k precious");
    member.stop("TERM");
    fs::remove_dir_all(member.data.join("member/wal")).unwrap();
    let save = ["snapshot", "save", "--data-dir", path_str(&member.data), path_str(&file)];
    let (code, output) = utl(save);
    assert!(code == Some(1) && output.contains("--without-log to save"), "{output}");
    let output = utl_ok(save.into_iter().chain(["--without-log"]));
    assert!(output.contains("omits all writes after revision 2\n"), "{output}");
    let mut restored = Server::single();
    restore(&restored, &file, &[]);
    restored.run();
    assert!(checked_output(&ctl, &restored.client_url, "get k").contains("precious"));
}

#[test]
fn wal_dir_may_name_the_default_location() {
    let mut member = Server::single();
    member.run();
    let (ctl, file) =
        ([env!("CARGO_BIN_EXE_quorate"), "ctl"], member.data.with_file_name("backup"));
    for line in ["put k precious", &format!("snapshot save {}", path_str(&file))] {
        checked_output(&ctl, &member.client_url, line);
    }
    let restored = Server::single();
    let wal = format!("--wal-dir={}", path_str(&restored.data.join("member/wal")));
    restore(&restored, &file, &[&wal]);
    let mut restored = restored.with(&wal);
    restored.run();
    assert!(checked_output(&ctl, &restored.client_url, "get k").contains("precious"));
}

#[test]
fn an_interrupted_restore_does_not_bootstrap_an_empty_cluster() {
    let member = Server::single();
    fs::create_dir_all(member.data.join("member.new/store")).unwrap();
    let (code, output) = member.run_expecting_failure();
    assert!(code == Some(1) && output.contains("an unfinished restore"), "{output}");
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
    let save = ["snapshot", "save", "--data-dir", path_str(&member.data), path_str(&file)];
    let (code, output) = utl(save);
    assert!(code != Some(0) && output.contains("another backup is being saved"), "{output}");
    assert_eq!(part.metadata().unwrap().len(), 1 << 20);
    other.unlock().unwrap();
    utl_ok(save);
    utl_ok(["snapshot", "status", path_str(&file)]);
}

#[test]
fn a_restored_member_warns_about_a_different_cluster_token() {
    let mut member = Server::single();
    member.run();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup");
    let ctl = [env!("CARGO_BIN_EXE_quorate"), "ctl"];
    checked_output(&ctl, &member.client_url, &format!("snapshot save {}", path_str(&file)));
    let mut restored = Server::single().with("--initial-cluster-token=here");
    restore(&restored, &file, &["--initial-cluster-token=there"]);
    restored.run();
    let log = restored.log();
    assert!(log.contains("--initial-cluster-token has no effect"), "{log}");
}

#[test]
fn a_cluster_can_be_restored_from_one_stopped_member() {
    let mut members = Server::cluster(3);
    start_all(&mut members);
    let ctl = [env!("CARGO_BIN_EXE_quorate"), "ctl"];
    for n in 0..50 {
        checked_output(&ctl, &members[0].client_url, &format!("put k{n} {n}"));
    }
    let kvs = |endpoint: &str| checked_output(&ctl, endpoint, "get k --prefix");
    let before = kvs(&members[2].client_url);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup");
    let save = |member: &Server| {
        let data = format!("--data-dir={}", member.data.display());
        utl(["snapshot", "save", &data, path_str(&file)])
    };
    let (code, text) = save(&members[2]);
    assert!(code == Some(1) && text.contains("in use by another process"), "{text}");
    members.iter_mut().for_each(Server::kill);
    fs::write(members[2].data.join("member/snap/db"), "left by an etcd that was started here")
        .unwrap();
    let (code, text) = save(&members[2]);
    assert!(code == Some(0) && text.contains("The log ends in term "), "{text}");
    let again = restored(&file, &[]);
    assert_eq!(kvs(&again[0].client_url), before);
    utl_ok(["defrag", &format!("--data-dir={}", members[2].data.display())]);
}

#[test]
fn etcd_data_migrates_with_the_commands_in_the_startup_error() {
    if !is_installed("etcd_data_migrates_with_the_commands_in_the_startup_error") {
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
    utl_ok(["snapshot", "save", &format!("--data-dir={}", etcd.data.display()), path_str(&file)]);
    assert!(utl_ok(["snapshot", "status", path_str(&file)]).contains(", 303, "));
    etcd.run();
    let before = content(&etcd.client_url);
    // The last of these writes are only in etcd's WAL.
    for n in 0..200 {
        checked_output(&["etcdctl"], &etcd.client_url, &format!("put late{} {n}", n % 7));
    }
    let late = checked_output(&["etcdctl"], &etcd.client_url, "get late --prefix -w fields");
    etcd.kill();
    let files = || crate::common::metadata_tree(&etcd.data);
    let untouched = files();
    let ours = Server::single().with_instead(&format!("--data-dir={}", etcd.data.display()));
    let (code, error) = ours.run_expecting_failure();
    assert_eq!((code, files()), (Some(1), untouched.clone()), "{error}");
    let line = error.split("quorate utl ").nth(1).unwrap_or_else(|| panic!("{error}"));
    let line = line.split(['\n', '\\']).next().unwrap();
    utl_ok(line.split(' '));
    assert_eq!(files(), untouched, "etcd's files must be unchanged");
    let new = format!("--data-dir={}.quorate", etcd.data.display());
    let mut ours = ours.with_instead(&new);
    ours.run();
    let kvs = checked_output(&["etcdctl"], &ours.client_url, "get late --prefix -w fields");
    let from_first_key = |text: &str| text.split_once("\"Key\"").unwrap().1.to_owned();
    assert_eq!(from_first_key(&kvs), from_first_key(&late));
    checked_output(&["etcdctl"], &ours.client_url, "del late --prefix");
    assert_eq!(content(&ours.client_url)[2..5], before[2..5], "roles and users");
}

/// etcd does not commit its backend during the test, so the last writes are only in its WAL,
/// including those that it denied.
#[test]
fn the_last_writes_of_a_killed_etcd_with_auth_are_migrated() {
    if !is_installed("the_last_writes_of_a_killed_etcd_with_auth_are_migrated") {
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
        checked_output(&["etcdctl"], &etcd.client_url, line);
    }
    etcd.stop("TERM");
    let mut etcd = etcd.with("--backend-batch-interval=1h");
    etcd.run();
    checked_output(&["etcdctl"], &etcd.client_url, "--user=root:r put root 1");
    checked_output(&["etcdctl"], &etcd.client_url, "--user=ann:a put ann 2");
    let mut denied = quorate();
    denied.args(["ctl", "--endpoints", &etcd.client_url, "--user=ann:a", "put", "denied", "3"]);
    assert!(run_to_exit(denied).1.contains("permission denied"));
    etcd.kill();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup");
    let data = format!("--data-dir={}", etcd.data.display());
    let (code, output) =
        utl(["snapshot", "save", &data, "--wal-dir", path_str(&etcd.data), path_str(&file)]);
    assert!(code == Some(1) && output.contains("no *.wal files") && !file.exists(), "{output}");
    utl_ok(["snapshot", "save", &data, path_str(&file)]);
    let mut ours = Server::single();
    restore(&ours, &file, &[]);
    ours.run();
    let all = checked_output(&["etcdctl"], &ours.client_url, "--user=root:r get a --from-key");
    assert_eq!(all, "ann\n2\nroot\n1\n");

    etcd.run();
    let authenticated = etcd.post("/v3/auth/authenticate", r#"{"name":"ann","password":"a"}"#).1;
    let authenticated: serde_json::Value = serde_json::from_str(&authenticated).unwrap();
    let token = format!("Authorization: {}", authenticated["token"].as_str().unwrap());
    let txn = r#"{"success":[{"request_put":{"key":"cm9vdA=="}}]}"#;
    assert_eq!(http_post_with(&etcd.client_url, "/v3/kv/txn", &token, txn).0, 403);
    etcd.kill();
    utl_ok(["snapshot", "save", &data, path_str(&file)]);
}

#[test]
fn an_invalid_backup_is_rejected_and_leaves_no_files() {
    let mut member = Server::single();
    member.run();
    let ctl = [env!("CARGO_BIN_EXE_quorate"), "ctl"];
    checked_output(&ctl, &member.client_url, "put k v");
    let directory = tempfile::tempdir().unwrap();
    let good = directory.path().join("good");
    checked_output(&ctl, &member.client_url, &format!("snapshot save {}", path_str(&good)));
    assert_rejects_invalid_backups(&good);
    let data = format!("--data-dir={}", path_str(&directory.path().join("new")));
    let (code, output) = utl(["snapshot", "restore", path_str(directory.path()), &data]);
    assert!(code == Some(1) && output.contains("not a regular file"), "{output}");
    utl_ok(["snapshot", "restore", path_str(&good), &data]);
    let (code, output) = utl(["snapshot", "restore", path_str(&good), &data]);
    assert!(code == Some(1) && output.contains("not empty or could not be read"), "{output}");
    // The client had these commands before etcd 3.6, and many documents use them.
    let mut client = quorate();
    client.args(["ctl", "--write-out=json", "--endpoints=127.0.0.1:1", "snapshot", "status"]);
    let (code, output) = run_to_exit({
        client.arg(&good);
        client
    });
    assert_eq!(
        (code, output),
        (Some(0), utl_ok(["snapshot", "status", path_str(&good), "-w", "json"]))
    );
}

/// Asserts that corrupted and truncated copies of a backup, and files that are not backups, are
/// rejected with the right error.
fn assert_rejects_invalid_backups(good: &Path) {
    let bytes = fs::read(good).unwrap();
    let mut corrupted = bytes.clone();
    corrupted[13_000] ^= 1;
    let directory = tempfile::tempdir().unwrap();
    let new = directory.path().join("new");
    let data = format!("--data-dir={}", path_str(&new));
    for (name, bytes, expected) in [
        ("damaged", &corrupted[..], "expected sha256 ["),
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
        let (code, output) = utl(["snapshot", "restore", path_str(&file), &data]);
        assert!(code == Some(1) && output.contains(expected), "{name}: {output}");
        let (code, output) =
            utl(["snapshot", "restore", path_str(&file), &data, "--skip-hash-check"]);
        let may_pass = ["damaged", "without"].contains(&name);
        assert!(code == Some(1) || may_pass, "{name}: {output}");
        assert!(!new.exists() || may_pass, "{name} left something");
        fs::remove_dir_all(&new).ok();
    }
}
