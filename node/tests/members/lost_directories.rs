//! A member whose directory is deleted or moved while it runs acknowledges no further write.

use std::fs;

use crate::common::cluster::{assert_equal, put_with_retry, started};
use crate::common::{Server, quorate, run_to_exit, wait};
use crate::restore::restore;

fn ctl(member: &Server, line: &str) -> (Option<i32>, String) {
    let mut command = quorate();
    command.args(["ctl", "--endpoints", &member.client_url, "--user=root:secret"]);
    command.args(line.split(' '));
    run_to_exit(command)
}

#[test]
fn a_sole_voter_rejects_writes_and_serves_a_backup() {
    let mut member = Server::single().with("--bcrypt-cost=4");
    member.run();
    for line in ["user add root:secret", "user grant-role root root", "auth enable", "put k kept"] {
        let (code, text) = ctl(&member, line);
        assert_eq!(code, Some(0), "{line}: {text}");
    }
    fs::remove_dir_all(&member.data).unwrap();
    // Its flush makes fjall's worker exit.
    let (code, error) = ctl(&member, "defrag --command-timeout=1h");
    assert_eq!(code, Some(1), "{error}");
    wait("the error", || member.log().contains("was deleted or moved").then_some(()));
    let (code, error) = ctl(&member, "put k lost");
    assert!(code == Some(1) && error.contains("snapshot save"), "{error}");
    assert_eq!(["/health", "/readyz", "/livez"].map(|path| member.get(path).0), [503, 503, 200]);
    let (code, status) = ctl(&member, "status");
    assert!(code != Some(0) && status.contains("was deleted or moved"), "{status}");

    let backup = member.data.with_file_name("backup.db");
    assert_eq!(ctl(&member, &format!("snapshot save {}", backup.display())).0, Some(0));
    assert!(member.stop("TERM").success(), "{}", member.log());
    restore(&member, &backup, &[]);
    member.run();
    assert_eq!(ctl(&member, "get k --print-value-only").1, "kept\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn any_other_member_exits_and_returns_with_its_directory() {
    let mut members = started(&[]);
    let (wal, moved) =
        (members[2].data.join("member/wal"), members[2].data.with_extension("moved"));
    fs::rename(&wal, &moved).unwrap();
    assert_eq!(members[2].wait_for_exit().code(), Some(1));
    assert!(members[2].log().contains("member/wal was deleted or moved"), "{}", members[2].log());
    put_with_retry(&members[0].client().await, "later", "value").await;
    fs::rename(&moved, &wal).unwrap();
    members[2].run();
    assert_equal(&members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sole_voter_outlives_the_writes_that_fail_before_it_notices() {
    let mut member = Server::single().with("--value-cache-bytes=1000000");
    member.run();
    let (client, value) = (member.client().await, "x".repeat(1 << 20));
    // This fills several WAL segments, and tables that no client reads.
    let mut acknowledged = 0;
    for _ in 0..40 {
        put_with_retry(&client, &format!("key{acknowledged}"), &value).await;
        acknowledged += 1;
    }
    crate::ctl_revert::ctl(&member, "defrag --command-timeout=1h");
    fs::remove_dir_all(&member.data).unwrap();
    while client.put(&format!("key{acknowledged}"), &value).await.is_ok() {
        acknowledged += 1;
    }
    wait("the error", || member.log().contains("was deleted or moved").then_some(()));

    let backup = member.data.with_file_name("backup.db");
    crate::ctl_revert::ctl(&member, &format!("snapshot save {}", backup.display()));
    assert!(member.stop("TERM").success(), "{}", member.log());
    restore(&member, &backup, &[]);
    member.run();
    let client = member.client().await;
    for number in 0..acknowledged {
        assert!(client.get(&format!("key{number}")).await.unwrap() == Some(value.clone()));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg(target_os = "linux")]
async fn a_moved_directory_has_every_write_that_was_read() {
    let archive = tempfile::NamedTempFile::new().unwrap();
    // Nothing can be archived below a file, so the shutdown saves a backlog.
    let url = format!("--backup-url={}/archive", archive.path().display());
    let mut member = Server::single().with(&url);
    member.run();
    let (client, value) = (member.client().await, "x".repeat(1 << 20));
    let mut number = 0;
    let moved = member.data.with_extension("moved");
    // The eighth value needs another WAL segment.
    while client.put(&format!("key{number}"), &value).await.is_ok() {
        number += 1;
        if number == 7 {
            fs::rename(&member.data, &moved).unwrap();
        }
    }
    wait("the error", || member.log().contains("was deleted or moved").then_some(()));
    let last = format!("key{number}");
    let was_read = client.get(&last).await.unwrap().is_some();
    assert!(member.stop("TERM").success(), "{}", member.log());
    assert!(!member.data.exists(), "the member has created the directory again");

    fs::rename(&moved, &member.data).unwrap();
    member.run();
    let client = member.client().await;
    assert!(client.get(&format!("key{}", number - 1)).await.unwrap().is_some());
    assert!(!was_read || client.get(&last).await.unwrap().is_some());
}
