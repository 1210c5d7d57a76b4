//! The latencies of applies and range reads.
//!
//! As in etcd, a series is exported only after its first event. That event looks up its labels, and
//! later ones use the histogram that it found.

use std::sync::OnceLock;
use std::time::Duration;

use prometheus::{Histogram, HistogramVec, Registry};
use quorate_common::metric_group;
use quorate_core::store::Operation;

use super::buckets;

metric_group! {
    /// The histograms of all labels.
    pub struct Vectors {
        /// Latency of applying a Raft entry.
        applies: HistogramVec = "etcd_server_apply_duration_seconds"
            by ["op", "success", "version"] in buckets::memory(),
        /// Latency of reading a range from the keyspace.
        ranges: HistogramVec = "etcd_server_range_duration_seconds"
            by ["success"] in buckets::memory(),
    }
}

/// The histograms of failures and of successes.
type ByOutcome = [OnceLock<Histogram>; 2];

/// The latencies of one member.
#[derive(Debug)]
pub(crate) struct Latencies {
    vectors: Vectors,
    applies: [ByOutcome; Operation::ALL.len()],
    ranges: ByOutcome,
}

impl Latencies {
    pub(crate) fn new(registry: &Registry) -> Self {
        Self {
            vectors: Vectors::new(registry, &[]),
            applies: std::array::from_fn(|_| ByOutcome::default()),
            ranges: ByOutcome::default(),
        }
    }

    pub(crate) fn observe_apply(&self, operation: Operation, is_ok: bool, time: Duration) {
        let histogram = self.applies[operation as usize][usize::from(is_ok)].get_or_init(|| {
            let labels = [format!("{operation:?}"), is_ok.to_string(), "v3".to_owned()];
            self.vectors.applies.with_label_values(&labels)
        });
        histogram.observe(time.as_secs_f64());
    }

    pub(crate) fn observe_range(&self, is_ok: bool, time: Duration) {
        let histogram = self.ranges[usize::from(is_ok)]
            .get_or_init(|| self.vectors.ranges.with_label_values(&[is_ok.to_string()]));
        histogram.observe(time.as_secs_f64());
    }
}
