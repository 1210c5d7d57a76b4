//! Repeated leadership transfers under load lose no put on any member.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::common::cluster::{leader, started};
use crate::common::{Client, SOON};
use quorate_core::api::etcdserverpb::MoveLeaderRequest;

const TRANSFERS: usize = 30;
/// The clients per member, each with one put in flight.
const CLIENTS: usize = 4;
/// Well below the 11 s after which a lost put times out.
const MAX_LATENCY: Duration = Duration::from_secs(5);
/// Prevents spontaneous elections on a busy machine.
const LONG_ELECTION_TIMEOUT: &str = "--election-timeout=3000";

/// Puts until stopped. Returns the number of puts and the highest latency.
async fn put_until_stopped(client: Client, name: String, stop: Arc<AtomicBool>) -> (u64, Duration) {
    let (mut count, mut longest) = (0, Duration::ZERO);
    while !stop.load(Ordering::Relaxed) {
        let begin = Instant::now();
        let put = client.put(&name, &count.to_string()).await;
        longest = longest.max(begin.elapsed());
        put.unwrap_or_else(|status| panic!("put {count} of {name}: {status}"));
        count += 1;
    }
    (count, longest)
}

#[tokio::test(flavor = "multi_thread")]
async fn no_put_is_lost_during_leadership_transfers() {
    let members = started(&[LONG_ELECTION_TIMEOUT]);
    let mut clients = Vec::new();
    let mut ids = Vec::new();
    for member in &members {
        let client = member.client().await;
        ids.push(client.status().await.unwrap().header.unwrap().member_id);
        clients.push(client);
    }
    let stop = Arc::new(AtomicBool::new(false));
    let load = |at: usize| {
        let (client, stop) = (clients[at % 3].clone(), stop.clone());
        tokio::spawn(put_until_stopped(client, format!("key{at}"), stop))
    };
    let load: Vec<_> = (0..3 * CLIENTS).map(load).collect();
    let (mut moves, begin) = (0, Instant::now());
    while moves < TRANSFERS {
        assert!(begin.elapsed() < 2 * SOON, "only {moves} moves came about");
        tokio::time::sleep(Duration::from_millis(50)).await;
        let from = leader(&members).await;
        let to = ids[(from + 1) % 3];
        let request = MoveLeaderRequest { target_id: to };
        let moved = clients[from].maintenance.clone().move_leader(request).await;
        moves += usize::from(moved.is_ok());
    }
    stop.store(true, Ordering::Relaxed);
    let mut all = 0;
    for (at, load) in load.into_iter().enumerate() {
        let (count, longest) = load.await.unwrap();
        assert!(longest < MAX_LATENCY, "a put took {longest:?}");
        println!("client {at}: {count} puts, the longest took {longest:?}");
        let value = (count - 1).to_string();
        assert_eq!(clients[0].get(&format!("key{at}")).await.unwrap(), Some(value));
        all += count;
    }
    // A put that was applied twice would have taken a revision of its own.
    let revision = clients[0].put("last", "").await.unwrap();
    assert_eq!(revision.unsigned_abs(), 1 + all + 1);
}
