//! A member's Prometheus metrics.
//!
//! ```text
//!   calls.rs      gRPC: each method             server.rs   consensus, applying, health
//!   peers.rs      peers, snapshots              store.rs    keys, leases, alarms
//!   disk.rs       WAL, backend, backups         v2.rs       the v2 API
//! ```
//! Names, labels, buckets and meanings match etcd's, so dashboards and alerts keep working.
//! Counters are declared in groups (`node/common/src/metrics/values.rs`). Current state, such as
//! the revision, is read at scrape time by `http/metrics.rs`.
//!
//! etcd metrics with no equivalent are omitted, because a constant 0 would mislead.
//! `docs/limitations.md` lists them.

pub mod calls;
mod disk;
mod histogram;
pub mod peers;
pub mod server;
mod store;
pub mod v2;

pub use self::server::{HealthCheck, Op, Outcome, RequestKind};
use std::sync::Arc;

use quorate_common::metrics::clients::{Clients, Scrapes};
use quorate_common::metrics::values::Gauge;

use self::calls::Calls;
use self::disk::Disk;
use self::server::Server;
use self::store::{KeySpace, Leases, RaisedAlarms};

/// All recorded metrics of one member.
#[derive(Debug)]
pub struct Metrics {
    /// gRPC calls.
    pub calls: Calls,
    /// Client connections.
    pub clients: Arc<Clients>,
    /// Requests for `/metrics`.
    pub scrapes: Scrapes,
    /// Consensus, applying and health.
    pub server: Server,
    pub keys: KeySpace,
    pub leases: Leases,
    /// Alarms that were raised.
    pub alarms: RaisedAlarms,
    /// The WAL, backend and snapshot files.
    pub disk: Disk,
    /// Milliseconds since startup, as of the last consensus round. It lags by at most 10 ms, and is
    /// cheaper to read than the system clock.
    pub clock: Gauge,
}

impl Metrics {
    /// Creates zeroed metrics. `is_extensive` enables gRPC latency histograms.
    pub fn new(is_extensive: bool) -> Arc<Self> {
        Arc::new(Self {
            calls: Calls::new(is_extensive),
            clients: Arc::default(),
            scrapes: Scrapes::default(),
            server: Server::default(),
            keys: KeySpace::default(),
            leases: Leases::default(),
            alarms: RaisedAlarms::default(),
            disk: Disk::default(),
            clock: Gauge::default(),
        })
    }
}
