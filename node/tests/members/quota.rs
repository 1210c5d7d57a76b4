//! The storage quota, the NOSPACE alarm and automatic compaction, as clients and operators see
//! them.
//!
//! The runbook is etcd's: compact, defragment, disarm the alarm.

use std::time::Duration;

use tonic::Code;

use crate::common::cluster::{assert_equal, start_all};
use crate::common::session::{Session, compare};
use crate::common::{Server, files, http_get, quorate, run_to_exit, wait};

const FULL: &str = "etcdserver: mvcc: database space exceeded";

/// Puts values until the quota is exceeded. The number of puts depends on the server.
fn fill(run: &Session) {
    let value = "x".repeat(1 << 20);
    let is_full = (0..40).any(|n| !run.attempt(&format!("put fill{}", n % 3), &value));
    assert!(is_full, "the quota was never exceeded");
}

#[test]
fn the_runbook_for_a_full_database_works_line_by_line() {
    compare("the_runbook_for_a_full_database_works_line_by_line", |run| {
        // etcd 3.4's responses have no header, so the other formats differ.
        for format in ["simple", "table"] {
            run.ctl(&format!("alarm list -w {format}"));
            run.ctl(&format!("alarm disarm -w {format}"));
        }
        run.ctl("alarm list x");
        run.ctl("put small 1");
        fill(run);
        for line in
            ["put small 2", "lease grant 9", "alarm list", "get small", "del fill0", "put small 3"]
        {
            run.ctl(line);
        }
        run.typed("txn", "\n\nput small 4\n\n");
        let revision = run.query("get small -w json");
        let revision = revision.split("\"revision\":").nth(1).unwrap().split(',').next().unwrap();
        run.query(&format!("compaction --physical {revision}"));
        run.query("defrag");
        run.ctl("put small 5");
        run.ctl("alarm disarm");
        run.ctl("alarm disarm");
        run.ctl("put small 6");
        run.ctl("get small");
    });
}

#[tokio::test]
async fn a_nospace_alarm_blocks_puts_on_all_members_and_survives_a_restart() {
    let mut members = Server::cluster(3);
    let small = members.remove(0).with("--quota-backend-bytes=300000");
    members.insert(0, small);
    start_all(&mut members);
    let client = members[0].client().await;
    let value = "x".repeat(90_000);
    let mut error = None;
    for n in 0..9 {
        error = error.or(client.put(&format!("k{n}"), &value).await.err());
    }
    let error = error.unwrap();
    assert_eq!((error.code(), error.message()), (Code::ResourceExhausted, FULL));
    let other = members[2].client().await;
    assert_eq!(other.put("k", "v").await.unwrap_err().message(), FULL);
    members[2].kill();
    members[2].run();
    let other = members[2].client().await;
    assert_eq!(other.put("k", "v").await.unwrap_err().message(), FULL);
    assert_eq!(
        members[2].get("/health"),
        (503, "{\"health\":\"false\",\"reason\":\"ALARM NOSPACE\"}\n".into())
    );
    assert_eq!(members[2].get("/health?exclude=NOSPACE").0, 200);
    assert_eq!(members[2].get("/readyz").0, 200);
    let (_, metrics) = members[1].get("/metrics");
    assert!(metrics.contains("etcd_debugging_server_alarms{alarm_type=\"NOSPACE\""), "{metrics}");
    assert!(members[1].log().contains("an alarm is raised"), "{}", members[1].log());
    assert_equal(&members).await;
    let endpoints = members[1].client_url.clone();
    let ctl = |args: &[&str]| {
        let mut command = quorate();
        command.args(["ctl", "--endpoints", &endpoints]).args(args);
        run_to_exit(command)
    };
    let (code, listed) = ctl(&["alarm", "list"]);
    assert!(code == Some(0) && listed.ends_with(" alarm:NOSPACE \n"), "{listed}");
    assert_eq!(ctl(&["alarm", "disarm"]), (Some(0), listed));
    other.put("k", "v").await.unwrap();
    // The member that is over its quota raises the alarm again.
    assert_eq!(client.put("k", &value).await.unwrap_err().message(), FULL);
    assert_eq!(other.put("k", "v").await.unwrap_err().message(), FULL);
}

/// Runs the three commands from older guides back to back.
#[tokio::test]
async fn a_full_member_accepts_writes_after_compacting_and_defragmenting() {
    let mut member = Server::single().with("--quota-backend-bytes=16777216");
    member.run();
    let client = member.client().await;
    let value = "x".repeat(1_000_000);
    let error = loop {
        if let Err(error) = client.put("key", &value).await {
            break error;
        }
    };
    assert_eq!(error.message(), FULL);
    let revision = client.status().await.unwrap().header.unwrap().revision.to_string();
    for args in [&["compact", &*revision][..], &["defrag"], &["alarm", "disarm"]] {
        let mut command = quorate();
        command.args(["ctl", "--endpoints", &member.client_url]).args(args);
        let (code, text) = run_to_exit(command);
        assert_eq!(code, Some(0), "{args:?}: {text}");
    }
    client.put("key", &value).await.unwrap();
}

#[tokio::test]
async fn an_idle_member_can_be_defragmented_after_an_empty_compaction() {
    let mut member = Server::single();
    member.run();
    let revision = member.client().await.put("key", "").await.unwrap();
    let members = [member];
    let batches = || {
        let metrics = members[0].get("/metrics").1;
        let name = "etcd_disk_backend_commit_duration_seconds_count ";
        metrics.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok()).unwrap()
    };
    wait("the rows to be written", || (batches() > 0).then_some(()));
    crate::membership::ctl(&members, &format!("compact {revision}"));
    crate::membership::ctl(&members, "defrag --command-timeout=30s");
}

#[tokio::test]
async fn auto_compaction_and_defragmentation_reclaim_disk_space() {
    let mut member = Server::single().with("--auto-compaction-retention=500ms");
    member.run();
    let client = member.client().await;
    let value = "x".repeat(1 << 20);
    for _ in 0..40 {
        client.put("key", &value).await.unwrap();
    }
    let size = |name: &str| {
        let (_, metrics) = http_get(&member.client_url, "/metrics");
        let parse = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse::<u64>().ok();
        metrics.lines().find_map(parse).unwrap()
    };
    let in_use = || size("etcd_mvcc_db_total_size_in_use_in_bytes");
    wait("history to be compacted", || {
        std::thread::sleep(Duration::from_millis(50));
        (in_use() < 2 << 20).then_some(())
    });
    // The latest deletions may not have reached the tables yet.
    let total = wait("disk space to be reclaimed", || {
        let mut command = quorate();
        command.args(["ctl", "--endpoints", &member.client_url, "defrag"]);
        let (code, text) = run_to_exit(command);
        assert!(
            code == Some(0) && text.starts_with("Finished defragmenting etcd member["),
            "{text}"
        );
        Some(size("etcd_mvcc_db_total_size_in_bytes")).filter(|total| *total < 3 << 20)
    });
    assert!(total > 1 << 20, "{total} bytes are less than the live value");
    member.kill();
    let tables = files(&member.data.join("member/store/keyspaces"));
    let on_disk: u64 = tables.keys().map(|path| path.metadata().unwrap().len()).sum();
    assert!(on_disk < 4 << 20, "the files have {on_disk} bytes, the tables {total}");
    member.run();
    let stored = member.client().await.get("key").await.unwrap();
    assert_eq!(stored.map(|stored| stored.len()), Some(1 << 20));
}

/// etcd reuses the pages of compacted history, so operators expect compaction alone to be enough.
#[tokio::test]
async fn compaction_alone_frees_quota_and_disk_space() {
    let mut member = Server::single().with("--quota-backend-bytes=48000000");
    member.run();
    let client = member.client().await;
    let members = [member];
    let value = "x".repeat(1 << 20);
    for _ in 0..3 {
        let mut revision = 0;
        for _ in 0..40 {
            revision = client.put("key", &value).await.unwrap();
        }
        let line = format!("compact --physical {revision} --command-timeout=30s");
        crate::membership::ctl(&members, &line);
    }
    let [mut member] = members;
    wait("disk space to be reclaimed", || {
        let metrics = member.get("/metrics").1;
        let parse =
            |line: &str| line.strip_prefix("etcd_mvcc_db_total_size_in_bytes ")?.parse().ok();
        metrics.lines().find_map(parse).filter(|total: &u64| *total < 25_000_000)
    });
    member.kill();
    member.run();
    let stored = member.client().await.get("key").await.unwrap();
    assert_eq!(stored.map(|stored| stored.len()), Some(1 << 20));
}

/// Otherwise the rows would stay in fjall's memory, in addition to the store's own copy.
#[tokio::test]
async fn startup_flushes_a_large_journal_to_a_table() {
    let mut member = Server::single();
    member.run();
    let client = member.client().await;
    for key in ["a", "b"] {
        client.put(key, &"x".repeat(1 << 20)).await.unwrap();
    }
    drop(client);
    assert!(member.stop("TERM").success());
    let keyspaces = member.data.join("member/store/keyspaces");
    let bytes = || files(&keyspaces).keys().flat_map(|it| it.metadata()).map(|it| it.len()).sum();
    let before: u64 = bytes();
    assert!(before < 1 << 20, "the rows are in a table already");
    member.run();
    wait("a table of these rows", || (bytes() > 2 << 20).then_some(()));
}
