//! What clients do while things go wrong: all of the API, on few keys, so that they meet.
//!
//! ```text
//! mixed     puts, reads old and new, deletes, transactions, compactions, leases    several
//! lock      a lock made of a transaction and a lease, and a counter behind it      two
//! mutex     locks of the store's service, and writes that ask whether they are still held     three
//! large     values of up to half a megabyte, as fast as they go, now and then      one
//! watcher   everything, one key, a span of keys; from the present or from before   several
//! journal   a watcher that records every revision before it is compacted           one
//! ```
//!
//! What each of them draws is decided by the round's seed; when it comes to it is not.
//!
//! Not here: how a request is sent and put on record (`client.rs`).

mod large;
mod lock;
mod mixed;
mod mutex;
mod watcher;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use quorate_checks::history::{
    ByteString, DeleteRangeRequest, PutRequest, RangeRequest, Request, Revision,
};
use tokio::task::JoinSet;

use crate::address::Address;
use crate::client::Client;
use crate::expected::Promises;
use crate::random::Random;
use crate::recorder::Recorder;

/// How many clients of a kind there are.
const MIXED: usize = 6;
const LOCKS: usize = 2;
const CONTENDERS: usize = 3;
const WATCHERS: usize = 4;

/// What all of them share.
#[derive(Clone, Debug)]
pub struct Scene {
    /// The history.
    pub recorder: Arc<Recorder>,
    /// The members.
    pub members: Arc<[Address]>,
    /// Whether watchers ask how far they are.
    pub asks_progress: bool,
    over: Arc<AtomicBool>,
    /// The revision up to which the journal has received all events.
    journaled: Arc<AtomicI64>,
}

impl Scene {
    /// A scene on which nobody is yet.
    pub fn new(members: Arc<[Address]>, promises: Promises) -> Self {
        Self {
            recorder: Arc::new(Recorder::new()),
            members,
            asks_progress: promises.progress_on_request(),
            over: Arc::default(),
            journaled: Arc::new(AtomicI64::new(1)),
        }
    }

    /// Somebody new.
    pub fn client(&self, random: Random) -> Client {
        Client::new(Arc::clone(&self.recorder), Arc::clone(&self.members), random)
    }

    /// The highest revision that can be compacted without taking events from the journal.
    fn journaled(&self) -> Revision {
        Revision(self.journaled.load(Ordering::SeqCst))
    }

    /// Whether to go home.
    pub fn is_over(&self) -> bool {
        self.over.load(Ordering::SeqCst)
    }
}

/// Clients at work.
#[derive(Debug)]
pub struct Load {
    scene: Scene,
    clients: JoinSet<()>,
}

impl Load {
    /// Sets all of them to work.
    pub fn start(scene: &Scene, random: &mut Random) -> Self {
        let mut clients = JoinSet::new();
        let compacts = random.chance(60);
        for _ in 0..MIXED {
            clients.spawn(mixed::work(scene.clone(), random.fork(), compacts));
        }
        for _ in 0..LOCKS {
            clients.spawn(lock::work(scene.clone(), random.fork()));
        }
        for _ in 0..CONTENDERS {
            clients.spawn(mutex::work(scene.clone(), random.fork()));
        }
        clients.spawn(large::work(scene.clone(), random.fork()));
        for place in 0..WATCHERS {
            clients.spawn(watcher::work(scene.clone(), random.fork(), place));
        }
        clients.spawn(watcher::journal(scene.clone(), random.fork()));
        Self { scene: scene.clone(), clients }
    }

    /// Lets everybody finish, and waits for it. What is asked by then is on record.
    ///
    /// # Errors
    /// A client broke down, which is a fault of this program.
    pub async fn stop(mut self) -> Result<(), String> {
        self.scene.over.store(true, Ordering::SeqCst);
        while let Some(client) = self.clients.join_next().await {
            client.map_err(|error| format!("a client task failed: {error}"))?;
        }
        Ok(())
    }
}

/// Rests for a moment, so that a history stays small enough to be judged at once.
async fn think(random: &mut Random, most: u64) {
    tokio::time::sleep(random.millis(0, most.max(1))).await;
}

fn get(key: &str) -> Request {
    Request::Range(RangeRequest { key: key.into(), ..Default::default() })
}

fn put(key: &str, value: ByteString) -> PutRequest {
    PutRequest { key: key.into(), value, ..Default::default() }
}

fn delete(key: &str) -> DeleteRangeRequest {
    DeleteRangeRequest { key: key.into(), ..Default::default() }
}

/// How long a lease may be silent while its owner still counts on it.
fn third(ttl: i64) -> Duration {
    Duration::from_millis(u64::try_from(ttl).unwrap_or(0) * 1000 / 3)
}
