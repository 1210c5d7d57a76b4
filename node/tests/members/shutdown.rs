//! SIGTERM fails no write of a client that has only one endpoint, like kubeadm's API server.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use crate::common::cluster::{leader, started};
use crate::common::{Client, Server, wait};

const CLIENTS: i64 = 8;

/// Writes until the port is closed, where Go's client would wait for the restart. Like that client,
/// it retries a request that was never sent, and a rejected stream only once.
async fn write_until_closed(client: Client, acknowledged: Arc<AtomicI64>) {
    let mut is_retry = false;
    loop {
        let Err(status) = client.put("key", "value").await else {
            acknowledged.fetch_add(1, Ordering::Relaxed);
            is_retry = false;
            continue;
        };
        let error = format!("{status:?}");
        if error.contains("tcp connect error") {
            return;
        }
        if !error.contains("hyper::Error(Canceled") && !error.contains("NO_ERROR, Remote") {
            assert!(error.contains("REFUSED_STREAM") && !is_retry, "{error}");
            is_retry = true;
        }
    }
}

async fn restart_under_load(member: &mut Server) {
    let first = member.client().await.put("key", "value").await.unwrap();
    let acknowledged = Arc::new(AtomicI64::new(0));
    let mut writers = Vec::new();
    for _ in 0..CLIENTS {
        let client = member.client().await;
        client.status().await.unwrap();
        writers.push(tokio::spawn(write_until_closed(client, Arc::clone(&acknowledged))));
    }
    wait("writes", || (acknowledged.load(Ordering::Relaxed) > 5 * CLIENTS).then_some(()));
    assert!(member.stop("TERM").success());
    for writer in writers {
        writer.await.unwrap();
    }
    member.run();
    let last = member.client().await.put("key", "value").await.unwrap();
    let applied = last - first - 1;
    assert_eq!(applied, acknowledged.load(Ordering::Relaxed), "only acknowledged writes apply");
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_a_follower_or_the_leader_fails_no_write() {
    let mut members = started(&["--election-timeout=3000"]);
    let leader = leader(&members).await;
    restart_under_load(&mut members[(leader + 1) % 3]).await;
    restart_under_load(&mut members[leader]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_the_only_member_fails_no_write() {
    let mut member = Server::single();
    member.run();
    restart_under_load(&mut member).await;
}
