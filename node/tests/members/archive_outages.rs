//! The files that protect a backup from crash loops and unmounted volumes.

use std::fs;

use crate::archive::{Archive, assert_contains, metric, wait_archived, wait_for_log};
use crate::common::{Server, quorate, run_to_exit};
use crate::ctl_revert::ctl;

fn put_megabytes(member: &Server, count: u32) {
    let mut command = quorate();
    command.args(["bench", "put", "--val-size=1000000", "--clients=1", "--rate=10"]);
    command.args([format!("--total={count}"), format!("--endpoints={}", member.client_url)]);
    let (code, output) = run_to_exit(command);
    assert_eq!(code, Some(0), "{output}");
}

fn crash(member: &mut Server) {
    member.kill();
    member.run();
}

#[test]
fn a_crash_loop_delays_the_base_until_a_graceful_shutdown() {
    let archive = Archive::local();
    let mut member = archive.run_member(&[]);
    put_megabytes(&member, 2);
    member.stop("TERM");
    member.run();
    for _ in 0..3 {
        wait_archived(&member);
        crash(&mut member);
    }
    wait_for_log(&member, "crashed three times");
    ctl(&member, "put last 1");
    assert_eq!((archive.generations().len(), metric(&member, "archived_revision")), (4, 0.0));
    member.stop("TERM");
    assert_contains(&archive.utl(0, "export out.db"), "at revision 4,");
}

#[test]
fn the_alert_about_an_unmounted_volume_lasts_until_its_remedy() {
    let archive = Archive::local();
    let mut member = archive.run_member(&[]);
    ctl(&member, "put a 1");
    member.stop("TERM");
    fs::remove_dir_all(&archive.url).unwrap();
    for _ in 0..2 {
        member.run();
        wait_for_log(&member, "delete member/backup-missing in the data directory");
        wait_archived(&member);
        assert_eq!(metric(&member, "history_missing"), 1.0);
        member.stop("TERM");
    }
    fs::remove_file(member.data.join("member/backup-missing")).unwrap();
    member.run();
    wait_for_log(&member, "accepted the loss");
    assert_eq!(metric(&member, "history_missing"), 0.0);
}
