//! The metrics of the gRPC proxy, under etcd's names.

use quorate_common::metric_group;
use quorate_common::metrics::exposition::Page;
use quorate_common::metrics::process::Process;
use quorate_common::metrics::values::{Counter, Gauge, Total};

metric_group! {
    /// Metrics for watch coalescing and the read cache.
    pub struct GrpcProxy {
        /// Total number of current watchers coalescing
        watchers: Gauge = "etcd_grpc_proxy_watchers_coalescing_total",
        /// Total number of events coalescing
        events: Counter = "etcd_grpc_proxy_events_coalescing_total",
        /// Total number of keys/ranges cached
        cached: Gauge = "etcd_grpc_proxy_cache_keys_total",
        /// Total number of cache hits
        hits: Total = "etcd_grpc_proxy_cache_hits_total",
        /// Total number of cache misses
        misses: Total = "etcd_grpc_proxy_cache_misses_total",
    }
}

impl GrpcProxy {
    /// Renders the proxy and process metrics.
    pub fn render(&self) -> String {
        let mut page = Page::default();
        self.show(&mut page);
        Process::read().show(&mut page);
        page.into_text()
    }
}
