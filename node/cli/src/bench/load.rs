//! A workload of unary calls: each client sends its next request after the previous response.
//!
//! ```text
//! client 0 --.                 .--> endpoint a
//! client 1 ---+-- conn 0 -----+
//! client 2 --'     conn 1 -----'--> endpoint b
//! ```
//!
//! Clients share connections, which are assigned to endpoints round-robin. All clients take their
//! request numbers from one counter, so that a slow client does not delay the end of the run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use tokio::task::JoinSet;

use super::access::Access;
use super::pace::{self, Rate};
use super::request::{Keys, Kind, Requests};
use super::wire::{Connection, Failure};

/// The parameters of a unary workload.
#[derive(Clone, Debug)]
pub(crate) struct CallLoad {
    /// The kind of request.
    pub kind: Kind,
    /// The keys in the requests.
    pub keys: Keys,
    /// The servers, as `host:port`.
    pub endpoints: Vec<String>,
    /// TLS and authentication.
    pub access: Access,
    /// The number of concurrent requests.
    pub clients: usize,
    /// How many connections they share.
    pub conns: usize,
    /// The total number of requests.
    pub total: u64,
    /// The target rate.
    pub rate: Rate,
}

/// The results of one or all clients.
pub(crate) struct Tally {
    /// The latencies of completed requests, in microseconds.
    pub latencies: Histogram<u64>,
    /// The number of failures per error message.
    pub errors: BTreeMap<String, u64>,
    /// Reads that found no key.
    pub absent: u64,
}

/// A run with its duration.
pub(crate) struct Outcome {
    /// The combined results of all clients.
    pub tally: Tally,
    /// The time from the first request to the last response.
    pub elapsed: Duration,
}

/// A callback that displays the number of completed requests.
pub(crate) type Progress = Box<dyn Fn(u64) + Send>;

/// The run fails if no client gets a response for this long.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How often progress is checked and shown.
pub(crate) const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

struct RunState {
    plan: CallLoad,
    start: Instant,
    next_ticket: AtomicU64,
    done: AtomicU64,
}

impl CallLoad {
    /// Opens all connections, so that none of it is measured.
    pub(crate) async fn connect(&self) -> Result<Vec<Connection>, String> {
        let mut connections = Vec::with_capacity(self.conns);
        for authority in self.endpoints.iter().cycle().take(self.conns) {
            connections.push(Connection::open(authority, self.kind.path(), &self.access).await?);
        }
        Ok(connections)
    }

    /// Runs the workload to completion.
    pub(crate) async fn run(
        self,
        connections: Vec<Connection>,
        show: Progress,
    ) -> Result<Outcome, String> {
        let start = Instant::now();
        let run = Arc::new(RunState {
            plan: self,
            start,
            next_ticket: AtomicU64::new(0),
            done: AtomicU64::new(0),
        });
        let mut clients = JoinSet::new();
        for (number, connection) in
            connections.iter().cycle().take(run.plan.clients).cloned().enumerate()
        {
            clients.spawn(client(Arc::clone(&run), connection, number as u64));
        }
        let mut tally = Tally::new();
        let mut last_progress = (0, Instant::now());
        loop {
            match tokio::time::timeout(PROGRESS_INTERVAL, clients.join_next()).await {
                Ok(Some(client_tally)) => {
                    tally.add(&client_tally.expect("a client does not panic"));
                }
                Ok(None) => break,
                Err(_) => last_progress = run.check_progress(last_progress)?,
            }
            show(run.done.load(Ordering::Relaxed));
        }
        Ok(Outcome { tally, elapsed: start.elapsed() })
    }
}

impl RunState {
    /// Fails if the run has stalled. Takes and returns the last count and the time that it changed.
    fn check_progress(&self, (count, since): (u64, Instant)) -> Result<(u64, Instant), String> {
        let done = self.done.load(Ordering::Relaxed);
        if done != count {
            return Ok((done, Instant::now()));
        }
        if since.elapsed() < STALL_TIMEOUT {
            return Ok((count, since));
        }
        Err(format!("no response for {} s, after {done} responses", STALL_TIMEOUT.as_secs()))
    }
}

impl Tally {
    /// Creates an empty tally.
    pub(crate) fn new() -> Self {
        let latencies = Histogram::new(3).expect("3 digits is a valid precision");
        Self { latencies, errors: BTreeMap::new(), absent: 0 }
    }

    /// Adds the results of another client.
    pub(crate) fn add(&mut self, other: &Self) {
        self.latencies.add(&other.latencies).expect("a histogram that resizes takes any other");
        for (text, count) in &other.errors {
            *self.errors.entry(text.clone()).or_default() += count;
        }
        self.absent += other.absent;
    }

    /// Records the latency of a response.
    pub(crate) fn record_response(&mut self, latency: Duration) {
        self.latencies += u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
    }

    /// Counts a failure.
    pub(crate) fn record_failure(&mut self, text: String) {
        *self.errors.entry(text).or_default() += 1;
    }
}

async fn client(run: Arc<RunState>, mut connection: Connection, number: u64) -> Tally {
    let plan = &run.plan;
    let mut requests = Requests::new(plan.kind, plan.keys, number);
    let mut tally = Tally::new();
    loop {
        let ticket = run.next_ticket.fetch_add(1, Ordering::Relaxed);
        if ticket >= plan.total {
            return tally;
        }
        let since = pace::due(run.start, run.plan.rate, ticket).await;
        match connection.call_keeping(requests.frame(ticket), plan.kind.needed_bytes()).await {
            Ok(response) => {
                tally.record_response(since.elapsed());
                match plan.kind.found(response) {
                    Some(true) => {}
                    Some(false) => tally.absent += 1,
                    None => tally.record_failure("cannot decode the response".to_owned()),
                }
            }
            Err(Failure::Rejected(text)) => tally.record_failure(text),
            Err(Failure::Broken(text)) => {
                tally.record_failure(text);
                return tally;
            }
        }
        run.done.fetch_add(1, Ordering::Relaxed);
    }
}
