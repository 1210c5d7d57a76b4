//! Sorts the pairs of a range, a pair at a time (KV-14).
//!
//! ```text
//!   pairs in key order --add--> heap, the last of the answer on top --take_last--> the answer, from its end
//!                                 +--> dropped, if there are more than the limit
//! ```
//! Sorting a million pairs in one step would keep the store locked for seconds.
//!
//! Invariants:
//! - G5. Pairs that are equal by the target stay in key order, in both directions. So every member gives the
//!   same answer.
//!
//! Not here: which pairs take part, and how many a step handles (`range.rs`).

use alloc::collections::BinaryHeap;
use core::cmp::Ordering;

use super::record::Record;
use crate::api::etcdserverpb::range_request::{SortOrder, SortTarget};

/// An order other than that of the keys.
#[derive(Clone, Copy, Debug)]
pub struct Order {
    target: SortTarget,
    direction: Direction,
}

#[derive(Clone, Copy, Debug)]
enum Direction {
    Up,
    Down,
}

/// The pairs that may be in the answer.
#[derive(Debug)]
pub struct Sorter {
    heap: BinaryHeap<Ranked>,
    /// How many were added.
    added: i64,
}

/// A pair, with what most comparisons need: to look into its record would miss the processor's caches.
#[derive(Debug)]
struct Ranked {
    order: Order,
    /// The target; of a value, only its beginning.
    rank: i64,
    /// Its place in key order.
    position: i64,
    record: Record,
}

impl Order {
    /// What a request asks for; none if the pairs stay in key order.
    pub fn new(target: SortTarget, order: SortOrder) -> Option<Self> {
        let direction = match (target, order) {
            (SortTarget::Key, SortOrder::None | SortOrder::Ascend) => return None,
            (_, SortOrder::None | SortOrder::Ascend) => Direction::Up,
            (_, SortOrder::Descend) => Direction::Down,
        };
        Some(Self { target, direction })
    }

    /// Whether the pairs need their values until they are sorted.
    pub fn is_by_value(self) -> bool {
        self.target == SortTarget::Value
    }
}

impl Sorter {
    /// No pairs, and room for so many.
    pub fn with_capacity(pairs: usize) -> Self {
        Self { heap: BinaryHeap::with_capacity(pairs), added: 0 }
    }

    /// Adds the pair with the next key. No more than `limit` pairs are kept.
    pub fn add(&mut self, record: Record, order: Order, limit: usize) {
        let (view, position) = (record.view(), self.added);
        let rank = match order.target {
            SortTarget::Key => position,
            SortTarget::Version => view.version,
            SortTarget::Create => view.create,
            SortTarget::Mod => view.modified,
            SortTarget::Value => beginning(view.value),
        };
        self.added += 1;
        let pair = Ranked { order, rank, position, record };
        if self.heap.len() < limit {
            self.heap.push(pair);
        } else if let Some(mut last) = self.heap.peek_mut().filter(|last| pair < **last) {
            *last = pair;
        }
    }

    /// Takes the pair that stands last in the answer, of those that are left.
    pub fn take_last(&mut self) -> Option<Record> {
        self.heap.pop().map(|pair| pair.record)
    }

    /// Whether no pair is left.
    pub fn is_empty(&self) -> bool {
        self.heap.is_empty()
    }
}

/// The first seven bytes, filled up with zeros. Where two of these differ, the values compare as they do.
fn beginning(value: &[u8]) -> i64 {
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
            Direction::Up => by_target,
            Direction::Down => by_target.reverse(),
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
