//! Metrics of client connections.

use prometheus::IntCounter;

use crate::metric_group;

metric_group! {
    /// Metrics of client connections.
    pub struct Clients {
        /// Bytes received from clients.
        received: IntCounter = "etcd_network_client_grpc_received_bytes_total",
        /// Bytes sent to clients.
        sent: IntCounter = "etcd_network_client_grpc_sent_bytes_total",
        /// Client connections rejected because of the file descriptor limit.
        refused: IntCounter = "quorate_network_client_connections_refused_total",
    }
}
