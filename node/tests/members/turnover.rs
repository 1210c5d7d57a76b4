//! Replaces every member of a cluster once, under continuous reads and writes.
//!
//! ```text
//!   m0 m1 m2 | m1 m2 n0 | m2 n0 n1 | n0 n1 n2      the clients follow the list of members
//!   -------------------------------------------> TURNOVER_SECONDS
//! ```
//! A request may fail only with an error that client libraries retry transparently on the next
//! member. Memory use must stay bounded, and all members must end up with the same data.

use std::collections::BTreeMap;
use std::env;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quorate_core::api::etcdserverpb::{CompactionRequest, HashKvRequest};
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tonic::{Code, Status};

use crate::common::cluster::{assert_equal, leader, started};
use crate::common::{Client, SOON, Server};
use crate::membership::{ctl, grow, id_of};

/// The test's duration, unless `TURNOVER_SECONDS` is set.
const SECONDS: u64 = 15;
const CLIENTS: usize = 8;
/// The number of keys that each client cycles through.
const KEYS: u64 = 500;
/// The memory limit for a member in a debug build, regardless of the test's duration.
const MAX_MEMORY_MIB: u64 = 300;
/// The time between compactions. Each compacts up to the revision seen in the previous round.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(3);

/// State shared by all clients.
struct Load {
    /// The client URLs of the members that are neither joining nor about to be removed.
    urls: Mutex<Vec<String>>,
    stop: AtomicBool,
    stats: Mutex<RequestStats>,
}

#[derive(Default)]
struct RequestStats {
    succeeded: u64,
    /// The number of retries, by error.
    retries: BTreeMap<String, u64>,
    /// The highest latency, including retries.
    slowest: Duration,
}

impl Load {
    fn set_endpoints(&self, members: &[Server]) {
        *self.urls.lock().unwrap() = members.iter().map(|it| it.client_url.clone()).collect();
    }

    async fn connect(&self, endpoint_index: usize) -> Client {
        let url = {
            let urls = self.urls.lock().unwrap();
            urls[endpoint_index % urls.len()].clone()
        };
        Client::connect(&url).await
    }
}

/// Whether etcd's Go client retries automatically: a read on any `Unavailable`, but a write only if
/// it was certainly not processed.
fn is_retryable(status: &Status, is_read: bool) -> bool {
    // `Canceled` means that the connection closed before the request was sent. `GoAway` is reported
    // only for streams after the last one that the member accepted (RFC 9113 §6.8).
    let is_unprocessed = [
        "tcp connect error",
        "REFUSED_STREAM",
        "hyper::Error(Canceled",
        "GoAway(b\"\", NO_ERROR, Remote",
    ];
    let is_unprocessed = is_unprocessed.iter().any(|text| format!("{status:?}").contains(text));
    is_unprocessed || (status.code() == Code::Unavailable && is_read)
}

/// Runs one client, which repeats three writes and a read that must see the last of them.
async fn run_client(load: Arc<Load>, number: usize) {
    let mut endpoint_index = number;
    let mut client = load.connect(endpoint_index).await;
    for n in 0.. {
        if load.stop.load(Ordering::Relaxed) {
            return;
        }
        let begin = Instant::now();
        loop {
            let is_read = n % 4 == 3;
            let result = if is_read {
                let key = format!("{number}/{}", (n - 1) % KEYS);
                client
                    .get(&key)
                    .await
                    .map(|value| assert_eq!(value, Some(value_of(n - 1)), "{key}"))
            } else {
                client.put(&format!("{number}/{}", n % KEYS), &value_of(n)).await.map(drop)
            };
            let Err(status) = result else { break };
            let is_hidden = is_retryable(&status, is_read);
            assert!(is_hidden && begin.elapsed() < SOON, "client {number}: {status:?}");
            let reason = format!("{:?}: {}", status.code(), status.message());
            *load.stats.lock().unwrap().retries.entry(reason).or_default() += 1;
            endpoint_index += 1;
            client = load.connect(endpoint_index).await;
        }
        let mut stats = load.stats.lock().unwrap();
        stats.succeeded += 1;
        stats.slowest = stats.slowest.max(begin.elapsed());
    }
}

fn value_of(n: u64) -> String {
    format!("{n:0>256}")
}

/// Compacts periodically, as Kubernetes does. Otherwise memory use would grow with the history.
async fn compact(load: Arc<Load>) {
    let mut until = 0;
    while !load.stop.load(Ordering::Relaxed) {
        let client = load.connect(0).await;
        if let Ok(status) = client.status().await {
            if until > 0 {
                let request = CompactionRequest { revision: until, physical: false };
                // This may fail if the member is being replaced.
                let _ = client.kv.clone().compact(request).await;
            }
            until = status.header.unwrap().revision;
        }
        sleep(COMPACTION_INTERVAL).await;
    }
}

/// Returns the member's keyspace hash, hash revision and compact revision.
async fn hash(member: &Server) -> (u32, i64, i64) {
    let mut maintenance = member.client().await.maintenance;
    let hash = maintenance.hash_kv(HashKvRequest { revision: 0 }).await.unwrap().into_inner();
    (hash.hash, hash.hash_revision, hash.compact_revision)
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn every_member_is_replaced_under_load() {
    let seconds = env::var("TURNOVER_SECONDS");
    let seconds = seconds.map_or(SECONDS, |text| text.parse().expect("TURNOVER_SECONDS: seconds"));
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut members = started(&[]);
    let load = Arc::new(Load {
        urls: Mutex::default(),
        stop: AtomicBool::new(false),
        stats: Mutex::default(),
    });
    load.set_endpoints(&members);
    let mut tasks: Vec<JoinHandle<()>> =
        (0..CLIENTS).map(|number| tokio::spawn(run_client(Arc::clone(&load), number))).collect();
    tasks.push(tokio::spawn(compact(Arc::clone(&load))));
    let mut peaks = Vec::new();
    for left in (1..=3).rev() {
        // Spread the replacements evenly over the remaining time.
        sleep(end.saturating_duration_since(Instant::now()) / (left + 1)).await;
        grow(&mut members, &format!("n{}", 3 - left), "");
        load.set_endpoints(&members[1..]);
        let id = id_of(&members[0]).await;
        peaks.push(members[0].peak_memory());
        ctl(&members, &format!("member remove {id}"));
        assert!(members.remove(0).wait_for_exit().success());
    }
    sleep(end.saturating_duration_since(Instant::now())).await;
    load.stop.store(true, Ordering::Relaxed);
    for task in tasks {
        task.await.unwrap();
    }
    leader(&members).await;
    assert_equal(&members).await;
    let mut hashes = Vec::new();
    for member in &members {
        hashes.push(hash(member).await);
        peaks.push(member.peak_memory());
    }
    let RequestStats { succeeded, retries, slowest } = &*load.stats.lock().unwrap();
    println!("{seconds} s: {succeeded} requests, the slowest took {slowest:?}; {peaks:?} MiB");
    println!("repeated: {retries:#?}");
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    assert!(peaks.iter().all(|peak| *peak < MAX_MEMORY_MIB), "{peaks:?} MiB");
}
