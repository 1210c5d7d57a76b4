//! Lock-free histograms with etcd's bucket bounds.
//!
//! ```text
//!   stored     ..= 1 ms | ..= 2 ms | ..= 4 ms | .. | above all bounds
//!   exported   cumulative counts
//! ```
//!
//! An observation is two relaxed additions. A reader may see it in its bucket before it is in the
//! sum, but the count always matches the buckets.

use std::marker::PhantomData;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_common::metrics::exposition::{Labels, MetricType, Page};
use quorate_common::metrics::values::Metric;

/// Times are counted in nanoseconds.
const MILLISECOND: u64 = 1_000_000;
const SECOND: u64 = 1000 * MILLISECOND;
const TENTH_OF_A_MILLISECOND: u64 = MILLISECOND / 10;

/// The bounds for gRPC calls.
const CALLS: [u64; 11] = {
    let mut bounds = [5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000];
    let mut at = 0;
    while at < bounds.len() {
        bounds[at] *= MILLISECOND;
        at += 1;
    }
    bounds
};

/// The maximum number of bounds in a scale.
const MOST: usize = 24;

/// The buckets and unit of a histogram.
pub trait Scale {
    /// The highest value of each bucket but the last, in order.
    const BOUNDS: &'static [u64];
    /// The number of recorded units per exported unit.
    const UNIT: u64;
}

/// Counts values between the bounds of a scale.
#[derive(Debug)]
pub struct Histogram<S> {
    /// The bucket after the last bound counts all larger values.
    buckets: [AtomicU64; MOST + 1],
    sum: AtomicU64,
    scale: PhantomData<S>,
}

/// Returns `COUNT` bounds that start at `first` and double.
const fn doubling<const COUNT: usize>(first: u64) -> [u64; COUNT] {
    let mut bounds = [first; COUNT];
    let mut at = 1;
    while at < COUNT {
        bounds[at] = 2 * bounds[at - 1];
        at += 1;
    }
    bounds
}

macro_rules! scales {
    ($($(#[doc = $about:literal])* $name:ident: $bounds:expr, $unit:expr;)*) => {$(
        $(#[doc = $about])*
        #[derive(Debug)]
        pub enum $name {}

        impl Scale for $name {
            const BOUNDS: &'static [u64] = &$bounds;
            const UNIT: u64 = $unit;
        }

        const _: () = assert!($name::BOUNDS.len() <= MOST);
    )*};
}

scales! {
    /// Syncs, commits and writes: 1 ms to 8 s.
    Disk: doubling::<14>(MILLISECOND), SECOND;
    /// In-memory operations: 0.1 ms to 52 s.
    Memory: doubling::<20>(TENTH_OF_A_MILLISECOND), SECOND;
    /// Peer round trips: 0.1 ms to 3 s.
    Network: doubling::<16>(TENTH_OF_A_MILLISECOND), SECOND;
    /// Snapshots between members: 0.1 s to 51 s.
    Snapshots: doubling::<10>(100 * MILLISECOND), SECOND;
    /// Backups: 10 ms to 11 minutes.
    Backups: doubling::<17>(10 * MILLISECOND), SECOND;
    /// Keyspace hashes: 10 ms to 3 minutes.
    Hashes: doubling::<15>(10 * MILLISECOND), SECOND;
    /// Defragmentations: 0.1 s to seven minutes.
    Defragmentations: doubling::<13>(100 * MILLISECOND), SECOND;
    /// Steps of a compaction, printed in milliseconds: 1 ms to 4 s.
    Pauses: doubling::<13>(MILLISECOND), MILLISECOND;
    /// The same for the index: 0.5 ms to 4 s.
    IndexPauses: doubling::<14>(MILLISECOND / 2), MILLISECOND;
    /// Whole compactions, printed in milliseconds: 0.1 s to 14 minutes.
    Compactions: doubling::<14>(100 * MILLISECOND), MILLISECOND;
    /// gRPC calls: 5 ms to 10 s.
    Calls: CALLS, SECOND;
    /// TTLs of leases, in seconds: 1 s to three months.
    Ttls: doubling::<24>(1), 1;
}

impl<S> Default for Histogram<S> {
    fn default() -> Self {
        Self {
            buckets: std::array::from_fn(|_| AtomicU64::default()),
            sum: AtomicU64::default(),
            scale: PhantomData,
        }
    }
}

impl<S: Scale> Histogram<S> {
    /// Records a duration.
    pub fn observe(&self, time: Duration) {
        self.count(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Records a value.
    pub fn count(&self, value: u64) {
        let bucket = S::BOUNDS.iter().position(|bound| value <= *bound);
        self.buckets[bucket.unwrap_or(S::BOUNDS.len())].fetch_add(1, Ordering::Relaxed);
        self.sum.fetch_add(value, Ordering::Relaxed);
    }
}

impl Histogram<Network> {
    /// Returns the number of observations and their mean.
    pub fn mean(&self) -> (u64, Duration) {
        let count = self.buckets.iter().map(|bucket| bucket.load(Ordering::Relaxed)).sum();
        let sum = self.sum.load(Ordering::Relaxed);
        (count, Duration::from_nanos(sum.checked_div(count).unwrap_or(0)))
    }
}

impl<S: Scale> Metric for Histogram<S> {
    const KIND: MetricType = MetricType::HISTOGRAM;

    fn is_untouched(&self) -> bool {
        self.buckets.iter().all(|bucket| bucket.load(Ordering::Relaxed) == 0)
    }

    fn show(&self, labels: Labels, page: &mut Page) {
        let bounds: Vec<_> = S::BOUNDS.iter().copied().map(printed::<S>).collect();
        let counts = self.buckets.each_ref().map(|bucket| bucket.load(Ordering::Relaxed));
        page.histogram(labels, &bounds, &counts, printed::<S>(self.sum.load(Ordering::Relaxed)));
    }
}

fn printed<S: Scale>(value: u64) -> f64 {
    value as f64 / S::UNIT as f64
}
