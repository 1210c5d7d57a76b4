//! Bounds the values in memory, whether they are current or not.
//!
//! Written values are evicted in revision order, and values that clients read back are evicted in
//! the order of their admission. Under pressure, each group gets half the capacity. An evicted
//! record keeps every field but its value, so most writes and compares need no backend read.
//!
//! Invariants:
//! - A value is evicted only after the backend has it, so the cache exceeds its capacity by
//!   the batches that are not written yet.

use alloc::collections::VecDeque;

use super::records::Records;
use super::{Record, Revision};

/// Evicting a shorter value would save less memory than its stub takes.
const MIN_VALUE: u64 = 64;
/// A load of more records is a scan, which displaces other values only for its costly ones.
const MAX_POINT_READ: usize = 16;
/// Evicting this many bytes costs one extra unit of a step's budget, for the hash.
const BYTES_PER_UNIT: usize = 4096;
/// The eviction budget of an admission.
const ADMISSION_BUDGET: usize = 1000;

/// The eviction policy.
#[derive(Clone, Debug)]
pub(crate) struct Cache {
    capacity: u64,
    /// The next written record to evict.
    next: Revision,
    /// The records that were read back, with their lengths. Some may be gone already.
    admitted: VecDeque<(Revision, u64)>,
    admitted_bytes: u64,
}

impl Cache {
    pub(crate) fn new(capacity: u64, records: &mut Records) -> Self {
        // The simulator's tiny caches evict its tiny values.
        records.count_values_from(MIN_VALUE.min(capacity >> 10) as usize);
        let next = Revision { main: 0, sub: 0 };
        Self { capacity, next, admitted: VecDeque::new(), admitted_bytes: 0 }
    }

    pub(crate) fn has_space(&self, records: &Records, bytes: usize) -> bool {
        records.cached_bytes() + bytes as u64 <= self.capacity
    }

    /// Whether an eviction is due, given that the backend has the revisions up to `written`.
    pub(crate) fn has_to_evict(&self, records: &Records, written: i64) -> bool {
        self.is_overfull(records)
            && (!self.admitted.is_empty() || self.oldest_written(records, written).is_some())
    }

    /// Evicts until the cache fits. Returns the part of `budget` that it used.
    pub(crate) fn evict(&mut self, records: &mut Records, written: i64, budget: usize) -> usize {
        let mut spent = 0;
        while spent < budget
            && self.is_overfull(records)
            && let Some(at) = self.next_victim(records, written)
        {
            spent += 1 + records.evict(at) / BYTES_PER_UNIT;
        }
        spent.min(budget)
    }

    /// Caches the records of one load, and evicts others to make space. Returns whether it was full.
    pub(crate) fn admit(
        &mut self,
        records: &mut Records,
        (loaded, costly): (&[(Revision, Record)], &[Revision]),
        written: i64,
    ) -> bool {
        let bytes = loaded.iter().map(|(_, record)| record.as_ref().len()).sum();
        let is_full = !self.has_space(records, bytes);
        // If eviction is lagging, only help it to catch up.
        let accepts = !self.is_overfull(records);
        let is_scan = is_full && loaded.len() > MAX_POINT_READ;
        for (at, record) in loaded {
            if accepts
                && (!is_scan || costly.binary_search(at).is_ok())
                && records.admit(*at, record)
            {
                let len = record.as_ref().len() as u64;
                self.admitted.push_back((*at, len));
                self.admitted_bytes += len;
            }
        }
        self.evict(records, written, ADMISSION_BUDGET);
        is_full
    }

    fn is_overfull(&self, records: &Records) -> bool {
        records.cached_bytes().max(self.admitted_bytes) > self.capacity
    }

    fn next_victim(&mut self, records: &Records, written: i64) -> Option<Revision> {
        if self.admitted_bytes <= self.capacity / 2
            && let Some(at) = self.oldest_written(records, written)
        {
            self.next = at.successor();
            return Some(at);
        }
        let (at, len) = self.admitted.pop_front()?;
        self.admitted_bytes -= len;
        Some(at)
    }

    fn oldest_written(&self, records: &Records, written: i64) -> Option<Revision> {
        let (at, _) = records.since(self.next).next()?;
        (at.main <= written).then_some(at) // Only values in the backend may be evicted.
    }

    pub(super) fn audit(&self) {
        let bytes: u64 = self.admitted.iter().map(|(_, len)| len).sum();
        assert_eq!(self.admitted_bytes, bytes, "the size of the admitted values");
    }
}
