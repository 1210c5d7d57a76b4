//! A member that restarts after its peers have compacted their Raft logs catches up from a
//! snapshot, under load and despite repeated kills.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, Instant};

use crate::common::cluster::{assert_equal, leader, started};
use crate::common::writers::Writers;
use crate::common::{Client, SOON, Server, wait};

/// Large enough that the snapshot has many chunks.
const VALUE_BYTES: usize = 8 << 10;
/// The delay between a writer's puts, which leaves CPU time for other tests.
const PAUSE: Duration = Duration::from_millis(10);
/// Long enough that a leadership transfer finishes first, even on a busy machine.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(4);
/// The log messages for a snapshot that has replaced the store in memory, and on disk.
const INSTALLED: &str = "installed a snapshot";
const STORED: &str = "stored a snapshot";
/// The number of keys written before the member is killed.
const INITIAL_KEYS: usize = 1500;

/// Whether the snapshot directory contains a file with this suffix.
fn has_file(member: &Server, suffix: &str) -> bool {
    let files = fs::read_dir(member.data.join("member/snap")).unwrap();
    files.flatten().any(|file| file.file_name().to_string_lossy().ends_with(suffix))
}

/// Waits until the first two members have compacted every entry that the third, which is down,
/// could have received. They checkpoint every 3 s, and then compact their Raft logs.
async fn wait_for_log_compaction(members: &[Server]) {
    for member in &members[..2] {
        let reached = member.client().await.status().await.unwrap().raft_index;
        wait("the log's head to be discarded", || {
            (compacted_index(member) > reached).then_some(())
        });
    }
}

/// Ends the term in which the leader retains its log for a follower that may still reconnect.
async fn change_leader(members: &[Server]) {
    let old = leader(&members[..2]).await;
    let new = members[1 - old].client().await.status().await.unwrap().header.unwrap().member_id;
    let (path, body) =
        ("/v3/maintenance/transfer-leadership", format!(r#"{{"targetID":"{new}"}}"#));
    wait("a transfer", || members[..2].iter().find(|it| it.post(path, &body).0 == 200));
}

/// Returns the last compacted Raft index that the member has logged, or 0 if there is none.
pub(crate) fn compacted_index(member: &Server) -> u64 {
    let log = member.log();
    let through = log.rsplit_once("compacted the Raft log through=");
    through.map_or(0, |(_, rest)| rest.split('@').next().unwrap().parse().unwrap())
}

/// Starts a member, and kills it as soon as `reached` returns true.
fn kill_at(member: &mut Server, moment: &str, reached: fn(&Server) -> bool) {
    member.start();
    wait(moment, || reached(member).then_some(()));
    member.kill();
}

/// Polls `Status` until it reports the progress of an incoming snapshot, and returns that message.
async fn progress(client: Client) -> String {
    let begin = Instant::now();
    loop {
        let errors = client.status().await.map_or(Vec::new(), |status| status.errors);
        if let Some(message) =
            errors.into_iter().find(|error| error.contains("a snapshot from member"))
        {
            return message;
        }
        assert!(begin.elapsed() < SOON, "no snapshot progress was reported");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lagging_member_catches_up_from_a_snapshot_despite_load_and_kills() {
    let mut members = started(&[
        "--snapshot-count=20",
        "--snapshot-catchup-entries=10",
        "--value-cache-bytes=1000000",
    ]);
    // Pick a follower to kill, so that the writers do not wait for an election.
    let last = (leader(&members).await + 1) % 3;
    members.swap(last, 2);
    let client = members[0].client().await;
    let value = "v".repeat(VALUE_BYTES);
    let puts = (0..INITIAL_KEYS).map(|n| {
        let (client, value) = (client.clone(), value.clone());
        tokio::spawn(async move { client.put(&format!("pair/{n}"), &value).await })
    });
    for put in puts.collect::<Vec<_>>() {
        put.await.unwrap().unwrap();
    }
    members[2].kill();
    let writers = Writers::start([client, members[1].client().await], "under load", PAUSE);

    wait_for_log_compaction(&members).await;
    kill_at(&mut members[2], "a part of a snapshot", |member| has_file(member, ".tmp"));
    kill_at(&mut members[2], "another part", |member| has_file(member, ".tmp"));
    kill_at(&mut members[2], "a whole snapshot", |member| has_file(member, ".snap"));
    // On restart it installs the snapshot that it has received. Make it need another one.
    change_leader(&members).await;
    wait_for_log_compaction(&members).await;
    let replaced = |member: &Server| member.log().contains(INSTALLED);
    kill_at(&mut members[2], "the store to be replaced", replaced);
    change_leader(&members).await;
    wait_for_log_compaction(&members).await;
    let before = members[2].log().len();
    members[2].start();
    let message = tokio::spawn(progress(members[2].client().await));
    wait("an installation", || members[2].log()[before..].contains(STORED).then_some(()));
    let message = message.await.unwrap();
    assert!(message.contains(" of about ") && message.contains(" MiB after "), "{message}");
    wait("the file to go", || (!has_file(&members[2], ".snap")).then_some(()));
    let acknowledged = writers.stop().await;
    assert!(acknowledged.len() > 200, "too little happened: {}", acknowledged.len());
    assert_equal(&members).await;
    let restored = members[2].client().await.all().await;
    let stored: BTreeSet<&[u8]> = restored.kvs.iter().map(|kv| kv.key.as_ref()).collect();
    for key in &acknowledged {
        assert!(stored.contains(key.as_bytes()), "{key} is lost");
    }
    let is_nonzero = |member: &Server, name: &str| {
        let (_, metrics) = member.get("/metrics");
        metrics.lines().any(|line| line.starts_with(name) && !line.ends_with(" 0"))
    };
    let sent = |member: &Server| is_nonzero(member, "etcd_network_snapshot_send_success{");
    wait("the snapshot to count as sent", || members[..2].iter().any(sent).then_some(()));
    assert!(is_nonzero(&members[2], "etcd_network_snapshot_receive_success{"));
    assert!(is_nonzero(&members[2], "etcd_snap_db_save_total_duration_seconds_count"));
    assert!(!is_nonzero(&members[2], "etcd_server_snapshot_apply_in_progress_total"));

    // The installed snapshot survives a restart.
    members[2].kill();
    members[2].run();
    assert_equal(&members).await;
}

/// A graceful shutdown does not leave the cluster without a leader.
#[tokio::test]
async fn a_stopping_leader_transfers_leadership_first() {
    let mut members = started(&[&format!("--election-timeout={}", ELECTION_TIMEOUT.as_millis())]);
    let leader = leader(&members).await;
    let former = members[leader].client().await.status().await.unwrap().leader;
    assert!(members[leader].stop("TERM").success());
    assert!(members[leader].log().contains("transferred leadership"));
    // No election timeout passes: the other two have a leader at once.
    let survivor = members[(leader + 1) % 3].client().await;
    let begin = Instant::now();
    survivor.put("a", "2").await.unwrap();
    assert!(begin.elapsed() < ELECTION_TIMEOUT, "{:?}", begin.elapsed());
    assert_ne!(survivor.status().await.unwrap().leader, former);
}
