//! Answers to serializable ranges that are given again.
//!
//! ```text
//!   revision 10      range a..c kept      range x kept, as of revision 4
//!   put x -> 11      stays: the put is known, and is elsewhere
//!   seen: 14         a..c goes: 12 and 13 may have changed it      x stays: the past is over
//! ```
//! A member's answers never go back, and neither do these: all that is kept about the present is as
//! of the newest revision that any client was shown. **Departure**: etcd's proxy forgets only what was
//! changed through itself, and may serve an old value for ever.
//!
//! Invariants:
//! - C1. What is kept about the present is what a member would answer that has applied the log up to
//!   exactly `newest`.
//! - C2. Nothing is given again that was asked longer ago than the limit.
//! - C3. No response is served whose request was sent before the last `invalidate`.
//!
//! Not here: who may see what. Answers to users with a token are never kept.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use prost::Message;

use crate::api::KeyRange;
use crate::api::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use crate::types::Ticks;

/// How much is kept.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// For how long.
    pub age: Ticks,
    /// Answers.
    pub answers: usize,
    /// Bytes of one answer.
    pub answer: usize,
    /// Bytes of all answers.
    pub bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { age: Ticks::from_millis(1000), answers: 2048, answer: 1 << 20, bytes: 64 << 20 }
    }
}

/// The answers that are kept.
#[derive(Debug, Default)]
pub struct Cache {
    limits: Limits,
    /// The last header that a member has sent. Its revision is the newest one that was seen.
    header: ResponseHeader,
    /// The newest compact revision that was seen.
    compacted: i64,
    /// When the cache was last invalidated.
    invalidated: Option<Ticks>,
    /// By the encoded request.
    answers: BTreeMap<Vec<u8>, Answer>,
    /// The requests in the order in which they were answered.
    order: BTreeMap<u64, Vec<u8>>,
    last: u64,
    bytes: usize,
}

#[derive(Debug)]
struct Answer {
    number: u64,
    asked: Ticks,
    request: RangeRequest,
    /// The encoded response without its header.
    body: Vec<u8>,
}

impl Cache {
    /// An empty one with other limits.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// The encoded response to a serializable request, if it is known.
    pub fn answer(&mut self, request: &RangeRequest, now: Ticks) -> Option<Vec<u8>> {
        self.expire(now);
        if request.revision > 0 && request.revision < self.compacted {
            return None; // The member says it in its own words.
        }
        let answer = self.answers.get(&name(request))?;
        if now.0.saturating_sub(answer.asked.0) >= self.limits.age.0 {
            return None; // C2: answers need not have come in the order of the questions.
        }
        let header = RangeResponse { header: Some(self.header), ..RangeResponse::default() };
        let mut whole = Vec::with_capacity(header.encoded_len() + answer.body.len());
        header.encode_raw(&mut whole);
        // Fields of a message may come in pieces.
        whole.extend_from_slice(&answer.body);
        Some(whole)
    }

    /// A member has answered a request that was sent at `asked`.
    pub fn keep(&mut self, request: &RangeRequest, response: &RangeResponse, asked: Ticks) {
        let Some(header) = response.header else { return };
        self.seen(header);
        if self.invalidated.is_some_and(|invalidated| asked <= invalidated) {
            return; // C3
        }
        let is_present = request.revision <= 0;
        if is_present && header.revision < self.header.revision {
            return; // C1: it is of an older state.
        }
        let body = RangeResponse { header: None, ..response.clone() }.encode_to_vec();
        let name = name(request);
        if body.len() > self.limits.answer || name.len() > self.limits.answer {
            return;
        }
        self.remove(&name);
        self.last += 1;
        self.bytes += body.len() + name.len();
        self.order.insert(self.last, name.clone());
        let request = copied(request);
        self.answers.insert(name, Answer { number: self.last, asked, request, body });
        while self.bytes > self.limits.bytes || self.answers.len() > self.limits.answers {
            self.remove_oldest();
        }
    }

    /// A client was shown something with this header.
    pub fn seen(&mut self, header: ResponseHeader) {
        if header.revision > self.header.revision {
            self.forget(|answer| answer.request.revision <= 0);
            self.header = header;
        }
    }

    /// A write through this proxy has changed keys in these ranges, and nothing else, and the
    /// revision in the header is its own.
    pub fn wrote(&mut self, header: ResponseHeader, touched: &[KeyRange<'_>]) {
        if header.revision != self.header.revision + 1 {
            return self.seen(header);
        }
        self.forget(|Answer { request, .. }| {
            let kept = KeyRange::new(&request.key, &request.range_end);
            request.revision <= 0 && touched.iter().any(|range| overlap(*range, kept))
        });
        self.header = header;
    }

    /// What was before this revision is compacted.
    pub fn compacted(&mut self, revision: i64) {
        self.compacted = self.compacted.max(revision);
        let compacted = self.compacted;
        self.forget(|answer| (1..compacted).contains(&answer.request.revision));
    }

    /// Discards all responses, including those still in flight. Call it when permissions may have
    /// changed, which does not advance the revision.
    pub fn invalidate(&mut self, now: Ticks) {
        self.invalidated = self.invalidated.max(Some(now));
        self.forget(|_| true);
    }

    /// How many answers are kept.
    #[must_use]
    pub fn len(&self) -> usize {
        self.answers.len()
    }

    /// Whether none is.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.answers.is_empty()
    }

    /// The newest revision that a client was shown.
    #[must_use]
    pub fn newest(&self) -> i64 {
        self.header.revision
    }

    fn expire(&mut self, now: Ticks) {
        let age = self.limits.age;
        while let Some((_, name)) = self.order.first_key_value()
            && now.0.saturating_sub(self.answers[name].asked.0) >= age.0
        {
            self.remove_oldest();
        }
    }

    fn remove_oldest(&mut self) {
        let oldest = self.order.first_key_value().map(|(_, name)| name.clone());
        self.remove(&oldest.expect("something is kept"));
    }

    fn forget(&mut self, is_over: impl Fn(&Answer) -> bool) {
        let over = self.answers.iter().filter(|(_, answer)| is_over(answer));
        let over: Vec<Vec<u8>> = over.map(|(name, _)| name.clone()).collect();
        over.iter().for_each(|name| self.remove(name));
    }

    fn remove(&mut self, name: &[u8]) {
        if let Some(answer) = self.answers.remove(name) {
            self.order.remove(&answer.number);
            self.bytes -= answer.body.len() + name.len();
        }
        assert_eq!(self.answers.len(), self.order.len(), "each answer has its place in the order");
    }
}

/// A request is known by its bytes. The same range is the same answer, whether it was serializable or
/// not.
fn name(request: &RangeRequest) -> Vec<u8> {
    RangeRequest { serializable: true, ..request.clone() }.encode_to_vec()
}

/// The request in memory of its own, so that the buffer that it came in can go.
fn copied(request: &RangeRequest) -> RangeRequest {
    let copy = |bytes: &[u8]| bytes::Bytes::copy_from_slice(bytes);
    RangeRequest { key: copy(&request.key), range_end: copy(&request.range_end), ..*request }
}

/// Whether a key can be in both.
fn overlap(a: KeyRange<'_>, b: KeyRange<'_>) -> bool {
    if a.is_empty() || b.is_empty() {
        return false;
    }
    let first = |range: KeyRange<'_>, other: KeyRange<'_>| match range {
        KeyRange::One(key) => other.contains(key),
        KeyRange::Span(first, _) | KeyRange::From(first) => other.contains(first),
    };
    // Two intervals overlap if one of them begins in the other.
    first(a, b) || first(b, a)
}
