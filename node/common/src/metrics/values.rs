//! Counters, gauges, labels, and the macro that declares a group of metrics.
//!
//! ```text
//!   metric_group! {
//!       /// What was written, and how long it took.
//!       pub struct Disk {
//!           /// Time of a write-ahead-log fsync.                                    HELP
//!           log_syncs: Histogram<DiskTimes> = "etcd_disk_wal_fsync_duration_seconds",
//!       }
//!   }
//! ```
//! A metric's name, type and help text are declared together. Recording, as in
//! `metrics.disk.log_syncs.observe(time)`, costs one or two relaxed atomic additions. All other
//! work happens during a scrape.

use std::marker::PhantomData;
use std::sync::atomic::{AtomicU64, Ordering};

use super::exposition::{Labels, MetricType, Page, label};

/// A value that is exported under one metric name.
pub trait Metric {
    /// The Prometheus metric type.
    const KIND: MetricType;

    /// Returns whether nothing has been recorded.
    fn is_untouched(&self) -> bool;

    /// Adds the samples to a scrape.
    fn show(&self, labels: Labels, page: &mut Page);
}

/// A number that only grows.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

/// A counter that is exported as a gauge, to match etcd.
#[derive(Debug, Default)]
pub struct Total(Counter);

/// A number that goes up and down.
#[derive(Debug, Default)]
pub struct Gauge(AtomicU64);

impl Counter {
    /// Adds `n`.
    #[inline]
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    /// Returns the current value.
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Total {
    /// Adds `n`.
    #[inline]
    pub fn add(&self, n: u64) {
        self.0.add(n);
    }
}

impl Gauge {
    /// Adds `n`.
    #[inline]
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    /// Subtracts `n`, which must have been added before.
    #[inline]
    pub fn sub(&self, n: u64) {
        self.0.fetch_sub(n, Ordering::Relaxed);
    }

    /// Sets the value.
    #[inline]
    pub fn set(&self, n: u64) {
        self.0.store(n, Ordering::Relaxed);
    }

    /// Returns the current value.
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Metric for Counter {
    const KIND: MetricType = MetricType::COUNTER;

    fn is_untouched(&self) -> bool {
        self.get() == 0
    }

    fn show(&self, labels: Labels, page: &mut Page) {
        page.sample(labels, self.get());
    }
}

impl Metric for Total {
    const KIND: MetricType = MetricType::GAUGE;

    fn is_untouched(&self) -> bool {
        self.0.is_untouched()
    }

    fn show(&self, labels: Labels, page: &mut Page) {
        self.0.show(labels, page);
    }
}

impl Metric for Gauge {
    const KIND: MetricType = MetricType::GAUGE;

    fn is_untouched(&self) -> bool {
        self.get() == 0
    }

    fn show(&self, labels: Labels, page: &mut Page) {
        page.sample(labels, self.get());
    }
}

/// The values of a label, or of several that always come together.
pub trait Label: Copy {
    /// The number of distinct values.
    const COUNT: usize;

    /// Returns this value's index, which is less than `COUNT`.
    fn place(self) -> usize;

    /// Returns the labels for an index, such as `success="true"`.
    fn labels(index: usize) -> Labels;
}

/// One metric per label value. As in etcd, each is exported only after its first event.
#[derive(Debug)]
pub struct By<L, M>(Box<[M]>, PhantomData<L>);

impl<L: Label, M: Default> Default for By<L, M> {
    fn default() -> Self {
        Self(std::iter::repeat_with(M::default).take(L::COUNT).collect(), PhantomData)
    }
}

impl<L: Label, M> By<L, M> {
    /// Returns the metric for `label`.
    pub fn of(&self, label: L) -> &M {
        &self.0[label.place()]
    }
}

impl<L: Label, M: Metric> Metric for By<L, M> {
    const KIND: MetricType = M::KIND;

    fn is_untouched(&self) -> bool {
        self.0.iter().all(M::is_untouched)
    }

    fn show(&self, labels: Labels, page: &mut Page) {
        for (index, metric) in self.0.iter().enumerate().filter(|(_, it)| !it.is_untouched()) {
            metric.show([labels.clone(), L::labels(index)].concat(), page);
        }
    }
}

/// The `success` label.
impl Label for bool {
    const COUNT: usize = 2;

    fn place(self) -> usize {
        usize::from(self)
    }

    fn labels(index: usize) -> Labels {
        vec![label("success", index == 1)]
    }
}

/// Declares a group of metrics. The module documentation has an example.
#[macro_export]
macro_rules! metric_group {
    ($(#[doc = $about:literal])* pub struct $group:ident {
        $($(#[doc = $help:literal])+ $field:ident: $kind:ty = $name:literal,)*
    }) => {
        $(#[doc = $about])*
        #[derive(Debug, Default)]
        pub struct $group {
            $($(#[doc = $help])+ pub $field: $kind,)*
        }

        impl $group {
            /// Adds several labeled instances of this group to a scrape.
            pub fn show_each(groups: &[($crate::metrics::exposition::Labels, &Self)], page: &mut $crate::metrics::exposition::Page) {
                $(
                    let each = groups.iter().map(|(labels, group)| (labels.clone(), &group.$field));
                    page.counted($name, concat!($($help),+).trim_start(), each);
                )*
            }

            /// Adds this group to a scrape, without labels.
            #[allow(dead_code, reason = "some groups come with labels")]
            pub fn show(&self, page: &mut $crate::metrics::exposition::Page) {
                Self::show_each(&[(Vec::new(), self)], page);
            }
        }
    };
}
