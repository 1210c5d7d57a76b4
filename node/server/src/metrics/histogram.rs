//! How often values lie between bounds, which are etcd's.
//!
//! ```text
//!   counted    ..= 1 ms | ..= 2 ms | ..= 4 ms | .. | above all bounds
//!   read       each bound with all values up to it
//! ```
//! Counting is two relaxed additions. A reader may meet a value that is in its bucket and not in
//! the sum yet; a total that it sees is that of the buckets.
//!
//! Not here: which histograms there are (the files beside this one).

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

/// Bounds that any scale may have.
const MOST: usize = 24;

/// What is counted in a histogram.
pub trait Scale {
    /// The highest value of each bucket but the last, in order.
    const BOUNDS: &'static [u64];
    /// How much of the counted unit makes one of the printed unit.
    const UNIT: u64;
}

/// Counts values between the bounds of a scale.
#[derive(Debug)]
pub struct Histogram<S> {
    /// The last one that is used has what lies above all bounds.
    buckets: [AtomicU64; MOST + 1],
    sum: AtomicU64,
    scale: PhantomData<S>,
}

/// `COUNT` bounds, the first of which is `first`. Each is twice the one before.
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
    /// What happens in memory: 0.1 ms to 52 s.
    Memory: doubling::<20>(TENTH_OF_A_MILLISECOND), SECOND;
    /// Ways between members: 0.1 ms to 3 s.
    Network: doubling::<16>(TENTH_OF_A_MILLISECOND), SECOND;
    /// Snapshots between members: 0.1 s to 51 s.
    Snapshots: doubling::<10>(100 * MILLISECOND), SECOND;
    /// Backups: 10 ms to 11 minutes.
    Backups: doubling::<17>(10 * MILLISECOND), SECOND;
    /// Hashes of the key space: 10 ms to 3 minutes.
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
    /// Counts how long something took.
    pub fn observe(&self, time: Duration) {
        self.count(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Counts a value.
    pub fn count(&self, value: u64) {
        let bucket = S::BOUNDS.iter().position(|bound| value <= *bound);
        self.buckets[bucket.unwrap_or(S::BOUNDS.len())].fetch_add(1, Ordering::Relaxed);
        self.sum.fetch_add(value, Ordering::Relaxed);
    }
}

impl Histogram<Network> {
    /// How many times were counted, and their mean.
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
