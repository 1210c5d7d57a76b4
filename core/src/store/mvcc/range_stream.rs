//! Streams a range page by page, at the client's pace.
//!
//! ```text
//!   keys   a b c d e f g h i        limit 5
//!          [page] [page]            sent as they are read
//!                       [count]     only counted: the last page reports the total
//! ```
//!
//! A slow client costs one page of memory. Its cursor claims the rest of the range, so the stream
//! fails only if a snapshot replaces the store (KV-37). `router.rs` handles flow control.
//!
//! Invariants:
//! - All pages are read at the revision fixed by the first step. Each key appears once, and
//!   together the pages equal the unary response (`range.rs`).

use alloc::vec::Vec;
use core::task::Poll;

use super::range_result::Found;
use super::retained::merge;
use super::{Hold, KeySpace, MAX_LOAD_COST, Pairs, Pin, Reference, Scope, Values};
use crate::api::etcdserverpb::RangeRequest;
use crate::api::{KeyRange, RequestError};

/// The target page size in bytes.
const PAGE: usize = 512 << 10;

/// The result of a step of a streamed range.
#[derive(Debug)]
pub enum StreamStep {
    /// A page other than the last.
    Page(Found, StreamCursor),
    /// Nothing to send yet.
    More(StreamCursor),
    /// The last page, which carries `count` and `more` and may be empty.
    Last(Found),
}

/// The progress of a streamed range.
#[derive(Debug)]
pub struct StreamCursor {
    /// The revision to read.
    at: i64,
    /// The revision that was current when the read began.
    current: i64,
    /// The next key to visit, or `None` at the start.
    next: Option<Vec<u8>>,
    /// The number of key-values returned so far.
    sent: usize,
    /// The number of keys counted after the limit was reached.
    beyond_limit: usize,
    pin: Pin,
}

impl KeySpace {
    /// Reads the first page, or the one at `cursor`. Visits at most `budget` keys.
    pub(crate) fn stream(
        &self,
        request: &RangeRequest,
        cursor: Option<StreamCursor>,
        budget: usize,
        values: &mut Values,
    ) -> Result<StreamStep, RequestError> {
        assert!(budget > 0, "a step needs a budget");
        let window = self.window();
        let mut cursor = match cursor {
            Some(cursor) => cursor,
            None => StreamCursor::new(window.pick(request.revision)?, window.newest, self.pin()),
        };
        if !self.removal.keeps(cursor.at) && !self.is_claimed_by(&cursor.pin) {
            return Err(RequestError::Compacted); // The store was replaced between two steps.
        }
        let first = cursor.next.clone().unwrap_or_else(|| request.key.to_vec());
        let mut pairs = self.next_page(request, &mut cursor, budget, values);
        let Some(next) = &cursor.next else {
            let more = cursor.beyond_limit > 0 && !request.count_only;
            let count =
                i64::try_from(cursor.sent + cursor.beyond_limit).expect("keys fit in memory");
            pairs.protect(|| cursor.pin);
            let mut found = Found { revision: cursor.current, pairs, more, count };
            found.claim(request, 1);
            return Ok(StreamStep::Last(found));
        };
        if pairs.last().is_none() && !pairs.has_deferred() {
            return Ok(StreamStep::More(cursor));
        }
        let first_unloaded = if pairs.has_deferred() { &first } else { next };
        cursor.pin.shrink(Scope::keys(request, first_unloaded, cursor.at));
        Ok(StreamStep::Page(
            Found { revision: cursor.current, pairs, more: false, count: 0 },
            cursor,
        ))
    }

    /// Reads until the page is full or the limit is reached, and counts the keys beyond the limit.
    /// Leaves `cursor.next` empty when the range is exhausted.
    fn next_page(
        &self,
        request: &RangeRequest,
        cursor: &mut StreamCursor,
        budget: usize,
        values: &mut Values,
    ) -> Pairs {
        let start = cursor.next.take();
        let all = KeyRange::new(&request.key, &request.range_end);
        let keys = start.as_deref().map_or(all, |next| all.resume_at(next));
        let retained = self.retained_keys(&cursor.pin, start.as_deref().unwrap_or_default(), None);
        let mut walk = merge(retained, self.index.walk(keys, cursor.at), |it| self.key_of(it));
        let (mut pairs, mut left) = (Pairs::default(), budget);
        while left > 0 && pairs.bytes() < PAGE && cursor.sent < limit_of(request) {
            let Some(history) = walk.next() else { break };
            let Some(at) = history.at(cursor.at) else {
                left -= 1;
                continue;
            };
            let stored = self.stored(at);
            if matches!(values.hold, Hold::Nothing) && !request.keys_only {
                pairs.defer(Reference::new(at, stored.len()));
                (left, cursor.sent) = (left - 1, cursor.sent + 1);
                continue;
            }
            let ahead = || {
                let visible = walk.clone().take(MAX_LOAD_COST).filter_map(|it| it.at(cursor.at));
                visible.take(limit_of(request) - cursor.sent - 1)
            };
            let (record, cost) = match stored.metadata().filter(|_| request.keys_only) {
                Some(metadata) => (Poll::Ready(metadata), 1),
                None => (self.read((at, stored), ahead, left, values), stored.load_cost()),
            };
            let Poll::Ready(record) = record else {
                cursor.next = Some(stored.key().to_vec());
                return pairs;
            };
            left = left.saturating_sub(cost);
            pairs.push_back(if request.keys_only {
                record.without_value()
            } else {
                record.clone()
            });
            cursor.sent += 1;
        }
        cursor.next = match walk.next().map(|history| self.key_of(history)) {
            Some(next) if cursor.sent >= limit_of(request) => {
                let rest = self.count_at(all, next, cursor.at, &mut left);
                cursor.beyond_limit += rest.keys;
                cursor.beyond_limit +=
                    self.retained_keys(&cursor.pin, next, rest.next.as_deref()).count();
                rest.next
            }
            next => next.map(<[u8]>::to_vec),
        };
        pairs
    }
}

impl StreamCursor {
    fn new(at: i64, current: i64, pin: Pin) -> Self {
        Self { at, current, next: None, sent: 0, beyond_limit: 0, pin }
    }

    /// Whether an earlier step has returned a page.
    pub(crate) fn has_sent(&self) -> bool {
        self.sent > 0
    }
}

/// Returns the maximum number of key-values to return.
fn limit_of(request: &RangeRequest) -> usize {
    let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
    if request.count_only { 0 } else { limit.unwrap_or(usize::MAX) }
}
