//! A member's Prometheus metrics.
//!
//! ```text
//!   calls.rs      gRPC: each method             server.rs      consensus, health
//!   peers.rs      peers, snapshots              store.rs       keys, leases, alarms
//!   disk.rs       WAL, backend, backups         latencies.rs   applies, range reads
//!   v2.rs         the v2 API                    buckets.rs     the bounds of histograms
//! ```
//! Names, labels, buckets and meanings match etcd's, so dashboards and alerts keep working. Each
//! member has its own registry, because a process may run several. Current state, such as the
//! revision, is read at scrape time by `http/metrics.rs`.
//!
//! etcd metrics with no equivalent are omitted, because a constant 0 would mislead.
//! `docs/limitations.md` lists them.

mod buckets;
pub(crate) mod calls;
mod disk;
mod latencies;
pub(crate) mod peers;
pub(crate) mod server;
mod store;
pub(crate) mod v2;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use prometheus::{IntCounterVec, IntGauge, Registry};
use quorate_common::metric_group;
use quorate_common::metrics::clients::Clients;

use self::calls::Calls;
use self::disk::Disk;
use self::latencies::Latencies;
use self::server::Server;
pub(crate) use self::server::{HealthCheck, RequestKind};
use self::store::{KeySpace, Leases, RaisedAlarms};

metric_group! {
    /// Metrics of the requests for `/metrics`.
    pub struct Scrapes {
        /// Metrics scrapes in progress.
        running: IntGauge = "promhttp_metric_handler_requests_in_flight",
        /// Total number of metrics scrapes, by HTTP status code.
        finished: IntCounterVec = "promhttp_metric_handler_requests_total" by ["code"],
    }
}

/// All recorded metrics of one member.
#[derive(Debug)]
pub(crate) struct Metrics {
    pub registry: Registry,
    /// gRPC calls.
    pub calls: Calls,
    /// Client connections.
    pub clients: Arc<Clients>,
    /// Requests for `/metrics`.
    pub scrapes: Scrapes,
    /// Consensus and health.
    pub server: Server,
    pub latencies: Latencies,
    pub keys: KeySpace,
    pub leases: Leases,
    /// Alarms that were raised.
    pub alarms: RaisedAlarms,
    /// The WAL, backend and snapshot files.
    pub disk: Disk,
    /// Milliseconds since startup, as of the last consensus round. It lags by at most 10 ms, and is
    /// cheaper to read than the system clock.
    pub clock: AtomicU64,
}

impl Metrics {
    /// Creates zeroed metrics. `is_extensive` enables gRPC latency histograms.
    pub(crate) fn new(is_extensive: bool) -> Arc<Self> {
        let registry = Registry::new();
        let scrapes = Scrapes::new(&registry, &[]);
        // A scrape cannot fail, but etcd reports these codes from the start.
        for code in ["200", "500", "503"] {
            scrapes.finished.with_label_values(&[code]);
        }
        Arc::new(Self {
            calls: Calls::new(&registry, is_extensive),
            clients: Arc::new(Clients::new(&registry, &[])),
            scrapes,
            server: Server::new(&registry, &[]),
            latencies: Latencies::new(&registry),
            keys: KeySpace::new(&registry, &[]),
            leases: Leases::new(&registry, &[]),
            alarms: RaisedAlarms::default(),
            disk: Disk::new(&registry, &[]),
            clock: AtomicU64::default(),
            registry,
        })
    }
}
