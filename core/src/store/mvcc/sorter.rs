//! Sorts range results incrementally (KV-14).
//!
//! ```text
//!   records in key order --add--> max-heap --take_last--> result, filled from the back
//!                                   +--> dropped when over the limit
//! ```
//!
//! Sorting a million records in one step would lock the store for seconds.
//!
//! Invariants:
//! - G5. Ties stay in key order in both directions, so every member returns the same result.

use alloc::collections::BinaryHeap;
use core::cmp::Ordering;

use super::record::Record;
use crate::api::etcdserverpb::range_request::{SortOrder, SortTarget};

/// A sort order other than ascending by key.
#[derive(Clone, Copy, Debug)]
pub struct Order {
    target: SortTarget,
    direction: Direction,
}

#[derive(Clone, Copy, Debug)]
enum Direction {
    Ascending,
    Descending,
}

/// The candidates for a sorted result.
#[derive(Debug)]
pub struct Sorter {
    heap: BinaryHeap<Ranked>,
    added: i64,
}

/// A record with its sort key inline, which saves most comparisons a cache miss.
#[derive(Debug)]
struct Ranked {
    order: Order,
    /// The sort target, or a prefix of it when sorting by value.
    rank: i64,
    /// The position in key order, which breaks ties.
    position: i64,
    record: Record,
}

impl Order {
    /// Returns `None` for ascending key order, which needs no sorting.
    pub fn new(target: SortTarget, order: SortOrder) -> Option<Self> {
        let direction = match (target, order) {
            (SortTarget::Key, SortOrder::None | SortOrder::Ascend) => return None,
            (_, SortOrder::None | SortOrder::Ascend) => Direction::Ascending,
            (_, SortOrder::Descend) => Direction::Descending,
        };
        Some(Self { target, direction })
    }

    pub fn is_by_value(self) -> bool {
        self.target == SortTarget::Value
    }
}

impl Sorter {
    pub fn with_capacity(pairs: usize) -> Self {
        Self { heap: BinaryHeap::with_capacity(pairs), added: 0 }
    }

    /// Adds the next record in key order, keeping only the `limit` that sort first.
    pub fn add(&mut self, record: Record, order: Order, limit: usize) {
        let (view, position) = (record.view(), self.added);
        let rank = match order.target {
            SortTarget::Key => position,
            SortTarget::Version => view.version,
            SortTarget::Create => view.create,
            SortTarget::Mod => view.modified,
            SortTarget::Value => prefix_rank(view.value),
        };
        self.added += 1;
        let pair = Ranked { order, rank, position, record };
        if self.heap.len() < limit {
            self.heap.push(pair);
        } else if let Some(mut last) = self.heap.peek_mut().filter(|last| pair < **last) {
            *last = pair;
        }
    }

    /// Removes the record that sorts last.
    pub fn take_last(&mut self) -> Option<Record> {
        self.heap.pop().map(|pair| pair.record)
    }

    /// Returns the bytes allocated, without those of the records.
    pub fn memory(&self) -> usize {
        self.heap.capacity() * size_of::<Ranked>()
    }

    pub fn is_empty(&self) -> bool {
        self.heap.is_empty()
    }
}

/// Packs the first seven bytes, zero-padded. Ranks that differ are ordered like their values.
fn prefix_rank(value: &[u8]) -> i64 {
    let mut number = [0; 8];
    number[1..].iter_mut().zip(value).for_each(|(digit, byte)| *digit = *byte);
    i64::from_be_bytes(number)
}

impl Ord for Ranked {
    fn cmp(&self, other: &Self) -> Ordering {
        let mut by_target = self.rank.cmp(&other.rank);
        if by_target.is_eq() && self.order.is_by_value() {
            by_target = self.record.view().value.cmp(other.record.view().value);
        }
        let directed = match self.order.direction {
            Direction::Ascending => by_target,
            Direction::Descending => by_target.reverse(),
        };
        directed.then(self.position.cmp(&other.position))
    }
}

impl PartialOrd for Ranked {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ranked {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Ranked {}
