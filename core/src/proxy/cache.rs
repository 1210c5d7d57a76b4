//! A response cache for serializable range requests.
//!
//! ```text
//!   revision 10    range a..c is cached                  range x at revision 4 is cached
//!   put x -> 11    stays: the put is outside the range
//!   seen: 14       evicted: 12 and 13 may have changed it     stays: history is immutable
//! ```
//! As with a member, responses never go back in time. Responses to requests with an auth token are
//! never cached.
//!
//! Difference from etcd: its proxy invalidates only on writes that pass through it, and can serve a
//! stale value forever.
//!
//! Invariants:
//! - A cached read of the latest state equals a member's response at exactly `newest`, the highest
//!   revision that any client has seen.
//! - No response is served whose request was sent longer ago than the age limit.
//! - No response is served whose request was sent before the last `invalidate`.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use prost::Message;

use crate::api::KeyRange;
use crate::api::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use crate::types::Ticks;

/// The limits of the cache.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The maximum age of a response.
    pub age: Ticks,
    /// The maximum number of responses.
    pub answers: usize,
    /// The maximum size of one response, in bytes.
    pub answer: usize,
    /// The maximum total size, in bytes.
    pub bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { age: Ticks::from_millis(1000), answers: 2048, answer: 1 << 20, bytes: 64 << 20 }
    }
}

/// A cache of range responses.
#[derive(Debug, Default)]
pub struct Cache {
    limits: Limits,
    /// The header with the highest revision seen.
    header: ResponseHeader,
    /// The newest compact revision that was seen.
    compacted: i64,
    /// When the cache was last invalidated.
    invalidated: Option<Ticks>,
    /// Keyed by the encoded request.
    entries: BTreeMap<Vec<u8>, CachedResponse>,
    /// The cache keys in insertion order.
    order: BTreeMap<u64, Vec<u8>>,
    last: u64,
    bytes: usize,
}

#[derive(Debug)]
struct CachedResponse {
    number: u64,
    sent_at: Ticks,
    request: RangeRequest,
    /// The encoded response without its header.
    body: Vec<u8>,
}

impl Cache {
    /// Creates an empty cache.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Returns the encoded response to a serializable request, if it is cached.
    pub fn get(&mut self, request: &RangeRequest, now: Ticks) -> Option<Vec<u8>> {
        self.expire(now);
        if request.revision > 0 && request.revision < self.compacted {
            return None; // Let the member return the error.
        }
        let entry = self.entries.get(&cache_key(request))?;
        if now.0.saturating_sub(entry.sent_at.0) >= self.limits.age.0 {
            return None; // `expire` can miss it, because responses arrive out of order.
        }
        let header = RangeResponse { header: Some(self.header), ..RangeResponse::default() };
        let mut encoded = Vec::with_capacity(header.encoded_len() + entry.body.len());
        header.encode_raw(&mut encoded);
        // Concatenating protobuf messages merges their fields.
        encoded.extend_from_slice(&entry.body);
        Some(encoded)
    }

    /// Caches a member's response to a request that was sent at `sent_at`.
    pub fn insert(&mut self, request: &RangeRequest, response: &RangeResponse, sent_at: Ticks) {
        let Some(header) = response.header else { return };
        self.seen(header);
        if self.invalidated.is_some_and(|invalidated| sent_at <= invalidated) {
            return;
        }
        let reads_latest = request.revision <= 0;
        if reads_latest && header.revision < self.header.revision {
            return; // A client has already seen a newer revision.
        }
        let body = RangeResponse { header: None, ..response.clone() }.encode_to_vec();
        let key = cache_key(request);
        if body.len() > self.limits.answer || key.len() > self.limits.answer {
            return;
        }
        self.remove(&key);
        self.last += 1;
        self.bytes += body.len() + key.len();
        self.order.insert(self.last, key.clone());
        let request = copied(request);
        self.entries.insert(key, CachedResponse { number: self.last, sent_at, request, body });
        while self.bytes > self.limits.bytes || self.entries.len() > self.limits.answers {
            self.remove_oldest();
        }
    }

    /// Records a header that a client received. A new revision evicts all reads of the latest
    /// state.
    pub fn seen(&mut self, header: ResponseHeader) {
        if header.revision > self.header.revision {
            self.evict_if(|entry| entry.request.revision <= 0);
            self.header = header;
        }
    }

    /// Records a write through this proxy that created the header's revision and changed only
    /// `touched`.
    pub fn wrote(&mut self, header: ResponseHeader, touched: &[KeyRange<'_>]) {
        if header.revision != self.header.revision + 1 {
            return self.seen(header);
        }
        self.evict_if(|CachedResponse { request, .. }| {
            let cached = KeyRange::new(&request.key, &request.range_end);
            request.revision <= 0 && touched.iter().any(|range| overlap(*range, cached))
        });
        self.header = header;
    }

    /// Records a compaction, and evicts reads below `revision`.
    pub fn compacted(&mut self, revision: i64) {
        self.compacted = self.compacted.max(revision);
        let compacted = self.compacted;
        self.evict_if(|entry| (1..compacted).contains(&entry.request.revision));
    }

    /// Discards all responses, including those still in flight. Call it when permissions may have
    /// changed, which does not advance the revision.
    pub fn invalidate(&mut self, now: Ticks) {
        self.invalidated = self.invalidated.max(Some(now));
        self.evict_if(|_| true);
    }

    /// Returns the number of cached responses.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the cache is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the highest revision that a client has seen.
    #[must_use]
    pub fn newest(&self) -> i64 {
        self.header.revision
    }

    fn expire(&mut self, now: Ticks) {
        let age = self.limits.age;
        while let Some((_, key)) = self.order.first_key_value()
            && now.0.saturating_sub(self.entries[key].sent_at.0) >= age.0
        {
            self.remove_oldest();
        }
    }

    fn remove_oldest(&mut self) {
        let oldest = self.order.first_key_value().map(|(_, key)| key.clone());
        self.remove(&oldest.expect("the cache is not empty"));
    }

    fn evict_if(&mut self, is_stale: impl Fn(&CachedResponse) -> bool) {
        let stale = self.entries.iter().filter(|(_, entry)| is_stale(entry));
        let stale: Vec<Vec<u8>> = stale.map(|(key, _)| key.clone()).collect();
        stale.iter().for_each(|key| self.remove(key));
    }

    fn remove(&mut self, key: &[u8]) {
        if let Some(entry) = self.entries.remove(key) {
            self.order.remove(&entry.number);
            self.bytes -= entry.body.len() + key.len();
        }
        assert_eq!(self.entries.len(), self.order.len(), "`order` lists every entry");
    }
}

/// Returns the encoded request, normalized so that linearizable and serializable reads share an
/// entry.
fn cache_key(request: &RangeRequest) -> Vec<u8> {
    RangeRequest { serializable: true, ..request.clone() }.encode_to_vec()
}

/// Copies the request, so that it does not pin its receive buffer.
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
