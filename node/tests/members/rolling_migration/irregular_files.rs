//! Migrations of an etcd with leftover, torn, outdated or copied files.

use std::fs::{self, OpenOptions};

use super::*;

const SEGMENT: &str = "0000000000000000-0000000000000000.wal";

fn dry_run(member: &Server) -> (Option<i32>, String) {
    let mut command = member.quorate_command();
    command.arg("--migrate-dry-run");
    run_to_exit(command)
}

/// Retries through an election.
fn put(member: &Server, value: &str) {
    wait("the put", || {
        let mut put = crate::common::quorate();
        put.args(["ctl", "--endpoints", &member.client_url, "put", "k", value]);
        (run_to_exit(put).0 == Some(0)).then_some(())
    });
}

#[test]
fn leftover_files_migrate_or_are_reported_while_etcd_can_start() {
    let test = "leftover_files_migrate_or_are_reported_while_etcd_can_start";
    let Some(release) = Release::installed(test) else { return };
    let mut member = etcd_cluster(&release, 1).remove(0);
    put(&member, "v");
    member.kill();
    member.become_quorate(&[FLAG]);
    for obstacle in ["member/store", "member/cluster-1-1", "member/wal/etcd", "proxy"] {
        fs::write(member.data.join(obstacle), "x").unwrap();
        let before = files(&member.data);
        for (code, output) in [dry_run(&member), member.run_expecting_failure()] {
            assert!(code == Some(1) && output.contains("would not start"), "{obstacle}: {output}");
            assert!(!output.contains("rehearsal"), "{output}");
        }
        assert_eq!(files(&member.data), before);
        fs::remove_file(member.data.join(obstacle)).unwrap();
    }

    let snapshot = "snap/0000000000000002-0000000000000009.snap.broken";
    let (broken, hidden) = (format!("wal/{SEGMENT}.broken"), format!("wal/._{SEGMENT}"));
    for leftover in [&broken, &hidden, "wal/old.wal.gz", "wal/notes", snapshot, "snap/db.tmp.1"] {
        fs::write(member.data.join("member").join(leftover), "x").unwrap();
    }
    let before = files(&member.data);
    assert_eq!(dry_run(&member).0, Some(0));
    assert_eq!(files(&member.data), before);
    member.run();
    assert_eq!(ctl(&member, "get k"), "k\nv\n");
    assert!(member.data.join("member/wal/notes").exists());
}

#[test]
fn a_wal_that_ends_inside_a_record_migrates() {
    for release in releases("a_wal_that_ends_inside_a_record_migrates") {
        let member = Server::single().into_program(&release.server);
        let mut member = member.with("--backend-batch-interval=1h");
        member.run();
        put(&member, "v");
        put(&member, &"x".repeat(100_000));
        member.kill();
        let segment = member.data.join("member/wal").join(SEGMENT);
        OpenOptions::new().write(true).open(segment).unwrap().set_len(49152).unwrap();
        replace(&mut member);
        member.wait_ready();
        assert_eq!(ctl(&member, "get k"), "k\nv\n");
    }
}

#[test]
fn a_wal_that_is_older_than_the_database_is_rejected() {
    for release in releases("a_wal_that_is_older_than_the_database_is_rejected") {
        let mut member = etcd_cluster(&release, 1).remove(0);
        member.stop("TERM");
        let moved = member.data.with_file_name("wal");
        copy(&member.data.join("member/wal"), &moved);
        let flag = format!("--wal-dir={}", path_str(&moved));
        member = member.with(&flag);
        member.run();
        put(&member, "late");
        member.stop("TERM");
        member = member.without("--wal-dir");
        member.become_quorate(&[FLAG]);
        for (code, output) in [dry_run(&member), member.run_expecting_failure()] {
            assert!(code == Some(1) && output.contains("older than the database"), "{output}");
        }
        member = member.with(&flag);
        member.run();
        assert_eq!(ctl(&member, "get k"), "k\nlate\n");
    }
}

#[test]
fn a_copy_at_another_address_neither_votes_nor_joins() {
    let test = "a_copy_at_another_address_neither_votes_nor_joins";
    let Some(release) = Release::installed(test) else { return };
    let mut members = etcd_cluster(&release, 3);
    put(&members[2], "early");
    let mut rehearsal = Server::single().with(FLAG);
    members[2].signal("STOP");
    copy(&members[2].data, &rehearsal.data);
    members[2].signal("CONT");
    rehearsal.start();
    replace(&mut members[0]);
    await_log(&rehearsal, "waiting for a peer to connect to m2");
    put(&members[1], "late");
    assert!(!members[0].data.join("proxy/status").exists());

    for member in &mut members[1..] {
        replace(member);
        member.wait_ready();
        assert_eq!(ctl(member, "get k"), "k\nlate\n");
    }
    rehearsal.kill();
    assert_eq!(unfence(&rehearsal).0, Some(0));
}

#[test]
fn a_late_member_keeps_committed_entries_that_the_chosen_log_lacks() {
    let test = "a_late_member_keeps_committed_entries_that_the_chosen_log_lacks";
    let Some(release) = Release::installed(test) else { return };
    let mut members = etcd_cluster(&release, 3);
    put(&members[1], "early");
    members[..2].iter_mut().for_each(Server::kill);
    let outdated = members[1].data.with_file_name("outdated");
    copy(&members[1].data, &outdated);
    members[1].start();
    put(&members[2], "late");
    members[2].stop("TERM");
    members[1].kill();
    fs::remove_dir_all(&members[1].data).unwrap();
    fs::rename(outdated, &members[1].data).unwrap();
    members[..2].iter_mut().for_each(replace);
    members[..2].iter().for_each(Server::wait_ready);

    let late = &mut members[2];
    late.become_quorate(&[FLAG]);
    let database = fs::read(late.data.join("member/snap/db")).unwrap();
    let (code, output) = late.run_expecting_failure();
    assert!(code == Some(1) && output.contains("writes that etcd committed"), "{output}");
    assert!(fs::read(late.data.join("member/snap/db")).unwrap() == database);
    let backup = late.data.with_file_name("backup");
    let command = output.split_once("`quorate utl ").unwrap().1.split_once(" FILE`").unwrap().0;
    utl_ok(command.split(' ').chain([path_str(&backup)]));
    let mut elsewhere = Server::single();
    crate::restore::restore(&elsewhere, &backup, &[]);
    elsewhere.run();
    assert_eq!(ctl(&elsewhere, "get k"), "k\nlate\n");
}

#[test]
fn a_member_whose_conversion_is_blocked_joins_after_the_takeover() {
    let test = "a_member_whose_conversion_is_blocked_joins_after_the_takeover";
    let Some(release) = Release::installed(test) else { return };
    let mut members = etcd_cluster(&release, 3);
    let mut blocked = members.remove(2).with("--enable-v2");
    blocked.kill();
    blocked.start();
    put(&blocked, "v");
    assert_eq!(blocked.post("/v2/keys/queue?value=1", "").0, 201);
    let replace = |member: &mut Server| {
        member.kill();
        member.become_quorate(&[FLAG, DROP_V2]);
        member.start();
    };
    replace(&mut members[0]);
    await_log(&members[0], "waiting until a quorum");
    blocked.kill();
    blocked.become_quorate(&[FLAG]);
    let (code, output) = blocked.run_expecting_failure();
    assert!(code == Some(1) && output.contains("also return m0 at"), "{output}");
    assert!(output.contains("joins without converting"), "{output}");

    replace(&mut members[1]);
    members.iter().for_each(Server::wait_ready);
    blocked.run();
    assert_eq!(ctl(&blocked, "get k"), "k\nv\n");
}

#[test]
fn a_quorum_takes_over_although_one_member_missed_a_move_of_the_other() {
    let test = "a_quorum_takes_over_although_one_member_missed_a_move_of_the_other";
    let Some(release) = Release::installed(test) else { return };
    let mut members = etcd_cluster(&release, 3);
    replace(&mut members[0]);
    put(&members[2], "v");
    let list = ctl(&members[2], "member list");
    let id = list.lines().find(|line| line.contains(" m2,")).unwrap().split(',').next().unwrap();
    let url = format!("http://{}", crate::common::etcd::free_address());
    change(&members[2], &format!("update {id} --peer-urls={url}"));
    wait("the update", || ctl(&members[1], "member list").contains(&url).then_some(()));
    let mut moved = members.remove(2).with_instead(&format!("--listen-peer-urls={url}"));
    replace(&mut moved);
    members[0].wait_ready();
    assert_eq!(ctl(&members[0], "get k"), "k\nv\n");
}
