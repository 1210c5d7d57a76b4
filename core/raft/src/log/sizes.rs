//! Prefix sums of entry sizes, which give the size of any range of the log in constant time.

use alloc::collections::VecDeque;

/// The byte offset of each entry, measured from an arbitrary origin.
#[derive(Clone, Debug)]
pub(super) struct Sizes {
    start: u64,
    ends: VecDeque<u64>,
}

impl Sizes {
    pub(crate) fn with_capacity(capacity: usize) -> Self {
        Self { start: 0, ends: VecDeque::with_capacity(capacity) }
    }

    /// Returns the offset after the first `count` entries.
    #[inline]
    pub(crate) fn offset(&self, count: usize) -> u64 {
        count.checked_sub(1).map_or(self.start, |last| self.ends[last])
    }

    /// Returns the smallest count whose offset is at least `offset`.
    #[inline]
    pub(crate) fn count_to_reach(&self, offset: u64) -> usize {
        if offset <= self.start { 0 } else { self.ends.partition_point(|end| *end < offset) + 1 }
    }

    #[inline]
    pub(crate) fn push(&mut self, size: usize) {
        self.ends.push_back(self.offset(self.ends.len()) + size as u64);
    }

    pub(crate) fn truncate(&mut self, count: usize) {
        self.ends.truncate(count);
    }

    pub(crate) fn remove_first(&mut self, count: usize) {
        self.start = self.offset(count);
        self.ends.drain(..count);
    }

    pub(crate) fn shrink(&mut self) {
        self.ends.shrink_to(2 * self.ends.len());
    }
}
