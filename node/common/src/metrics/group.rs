//! Declares a struct of metrics, each with its name, type and help text in one place.
//!
//! ```text
//!   metric_group! {
//!       /// What was written, and how long it took.
//!       pub struct Disk {
//!           /// Latency of a WAL fsync.                                             HELP
//!           syncs: Histogram = "etcd_disk_wal_fsync_duration_seconds" in buckets::disk(),
//!           /// Failed writes.
//!           failures: IntCounterVec = "write_failures_total" by ["file"],
//!       }
//!   }
//! ```
//! Recording costs a few atomic operations. Finding a member of a vector also takes a lock, so code
//! that runs for every request keeps the members that it needs.

use prometheus::core::Collector;
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts,
    Registry,
};

/// The declaration of a metric.
pub struct Declaration {
    /// The name of the metric.
    pub name: &'static str,
    /// The help text.
    pub help: &'static str,
    /// The labels of a vector.
    pub labels: &'static [&'static str],
    /// The upper bounds of a histogram.
    pub buckets: Vec<f64>,
}

impl Declaration {
    /// Creates the metric, with the labels that its whole group has.
    pub fn create<M: Metric>(self, group_labels: &[(&str, &str)]) -> M {
        let mut options = Opts::new(self.name, self.help.trim_start());
        for (name, value) in group_labels {
            options = options.const_label(*name, *value);
        }
        M::create(options, self).expect("the names and buckets are valid constants")
    }
}

/// A type that a group can contain.
pub trait Metric: Sized {
    /// Calls the type's constructor.
    fn create(options: Opts, declaration: Declaration) -> prometheus::Result<Self>;
}

impl Metric for IntCounter {
    fn create(options: Opts, _: Declaration) -> prometheus::Result<Self> {
        Self::with_opts(options)
    }
}

impl Metric for IntGauge {
    fn create(options: Opts, _: Declaration) -> prometheus::Result<Self> {
        Self::with_opts(options)
    }
}

impl Metric for Histogram {
    fn create(options: Opts, declaration: Declaration) -> prometheus::Result<Self> {
        Self::with_opts(HistogramOpts::from(options).buckets(declaration.buckets))
    }
}

impl Metric for IntCounterVec {
    fn create(options: Opts, declaration: Declaration) -> prometheus::Result<Self> {
        Self::new(options, declaration.labels)
    }
}

impl Metric for IntGaugeVec {
    fn create(options: Opts, declaration: Declaration) -> prometheus::Result<Self> {
        Self::new(options, declaration.labels)
    }
}

impl Metric for HistogramVec {
    fn create(options: Opts, declaration: Declaration) -> prometheus::Result<Self> {
        Self::new(HistogramOpts::from(options).buckets(declaration.buckets), declaration.labels)
    }
}

/// Adds a metric to a registry.
pub fn register(registry: &Registry, metric: impl Collector + 'static) {
    registry.register(Box::new(metric)).expect("each metric is registered once");
}

/// Declares a group of metrics. The module documentation has an example.
#[macro_export]
macro_rules! metric_group {
    ($(#[doc = $about:literal])* pub struct $group:ident {$(
        $(#[doc = $help:literal])+
        $field:ident: $kind:ty = $name:literal $(by [$($label:literal),+])? $(in $buckets:expr)?,
    )*}) => {
        $(#[doc = $about])*
        #[derive(Debug)]
        pub struct $group {
            $($(#[doc = $help])+ pub $field: $kind,)*
        }

        impl $group {
            /// Creates the metrics in `registry`. Each of them gets these `labels`.
            pub fn new(registry: &prometheus::Registry, labels: &[(&str, &str)]) -> Self {
                $(
                    let declaration = $crate::metrics::group::Declaration {
                        name: $name,
                        help: concat!($($help),+),
                        labels: &[$($($label),+)?],
                        buckets: <[Vec<f64>]>::concat(&[$($buckets)?]),
                    };
                    let $field: $kind = declaration.create(labels);
                    $crate::metrics::group::register(registry, $field.clone());
                )*
                Self { $($field),* }
            }
        }
    };
}
