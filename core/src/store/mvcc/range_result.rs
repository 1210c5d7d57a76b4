//! The result of a range read, which is encoded by copying record bytes.
//!
//! ```text
//!   RangeResponse   1: header | 2: kv   | 2: kv   | ... | 3: more | 4: count
//!                                |         |
//!                             a record, byte for byte (`record.rs`)
//! ```
//!
//! A record is already an encoded `KeyValue`, so a response needs no decoding or re-encoding.

use alloc::vec::Vec;

use bytes::BufMut;
use prost::Message;

use super::pairs::{Pairs, encode_field, sending_memory};
use super::record::Record;
use super::{LazyMessage, Scope};
use crate::api::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use crate::api::mvccpb::KeyValue;
use crate::api::short_header;

/// The protobuf tag of `RangeResponse.kvs` (field 2).
const PAIR: u8 = 0x12;

/// The maximum number of records that a response claims one by one, which takes a copy and a sort.
const MAX_EXACT_CLAIM: usize = 16_384;

/// A response whose key-values are encoded by copying their records.
pub trait RecordResponse {
    /// Returns the header revision.
    fn revision(&self) -> i64;

    /// Returns the number of key-values.
    fn pairs(&self) -> usize;

    /// Returns the encoded length with `header`. In a stream, only the last page has a header.
    fn encoded_len(&self, header: Option<ResponseHeader>) -> usize;

    /// Writes the standard protobuf encoding with `header`.
    ///
    /// # Panics
    /// If a value is not loaded.
    fn encode(&self, header: Option<ResponseHeader>, out: &mut impl BufMut);

    /// Estimates the bytes that the response holds and does not share with the store.
    fn memory(&self) -> usize;
}

/// The result of a range read.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Found {
    /// The revision that was current when the read began.
    pub(super) revision: i64,
    pub(in crate::store) pairs: Pairs,
    /// Whether the limit truncated the result.
    pub(super) more: bool,
    /// The number of keys in the range, regardless of the limit.
    pub(super) count: i64,
}

impl Found {
    /// Builds the response message, with only the revision in its header.
    #[must_use]
    pub fn response(&self) -> RangeResponse {
        assert!(!self.pairs.has_deferred(), "a streamed result has no values");
        let kvs = self.pairs.records().iter().map(Record::key_value).collect();
        let header = short_header(self.revision);
        RangeResponse { header, kvs, more: self.more, count: self.count }
    }

    /// The inverse of [`Self::response`], for simulated clients.
    #[must_use]
    pub fn from_response(response: &RangeResponse) -> Self {
        let mut pairs = Pairs::with_capacity(response.kvs.len());
        for kv in &response.kvs {
            pairs.push_back(Record::parse(&kv.encode_to_vec()).expect("a key-value is a record"));
        }
        let revision = response.header.map_or(0, |header| header.revision);
        Self { revision, pairs, more: response.more, count: response.count }
    }

    /// Whether the result holds all its key-values, so that encoding it needs no store.
    #[must_use]
    pub fn is_loaded(&self) -> bool {
        !self.pairs.has_deferred()
    }

    /// Encodes the response with `header`, leaving its values to be loaded while it is sent.
    #[must_use]
    pub fn into_message(self, header: Option<ResponseHeader>) -> LazyMessage {
        let (front, back) = self.frame(header);
        let mut message = LazyMessage::of(&front);
        message.push_pairs(PAIR, self.pairs);
        message.append(LazyMessage::of(&back));
        message
    }

    /// Exchanges the pin for a claim. The result is one of `ranges` in its response.
    pub(super) fn claim(&mut self, request: &RangeRequest, ranges: usize) {
        let Some(mut pin) = self.pairs.take_pin() else { return };
        let at = if request.revision > 0 { request.revision } else { self.revision };
        pin.shrink(if self.pairs.len() <= MAX_EXACT_CLAIM / ranges {
            Scope::records(self.pairs.references())
        } else {
            Scope::keys(request, &request.key, at)
        });
        self.pairs.protect(|| pin);
    }

    /// Estimates the memory that the response takes while it is sent.
    pub(crate) fn response_memory(&self) -> usize {
        self.memory() + sending_memory(self.pairs.bytes(), self.is_loaded())
    }

    /// Estimates the memory of a streamed range that begins with this page.
    pub(crate) fn stream_memory(&self) -> usize {
        let held = if self.is_loaded() { self.pairs.bytes() } else { 0 };
        held + self.memory() + sending_memory(usize::MAX, false)
    }

    /// Moves up to `budget` key-values to `out`. Returns whether none remain.
    pub(crate) fn drain_into(&mut self, out: &mut Vec<KeyValue>, budget: &mut usize) -> bool {
        out.reserve_exact(self.pairs.len());
        while *budget > 0
            && let Some(record) = self.pairs.pop_front()
        {
            out.push(record.key_value());
            *budget -= 1;
        }
        self.pairs.len() == 0
    }

    /// Returns the fields encoded before and after the key-values.
    fn frame(&self, header: Option<ResponseHeader>) -> (RangeResponse, RangeResponse) {
        let front = RangeResponse { header, ..Default::default() };
        let back = RangeResponse { more: self.more, count: self.count, ..Default::default() };
        (front, back)
    }
}

impl RecordResponse for Found {
    fn revision(&self) -> i64 {
        self.revision
    }

    fn pairs(&self) -> usize {
        self.pairs.len()
    }

    fn encoded_len(&self, header: Option<ResponseHeader>) -> usize {
        let (front, back) = self.frame(header);
        front.encoded_len() + self.pairs.bytes() + back.encoded_len()
    }

    fn encode(&self, header: Option<ResponseHeader>, out: &mut impl BufMut) {
        assert!(self.is_loaded(), "a streamed result is encoded as a lazy message");
        let (front, back) = self.frame(header);
        front.encode_raw(out);
        for record in self.pairs.records() {
            encode_field(PAIR, record, out);
        }
        back.encode_raw(out);
    }

    fn memory(&self) -> usize {
        self.pairs.memory()
    }
}
