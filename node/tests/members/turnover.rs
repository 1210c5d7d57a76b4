//! Every member of a cluster is replaced once while clients read and write all the time.
//!
//! ```text
//!   m0 m1 m2 | m1 m2 n0 | m2 n0 n1 | n0 n1 n2      the clients follow the list of members
//!   -------------------------------------------> TURNOVER_SECONDS
//! ```
//! A request may fail only in a way that client libraries hide from their users: they ask the next
//! member. No member may take more memory the longer this goes on, and in the end all hold the same.
//!
//! Not here: one member that grows to three and shrinks again (`membership.rs`).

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

/// How long the clients work, if `TURNOVER_SECONDS` does not say it.
const SECONDS: u64 = 15;
const CLIENTS: usize = 8;
/// Each client writes so many keys, over and over.
const KEYS: u64 = 500;
/// What a member without optimisation may take, in MiB, however long it runs.
const MOST: u64 = 300;
/// Between two compactions, each up to where the one before began.
const COMPACTION: Duration = Duration::from_secs(3);

/// What all clients share.
struct Load {
    /// Where the members serve that are neither new nor about to go.
    urls: Mutex<Vec<String>>,
    stop: AtomicBool,
    done: Mutex<Done>,
}

/// What became of the requests.
#[derive(Default)]
struct Done {
    answered: u64,
    /// Those that another member was asked again, by what was the matter.
    repeated: BTreeMap<String, u64>,
    /// The longest time from the first attempt to the answer.
    slowest: Duration,
}

impl Load {
    fn follow(&self, members: &[Server]) {
        *self.urls.lock().unwrap() = members.iter().map(|it| it.client_url.clone()).collect();
    }

    async fn connect(&self, at: usize) -> Client {
        let url = {
            let urls = self.urls.lock().unwrap();
            urls[at % urls.len()].clone()
        };
        Client::connect(&url).await
    }
}

/// Whether etcd's library in Go repeats a request by itself: a read whenever the member is not available; a
/// write only if it was not processed for certain.
fn is_hidden(status: &Status, is_read: bool) -> bool {
    // The third was never sent: the connection had closed. The fourth is told only of streams behind the last one that
    // the member has taken (RFC 9113 §6.8).
    let is_unprocessed = [
        "tcp connect error",
        "REFUSED_STREAM",
        "hyper::Error(Canceled",
        "GoAway(b\"\", NO_ERROR, Remote",
    ];
    let is_unprocessed = is_unprocessed.iter().any(|text| format!("{status:?}").contains(text));
    is_unprocessed || (status.code() == Code::Unavailable && is_read)
}

/// One client: three writes, then a read that must see the last one.
async fn work(load: Arc<Load>, number: usize) {
    let mut at = number;
    let mut client = load.connect(at).await;
    for n in 0.. {
        if load.stop.load(Ordering::Relaxed) {
            return;
        }
        let begin = Instant::now();
        loop {
            let is_read = n % 4 == 3;
            let asked = if is_read {
                let key = format!("{number}/{}", (n - 1) % KEYS);
                client
                    .get(&key)
                    .await
                    .map(|value| assert_eq!(value, Some(value_of(n - 1)), "{key}"))
            } else {
                client.put(&format!("{number}/{}", n % KEYS), &value_of(n)).await.map(drop)
            };
            let Err(status) = asked else { break };
            let is_hidden = is_hidden(&status, is_read);
            assert!(is_hidden && begin.elapsed() < SOON, "client {number}: {status:?}");
            let why = format!("{:?}: {}", status.code(), status.message());
            *load.done.lock().unwrap().repeated.entry(why).or_default() += 1;
            at += 1;
            client = load.connect(at).await;
        }
        let mut done = load.done.lock().unwrap();
        done.answered += 1;
        done.slowest = done.slowest.max(begin.elapsed());
    }
}

fn value_of(n: u64) -> String {
    format!("{n:0>256}")
}

/// Gives up history, as Kubernetes does it: else every member would need more memory by the minute.
async fn compact(load: Arc<Load>) {
    let mut until = 0;
    while !load.stop.load(Ordering::Relaxed) {
        let client = load.connect(0).await;
        if let Ok(status) = client.status().await {
            if until > 0 {
                let ask = CompactionRequest { revision: until, physical: false };
                // Whoever replaces a member may have come first.
                let _ = client.kv.clone().compact(ask).await;
            }
            until = status.header.unwrap().revision;
        }
        sleep(COMPACTION).await;
    }
}

/// One number for all that a member holds, and up to which revision.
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
        done: Mutex::default(),
    });
    load.follow(&members);
    let mut tasks: Vec<JoinHandle<()>> =
        (0..CLIENTS).map(|number| tokio::spawn(work(Arc::clone(&load), number))).collect();
    tasks.push(tokio::spawn(compact(Arc::clone(&load))));
    let mut peaks = Vec::new();
    for left in (1..=3).rev() {
        // As much time before each replacement as behind the last one.
        sleep(end.saturating_duration_since(Instant::now()) / (left + 1)).await;
        grow(&mut members, &format!("n{}", 3 - left), "");
        load.follow(&members[1..]);
        let id = id_of(&members[0]).await;
        peaks.push(members[0].peak_memory());
        ctl(&members, &format!("member remove {id}"));
        assert!(members.remove(0).end().success());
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
    let Done { answered, repeated, slowest } = &*load.done.lock().unwrap();
    println!("{seconds} s: {answered} requests, the slowest took {slowest:?}; {peaks:?} MiB");
    println!("repeated: {repeated:#?}");
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    assert!(peaks.iter().all(|peak| *peak < MOST), "{peaks:?} MiB");
}
