//! `ctl revert --archive`.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

use crate::archive::{Archive, assert_contains, wait_archived};
use crate::common::{Server, run_to_exit};
use crate::ctl_revert::{command, ctl, grant, partial, revision};

fn line(archive: &Archive, flags: &str) -> String {
    format!("revert --prefix p/ --archive {} {flags}", archive.url)
}

/// Starts a member, and archives its base and then these commands.
fn member_after(archive: &Archive, lines: &str) -> Server {
    let member = archive.run_member(&["--bcrypt-cost=4"]);
    wait_archived(&member);
    ctl(&member, lines);
    wait_archived(&member);
    member
}

#[track_caller]
fn assert_rejected(member: &Server, line: &str, reason: &str) {
    let before = revision(member);
    let (code, output) = run_to_exit(command(member, line));
    assert_contains(&output, reason);
    assert_eq!((code, revision(member)), (Some(1), before));
}

#[test]
fn a_compacted_accident_is_undone_and_later_deletes_are_kept() {
    let archive = Archive::local();
    let mut member = member_after(&archive, "put p/a 1; put p/b 1; put p/c 1; put p/d 1; put q 1");
    let lease = grant(&member);
    ctl(&member, &format!("put p/e 1 --lease {lease}; del p/ --prefix; put p/f 2"));
    member.stop("TERM");
    member.run();
    wait_archived(&member);
    // These deletes are before, at and after the compact revision.
    ctl(&member, "put p/a 3; del p/a; put p/b 3; del p/b; compaction 13; put p/c 3; del p/c");
    assert_rejected(&member, "revert --prefix p/ --rev 7", "--archive");
    let preview = ctl(&member, &line(&archive, "--rev 7"));
    assert_contains(&preview, "5 to restore, 1 to delete");
    assert_contains(&preview, "--through 15 --yes");

    let apply = line(&archive, "--rev 7 --through 9 --yes");
    assert_contains(
        &partial(&member, &apply),
        "2 restored, 1 deleted, 0 already reverted, 3 skipped",
    );
    assert_eq!(
        ctl(&member, "get p/ --prefix; compaction 16"),
        "p/d\n1\np/e\n1\ncompacted revision 16\n"
    );
    assert_contains(
        &partial(&member, &apply),
        "0 restored, 0 deleted, 3 already reverted, 3 skipped",
    );
    assert_contains(&ctl(&member, &format!("lease timetolive {lease} --keys")), "p/e");
}

#[test]
fn the_archive_of_a_twin_is_rejected() {
    let archive = Archive::local();
    let history = "put q 1; put r 1; put p/a 1; del p/a; compaction 5";
    let mut member = member_after(&archive, history);
    let apply = line(&archive, "--rev 4 --through 5 --yes");
    for twin in [
        "put q 2; put r 1; put p/a 1; del p/a; compaction 5",
        "put r 1; put q 1; put p/a 1; del p/a; compaction 5",
        "put q 1; put r 1; put p/a 2; del p/a",
    ] {
        let other = Archive::local();
        member.kill();
        fs::remove_dir_all(&member.data).unwrap();
        member = other.configure(member);
        member.run();
        ctl(&member, twin);
        assert_rejected(&member, &apply, "not this cluster's history");
    }
}

#[test]
fn the_operator_chooses_the_generation_of_a_forked_archive() {
    let archive = Archive::local();
    let mut member = member_after(&archive, "put q 1; put p/a 1; del p/a");
    member.stop("TERM");
    member.run();
    ctl(&member, "put q 3; compaction 5");
    let id = archive.generations()[0]["id"].as_str().unwrap().to_owned();
    member_after(&archive, "put q 2; put p/a 2; del p/a");
    let apply = line(&archive, "--rev 3 --through 4 --yes");
    assert_rejected(&member, &apply, "--generation");
    ctl(&member, &format!("{apply} --generation {id}"));
    assert_eq!(ctl(&member, "get p/a"), "p/a\n1\n");
}

#[test]
fn a_gap_before_the_common_revision_is_rejected() {
    let (archive, other) = (Archive::local(), Archive::local());
    let mut member = member_after(&archive, "put q 1; put p/a 1; del p/a");
    for (archive, lines) in [(&other, "put p/a 2; del p/a"), (&archive, "put q 2; compaction 7")] {
        member.stop("TERM");
        member = archive.configure(member);
        member.run();
        ctl(&member, lines);
    }
    assert_rejected(&member, &line(&archive, "--rev 3 --through 4 --yes"), "has a gap");
}

#[test]
fn the_cluster_may_change_and_compact_while_the_archive_lags() {
    let (archive, copy) = (Archive::local(), Archive::local());
    let member = member_after(&archive, "put q 1; put p/a 1; put p/b 1");
    let update_copy = || {
        let mut link = std::process::Command::new("cp");
        link.arg("-rlf").arg(archive.scratch.path().join("new")).arg(copy.scratch.path());
        link.status().unwrap();
    };
    update_copy();
    ctl(&member, "del p/ --prefix; compaction 5");
    let mut revert = command(&member, &line(&copy, "--rev 4 --through 5 --yes"));
    let mut revert = revert.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut messages = BufReader::new(revert.stderr.take().unwrap()).lines();
    assert_contains(&messages.next().unwrap().unwrap(), "Waiting for the archive");
    ctl(&member, "put p/a 2; del p/a; put q 2; compaction 8");
    wait_archived(&member);
    update_copy();
    assert_eq!(revert.wait().unwrap().code(), Some(7), "{:?}", Vec::from_iter(messages));
    assert_eq!(ctl(&member, "get p/ --prefix"), "p/b\n1\n");
}

#[test]
fn the_user_must_be_able_to_read_all_keys() {
    let archive = Archive::local();
    let member = member_after(&archive, "put q 1; put p/a 1; del p/a; compaction 4");
    ctl(&member, "role add r; role grant-permission r readwrite p/ --prefix; user add u:pw");
    ctl(&member, "user grant-role u r; user add root:pw; user grant-role root root; auth enable");
    let apply = line(&archive, "--rev 3 --through 4 --yes --user u:pw");
    assert_contains(&run_to_exit(command(&member, &apply)).1, "a user who can read them");
    ctl(&member, "role grant-permission r read  --prefix --user root:pw");
    assert_contains(&ctl(&member, &apply), "1 restored");
}

#[test]
fn later_keys_are_compared_if_the_accident_left_none() {
    let (own, other) = (Archive::local(), Archive::local());
    member_after(&other, "put p/a 2; del p/a; compaction 3; put q 2");
    let member = member_after(&own, "put p/a 1; del p/a; compaction 3; put q 1");
    let flags = "--rev 2 --through 3 --yes";
    assert_rejected(&member, &line(&other, flags), "not this cluster's history");
    assert_contains(&ctl(&member, &line(&own, flags)), "1 restored");
}
