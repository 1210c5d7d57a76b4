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
//! The walk collects references to most key-values. A small result is then loaded, and a large one
//! is left to be loaded as its client reads (`pairs.rs`).
//!
//! The first step fixes the revision, and later steps read at that revision regardless of
//! concurrent writes. A long read therefore locks the store only briefly each time.
//!
//! Invariants:
//! - All steps see one revision. The header reports the revision that was current at the start
//!   (KV-11), so a watch from the next revision misses nothing.
//! - `count` is the number of keys at the read revision, ignoring limit and filters (KV-12).
//! - A compaction between steps does not fail the read, because the cursor holds a pin.
//!
//! For a linearizable read, the caller first waits for ReadIndex (`member/reads.rs`).

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;
use core::task::{Poll, ready};

use super::key_index::Walk;
use super::pins::Pin;
use super::range_result::Found;
use super::record::Record;
use super::sorter::{Match, Order, Sorter};
use super::{Hold, KeySpace, MAX_LOAD_COST, Pairs, Reference, Revision, Stored, Values, Window};
use crate::api::etcdserverpb::{RangeRequest, RangeResponse};
use crate::api::{KeyRange, RequestError};
use crate::request::{check_range, has_revision_filters};

/// The assumed size of a record without its value, until it is known.
const KEY_ONLY_BYTES: usize = 100;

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
    sorter: Option<Box<Sorter>>,
    /// Matches in their final order.
    pairs: Pairs,
    /// The memory that the complete result will probably take.
    expected: usize,
    /// The probable number of its key-values, or 0 if filters make that unpredictable.
    expected_pairs: usize,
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
    pub(crate) fn find(
        &self,
        request: &RangeRequest,
        cursor: Option<Cursor>,
        budget: usize,
        values: &mut Values,
    ) -> Result<Step<Found>, RequestError> {
        assert!(budget > 0, "a step needs a budget");
        let mut step = self.find_in(request, self.window(), cursor, &mut { budget }, values);
        if let Ok(Step::Done(found)) = &mut step {
            found.claim(request, 1);
        }
        step
    }

    /// Like [`Self::find`], but reads within `window` and charges the visited keys to `budget`.
    pub(crate) fn find_in(
        &self,
        request: &RangeRequest,
        window: Window,
        cursor: Option<Cursor>,
        budget: &mut usize,
        values: &mut Values,
    ) -> Result<Step<Found>, RequestError> {
        check_range(request)?;
        let plan = Plan::new(request);
        let mut cursor = match cursor {
            Some(cursor) => cursor,
            None => self.open(&plan, window)?,
        };
        if !self.removal.keeps(cursor.at) {
            return Err(RequestError::Compacted); // The store was replaced between two steps.
        }
        cursor.next = match mem::replace(&mut cursor.next, NextKey::Done) {
            NextKey::First => self.walk(&plan, plan.keys, &mut cursor, budget, values),
            NextKey::At(key) => {
                self.walk(&plan, plan.keys.resume_at(&key), &mut cursor, budget, values)
            }
            NextKey::Done => NextKey::Done,
        };
        if matches!(cursor.next, NextKey::Done)
            && cursor.collect_sorted(self, budget, values).is_ready()
            && self.load_small(&mut cursor.pairs, budget, values)?
        {
            cursor.pairs.protect(|| cursor.pin.take().unwrap_or_else(|| self.pin()));
            return Ok(Step::Done(cursor.finish(&plan)));
        }
        cursor.pin.get_or_insert_with(|| self.pin());
        Ok(Step::More(cursor))
    }

    /// Fixes the revision to read (KV-10).
    fn open(&self, plan: &Plan<'_>, window: Window) -> Result<Cursor, RequestError> {
        let at = window.pick(plan.request.revision)?;
        // The index can count the live keys of a range directly. For a single key, that gains
        // nothing.
        let is_range = !matches!(plan.keys, KeyRange::One(_));
        let counted = at == self.head() && is_range;
        let now = if is_range { self.index.count(plan.keys) } else { 0 };
        let keys = if plan.request.count_only { 0 } else { now };
        let sorts_all = plan.sort.is_some_and(Order::is_by_value);
        let (returned, sorted) =
            (keys.min(plan.limit), if sorts_all { keys } else { keys.min(plan.limit) });
        let key_bytes = if plan.request.keys_only { KEY_ONLY_BYTES } else { 0 };
        let expected = returned * size_of::<Reference>()
            + sorted * (key_bytes + plan.sort.map_or(0, |_| Sorter::MATCH_BYTES));
        // Preallocate when the size is predictable, because growing copies everything in one step.
        let capacity = |keys| if plan.filters { 0 } else { keys };
        let sorter = |order| Box::new(Sorter::new(order, plan.limit, capacity(sorted)));
        Ok(Cursor {
            at,
            current: window.newest,
            next: NextKey::First,
            pin: None,
            count: if counted { now } else { 0 },
            counted,
            matched: 0,
            sorter: plan.sort.map(sorter),
            pairs: Pairs::with_capacity(capacity(returned)),
            expected,
            expected_pairs: capacity(returned),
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
        let is_plain = plan.sort.is_none() && !plan.filters;
        if is_plain && cursor.matched == plan.limit {
            cursor.matched += 1; // It only shows that there are more.
            return Poll::Ready(1);
        }
        if is_plain && !plan.request.keys_only {
            cursor.add_whole(plan, (at, stored), values);
            return Poll::Ready(1);
        }
        let (metadata, cost) = match stored.metadata() {
            Some(metadata) => (metadata, 1),
            None => {
                let needed = if is_plain { plan.limit - cursor.matched - 1 } else { usize::MAX };
                let ahead = || rest.ahead().take(needed);
                (ready!(self.read((at, stored), ahead, budget, values)), stored.load_cost())
            }
        };
        if !plan.accepts(metadata) {
            return Poll::Ready(cost);
        }
        let key_only = plan.request.keys_only.then(|| metadata.without_value());
        if let Some(sorter) = &mut cursor.sorter {
            cursor.matched += 1;
            sorter.add(Match { reference: Reference::new(at, stored.len()), key_only }, metadata);
        } else if let Some(record) = key_only {
            cursor.matched += 1;
            if cursor.matched <= plan.limit {
                cursor.pairs.copied += record.as_ref().len();
                cursor.pairs.push_back(record);
            }
        } else {
            cursor.add_whole(plan, (at, stored), values);
        }
        Poll::Ready(cost)
    }

    /// Replaces the references of a result that `values` allows it to hold. Returns whether the
    /// result is final.
    fn load_small(
        &self,
        pairs: &mut Pairs,
        budget: &mut usize,
        values: &mut Values,
    ) -> Result<bool, RequestError> {
        let is_cached = |it| self.referenced(it).is_ok_and(|stored| !stored.is_archived());
        let loads = pairs.has_deferred()
            && values.hold.allows(pairs.bytes())
            && (!matches!(values.hold, Hold::Cached(_)) || pairs.references().all(is_cached));
        while loads && pairs.has_deferred() {
            if *budget == 0 || values.is_waiting() {
                return Ok(false);
            }
            let cost = pairs.fill(self, MAX_LOAD_COST.min(*budget), values)?;
            *budget = budget.saturating_sub(cost);
        }
        Ok(true)
    }
}

impl Cursor {
    /// Estimates the bytes that the read holds and does not share with the store.
    pub(crate) fn memory(&self) -> usize {
        self.pairs.memory() + self.sorter.as_ref().map_or(0, |sorter| sorter.memory())
    }

    /// Like [`Self::memory`], but for the end of the read.
    pub(crate) fn expected_memory(&self) -> usize {
        self.memory().max(self.expected)
    }

    /// Adds a match with its value to an unsorted result.
    fn add_whole(
        &mut self,
        plan: &Plan<'_>,
        (at, stored): (Revision, &Stored),
        values: &mut Values,
    ) {
        self.matched += 1;
        if self.matched > plan.limit {
            return;
        }
        // A slow client would keep the first values of a large result in memory for a long time.
        let seems_large = matches!(values.hold, Hold::Small(_))
            && !values.hold.allows(self.expected_pairs.saturating_mul(stored.len()));
        let may_hold = !self.pairs.has_deferred()
            && !seems_large
            && values.hold.allows(self.pairs.bytes() + stored.len());
        match stored {
            Stored::Held(record) if may_hold => {
                self.pairs.push_back(record.clone());
                values.count_hits(1);
            }
            Stored::Held(_) | Stored::Archived(_) => {
                self.pairs.defer(Reference::new(at, stored.len()));
            }
        }
    }

    /// Whether enough matches are collected. Setting `more` takes one match beyond the limit.
    fn has_enough(&self, plan: &Plan<'_>) -> bool {
        plan.request.count_only || (plan.sort.is_none() && self.matched > plan.limit)
    }

    fn is_complete(&self, plan: &Plan<'_>) -> bool {
        self.counted && self.has_enough(plan)
    }

    /// Moves the matches from the sorter to the result.
    fn collect_sorted(
        &mut self,
        space: &KeySpace,
        budget: &mut usize,
        values: &mut Values,
    ) -> Poll<()> {
        let Some(sorter) = &mut self.sorter else { return Poll::Ready(()) };
        while let Some(Match { reference, key_only }) =
            ready!(sorter.take_last(space, budget, values))
        {
            match key_only {
                Some(record) => {
                    self.pairs.copied += record.as_ref().len();
                    self.pairs.push_front(record);
                }
                None => self.pairs.defer_front(reference),
            }
        }
        self.sorter = None;
        Poll::Ready(())
    }

    fn finish(self, plan: &Plan<'_>) -> Found {
        let count = i64::try_from(self.count).expect("keys fit in memory");
        Found { revision: self.current, pairs: self.pairs, more: self.matched > plan.limit, count }
    }
}

impl<'a> Plan<'a> {
    /// `request` must already be validated.
    fn new(request: &'a RangeRequest) -> Self {
        let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
        Self {
            keys: KeyRange::new(&request.key, &request.range_end),
            limit: limit.unwrap_or(usize::MAX),
            sort: Order::new(request.sort_target(), request.sort_order()),
            filters: has_revision_filters(request),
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
}
