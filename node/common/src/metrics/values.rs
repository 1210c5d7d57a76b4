//! The kinds of metrics, and how a group of them is declared.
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
//! So a metric stands in one place, with all that is said of it. Whoever does something counts it:
//! `metrics.disk.log_syncs.observe(time)` is a relaxed atomic addition or two. All other work is
//! done when the page is read.
//!
//! Not here: buckets (`node/server/src/metrics/histogram.rs`).

use std::marker::PhantomData;
use std::sync::atomic::{AtomicU64, Ordering};

use super::exposition::{Labels, MetricType, Page, label};

/// Something that is counted, and shown under one name.
pub trait Metric {
    /// Its type, in the words of Prometheus.
    const KIND: MetricType;

    /// Whether nothing was counted.
    fn is_untouched(&self) -> bool;

    /// Adds its lines to the page.
    fn show(&self, labels: Labels, page: &mut Page);
}

/// A number that only grows.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

/// A number that only grows, and that etcd calls a gauge all the same.
#[derive(Debug, Default)]
pub struct Total(Counter);

/// A number that goes up and down.
#[derive(Debug, Default)]
pub struct Gauge(AtomicU64);

impl Counter {
    /// Counts `n`.
    #[inline]
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    /// How much was counted.
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Total {
    /// Counts `n`.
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

    /// Takes `n` away, which was added before.
    #[inline]
    pub fn sub(&self, n: u64) {
        self.0.fetch_sub(n, Ordering::Relaxed);
    }

    /// Replaces it.
    #[inline]
    pub fn set(&self, n: u64) {
        self.0.store(n, Ordering::Relaxed);
    }

    /// The present number.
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
    /// How many there are.
    const COUNT: usize;

    /// The place of this one.
    fn place(self) -> usize;

    /// The labels at a place, such as `success="true"`.
    fn labels(place: usize) -> Labels;
}

/// A metric for each value of a label. As in etcd, each is shown from its first event on.
#[derive(Debug)]
pub struct By<L, M>(Box<[M]>, PhantomData<L>);

impl<L: Label, M: Default> Default for By<L, M> {
    fn default() -> Self {
        Self(std::iter::repeat_with(M::default).take(L::COUNT).collect(), PhantomData)
    }
}

impl<L: Label, M> By<L, M> {
    /// The metric of one value.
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
        for (place, metric) in self.0.iter().enumerate().filter(|(_, it)| !it.is_untouched()) {
            metric.show([labels.clone(), L::labels(place)].concat(), page);
        }
    }
}

/// Whether something has worked.
impl Label for bool {
    const COUNT: usize = 2;

    fn place(self) -> usize {
        usize::from(self)
    }

    fn labels(place: usize) -> Labels {
        vec![label("success", place == 1)]
    }
}

/// Declares a group of metrics; see the head of this file.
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
            /// Shows these metrics, for each of several groups with its labels.
            pub fn show_each(groups: &[($crate::metrics::exposition::Labels, &Self)], page: &mut $crate::metrics::exposition::Page) {
                $(
                    let each = groups.iter().map(|(labels, group)| (labels.clone(), &group.$field));
                    page.counted($name, concat!($($help),+).trim_start(), each);
                )*
            }

            /// Shows these metrics, of the only group.
            #[allow(dead_code, reason = "some groups come with labels")]
            pub fn show(&self, page: &mut $crate::metrics::exposition::Page) {
                Self::show_each(&[(Vec::new(), self)], page);
            }
        }
    };
}
