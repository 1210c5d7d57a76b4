//! Backups use etcd's format: etcdctl can read them, and etcd can run from them.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use crate::common::cluster::start_all;
use crate::common::etcd::Release;
use crate::common::{Server, quorate, run_to_exit, wait};
use crate::ctl_revert::{command, ctl};
use crate::membership::grow;
use crate::restore::{path_str, utl_ok};

/// Runs a command that must succeed, and returns its output.
pub(crate) fn checked_output(program: &[&str], endpoint: &str, line: &str) -> String {
    let mut command = Command::new(program[0]);
    command.args(&program[1..]).env("ETCDCTL_API", "3").env("ETCDCTL_ENDPOINTS", endpoint);
    let (code, text) = run_to_exit({
        command.args(line.split(' '));
        command
    });
    assert_eq!(code, Some(0), "{program:?} {line}: {text}");
    text
}

/// Writes test data: overwritten, large and deleted keys, a compaction, a lease, users and roles.
pub(crate) fn fill(endpoint: &str) {
    let ctl = |line: &str| checked_output(&["etcdctl"], endpoint, line);
    // Our own client starts in a third of the time.
    let own = [env!("CARGO_BIN_EXE_quorate"), "ctl"];
    for n in 0..300 {
        checked_output(&own, endpoint, &format!("put k{:03} {}", n % 200, "v".repeat(n * 7)));
    }
    let granted = ctl("lease grant 5000");
    let lease = granted.split(' ').nth(1).unwrap();
    ctl(&format!("put leased {} --lease={lease}", "x".repeat(9000)));
    ctl("del k100 k150");
    ctl("compaction 50");
    for line in [
        "user add root:r",
        "user grant-role root root",
        "user add ann:a",
        "role add dev",
        "role grant-permission dev readwrite k --prefix=true",
        "user grant-role ann dev",
    ] {
        ctl(line);
    }
}

/// Returns the state that a restore must preserve: key-values at two revisions, auth data, the hash
/// and a lease's keys.
pub(crate) fn content(endpoint: &str) -> Vec<String> {
    let ctl = |line: &str| checked_output(&["etcdctl"], endpoint, line);
    let kvs = |line: &str| {
        let text = ctl(&format!("{line} -w json"));
        text[text.find("\"kvs\"").unwrap()..].to_owned()
    };
    let mut all = vec![
        kvs("get ! --from-key=true"),
        kvs("get k --prefix=true --rev=200"),
        ctl("role get dev"),
        ctl("user get ann"),
        ctl("user list"),
    ];
    let hash = ctl("endpoint hashkv -w json");
    all.push(hash.split("\"hash\":").nth(1).unwrap().split(',').next().unwrap().to_owned());
    let lease = ctl("lease list").lines().last().unwrap().to_owned();
    let left = ctl(&format!("lease timetolive {lease} --keys"));
    all.push(left.split("attached").nth(1).unwrap().to_owned());
    all
}

/// Restores a backup with etcd's tool, and starts etcd on it.
pub(crate) fn restored(release: &Release, file: &Path) -> Server {
    let mut etcd = Server::single().into_program(&release.server);
    let mut restore = Command::new(&release.tool);
    restore.env("ETCDCTL_API", "3").args(["snapshot", "restore"]).arg(file);
    restore.args(etcd.bootstrap_flags());
    let (code, text) = run_to_exit(restore);
    assert_eq!(code, Some(0), "{text}");
    etcd.run();
    etcd
}

#[test]
fn etcd_3_4_restores_a_quorate_backup() {
    Release::installed("etcd_3_4_restores_a_quorate_backup")
        .iter()
        .for_each(assert_etcd_restores_backup);
}

#[test]
fn etcd_3_5_restores_a_quorate_backup() {
    Release::three_five("etcd_3_5_restores_a_quorate_backup")
        .iter()
        .for_each(assert_etcd_restores_backup);
}

fn assert_etcd_restores_backup(release: &Release) {
    let mut members = Server::cluster(3);
    start_all(&mut members);
    let endpoint = members[1].client_url.clone();
    fill(&endpoint);
    let directory = tempfile::tempdir().unwrap();
    for (name, program) in
        [("ours", &[env!("CARGO_BIN_EXE_quorate"), "ctl"][..]), ("theirs", &[&release.client])]
    {
        let file = directory.path().join(name);
        let saved =
            checked_output(program, &endpoint, &format!("snapshot save {}", file.display()));
        assert!(saved.contains(&format!("Snapshot saved at {}", file.display())), "{saved}");
        // etcd's `snapshot status` checks every page of the file.
        let status = checked_output(
            &[&release.tool],
            "",
            &format!("snapshot status {} -w json", file.display()),
        );
        assert!(status.contains("\"revision\":303"), "{status}");
        let etcd = restored(release, &file);
        assert_eq!(content(&etcd.client_url), content(&endpoint));
        checked_output(&[&release.client], &etcd.client_url, "put k goes-on");
    }
}

#[test]
fn failed_save_leaves_no_partial_backup() {
    let mut member = Server::single();
    member.run();
    let directory = tempfile::tempdir().unwrap();
    let save = |endpoints: &str, file: &str| {
        let mut command = quorate();
        let file = directory.path().join(file);
        command.args(["ctl", "--endpoints", endpoints, "--command-timeout=3s", "snapshot", "save"]);
        command.arg(file);
        run_to_exit(command)
    };
    let url = &member.client_url;
    let (code, text) = save(url, "empty");
    assert_eq!((code, text.ends_with("Server version 3.6.0\n")), (Some(0), true), "{text}");
    let size = directory.path().join("empty").metadata().unwrap().len();
    assert_eq!(size % 4096, 32, "pages, and a checksum");
    for (endpoints, file, code, words) in [
        (format!("{url},{url}"), "two", 128, "to one selected node, not multiple"),
        (url.clone(), "no/such/directory", 6, "could not open"),
        ("127.0.0.1:1".to_owned(), "nobody", 2, "127.0.0.1:1: context deadline exceeded"),
    ] {
        let (got, text) = save(&endpoints, file);
        assert!(got == Some(code) && text.contains(words), "{file}: {got:?} {text}");
    }
    assert_eq!(directory.path().read_dir().unwrap().count(), 1, "half a backup is left");
}

#[test]
fn a_backup_says_that_it_omits_existing_v2_keys() {
    let mut member = Server::single().with("--enable-v2");
    let file = member.data.with_file_name("backup");
    for has_keys in [false, true] {
        member.run();
        if has_keys {
            assert_eq!(member.post("/v2/keys/queue?value=1", "").0, 201);
        }
        let online = ctl(&member, &format!("snapshot save {}", path_str(&file)));
        member.stop("TERM");
        let offline =
            utl_ok(["snapshot", "save", "--data-dir", path_str(&member.data), path_str(&file)]);
        for output in [online, offline] {
            assert_eq!(output.contains("omits the member's v2 keys"), has_keys, "{output}");
        }
    }
}

#[test]
fn a_backup_without_a_quorum_is_saved_only_on_request() {
    let mut members = vec![Server::single()];
    members[0].run();
    grow(&mut members, "learner", "--learner");
    let [voter, learner] = &mut members[..] else { unreachable!() };
    let file = learner.data.with_file_name("backup");
    let save = format!("snapshot save {}", path_str(&file));
    ctl(voter, "put k acknowledged");
    // On a loaded machine, the read index may be late.
    let output = wait("a current backup", || {
        let (code, output) = run_to_exit(command(learner, &save));
        (code == Some(0)).then_some(output)
    });
    assert!(!output.contains("may lack"), "{output}");
    assert!(std::fs::read(&file).unwrap().windows(12).any(|it| it == b"acknowledged"));
    std::fs::remove_file(&file).unwrap();

    voter.kill();
    let mut etcdctl = quorate();
    etcdctl.arg0("etcdctl").args(["--command-timeout=30s", "--endpoints", &learner.client_url]);
    etcdctl.args(format!("{save}.etcdctl").split(' '));
    let allowed = command(learner, &format!("{save}.allowed --allow-stale"));
    let runs = [(command(learner, &save), "", 1), (allowed, "allowed", 0), (etcdctl, "etcdctl", 0)];
    std::thread::scope(|scope| {
        for (command, extension, expected) in runs {
            let file = file.with_extension(extension);
            scope.spawn(move || {
                let (code, output) = run_to_exit(command);
                assert_eq!((code, file.exists()), (Some(expected), expected == 0), "{output}");
                assert!(output.contains("may lack recent writes"), "{output}");
            });
        }
    });
}
