//! The metrics, and the page on which Prometheus reads them.
//!
//! ```text
//!   calls.rs      gRPC: each method             server.rs   consensus, applying, health
//!   peers.rs      peers, snapshots              store.rs    keys, leases, alarms
//!   disk.rs       WAL, backend, backups         v2.rs       the v2 API
//! ```
//! Names, labels, buckets and meanings are etcd's, for the sake of dashboards and alerts. What was
//! counted is declared in a group (`node/common/src/metrics/values.rs`); what can be looked up, such as the present
//! revision, is looked up when the page is read.
//!
//! Each member has its own set. `http/metrics.rs` serves it.
//!
//! Not here: metrics of etcd that have nothing behind them here (docs/limitations.md lists them). A
//! constant 0 in their place would be wrong.

pub mod calls;
mod disk;
mod histogram;
pub mod peers;
pub mod server;
mod store;
pub mod v2;

pub use self::server::{Asked, HealthCheck, Op, Outcome};
use std::sync::Arc;

use quorate_common::metrics::clients::{Clients, Scrapes};
use quorate_common::metrics::values::Gauge;

use self::calls::Calls;
use self::disk::Disk;
use self::server::Server;
use self::store::{KeySpace, Leases, RaisedAlarms};

/// Everything that is counted.
#[derive(Debug)]
pub struct Metrics {
    /// gRPC calls.
    pub calls: Calls,
    /// The connections of clients.
    pub clients: Arc<Clients>,
    /// Readers of the page.
    pub scrapes: Scrapes,
    /// Consensus, applying and health.
    pub server: Server,
    /// Keys.
    pub keys: KeySpace,
    /// Leases.
    pub leases: Leases,
    /// Alarms that were raised.
    pub alarms: RaisedAlarms,
    /// Files.
    pub disk: Disk,
    /// Milliseconds since the start, as of the last round of consensus. It is 10 ms late at most,
    /// and costs less to read than the system's clock.
    pub clock: Gauge,
}

impl Metrics {
    /// All at 0. The times of gRPC calls are counted if that `is_extensive`.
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
