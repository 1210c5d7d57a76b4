//! Per-peer network metrics.

use std::time::Instant;

use prometheus::{Histogram, IntCounter, IntGauge, Registry};
use quorate_common::metric_group;
use quorate_core::types::NodeId;

use super::buckets;

/// The metrics of one peer link.
#[derive(Debug)]
pub(crate) struct PeerMetrics {
    /// Separate from the member's, so that the series disappear with the peer.
    pub registry: Registry,
    pub connections: Connections,
    pub sent: Sent,
    pub received: Received,
}

impl PeerMetrics {
    pub(crate) fn new(own: NodeId, peer: NodeId) -> Self {
        let registry = Registry::new();
        let (own, peer) = (own.to_string(), peer.to_string());
        Self {
            connections: Connections::new(&registry, &[("Local", &own), ("Remote", &peer)]),
            sent: Sent::new(&registry, &[("To", &peer)]),
            received: Received::new(&registry, &[("From", &peer)]),
            registry,
        }
    }
}

metric_group! {
    /// Connection metrics of one peer.
    pub struct Connections {
        /// Number of times that all connections to the peer were lost.
        lost: IntCounter = "etcd_network_disconnected_peers_total",
    }
}

metric_group! {
    /// Metrics of traffic to one peer.
    pub struct Sent {
        /// Bytes sent to the peer.
        bytes: IntCounter = "etcd_network_peer_sent_bytes_total",
        /// Messages to the peer that were dropped.
        dropped: IntCounter = "etcd_network_peer_sent_failures_total",
        /// Round-trip time to the peer.
        round_trips: Histogram = "etcd_network_peer_round_trip_time_seconds" in buckets::network(),
        /// Snapshots successfully sent to the peer.
        snapshots: IntCounter = "etcd_network_snapshot_send_success",
        /// Snapshot transfers to the peer that were aborted.
        lost_snapshots: IntCounter = "etcd_network_snapshot_send_failures",
        /// Snapshot transfers to the peer in progress.
        open_snapshots: IntGauge = "etcd_network_snapshot_send_inflights_total",
        /// Time from sending the first snapshot chunk until the peer accepts the snapshot.
        snapshot_times: Histogram = "etcd_network_snapshot_send_total_duration_seconds"
            in buckets::snapshots(),
    }
}

metric_group! {
    /// Metrics of traffic from one peer.
    pub struct Received {
        /// Bytes received from the peer.
        bytes: IntCounter = "etcd_network_peer_received_bytes_total",
        /// Messages from the peer that were dropped or invalid.
        dropped: IntCounter = "etcd_network_peer_received_failures_total",
        /// Frames from the peer that failed their checksum.
        checksum_failures: IntCounter = "quorate_network_peer_checksum_failures_total",
        /// Snapshots successfully received from the peer.
        snapshots: IntCounter = "etcd_network_snapshot_receive_success",
        /// Snapshots from the peer that were corrupted or incomplete.
        lost_snapshots: IntCounter = "etcd_network_snapshot_receive_failures",
        /// Snapshot transfers from the peer in progress.
        open_snapshots: IntGauge = "etcd_network_snapshot_receive_inflights_total",
        /// Time taken to receive a complete snapshot from the peer.
        snapshot_times: Histogram = "etcd_network_snapshot_receive_total_duration_seconds"
            in buckets::snapshots(),
    }
}

impl Sent {
    /// Records the outcome of a snapshot transfer that started at `begin`.
    pub(crate) fn end_snapshot(&self, begin: Instant, has_arrived: bool) {
        self.open_snapshots.dec();
        let counts = (&self.snapshots, &self.lost_snapshots, &self.snapshot_times);
        count_snapshot(counts, begin, has_arrived);
    }
}

impl Received {
    /// Records the outcome of receiving a snapshot, which started at `begin`.
    pub(crate) fn end_snapshot(&self, begin: Instant, is_complete: bool) {
        self.open_snapshots.dec();
        let counts = (&self.snapshots, &self.lost_snapshots, &self.snapshot_times);
        count_snapshot(counts, begin, is_complete);
    }
}

fn count_snapshot(
    (successes, failures, times): (&IntCounter, &IntCounter, &Histogram),
    begin: Instant,
    is_ok: bool,
) {
    if is_ok {
        successes.inc();
        times.observe(begin.elapsed().as_secs_f64());
    } else {
        failures.inc();
    }
}
