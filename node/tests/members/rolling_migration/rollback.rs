//! Restores into a migrated directory, and returns to etcd after the takeover.

use std::path::PathBuf;

use super::*;

fn force(member: &Server, more: &[&str]) -> (Option<i32>, String) {
    utl(["unfence", "--force", "--data-dir", path_str(&member.data)].iter().chain(more).copied())
}

fn save(member: &Server) -> PathBuf {
    let backup = member.data.with_file_name("backup");
    utl_ok(["snapshot", "save", "--data-dir", path_str(&member.data), path_str(&backup)]);
    backup
}

/// Three stopped members, of which the first two have taken over and accepted a write.
fn taken_over(release: &Release) -> Vec<Server> {
    let mut members = etcd_cluster(release, 3);
    ctl(&members[0], "put k etcd");
    members[..2].iter_mut().for_each(replace);
    members[..2].iter().for_each(Server::wait_ready);
    ctl(&members[0], "put k quorate");
    members.iter_mut().for_each(Server::kill);
    members
}

fn value_in_etcd(release: &Release, members: Vec<Server>) -> String {
    let etcd = |mut member: Server| {
        member.become_quorate(&[]); // Empties its log output.
        member.without(FLAG).into_program(&release.server)
    };
    let mut members: Vec<_> = members.into_iter().map(etcd).collect();
    start_all(&mut members);
    ctl(&members[0], "get k --print-value-only")
}

#[test]
fn the_fence_is_lifted_from_a_freshly_restored_member() {
    for release in releases("the_fence_is_lifted_from_a_freshly_restored_member") {
        let members = taken_over(&release);
        let (code, output) = unfence(&members[0]);
        assert!(code == Some(1) && output.contains("--force"), "{output}");
        let backup = save(&members[0]);
        for member in &members {
            let old = member.data.with_file_name("old");
            fs::rename(&member.data, &old).unwrap();
            restore_with_etcd(&release, member, &backup);
            if fs::rename(old.join("proxy"), member.data.join("proxy")).is_ok() {
                assert_etcd_is_fenced(&release, member);
            }
            assert_eq!(unfence(member).0, Some(0));
        }
        assert_eq!(value_in_etcd(&release, members), "quorate\n");
    }
}

#[test]
fn a_copy_of_etcds_files_needs_force() {
    let Some(release) = Release::installed("a_copy_of_etcds_files_needs_force") else { return };
    let mut members = taken_over(&release);
    let (member, old) = (members[0].data.join("member"), members[0].data.with_file_name("old"));
    fs::rename(&member, &old).unwrap();
    fs::create_dir(&member).unwrap();
    for part in ["snap", "wal"] {
        fs::rename(old.join(part).join("etcd"), member.join(part)).unwrap();
    }
    for (code, output) in [members[0].run_expecting_failure(), unfence(&members[0])] {
        assert!(
            code == Some(1) && output.contains("stale") && output.contains("--force"),
            "{output}"
        );
    }
    members.pop();
    for member in &members {
        let (code, output) = force(member, &[]);
        assert!(code == Some(0) && output.contains("must be stopped"), "{output}");
    }
    assert_eq!(value_in_etcd(&release, members), "etcd\n");
}

#[test]
fn force_puts_etcds_files_back_and_keeps_the_later_writes_aside() {
    for release in releases("force_puts_etcds_files_back_and_keeps_the_later_writes_aside") {
        let member = Server::single().into_program(&release.server);
        let wal = format!("--wal-dir={}", path_str(&member.data.with_file_name("wal")));
        let mut member = member.with(&wal);
        member.run();
        ctl(&member, "put k etcd");
        let archived_wal = member.data.with_file_name("wal").join("etcd");
        fs::create_dir(&archived_wal).unwrap();
        let segment = archived_wal.join(format!("{0:016x}-{0:016x}.wal", 1));
        fs::write(segment, "left from an earlier migration").unwrap();
        replace(&mut member);
        member.wait_ready();
        ctl(&member, "put k quorate");
        assert!(force(&member, &[&wal]).1.contains("in use by another process"));
        member.kill();
        copy(&archived_wal, &member.data.join("member/wal")); // Left from before --wal-dir.
        let before = files(&member.data);
        assert!(force(&member, &[]).1.contains("Pass the member's --wal-dir"));
        assert_eq!(files(&member.data), before);

        let (code, output) = force(&member, &[&wal]);
        assert_eq!(code, Some(0), "{output}");
        let backup = member.data.with_file_name("backup");
        let command = output.split_once("`quorate utl ").unwrap().1.split_once(" FILE`").unwrap().0;
        utl_ok(command.split(' ').chain([path_str(&backup)]));
        let mut elsewhere = Server::single();
        crate::restore::restore(&elsewhere, &backup, &[]);
        elsewhere.run();
        assert_eq!(ctl(&elsewhere, "get k"), "k\nquorate\n");
        assert_eq!(value_in_etcd(&release, vec![member]), "etcd\n");
    }
}

#[test]
fn after_the_last_member_nothing_outside_member_blocks_a_restore() {
    let test = "after_the_last_member_nothing_outside_member_blocks_a_restore";
    let Some(release) = Release::three_five(test) else { return };
    let mut members = taken_over(&release);
    assert!(members[..2].iter().all(|member| member.data.join("proxy").exists()));
    let backup = save(&members[0]);
    for _ in 0..3 {
        members.iter_mut().for_each(replace);
        members.iter().for_each(Server::wait_ready);
        for member in &members {
            assert_eq!(ctl(member, "get k"), "k\nquorate\n");
            wait("the fence to move", || (!member.data.join("proxy").exists()).then_some(()));
        }
        for member in &mut members {
            member.kill();
            assert_etcd_is_fenced(&release, member);
            fs::remove_dir_all(member.data.join("member")).unwrap();
            restore_with_etcd(&release, member, &backup);
        }
    }
}
