//! Sorts range results incrementally, without holding their values (KV-14).
//!
//! ```text
//!   matches in key order --add--> max-heap --take_last--> result, filled from the back
//!                                   +--> dropped when over the limit
//! ```
//!
//! Sorting a million records in one step would lock the store for seconds.
//!
//! To sort by value, each value is read and ranked against one *pivot* value, by the length of
//! their common prefix and the bytes that follow it. Matches with the same inexact rank form a new
//! level, with a pivot of their own. So only two values are needed at a time, and equal values are
//! read once, however long they are.
//!
//! Invariants:
//! - Ties stay in key order in both directions, so every member returns the same result.

use alloc::collections::BinaryHeap;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::mem;
use core::task::{Poll, ready};

use super::page::shared_len;
use super::pairs::Reference;
use super::record::Record;
use super::{BYTES_PER_CHANGE, KeySpace, Values};
use crate::api::etcdserverpb::range_request::{SortOrder, SortTarget};

/// The bytes after the common prefix that a rank includes.
const RANKED_BYTES: usize = 7;

/// A sort order other than ascending by key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Order {
    target: SortTarget,
    is_descending: bool,
}

/// A key-value that passed the filters.
#[derive(Debug)]
pub(crate) struct Match {
    pub reference: Reference,
    /// The record without its value, for `keys_only`.
    pub key_only: Option<Record>,
}

/// The candidates for a sorted result.
#[derive(Debug)]
pub(crate) struct Sorter {
    order: Order,
    limit: usize,
    added: usize,
    /// The matches that have not been taken or dropped.
    len: usize,
    /// The first has all matches, and each later one some ties of its predecessor.
    levels: Vec<Level>,
}

#[derive(Debug, Default)]
struct Level {
    /// The matches whose values are still to be read, from the back.
    unranked: Vec<Ranked>,
    pivot: Option<Record>,
    heap: BinaryHeap<Ranked>,
    /// The matches that have left the heap to form the next level.
    ties: Vec<Ranked>,
}

#[derive(Debug)]
struct Ranked {
    rank: (i64, u64),
    /// Whether equal ranks mean equal sort targets.
    is_exact: bool,
    /// The position in key order, which breaks ties.
    position: usize,
    found: Match,
}

impl Order {
    /// Returns `None` for ascending key order, which needs no sorting.
    pub(crate) fn new(target: SortTarget, order: SortOrder) -> Option<Self> {
        let is_descending = order == SortOrder::Descend;
        (is_descending || target != SortTarget::Key).then_some(Self { target, is_descending })
    }

    pub(crate) fn is_by_value(self) -> bool {
        self.target == SortTarget::Value
    }

    fn direct(self, (first, second): (i64, u64)) -> (i64, u64) {
        if self.is_descending { (!first, !second) } else { (first, second) }
    }
}

impl Sorter {
    /// The memory of one match.
    pub(crate) const MATCH_BYTES: usize = size_of::<Ranked>();

    /// Creates a sorter for the first `limit` of about `expected` matches.
    pub(crate) fn new(order: Order, limit: usize, expected: usize) -> Self {
        let level = match order.is_by_value() {
            true => Level { unranked: Vec::with_capacity(expected), ..Level::default() },
            false => Level { heap: BinaryHeap::with_capacity(expected), ..Level::default() },
        };
        Self { order, limit, added: 0, len: 0, levels: Vec::from([level]) }
    }

    /// Adds the next match in key order. `metadata` is its record, which may lack the value.
    pub(crate) fn add(&mut self, found: Match, metadata: &Record) {
        let (view, position, level) = (metadata.view(), self.added, &mut self.levels[0]);
        self.added += 1;
        let target = match self.order.target {
            SortTarget::Key => position as i64,
            SortTarget::Version => view.version,
            SortTarget::Create => view.create,
            SortTarget::Mod => view.modified,
            SortTarget::Value => 0,
        };
        let ranked =
            Ranked { rank: self.order.direct((target, 0)), is_exact: true, position, found };
        if self.order.is_by_value() {
            level.unranked.push(ranked);
        } else if level.heap.len() < self.limit {
            level.heap.push(ranked);
        } else if let Some(mut last) = level.heap.peek_mut().filter(|last| ranked < **last) {
            *last = ranked;
        }
        self.len = level.unranked.len() + level.heap.len();
    }

    /// Removes the match that sorts last within the limit. It is pending if `budget` runs out or
    /// `values` must be loaded.
    pub(crate) fn take_last(
        &mut self,
        space: &KeySpace,
        budget: &mut usize,
        values: &mut Values,
    ) -> Poll<Option<Match>> {
        while let Some(level) = self.levels.last_mut().filter(|_| self.len > 0) {
            if *budget == 0 {
                return Poll::Pending;
            }
            if !level.unranked.is_empty() {
                ready!(level.rank_next(self.order, space, budget, values));
                continue;
            }
            *budget -= 1;
            if let Some(tie) = level.ties.last() {
                if level.heap.peek().is_some_and(|next| next.rank == tie.rank) {
                    level.ties.extend(level.heap.pop());
                } else {
                    let ties = mem::take(&mut level.ties);
                    self.refine(ties);
                }
                continue;
            }
            let Some(last) = level.heap.pop() else {
                self.levels.pop();
                continue;
            };
            if !last.is_exact && level.heap.peek().is_some_and(|next| next.rank == last.rank) {
                level.ties.push(last);
                continue;
            }
            self.len -= 1;
            if self.len < self.limit {
                return Poll::Ready(Some(last.found));
            }
        }
        Poll::Ready(None)
    }

    /// Starts a level for `ties`, unless all of them are beyond the limit.
    fn refine(&mut self, mut ties: Vec<Ranked>) {
        if self.len - ties.len() >= self.limit {
            self.len -= ties.len();
            return;
        }
        // The first or last would be the worst pivot for values that are sorted like their keys.
        let last = ties.len() - 1;
        ties.swap(last / 2, last);
        self.levels.push(Level { unranked: ties, ..Level::default() });
    }

    /// Returns the bytes that the matches take, without their keys.
    pub(crate) fn memory(&self) -> usize {
        self.len * Self::MATCH_BYTES
    }
}

impl Level {
    fn rank_next(
        &mut self,
        order: Order,
        space: &KeySpace,
        budget: &mut usize,
        values: &mut Values,
    ) -> Poll<()> {
        let mut rest = self.unranked.iter().rev().map(|ranked| ranked.found.reference.at());
        let at = rest.next().expect("a match is unranked");
        let record = ready!(space.read((at, space.records.get(at)), || rest, *budget, values));
        *budget = budget.saturating_sub(1 + record.as_ref().len() / BYTES_PER_CHANGE);
        let pivot = self.pivot.get_or_insert_with(|| record.clone());
        let (rank, is_exact) = rank_by_value(record.view().value, pivot.view().value);
        let ranked = self.unranked.pop().expect("it was just read");
        self.heap.push(Ranked { rank: order.direct(rank), is_exact, ..ranked });
        if self.unranked.is_empty() {
            (self.unranked, self.pivot) = (Vec::new(), None);
        }
        Poll::Ready(())
    }
}

/// Returns a rank that is ordered like `value`, and whether it identifies that value.
fn rank_by_value(value: &[u8], pivot: &[u8]) -> ((i64, u64), bool) {
    const BLOCK: usize = 256;
    let blocks = value.chunks_exact(BLOCK).zip(pivot.chunks_exact(BLOCK));
    let skipped = BLOCK * blocks.take_while(|(a, b)| a == b).count();
    let shared = skipped + shared_len(&value[skipped..], &pivot[skipped..]);
    let rest = &value[shared..];
    // The longer the common prefix, the closer a value is to the pivot.
    let closeness = match rest.first().cmp(&pivot.get(shared)) {
        Ordering::Less => i64::MIN + shared as i64,
        Ordering::Equal => 0,
        Ordering::Greater => i64::MAX - shared as i64,
    };
    let mut bytes = [0; RANKED_BYTES + 1];
    bytes[..RANKED_BYTES].iter_mut().zip(rest).for_each(|(digit, byte)| *digit = *byte);
    bytes[RANKED_BYTES] = rest.len().min(RANKED_BYTES + 1) as u8;
    ((closeness, u64::from_be_bytes(bytes)), rest.len() <= RANKED_BYTES)
}

impl Ord for Ranked {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.rank, self.position).cmp(&(other.rank, other.position))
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
