//! One member's full or slow disk, on real file systems (MA-11, MA-12).

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;

use crate::common::cluster::{assert_equal, leader, put_with_retry};
use crate::common::etcd::can_run;
use crate::common::{Server, quorate, run_to_exit, wait};
use crate::ctl_status::wait_for_status;

/// Starts a member through `wrapper`, which must end by executing it in the same process.
pub(crate) fn start_in(member: &mut Server, wrapper: &[&str]) {
    let (server, mut command) = (member.command(), Command::new(wrapper[0]));
    command.args(&wrapper[1..]).arg(server.get_program()).args(server.get_args());
    member.start_with(&mut command);
}

/// Returns whether a tmpfs can be mounted. If not, prints that `test` is skipped.
pub(crate) fn can_mount(test: &str) -> bool {
    let mount =
        Command::new("unshare").args(["-rm", "mount", "-t", "tmpfs", "tmpfs", "/tmp"]).output();
    let can_mount = mount.is_ok_and(|output| output.status.success());
    if !can_mount {
        let notice = format!("SKIPPED {test}: cannot mount a tmpfs\n");
        std::io::stderr().write_all(notice.as_bytes()).unwrap();
    }
    can_mount
}

fn start_on_small_disk(member: &mut Server) {
    fs::create_dir_all(&member.data).unwrap();
    let data = member.data.display();
    let script = format!("mount -t tmpfs -o size=256m,mode=700 tmpfs {data} && exec \"$@\"");
    start_in(member, &["unshare", "-rm", "sh", "-c", &script, "sh"]);
}

/// Leaves about 40 MiB free, where the reserve is 64 MiB. Returns the file that takes the rest.
fn fill(member: &Server) -> PathBuf {
    let root = format!("/proc/{}/root{}", member.pid().as_raw_nonzero(), member.data.display());
    let (disk, file) = (rustix::fs::statvfs(&root).unwrap(), PathBuf::from(root).join("other"));
    fs::write(&file, vec![1; (disk.f_bavail * disk.f_frsize) as usize - (40 << 20)]).unwrap();
    file
}

fn ctl(members: &[&Server], args: &[&str]) -> (Option<i32>, String) {
    let urls: Vec<_> = members.iter().map(|member| member.client_url.as_str()).collect();
    let mut command = quorate();
    command.args(["ctl", "--endpoints", &urls.join(",")]).args(args);
    run_to_exit(command)
}

fn wait_for_log(member: &Server, text: &str) {
    wait(text, || member.log().contains(text).then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_raises_an_alarm_only_when_no_quorum_has_space() {
    if !can_mount("a_full_disk_raises_an_alarm_only_when_no_quorum_has_space") {
        return;
    }
    let mut members = Server::cluster(3);
    members.iter_mut().for_each(start_on_small_disk);
    members.iter().for_each(Server::wait_ready);
    let first = leader(&members).await;
    let (full, healthy) = (&members[first], &members[(first + 1) % 3]);
    let (of_full, of_healthy) = (full.client().await, healthy.client().await);

    let file = fill(full);
    wait_for_log(full, "paused appends");
    assert!(full.log().contains(&format!("the data disk ({}", full.data.display())));
    wait("a transfer", || full.get("/metrics").1.contains("server_is_leader 0").then_some(()));
    assert_eq!(of_full.put("key", "1").await.unwrap_err().message(), "etcdserver: no leader");
    put_with_retry(&of_healthy, "key", "2").await;
    let (status, checks) = full.get("/readyz");
    assert!(status == 503 && checks.contains("below its reserve"), "{checks}");
    assert!(of_full.status().await.unwrap().errors[0].contains("below its reserve"));
    assert_eq!((full.get("/livez").0, healthy.get("/health").0), (200, 200));
    wait_for_status(healthy, 8, &format!("m{first} has a full disk"));

    assert_eq!(ctl(&[full, healthy], &["put", "key", "2"]), (Some(0), "OK\n".to_owned()));
    for args in [&["put", "key", "1"][..], &["get", "key"]] {
        let (code, text) = ctl(&[full], args);
        assert!(code == Some(1) && text.contains("no leader"), "{text}");
    }
    let backup = full.data.with_file_name("backup.db");
    for (member, is_stale) in [(full, true), (healthy, false)] {
        let (code, text) = ctl(&[member], &["snapshot", "save", backup.to_str().unwrap()]);
        assert_eq!(
            (code, text.contains("may lack recent writes")),
            (Some(i32::from(is_stale)), is_stale),
            "{text}"
        );
    }

    fs::remove_file(file).unwrap();
    wait("readiness", || (full.get("/readyz").0 == 200).then_some(()));
    assert_equal(&members).await;

    for member in [full, healthy] {
        fill(member);
    }
    wait_for_log(healthy, "using the disk space reserve");
    let rejected = of_healthy.put("key", "3").await.unwrap_err();
    assert_eq!(rejected.message(), "etcdserver: mvcc: database space exceeded");
    assert!(healthy.get("/health").1.contains("ALARM NOSPACE"));
    wait_for_status(healthy, 9, "The NOSPACE alarm is active");
    let (status, deleted) = healthy.post("/v3/kv/deleterange", r#"{"key":"a2V5"}"#);
    assert!(status == 200 && deleted.contains(r#""deleted":"1""#), "{deleted}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_follower_restores_the_quorum_with_a_snapshot() {
    if !can_mount("a_paused_follower_restores_the_quorum_with_a_snapshot") {
        return;
    }
    let mut members = Server::cluster(3);
    start_on_small_disk(&mut members[0]);
    members[1..].iter_mut().for_each(Server::start);
    members.iter().for_each(Server::wait_ready);
    fill(&members[0]);
    wait_for_log(&members[0], "paused appends");
    let client = members[1].client().await;
    for _ in 0..40 {
        put_with_retry(&client, "key", &"x".repeat(500_000)).await;
    }
    assert_eq!(ctl(&[&members[1]], &["compaction", "--physical", "41"]).0, Some(0));
    members[2].kill();
    wait_for_log(&members[0], "requesting a snapshot instead");
    put_with_retry(&client, "key", "written").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_slow_fsyncs_transfers_leadership() {
    if !can_run("a_leader_with_slow_fsyncs_transfers_leadership", &[["strace", "-V"]]) {
        return;
    }
    let mut members = Server::cluster(3);
    let delay = "-einject=fdatasync:delay_enter=600000";
    let strace = ["strace", "-Dfqq", "--seccomp-bpf", "-o/dev/null", "-etrace=fdatasync", delay];
    start_in(&mut members[0], &strace);
    members[1..].iter_mut().for_each(Server::start);
    members.iter().for_each(Server::wait_ready);
    let id = members[0].client().await.status().await.unwrap().header.unwrap().member_id;
    while let current @ 1.. = leader(&members).await {
        members[current]
            .post("/v3/maintenance/transfer-leadership", &format!("{{\"targetID\":{id}}}"));
    }
    wait("a transfer", || {
        members[1].post("/v3/kv/put", r#"{"key":"a2V5"}"#);
        members[0].log().contains("slow disk: transferring leadership").then_some(())
    });
    wait("a new leader", || {
        members[0].get("/metrics").1.contains("server_is_leader 0").then_some(())
    });
    wait_for_status(&members[1], 8, "m0 has a slow disk");
}
