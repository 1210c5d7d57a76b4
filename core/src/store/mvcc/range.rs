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

use super::history::History;
use super::pins::Pin;
use super::range_result::{Found, Pairs};
use super::record::Record;
use super::sorter::{Order, Sorter};
use super::{KeySpace, Window};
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
    fn map<U>(self, finish: impl FnOnce(T) -> U) -> Step<U> {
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
    ) -> Result<Step<Found>, Refusal> {
        assert!(budget > 0, "a step needs a budget");
        self.find_in(request, self.window(), cursor, &mut { budget })
    }

    /// Like [`Self::find`], but builds the response message.
    pub fn range(
        &self,
        request: &RangeRequest,
        cursor: Option<Cursor>,
        budget: usize,
    ) -> Result<Step, Refusal> {
        Ok(self.find(request, cursor, budget)?.map(|found| found.response()))
    }

    /// Like [`Self::find`], but reads within `window` and charges the visited keys to `budget`.
    pub fn find_in(
        &self,
        request: &RangeRequest,
        window: Window,
        cursor: Option<Cursor>,
        budget: &mut usize,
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
            NextKey::First => self.walk(&plan, plan.keys, &mut cursor, budget),
            NextKey::At(key) => self.walk(&plan, plan.keys.going_on_at(&key), &mut cursor, budget),
            NextKey::Done => NextKey::Done,
        };
        if matches!(cursor.next, NextKey::Done) && cursor.collect_sorted(&plan, budget) {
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
        let counted = at == self.revision() && is_range;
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
        })
    }

    /// Scans `keys` until the budget runs out. Returns where the next step starts.
    fn walk(
        &self,
        plan: &Plan<'_>,
        keys: KeyRange<'_>,
        cursor: &mut Cursor,
        budget: &mut usize,
    ) -> NextKey {
        let mut walk = self.index.walk(keys, cursor.at);
        while *budget > 0
            && !cursor.has_enough(plan)
            && let Some(history) = walk.next()
        {
            self.visit(plan, cursor, history);
            *budget = budget.saturating_sub(self.cost_of(history, cursor.at));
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

    fn visit(&self, plan: &Plan<'_>, cursor: &mut Cursor, history: &History) {
        let Some(at) = history.at(cursor.at) else { return };
        if !cursor.counted {
            cursor.count += 1;
        }
        let record = self.record(at);
        if plan.filters && !plan.accepts(&record) {
            return;
        }
        cursor.matched += 1;
        let whole = !plan.request.keys_only || plan.sorts_by_value();
        let record = if whole { record.into_owned() } else { record.without_value() };
        match plan.sort {
            Some(order) => cursor.sorter.add(record, order, plan.limit),
            None if cursor.matched <= plan.limit => cursor.pairs.push_back(record),
            None => {}
        }
    }
}

impl Cursor {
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
