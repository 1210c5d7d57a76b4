//! Range reads with all API options, in bounded steps.
//!
//! ```text
//!  request --> Plan     keys, revision, filters, order, limit as types
//!                |
//!   walk the index at one revision --> filter --> collect ------------------------------> result
//!                                        +------> sorter, up to the limit --> collect --> result
//!   |<----- one step: at most `budget` keys ---->|                        |<- as many ->|
//!                        Cursor carries it to the next step
//! ```
//!
//! The first step fixes the revision, and later steps read at that revision regardless of
//! concurrent writes. A long read therefore locks the store only briefly each time.
//!
//! Invariants:
//! - G1. All steps see one revision. The header reports the revision that was current at the start
//!   (KV-11), so a watch from the next revision misses nothing.
//! - G2. `count` is the number of keys at the read revision, ignoring limit and filters (KV-12).
//! - G3. A compaction between steps does not fail the read, because the cursor holds a pin.
//!
//! For a linearizable read, the caller first waits for ReadIndex (`member/reads.rs`).

use alloc::vec::Vec;
use core::mem;
use core::task::{Poll, ready};

use super::key_index::Walk;
use super::pins::Pin;
use super::range_result::{Found, Pairs};
use super::record::Record;
use super::sorter::{Order, Sorter};
use super::{BYTES_PER_CHANGE, KeySpace, Revision, Values, Window};
use crate::api::etcdserverpb::range_request::SortOrder;
use crate::api::etcdserverpb::{RangeRequest, RangeResponse};
use crate::api::{KeyRange, Refusal};
use crate::request::{check_range, has_revision_filters};

/// The result of a step of a range read.
#[derive(Debug)]
pub enum Step<T = RangeResponse> {
    /// The response, with only the revision in its header.
    Done(T),
    /// There is more to read: pass this to the next call, with the same request.
    More(Cursor),
}

/// The progress of a range read.
#[derive(Debug)]
pub struct Cursor {
    /// The revision to read.
    at: i64,
    /// The revision that was current when the read began.
    current: i64,
    next: NextKey,
    /// Protects the unread records from compaction.
    pin: Option<Pin>,
    count: usize,
    /// Whether the index has already supplied the final `count`.
    counted: bool,
    /// The number of key-values that passed the filters.
    matched: usize,
    /// Matches that still need sorting.
    sorter: Sorter,
    /// Matches in their final order.
    pairs: Pairs,
    /// The total and the maximum size of the matches that were loaded or copied.
    copied: usize,
    largest_copy: usize,
}

#[derive(Debug)]
enum NextKey {
    First,
    At(Vec<u8>),
    /// No remaining key can affect the result.
    Done,
}

/// A decoded request.
struct Plan<'a> {
    keys: KeyRange<'a>,
    limit: usize,
    /// `None` means ascending key order.
    sort: Option<Order>,
    /// Whether any revision filter is set.
    filters: bool,
    /// Whether only the first matches in key order are needed.
    takes_first: bool,
    request: &'a RangeRequest,
}

impl<T> Step<T> {
    pub(crate) fn map<U>(self, finish: impl FnOnce(T) -> U) -> Step<U> {
        match self {
            Self::Done(found) => Step::Done(finish(found)),
            Self::More(cursor) => Step::More(cursor),
        }
    }
}

impl KeySpace {
    /// Starts or resumes a range read, visiting at most `budget` keys.
    pub fn find(
        &self,
        request: &RangeRequest,
        cursor: Option<Cursor>,
        budget: usize,
        values: &mut Values,
    ) -> Result<Step<Found>, Refusal> {
        assert!(budget > 0, "a step needs a budget");
        self.find_in(request, self.window(), cursor, &mut { budget }, values)
    }

    /// Like [`Self::find`], but reads within `window` and charges the visited keys to `budget`.
    pub fn find_in(
        &self,
        request: &RangeRequest,
        window: Window,
        cursor: Option<Cursor>,
        budget: &mut usize,
        values: &mut Values,
    ) -> Result<Step<Found>, Refusal> {
        check_range(request)?;
        let plan = Plan::new(request);
        let mut cursor = match cursor {
            Some(cursor) => cursor,
            None => self.open(&plan, window)?,
        };
        if !self.removal.keeps(cursor.at) {
            return Err(Refusal::Compacted); // The store was replaced between two steps.
        }
        cursor.next = match mem::replace(&mut cursor.next, NextKey::Done) {
            NextKey::First => self.walk(&plan, plan.keys, &mut cursor, budget, values),
            NextKey::At(key) => {
                self.walk(&plan, plan.keys.going_on_at(&key), &mut cursor, budget, values)
            }
            NextKey::Done => NextKey::Done,
        };
        if matches!(cursor.next, NextKey::Done) && cursor.collect_sorted(&plan, budget) {
            cursor.pairs.protect(|| cursor.pin.take().unwrap_or_else(|| self.pin()));
            return Ok(Step::Done(cursor.finish(&plan)));
        }
        cursor.pin.get_or_insert_with(|| self.pin());
        Ok(Step::More(cursor))
    }

    /// Fixes the revision to read (KV-10).
    fn open(&self, plan: &Plan<'_>, window: Window) -> Result<Cursor, Refusal> {
        let at = window.pick(plan.request.revision)?;
        // The index can count the live keys of a range directly. For a single key, that gains
        // nothing.
        let is_range = !matches!(plan.keys, KeyRange::One(_));
        let counted = at == self.head() && is_range;
        let now = if is_range { self.index.count(plan.keys) } else { 0 };
        // Preallocate when the size is predictable, because growing copies everything in one step.
        let capacity =
            if plan.filters || plan.request.count_only { 0 } else { now.min(plan.limit) };
        Ok(Cursor {
            at,
            current: window.newest,
            next: NextKey::First,
            pin: None,
            count: if counted { now } else { 0 },
            counted,
            matched: 0,
            sorter: Sorter::with_capacity(plan.sort.map_or(0, |_| capacity)),
            pairs: Pairs::with_capacity(capacity),
            copied: 0,
            largest_copy: 0,
        })
    }

    /// Scans `keys` until the budget runs out. Returns where the next step starts.
    fn walk(
        &self,
        plan: &Plan<'_>,
        keys: KeyRange<'_>,
        cursor: &mut Cursor,
        budget: &mut usize,
        values: &mut Values,
    ) -> NextKey {
        let mut walk = self.index.walk(keys, cursor.at);
        while *budget > 0
            && !cursor.has_enough(plan)
            && let Some(history) = walk.next()
        {
            let Some(at) = history.at(cursor.at) else {
                *budget -= 1;
                continue;
            };
            let Poll::Ready(cost) = self.visit(plan, cursor, (at, &walk), *budget, values) else {
                return NextKey::At(self.key_of(history).to_vec());
            };
            cursor.count += usize::from(!cursor.counted);
            *budget = budget.saturating_sub(cost);
        }
        let left = walk.next().filter(|_| !cursor.is_complete(plan));
        let Some(next) = left.map(|history| self.key_of(history)) else { return NextKey::Done };
        if !cursor.has_enough(plan) {
            return NextKey::At(next.to_vec());
        }
        let rest = self.count_at(keys, next, cursor.at, budget);
        cursor.count += rest.keys;
        rest.next.map_or(NextKey::Done, NextKey::At)
    }

    /// Adds the record at `at` to the result if it matches. Returns the cost of that.
    fn visit(
        &self,
        plan: &Plan<'_>,
        cursor: &mut Cursor,
        (at, rest): (Revision, &Walk<'_>),
        budget: usize,
        values: &mut Values,
    ) -> Poll<usize> {
        let stored = self.records.get(at);
        let whole = !plan.request.keys_only || plan.sorts_by_value();
        // The number of later records that are needed, and the bytes that may still be loaded.
        let (mut needed, mut eager) = (usize::MAX, usize::MAX);
        if plan.sort.is_none() && !plan.filters {
            if cursor.matched == plan.limit {
                cursor.matched += 1; // It only shows that there are more.
                return Poll::Ready(1);
            }
            needed = plan.limit - cursor.matched - 1;
            if let Some(bytes) = values.eager_bytes.filter(|_| whole) {
                eager = (bytes as usize).saturating_sub(cursor.copied);
            }
        }
        if cursor.pairs.has_deferred() || (stored.is_archived() && stored.len() > eager) {
            cursor.matched += 1;
            cursor.pairs.defer(at, stored.len());
            return Poll::Ready(1);
        }
        let suffices = |metadata: &&Record| !whole || !plan.accepts(metadata);
        let (record, cost, is_loaded) = match stored.metadata().filter(suffices) {
            Some(metadata) => (metadata, 1, false),
            None => {
                let (ahead, budget) =
                    (|| rest.ahead().take(needed), budget.min(eager / BYTES_PER_CHANGE));
                let record = ready!(self.read((at, stored), ahead, budget, values));
                (record, stored.load_cost(), stored.is_archived())
            }
        };
        if plan.accepts(record) {
            let record = if whole { record.clone() } else { record.without_value() };
            cursor.add(plan, record, is_loaded || !(whole || stored.is_archived()));
        }
        Poll::Ready(cost)
    }
}

impl Cursor {
    /// Estimates the bytes that the read holds and does not share with the store.
    pub(crate) fn memory(&self) -> usize {
        self.pairs.memory() + self.sorter.memory()
    }

    fn add(&mut self, plan: &Plan<'_>, record: Record, is_copy: bool) {
        self.matched += 1;
        if is_copy {
            self.copied += record.as_ref().len();
            self.largest_copy = self.largest_copy.max(record.as_ref().len());
            // The sorter drops the matches beyond the limit.
            self.pairs.copied = self.copied.min(self.largest_copy.saturating_mul(plan.limit));
        }
        match plan.sort {
            Some(order) => self.sorter.add(record, order, plan.limit),
            None if self.matched <= plan.limit => self.pairs.push_back(record),
            None => {}
        }
    }

    /// Whether enough matches are collected. Setting `more` takes one match beyond the limit.
    fn has_enough(&self, plan: &Plan<'_>) -> bool {
        plan.request.count_only || (plan.takes_first && self.matched > plan.limit)
    }

    fn is_complete(&self, plan: &Plan<'_>) -> bool {
        self.counted && self.has_enough(plan)
    }

    /// Moves up to `budget` records from the sorter to the result. Returns whether it is complete.
    fn collect_sorted(&mut self, plan: &Plan<'_>, budget: &mut usize) -> bool {
        let drops_values = plan.request.keys_only && plan.sorts_by_value();
        while *budget > 0
            && let Some(record) = self.sorter.take_last()
        {
            self.pairs.push_front(if drops_values { record.without_value() } else { record });
            *budget -= 1;
        }
        self.sorter.is_empty()
    }

    fn finish(self, plan: &Plan<'_>) -> Found {
        let count = i64::try_from(self.count).expect("keys fit in memory");
        Found { revision: self.current, pairs: self.pairs, more: self.matched > plan.limit, count }
    }
}

impl<'a> Plan<'a> {
    /// `request` must already be validated.
    fn new(request: &'a RangeRequest) -> Self {
        let order = request.sort_order();
        let sort = Order::new(request.sort_target(), order);
        let filters = has_revision_filters(request);
        let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
        // As in etcd, a sort target without an order applies the limit first: only the first
        // `limit + 1` keys are sorted.
        let takes_first = sort.is_none() || (order == SortOrder::None && !filters);
        Self {
            keys: KeyRange::new(&request.key, &request.range_end),
            limit: limit.unwrap_or(usize::MAX),
            sort,
            filters,
            takes_first,
            request,
        }
    }

    /// Applies the revision filters (KV-13). A bound of zero means unbounded.
    fn accepts(&self, record: &Record) -> bool {
        if !self.filters {
            return true;
        }
        let inside = |min: i64, revision: i64, max: i64| {
            (min == 0 || min <= revision) && (max == 0 || revision <= max)
        };
        let (request, view) = (self.request, record.view());
        inside(request.min_mod_revision, view.modified, request.max_mod_revision)
            && inside(request.min_create_revision, view.create, request.max_create_revision)
    }

    fn sorts_by_value(&self) -> bool {
        self.sort.is_some_and(Order::is_by_value)
    }
}
