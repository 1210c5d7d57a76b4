//! The metrics of the gRPC proxy, under etcd's names.

use prometheus::{IntCounter, IntGauge, Registry};
use quorate_common::metric_group;
use quorate_common::metrics::process::Process;
use quorate_common::metrics::scrape::Scrape;

metric_group! {
    /// Metrics for watch coalescing and the read cache.
    pub struct GrpcProxy {
        /// Total number of current watchers coalescing
        watchers: IntGauge = "etcd_grpc_proxy_watchers_coalescing_total",
        /// Total number of events coalescing
        events: IntCounter = "etcd_grpc_proxy_events_coalescing_total",
        /// Total number of keys/ranges cached
        cached: IntGauge = "etcd_grpc_proxy_cache_keys_total",
        /// Total number of cache hits
        hits: IntGauge = "etcd_grpc_proxy_cache_hits_total",
        /// Total number of cache misses
        misses: IntGauge = "etcd_grpc_proxy_cache_misses_total",
    }
}

/// Renders the metrics of the proxy and its process.
pub(crate) fn render(registry: &Registry) -> String {
    let mut scrape = Scrape::default();
    scrape.gather(registry);
    Process::read().export(&mut scrape);
    scrape.encode()
}
