//! The metrics, and the page on which Prometheus reads them.
//!
//! ```text
//!   calls.rs      gRPC: each method             server.rs   consensus, applying, health
//!   clients.rs    their connections             store.rs    keys, leases, watchers, room
//!   peers.rs      other members, snapshots      disk.rs     log, durable copy, backups
//!   process.rs    the process                   proxy.rs     the gRPC proxy, on a page of its own
//!   values.rs, histogram.rs, page.rs   how it works
//! ```
//! Names, labels, buckets and meanings are etcd's, for the sake of dashboards and alerts. What was
//! counted is declared in a group (`values.rs`); what can be looked up, such as the present
//! revision, is looked up when the page is read.
//!
//! There is one set for each process, and it is never freed: so a request that counts something
//! need not hold a reference to it, which would cost more than the counting.
//!
//! Not here: metrics of etcd that have nothing behind them here (docs/operations.md lists them). A
//! constant 0 in their place would be wrong.

pub mod calls;
mod clients;
mod disk;
mod histogram;
pub mod page;
pub mod peers;
pub mod process;
pub mod proxy;
mod server;
mod store;
mod values;

pub use self::server::{Asked, HealthCheck, Outcome};
pub use self::values::{Counter, Gauge};

use self::calls::Calls;
use self::clients::{Clients, Scrapes};
use self::disk::Disk;
use self::page::Page;
use self::process::Process;
use self::server::Server;
use self::store::{KeySpace, Leases, RaisedAlarms};
use crate::peer::link::Peers;
use crate::serve::Member;
use crate::serve::start::waiting::Waiting;

/// Bytes of a page. It grows if it is longer.
const PAGE: usize = 256 << 10;

/// Everything that is counted.
#[derive(Debug)]
pub struct Metrics {
    /// gRPC calls.
    pub calls: Calls,
    /// The connections of clients.
    pub clients: Clients,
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
    pub fn new(is_extensive: bool) -> &'static Self {
        Box::leak(Box::new(Self {
            calls: Calls::new(is_extensive),
            clients: Clients::default(),
            scrapes: Scrapes::default(),
            server: Server::default(),
            keys: KeySpace::default(),
            leases: Leases::default(),
            alarms: RaisedAlarms::default(),
            disk: Disk::default(),
            clock: Gauge::default(),
        }))
    }
}

/// The whole page.
pub fn page(member: &Member, peers: &Peers) -> String {
    let mut page = Page::with_capacity(PAGE);
    let clients = &member.metrics.clients;
    clients.scraping.add(1);
    server::show(member, &mut page);
    store::show(member, &mut page);
    member.metrics.disk.show(&mut page);
    member.metrics.calls.show(&mut page);
    clients.show(&mut page);
    member.metrics.scrapes.show(&mut page);
    peers::show(member.identity.member, peers, &mut page);
    member.catching_up.show(&mut page);
    Process::read().show(&mut page);
    clients.scraping.sub(1);
    member.metrics.scrapes.0.add(1);
    page.into_text()
}

/// The page of a member whose start waits for others.
pub fn page_of_start(waiting: &Waiting) -> String {
    let mut page = Page::default();
    server::show_start(waiting.identity, &mut page);
    Process::read().show(&mut page);
    page.into_text()
}
