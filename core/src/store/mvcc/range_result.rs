//! The result of a range read, which is encoded by copying record bytes.
//!
//! ```text
//!   RangeResponse   1: header | 2: kv   | 2: kv   | ... | 3: more | 4: count
//!                                |         |
//!                             a record, byte for byte (`record.rs`)
//! ```
//!
//! A record is already an encoded `KeyValue`, so a response needs no decoding or re-encoding. The
//! result releases each record as it is written out, because dropping a million references at the
//! end would block the thread for 100 ms.

use alloc::collections::VecDeque;

use bytes::BufMut;
use prost::Message;
use prost::encoding::encode_varint;

use super::record::Record;
use crate::api::etcdserverpb::{RangeResponse, ResponseHeader};
use crate::api::{field_len, short_header};

/// The protobuf tag of `RangeResponse.kvs` (field 2).
const PAIR: u8 = 0x12;

/// A response with key-values that can be encoded incrementally.
pub trait InParts {
    /// Returns the header revision.
    fn revision(&self) -> i64;

    /// Returns the number of key-values.
    fn pairs(&self) -> usize;

    /// Returns the encoded length with `header`. In a stream, only the last page has a header.
    fn encoded_len(&self, header: Option<ResponseHeader>) -> usize;

    /// Encodes and releases about `max` bytes of key-values, and at least one. Pass `header` for
    /// the first part only. Returns whether this was the last part.
    ///
    /// The concatenated parts equal the standard protobuf encoding.
    fn take_part(
        &mut self,
        header: Option<ResponseHeader>,
        max: usize,
        out: &mut impl BufMut,
    ) -> bool;
}

/// The result of a range read.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Found {
    /// The revision that was current when the read began.
    pub(super) revision: i64,
    pub(super) pairs: Pairs,
    /// Whether the limit truncated the result.
    pub(super) more: bool,
    /// The number of keys in the range, regardless of the limit.
    pub(super) count: i64,
}

/// Records in response order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Pairs {
    records: VecDeque<Record>,
    /// Their encoded size in the response.
    bytes: usize,
}

impl Found {
    /// Builds the response message, with only the revision in its header.
    #[must_use]
    pub fn response(&self) -> RangeResponse {
        let kvs = self.pairs.records.iter().map(Record::key_value).collect();
        let header = short_header(self.revision);
        RangeResponse { header, kvs, more: self.more, count: self.count }
    }

    /// Returns the fields encoded before and after the key-values.
    fn frame(&self, header: Option<ResponseHeader>) -> (RangeResponse, RangeResponse) {
        let front = RangeResponse { header, ..Default::default() };
        let back = RangeResponse { more: self.more, count: self.count, ..Default::default() };
        (front, back)
    }
}

impl InParts for Found {
    fn revision(&self) -> i64 {
        self.revision
    }

    fn pairs(&self) -> usize {
        self.pairs.len()
    }

    fn encoded_len(&self, header: Option<ResponseHeader>) -> usize {
        let (front, back) = self.frame(header);
        front.encoded_len() + self.pairs.bytes + back.encoded_len()
    }

    fn take_part(
        &mut self,
        header: Option<ResponseHeader>,
        max: usize,
        out: &mut impl BufMut,
    ) -> bool {
        let (front, back) = self.frame(header);
        front.encode_raw(out);
        let mut capacity = max;
        while let Some(record) = self.pairs.pop_front() {
            capacity = capacity.saturating_sub(encoded_pair_len(&record));
            out.put_u8(PAIR);
            encode_varint(record.as_ref().len() as u64, out);
            out.put_slice(record.as_ref());
            if self.pairs.records.front().is_some_and(|next| encoded_pair_len(next) > capacity) {
                return false;
            }
        }
        back.encode_raw(out);
        true
    }
}

impl Pairs {
    pub fn with_capacity(pairs: usize) -> Self {
        Self { records: VecDeque::with_capacity(pairs), bytes: 0 }
    }

    pub fn len(&self) -> usize {
        self.records.len()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn last(&self) -> Option<&Record> {
        self.records.back()
    }

    pub fn push_back(&mut self, record: Record) {
        self.bytes += encoded_pair_len(&record);
        self.records.push_back(record);
    }

    pub fn push_front(&mut self, record: Record) {
        self.bytes += encoded_pair_len(&record);
        self.records.push_front(record);
    }

    fn pop_front(&mut self) -> Option<Record> {
        self.records.pop_front().inspect(|record| self.bytes -= encoded_pair_len(record))
    }
}

fn encoded_pair_len(record: &Record) -> usize {
    field_len(record.as_ref().len())
}
