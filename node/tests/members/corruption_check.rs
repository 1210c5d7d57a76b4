//! Corruption checks: members compare their keyspace hashes to detect one that has diverged.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::common::cluster::{assert_equal_state_hashes, start_all, started};
use crate::common::{Server, quorate, run_to_exit, wait};

fn ctl(members: &[Server], line: &str) -> (Option<i32>, String) {
    let endpoints: Vec<&str> = members.iter().map(|member| member.client_url.as_str()).collect();
    let mut command = quorate();
    command.args(["ctl", "--endpoints", &endpoints.join(",")]).args(line.split(' '));
    run_to_exit(command)
}

fn copy(from: &Path, to: &Path) {
    fs::remove_dir_all(to).ok();
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

/// Starts a cluster whose last member has the backend of an earlier cluster with the same members
/// but different data. Returns `None` if their elections differed, so that the backend does not
/// match the WAL.
fn try_diverged_cluster(flags: &[&str]) -> Option<Vec<Server>> {
    let mut members = Server::cluster(3);
    // The state hashes differ too, and that check would stop the member first.
    for flag in flags.iter().chain(&["--state-hash-check=false"]) {
        members = members.into_iter().map(|member| member.with(flag)).collect();
    }
    let directory = tempfile::tempdir().unwrap();
    let saved = directory.path().join("store");
    let other = members[2].data.join("member/store");
    for value in ["theirs", "ours"] {
        start_all(&mut members);
        for _ in 0..if value == "ours" { 20 } else { 1 } {
            let put = || (ctl(&members, &format!("put k {value}")).0 == Some(0)).then_some(());
            wait("a put", put);
        }
        // The writes reach the backend after 3 s.
        std::thread::sleep(Duration::from_millis(3500));
        members.iter_mut().for_each(Server::kill);
        if value == "theirs" {
            copy(&other, &saved);
            members.iter().for_each(|member| fs::remove_dir_all(&member.data).unwrap());
        }
    }
    copy(&saved, &other);
    // The initial check compares a member only with the peers that are reachable at its start.
    let is_ready = |member: &Server| member.log().matches("ready to serve").count() > 2;
    members[..2].iter_mut().for_each(Server::start);
    wait("the others to serve", || members[..2].iter().all(is_ready).then_some(()));
    members[2].start();
    let log = || members[2].log();
    wait("the member to start, or not", || {
        let is_ready = is_ready(&members[2]);
        let has_failed = log().contains("they belong to different members")
            || log().contains("corruption check failed");
        (is_ready || has_failed).then_some(())
    });
    (!log().contains("they belong to different members")).then_some(members)
}

fn diverged_cluster(flags: &[&str]) -> Vec<Server> {
    let mut attempts = std::iter::repeat_with(|| try_diverged_cluster(flags)).take(6);
    attempts.find_map(|members| members).expect("the two clusters never had the same elections")
}

#[test]
fn periodic_check_raises_an_alarm_for_the_diverged_member() {
    let members = diverged_cluster(&["--corrupt-check-time=1s"]);
    wait("an alarm", || ctl(&members, "alarm list").1.contains("CORRUPT").then_some(()));
    let list = ctl(&members, "member list").1;
    let id = list.lines().find(|line| line.contains(", m2, ")).unwrap().split(',').next().unwrap();
    let id = u64::from_str_radix(id, 16).unwrap();
    let list = ctl(&members, "alarm list").1;
    assert_eq!(list.trim(), format!("memberID:{id} alarm:CORRUPT"));
    let (code, error) = ctl(&members, "put k more");
    assert!(code == Some(1) && error.contains("corrupt cluster"), "{error}");
    assert_eq!(ctl(&members[..1], "get k --print-value-only"), (Some(0), "ours\n".to_owned()));
    for read in ["get k", "get k --consistency=s", "watch k --rev=2", "lease list"] {
        let (code, error) = ctl(&members[2..], read);
        assert!(code != Some(0) && error.contains("corrupt cluster"), "{read}: {error}");
    }
    assert_eq!(members[2].get("/livez").0, 200);
}

#[test]
fn healthy_members_agree_also_after_a_compaction() {
    let flags = ["--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=500ms"];
    let members = started(&flags);
    let compared = || {
        let logs = members.iter().map(Server::log).collect::<String>();
        assert!(!logs.contains("keyspace hash differs"), "{logs}");
        logs.matches("members=3 wrong=0").count()
    };
    for n in 2..5 {
        let before = compared();
        assert_eq!(ctl(&members, &format!("put k {n}")).0, Some(0));
        assert_eq!(ctl(&members, &format!("compaction {n}")).0, Some(0));
        wait("a comparison", || (compared() > before).then_some(()));
    }
    let has_finished = |member: &Server| member.log().contains("finished compaction hash check");
    wait("etcd's message", || members.iter().any(has_finished).then_some(()));
}

/// Only the restarted member has forgotten the hash from before the compaction (KV-39).
#[test]
fn a_restarted_member_is_compared_at_the_compact_revision() {
    let mut members = started(&["--corrupt-check-time=500ms"]);
    for line in ["put k 2", "put k 3", "compaction --physical 3"] {
        assert_eq!(ctl(&members, line).0, Some(0));
    }
    members[2].kill();
    members[2].start();
    let logs = || members.iter().map(Server::log).collect::<String>();
    let compared = || logs().matches("members=3 wrong=0").count();
    // One comparison may have begun before the restart.
    let before = compared();
    wait("two comparisons", || (compared() > before + 1).then_some(()));
    assert!(!logs().contains("keyspace hash differs"), "{}", logs());
}

#[test]
fn initial_check_stops_a_diverged_member() {
    let members = diverged_cluster(&["--feature-gates=InitialCorruptCheck=true"]);
    wait("the refusal", || members[2].log().contains("corruption check failed").then_some(()));
    assert!(!members[0].log().contains("corruption check failed"), "a healthy one is refused");
}

#[test]
fn members_that_differ_raise_an_alarm_until_a_quorum_makes_one_exit() {
    let mut members = diverged_cluster(&[]);
    members.iter_mut().for_each(Server::kill);
    let mut members: Vec<_> =
        members.into_iter().map(|it| it.without("--state-hash-check")).collect();
    members[0].start();
    members[2].start();
    let alarms = |member: &[Server]| ctl(member, "alarm list").1.matches("CORRUPT").count();
    wait("two alarms", || (alarms(&members[..1]) == 2).then_some(()));
    let backup = members[0].data.with_file_name("backup.db");
    assert_eq!(ctl(&members[..1], &format!("snapshot save {}", backup.display())).0, Some(0));

    members[1].start();
    assert_eq!(members[2].wait_for_exit().code(), Some(1));
    let (code, error) = members[2].run_expecting_failure();
    assert!(code == Some(1) && error.contains("First save the writes"), "{error}");
    assert_eq!(ctl(&members[..2], "alarm disarm").0, Some(0));
    wait("a put", || (ctl(&members[..2], "put k more").0 == Some(0)).then_some(()));
    assert_equal_state_hashes(&members[..2]);
}
