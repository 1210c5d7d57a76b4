//! The latest measurements of a latency. Their median ignores an outlier.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

const MAX_SAMPLES: usize = 9;

/// Each sample has a time and a value.
#[derive(Debug, Default)]
pub(super) struct Samples(VecDeque<(u64, u64)>);

impl Samples {
    /// Adds a value, and drops those that are more than `window` older.
    pub(crate) fn push(&mut self, now: u64, value: u64, window: u64) {
        self.0.retain(|(at, _)| now - at <= window);
        self.0.truncate(MAX_SAMPLES - 1);
        self.0.push_front((now, value));
    }

    pub(crate) fn latest(&self) -> Option<(u64, u64)> {
        self.0.front().copied()
    }

    pub(crate) fn median(&self) -> Option<u64> {
        let mut values = Vec::from_iter(self.0.iter().map(|(_, value)| *value));
        values.sort_unstable();
        Some(values[values.len().checked_sub(1)? / 2])
    }
}
