//! Reads a range page by page, for a client that takes one page after the other.
//!
//! ```text
//!   keys   a b c d e f g h i        limit 5
//!          [page] [page]            sent as they are read
//!                       [count]     only counted: the last page tells how many keys there are
//! ```
//! Between two pages the client may take as long as it likes. So nothing is collected, and nothing
//! is pinned: a slow client costs the memory of one page, and no history that was compacted. If the
//! revision that it reads is compacted meanwhile, the read ends with that refusal (KV-37).
//!
//! Invariants:
//! - G4. All pages are of the revision that the first step fixed, each key is in one of them, and
//!   together they are the answer to the same range read at once (`range.rs`).
//!
//! Not here: when a client has taken a page (`router.rs`).

use alloc::vec::Vec;

use super::KeySpace;
use super::found::{Found, Pairs};
use crate::api::etcdserverpb::RangeRequest;
use crate::api::{KeyRange, Refusal};

/// Bytes of pairs after which a page ends.
const PAGE: usize = 512 << 10;

/// The result of a step of a streamed range.
#[derive(Debug)]
pub enum StreamStep {
    /// A page, behind which others follow.
    Page(Found, StreamCursor),
    /// Nothing to send yet.
    More(StreamCursor),
    /// The last page, which may be empty. It tells the count, and whether there are more pairs.
    Last(Found),
}

/// A streamed range between two steps.
#[derive(Debug)]
pub struct StreamCursor {
    /// The revision to read.
    at: i64,
    /// The revision that was current when the read began.
    current: i64,
    /// The first key not visited yet; none at the beginning.
    next: Option<Vec<u8>>,
    /// How many pairs are in the pages so far.
    sent: usize,
    /// How many keys were counted behind the limit.
    behind: usize,
}

impl KeySpace {
    /// Reads the first page, or the one at `cursor`. Visits at most `budget` keys.
    pub fn stream(
        &self,
        request: &RangeRequest,
        cursor: Option<StreamCursor>,
        budget: usize,
    ) -> Result<StreamStep, Refusal> {
        assert!(budget > 0, "a step needs a budget");
        let window = self.window();
        let mut cursor = match cursor {
            Some(cursor) => cursor,
            None => StreamCursor::new(window.pick(request.revision)?, window.newest),
        };
        window.pick(cursor.at)?; // It may have been compacted since.
        let pairs = self.next_page(request, &mut cursor, budget);
        let is_last = cursor.next.is_none();
        if !is_last && pairs.last().is_none() {
            return Ok(StreamStep::More(cursor));
        }
        if is_last {
            let more = cursor.behind > 0 && !request.count_only;
            let count = i64::try_from(cursor.sent + cursor.behind).expect("keys fit in memory");
            return Ok(StreamStep::Last(Found { revision: cursor.current, pairs, more, count }));
        }
        Ok(StreamStep::Page(
            Found { revision: cursor.current, pairs, more: false, count: 0 },
            cursor,
        ))
    }

    /// Reads pairs until there are enough of them for a page or for the client, and counts the keys
    /// behind its limit. The cursor has no next key when all were visited or counted.
    fn next_page(&self, request: &RangeRequest, cursor: &mut StreamCursor, budget: usize) -> Pairs {
        let start = cursor.next.take();
        let all = KeyRange::new(&request.key, &request.range_end);
        let keys = start.as_deref().map_or(all, |next| all.going_on_at(next));
        let mut walk = self.index.walk(keys, cursor.at);
        let (mut pairs, mut left) = (Pairs::default(), budget);
        while left > 0 && pairs.bytes() < PAGE && cursor.sent < wanted(request) {
            let Some(history) = walk.next() else { break };
            left = left.saturating_sub(self.cost_of(history, cursor.at));
            let Some(at) = history.at(cursor.at) else { continue };
            let record = self.record(at);
            let record =
                if request.keys_only { record.without_value() } else { record.into_owned() };
            pairs.push_back(record);
            cursor.sent += 1;
        }
        cursor.next = match walk.next().map(|history| self.key_of(history)) {
            Some(next) if cursor.sent >= wanted(request) => {
                let rest = self.count_at(all, next, cursor.at, &mut left);
                cursor.behind += rest.keys;
                rest.next
            }
            next => next.map(<[u8]>::to_vec),
        };
        pairs
    }
}

impl StreamCursor {
    fn new(at: i64, current: i64) -> Self {
        Self { at, current, next: None, sent: 0, behind: 0 }
    }
}

/// How many pairs the client wants at most.
fn wanted(request: &RangeRequest) -> usize {
    let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
    if request.count_only { 0 } else { limit.unwrap_or(usize::MAX) }
}
