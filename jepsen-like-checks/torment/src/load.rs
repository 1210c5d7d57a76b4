//! The client workloads that run during faults. They use few keys, to create contention.
//!
//! - `mixed`: puts, current and historical reads, deletes, transactions, compactions and leases.
//! - `lock`: a counter guarded by a lock that is built from a transaction and a lease.
//! - `mutex`: the Lock service, with fenced writes.
//! - `large`: bursts of values of up to 500 kB.
//! - `watcher`: watches on a key, a range or all keys. One of them, the journal, records every
//!   revision before it is compacted.
//!
//! The round's seed determines each client's random choices, but not their timing.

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
use crate::expected::Guarantees;
use crate::random::Random;
use crate::recorder::Recorder;

/// The number of clients of each kind.
const MIXED: usize = 6;
const LOCKS: usize = 2;
const CONTENDERS: usize = 3;
const WATCHERS: usize = 4;

/// State shared by all clients.
#[derive(Clone, Debug)]
pub(crate) struct LoadContext {
    /// The history.
    pub recorder: Arc<Recorder>,
    /// The members.
    pub members: Arc<[Address]>,
    /// Whether watchers send progress requests.
    pub requests_progress: bool,
    stopping: Arc<AtomicBool>,
    /// The revision up to which the journal has received all events.
    journaled: Arc<AtomicI64>,
}

impl LoadContext {
    /// Creates a context with an empty history.
    pub(crate) fn new(members: Arc<[Address]>, guarantees: Guarantees) -> Self {
        Self {
            recorder: Arc::new(Recorder::new()),
            members,
            requests_progress: guarantees.progress_on_request(),
            stopping: Arc::default(),
            journaled: Arc::new(AtomicI64::new(1)),
        }
    }

    /// Creates a client.
    pub(crate) fn client(&self, random: Random) -> Client {
        Client::new(Arc::clone(&self.recorder), Arc::clone(&self.members), random)
    }

    /// Returns the highest revision that can be compacted without the journal missing events.
    fn journaled(&self) -> Revision {
        Revision(self.journaled.load(Ordering::SeqCst))
    }

    /// Whether the clients should stop.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::SeqCst)
    }
}

/// The running client tasks.
#[derive(Debug)]
pub(crate) struct Load {
    context: LoadContext,
    clients: JoinSet<()>,
}

impl Load {
    /// Starts all workloads.
    pub(crate) fn start(context: &LoadContext, random: &mut Random) -> Self {
        let mut clients = JoinSet::new();
        let compacts = random.chance(60);
        for _ in 0..MIXED {
            clients.spawn(mixed::run(context.clone(), random.fork(), compacts));
        }
        for _ in 0..LOCKS {
            clients.spawn(lock::run(context.clone(), random.fork()));
        }
        for _ in 0..CONTENDERS {
            clients.spawn(mutex::run(context.clone(), random.fork()));
        }
        clients.spawn(large::run(context.clone(), random.fork()));
        for index in 0..WATCHERS {
            clients.spawn(watcher::run(context.clone(), random.fork(), index));
        }
        clients.spawn(watcher::journal(context.clone(), random.fork()));
        Self { context: context.clone(), clients }
    }

    /// Stops the clients, and waits until they have recorded their last operations.
    ///
    /// # Errors
    /// A client task panicked, which is a bug in the harness.
    pub(crate) async fn stop(mut self) -> Result<(), String> {
        self.context.stopping.store(true, Ordering::SeqCst);
        while let Some(client) = self.clients.join_next().await {
            client.map_err(|error| format!("a client task failed: {error}"))?;
        }
        Ok(())
    }
}

/// Sleeps for a random think time, which keeps the history small enough to check.
async fn think(random: &mut Random, max_millis: u64) {
    tokio::time::sleep(random.millis(0, max_millis.max(1))).await;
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

/// Returns a third of the TTL.
fn keep_alive_interval(ttl: i64) -> Duration {
    Duration::from_millis(u64::try_from(ttl).unwrap_or(0) * 1000 / 3)
}
