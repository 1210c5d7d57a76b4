//! The keep-alive workload: each client grants a lease, and renews it over its own stream.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use prost::Message;
use quorate_core::api::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
};
use tokio::task::JoinSet;

use super::access::Access;
use super::load::{Outcome, PROGRESS_INTERVAL, Progress, STALL_TIMEOUT, Tally};
use super::pace::{self, Rate};
use super::wire::{Connection, Failure, Incoming, Outgoing, frame};

const GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

/// The parameters of the keep-alive workload.
#[derive(Clone, Debug)]
pub(crate) struct KeepAliveLoad {
    /// The servers, as `host:port`.
    pub endpoints: Vec<String>,
    /// TLS and authentication.
    pub access: Access,
    /// The number of clients, each with one lease.
    pub clients: usize,
    /// How many connections they share.
    pub conns: usize,
    /// The TTL of the leases, in seconds.
    pub ttl: i64,
    /// The total number of renewals.
    pub total: u64,
    /// The target rate.
    pub rate: Rate,
}

/// Leases with their streams.
pub(crate) struct Leases(Vec<Lease>);

struct Lease {
    id: i64,
    outgoing: Outgoing,
    incoming: Incoming,
}

struct RunState {
    start: Instant,
    rate: Rate,
    total: u64,
    next_ticket: AtomicU64,
    done: AtomicU64,
}

impl KeepAliveLoad {
    /// Grants all leases and opens all streams, so that none of it is measured.
    pub(crate) async fn connect(&self) -> Result<Leases, String> {
        let mut connections = Vec::with_capacity(self.conns);
        for authority in self.endpoints.iter().cycle().take(self.conns) {
            let access = &self.access;
            let grants = Connection::open(authority, GRANT, access).await?;
            connections.push((grants, Connection::open(authority, KEEP_ALIVE, access).await?));
        }
        let mut leases = Vec::with_capacity(self.clients);
        for (grants, streams) in connections.iter().cycle().take(self.clients) {
            let lease = Lease::open(grants.clone(), streams.clone(), self.ttl).await;
            leases.push(lease.map_err(|failure| format!("cannot renew a lease: {failure}"))?);
        }
        Ok(Leases(leases))
    }

    /// Runs `total` renewals.
    pub(crate) async fn run(self, leases: Leases, show: Progress) -> Result<Outcome, String> {
        let start = Instant::now();
        let (next_ticket, done) = (AtomicU64::new(0), AtomicU64::new(0));
        let run =
            Arc::new(RunState { start, rate: self.rate, total: self.total, next_ticket, done });
        let mut clients = JoinSet::new();
        for lease in leases.0 {
            clients.spawn(renew(Arc::clone(&run), lease));
        }
        let (mut tally, mut last_progress) = (Tally::new(), (0, Instant::now()));
        loop {
            match tokio::time::timeout(PROGRESS_INTERVAL, clients.join_next()).await {
                Ok(Some(client_tally)) => {
                    tally.add(&client_tally.expect("a client does not panic"));
                }
                Ok(None) => break,
                Err(_) => {
                    let done = run.done.load(Ordering::Relaxed);
                    if done != last_progress.0 {
                        last_progress = (done, Instant::now());
                    } else if last_progress.1.elapsed() >= STALL_TIMEOUT {
                        return Err(format!("no renewal for {} s", STALL_TIMEOUT.as_secs()));
                    }
                    show(done);
                }
            }
        }
        Ok(Outcome { tally, elapsed: start.elapsed() })
    }
}

impl Lease {
    async fn open(
        mut grants: Connection,
        mut streams: Connection,
        ttl: i64,
    ) -> Result<Self, Failure> {
        let granted = grants.call(frame(&LeaseGrantRequest { ttl, id: 0 })).await?;
        let granted = LeaseGrantResponse::decode(granted);
        let granted = granted.map_err(|error| Failure::Rejected(error.to_string()))?;
        let (outgoing, incoming) = streams.stream().await?;
        Ok(Self { id: granted.id, outgoing, incoming })
    }

    /// Renews the lease. Returns whether it still exists.
    async fn renew(&mut self) -> Result<bool, Failure> {
        self.outgoing.send(frame(&LeaseKeepAliveRequest { id: self.id }))?;
        let response = LeaseKeepAliveResponse::decode(self.incoming.next().await?);
        Ok(response.is_ok_and(|response| response.id == self.id && response.ttl > 0))
    }
}

async fn renew(run: Arc<RunState>, mut lease: Lease) -> Tally {
    let mut tally = Tally::new();
    while let ticket = run.next_ticket.fetch_add(1, Ordering::Relaxed)
        && ticket < run.total
    {
        let since = pace::due(run.start, run.rate, ticket).await;
        match lease.renew().await {
            Ok(true) => tally.record_response(since.elapsed()),
            Ok(false) => tally.record_failure("the lease expired".to_owned()),
            Err(failure) => {
                tally.record_failure(failure.to_string());
                break;
            }
        }
        run.done.fetch_add(1, Ordering::Relaxed);
    }
    tally
}
