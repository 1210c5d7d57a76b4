//! Reads the coverage counters.
//!
//! The compiler inserts calls to the two `__sanitizer_cov_..` functions into each object file. They
//! run before `main`, and report the location of the counters and of the table of their code
//! addresses.
//!
//! A counter wraps to zero after 256 hits, so a long run must collect them periodically.

use std::ops::Range;
use std::sync::atomic::{AtomicU8, AtomicU64, AtomicUsize, Ordering::Relaxed};

/// The coverage counters that were hit, with bucketed hit counts (1, 2, 3, 4 to 7, and so on).
///
/// The counters are process-wide, so the set includes the coverage of all threads.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Reached(Vec<u8>);

impl Reached {
    /// Runs `run`, and returns its coverage and result. Scanning the counters before and after
    /// takes a few microseconds for the whole core.
    pub fn during<T>(run: impl FnOnce() -> T) -> (Self, T) {
        let mut reached = Self::default();
        reset();
        let result = run();
        reached.take_up();
        (reached, result)
    }

    /// Adds and resets the current counters. Returns the number of newly hit buckets.
    pub fn take_up(&mut self) -> usize {
        self.0.resize(counters().len(), 0);
        let mut new = 0;
        drain_counters(|at, count| {
            let bit = bucket(count);
            new += usize::from(self.0[at] & bit == 0);
            self.0[at] |= bit;
        });
        new
    }

    /// Merges another set, and returns the number of newly hit buckets.
    pub fn add(&mut self, other: &Self) -> usize {
        self.0.resize(self.0.len().max(other.0.len()), 0);
        let mut new = 0;
        for (ours, theirs) in self.0.iter_mut().zip(&other.0) {
            new += (theirs & !*ours).count_ones() as usize;
            *ours |= theirs;
        }
        new
    }

    /// Returns whether a counter was hit. Counters are indexed as in [`places`].
    #[must_use]
    pub fn has(&self, counter: usize) -> bool {
        self.0.get(counter).is_some_and(|buckets| *buckets != 0)
    }

    /// Returns the number of counters that were hit.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.iter().filter(|buckets| **buckets != 0).count()
    }

    /// Returns whether no counter was hit.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Returns whether this build is instrumented for coverage.
#[must_use]
pub fn is_counting() -> bool {
    !counters().is_empty()
}

/// Returns the code address of each counter, relative to the start of the binary. The address is 0
/// for code that the linker discarded.
#[must_use]
pub fn places() -> Vec<usize> {
    let Range { start, end } = ADDRESSES.range();
    // Each entry has a second word, which flags function entry points.
    let words = (end - start) / size_of::<usize>();
    if words == 0 {
        return Vec::new();
    }
    // SAFETY: the linker's table of constants, which was given to `__sanitizer_cov_pcs_init`.
    let table = unsafe { std::slice::from_raw_parts(start as *const usize, words) };
    table.iter().step_by(2).map(|address| address.saturating_sub(load_address())).collect()
}

/// Returns the address at which the binary is loaded.
fn load_address() -> usize {
    #[cfg(reached)]
    {
        unsafe extern "C" {
            /// The linker defines it.
            static __ehdr_start: u8;
        }
        (&raw const __ehdr_start).addr()
    }
    #[cfg(not(reached))]
    0
}

fn reset() {
    drain_counters(|_, _| {});
}

/// Passes each nonzero counter to `each`, and resets it.
fn drain_counters(mut each: impl FnMut(usize, u8)) {
    let counters = counters();
    let mut scan = |range: Range<usize>| {
        for at in range {
            let count = counters[at].load(Relaxed);
            if count != 0 {
                counters[at].store(0, Relaxed);
                each(at, count);
            }
        }
    };
    // Nearly all counters are zero, so scan eight at a time.
    // SAFETY: eight atomic bytes are an atomic word, if it is aligned.
    let (before, words, after) = unsafe { counters.align_to::<AtomicU64>() };
    scan(0..before.len());
    for (n, _) in words.iter().enumerate().filter(|(_, word)| word.load(Relaxed) != 0) {
        let at = before.len() + n * 8;
        scan(at..at + 8);
    }
    scan(counters.len() - after.len()..counters.len());
}

/// Maps a hit count to the bit of its bucket.
fn bucket(count: u8) -> u8 {
    match count {
        0 => 0,
        1 => 1,
        2 => 2,
        3 => 4,
        4..=7 => 8,
        8..=15 => 16,
        16..=31 => 32,
        32..=127 => 64,
        128.. => 128,
    }
}

fn counters() -> &'static [AtomicU8] {
    let Range { start, end } = COUNTERS.range();
    if start == end {
        return &[];
    }
    // SAFETY: the table passed to `__sanitizer_cov_8bit_counters_init` lives as long as the
    // process. Instrumented code increments it non-atomically: threads may lose an increment, but
    // nothing else depends on it.
    unsafe { std::slice::from_raw_parts(start as *const AtomicU8, end - start) }
}

static COUNTERS: Table = Table::new();
static ADDRESSES: Table = Table::new();

/// The bounds of a linker-generated table. Every object file reports the same bounds.
struct Table {
    start: AtomicUsize,
    end: AtomicUsize,
}

impl Table {
    const fn new() -> Self {
        Self { start: AtomicUsize::new(0), end: AtomicUsize::new(0) }
    }

    #[cfg(reached)]
    fn set(&self, start: usize, end: usize) {
        self.start.store(start, Relaxed);
        self.end.store(end, Relaxed);
    }

    fn range(&self) -> Range<usize> {
        self.start.load(Relaxed)..self.end.load(Relaxed)
    }
}

#[cfg(reached)]
#[unsafe(no_mangle)]
extern "C" fn __sanitizer_cov_8bit_counters_init(start: *mut u8, end: *mut u8) {
    COUNTERS.set(start.addr(), end.addr());
}

#[cfg(reached)]
#[unsafe(no_mangle)]
extern "C" fn __sanitizer_cov_pcs_init(start: *const usize, end: *const usize) {
    ADDRESSES.set(start.addr(), end.addr());
}
