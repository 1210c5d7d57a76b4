//! Metrics for client connections and Prometheus scrapes.

use super::exposition::{MetricType, Page, label};
use super::values::{Counter, Gauge};
use crate::metric_group;

/// The number of scrapes. A scrape cannot fail.
#[derive(Debug, Default)]
pub struct Scrapes(pub Counter);

impl Scrapes {
    /// Adds the counts by HTTP status, as etcd reports them.
    pub fn show(&self, page: &mut Page) {
        let name = "promhttp_metric_handler_requests_total";
        page.head(
            name,
            MetricType::COUNTER,
            "Total number of metrics scrapes, by HTTP status code.",
        );
        for (status, count) in [(200, self.0.get()), (500, 0), (503, 0)] {
            page.sample(vec![label("code", status)], count);
        }
    }
}

metric_group! {
    /// Metrics for client connections.
    pub struct Clients {
        /// Bytes received from clients.
        received: Counter = "etcd_network_client_grpc_received_bytes_total",
        /// Bytes sent to clients.
        sent: Counter = "etcd_network_client_grpc_sent_bytes_total",
        /// Client connections rejected because of the file descriptor limit.
        refused: Counter = "quorate_network_client_connections_refused_total",
        /// Metrics scrapes in progress.
        scraping: Gauge = "promhttp_metric_handler_requests_in_flight",
    }
}
