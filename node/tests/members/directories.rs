//! Which data directories a cluster accepts: an empty one on a member's first start, even if late,
//! and afterwards only that member's current directory.

use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use crate::common::Server;
use crate::common::cluster::{put_with_retry, started};

#[tokio::test]
async fn members_bootstrap_in_any_order_and_a_late_one_joins() {
    let mut members =
        Vec::from_iter(Server::cluster(3).into_iter().map(|it| it.with("--bootstrap-with-quorum")));
    members[2].start();
    sleep(Duration::from_millis(500));
    members[0].start();
    members[0].wait_ready();
    members[2].wait_ready();
    let first = members[0].client().await;
    put_with_retry(&first, "a", "before").await;
    members[1].run();
    let second = members[1].client().await;
    assert_eq!(second.get("a").await.unwrap().as_deref(), Some("before"));
    // The late member is a voter, so the cluster survives the loss of another.
    members[2].kill();
    put_with_retry(&second, "a", "after").await;
}

#[tokio::test]
async fn wiped_member_is_rejected_until_its_directory_is_restored() {
    let mut members = started(&[]);
    put_with_retry(&members[0].client().await, "a", "acknowledged").await;
    members[2].kill();
    let data = members[2].data.clone();
    let moved = data.with_extension("away");
    fs::rename(&data, &moved).unwrap();
    // A failed start creates no directory, so a second attempt fails in the same way.
    for _ in 0..2 {
        let (code, text) = members[2].run_expecting_failure();
        assert_eq!(code, Some(1), "{text}");
        let advice = "start the member with its original data directory, including member/identity";
        assert!(text.contains(advice) && text.contains(data.to_str().unwrap()), "{text}");
        assert!(!text.contains("panicked"), "{text}");
        assert!(!data.exists(), "a refused start leaves a new directory behind");
    }
    fs::rename(&moved, &data).unwrap();
    members[2].run();
    let value = members[2].client().await.get("a").await.unwrap();
    assert_eq!(value.as_deref(), Some("acknowledged"));
}

#[tokio::test]
async fn older_copy_of_a_directory_is_rejected() {
    let mut members = started(&[]);
    assert!(members[2].stop("TERM").success());
    let data = members[2].data.clone();
    let copy = data.with_extension("copy");
    copy_all(&data, &copy);
    members[2].run();
    put_with_retry(&members[2].client().await, "a", "acknowledged").await;
    members[2].kill();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&copy, &data).unwrap();
    let (code, text) = members[2].run_expecting_failure();
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("is an older copy of the data directory"), "{text}");
}

/// A flag that contradicts the stored data is logged.
#[test]
fn bootstrap_flags_have_no_effect_on_an_initialized_member() {
    let mut server = Server::single();
    server.run();
    let list = format!("--initial-cluster=m0={}", server.peer_url);
    let more = format!("{list},m1=http://127.0.0.1:1");
    for (flag, warning) in [
        (&list[..], None),
        (
            "--initial-cluster-state=existing",
            Some("--initial-cluster-state=existing has no effect"),
        ),
        ("--initial-cluster-state=new", None),
        ("--initial-cluster-token=other", Some("--initial-cluster-token has no effect")),
        (&more, Some("--initial-cluster has no effect")),
    ] {
        server.kill();
        server = server.with_instead(flag);
        server.run();
        let log = server.log();
        let line = log.lines().find(|line| line.contains("no effect"));
        assert_eq!(line.is_some(), warning.is_some(), "{flag}: {log}");
        assert!(warning.is_none_or(|warning| line.unwrap().contains(warning)), "{flag}: {line:?}");
    }
}

pub(crate) fn copy_all(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_all(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}
