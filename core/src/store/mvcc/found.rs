//! The result of a range read, as records: the answer is encoded by copying their bytes.
//!
//! ```text
//!   RangeResponse   1: header | 2: pair | 2: pair | ... | 3: more | 4: count
//!                                |         |
//!                             a record, byte for byte (`record.rs`)
//! ```
//! A record is an encoded pair, so nothing is decoded or encoded again for an answer. The result
//! itself holds only a reference to each record, and gives it up when it is encoded. To drop a million of them at
//! the end would hold up a thread for a tenth of a second.
//!
//! Not here: which pairs are found (`range.rs`).

use alloc::collections::VecDeque;

use bytes::BufMut;
use prost::Message;
use prost::encoding::encode_varint;

use super::record::Record;
use crate::api::etcdserverpb::{RangeResponse, ResponseHeader};
use crate::api::{field_len, short_header};

/// The tag of a pair in an answer: field 2, a message.
const PAIR: u8 = 0x12;

/// An answer with pairs, which is encoded a part at a time.
pub trait InParts {
    /// The revision that its header shows.
    fn revision(&self) -> i64;

    /// How many pairs there are in it.
    fn pairs(&self) -> usize;

    /// The length of the encoded answer with this header. Of the pages of a stream, only the last one
    /// has a header.
    fn encoded_len(&self, header: Option<ResponseHeader>) -> usize;

    /// Appends the next part of the encoded answer, and gives up its pairs: about `most` bytes of them, but at
    /// least one. The header is given for the first part alone. Returns whether it was the last one.
    ///
    /// Together, the parts are byte for byte what any protobuf library writes.
    fn take_part(
        &mut self,
        header: Option<ResponseHeader>,
        most: usize,
        out: &mut impl BufMut,
    ) -> bool;
}

/// The result of a range read.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Found {
    /// The revision that was current when the read began.
    pub(super) revision: i64,
    /// The pairs, in the order of the answer.
    pub(super) pairs: Pairs,
    /// Whether there are more than the limit.
    pub(super) more: bool,
    /// The number of keys in the range, whatever the limit is.
    pub(super) count: i64,
}

/// Records in the order of an answer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Pairs {
    records: VecDeque<Record>,
    /// What they take in the encoded answer.
    bytes: usize,
}

impl Found {
    /// The answer as a message. Its header holds the revision only.
    #[must_use]
    pub fn response(&self) -> RangeResponse {
        let kvs = self.pairs.records.iter().map(Record::key_value).collect();
        let header = short_header(self.revision);
        RangeResponse { header, kvs, more: self.more, count: self.count }
    }

    /// The fields before the pairs, and those behind them.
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
        most: usize,
        out: &mut impl BufMut,
    ) -> bool {
        let (front, back) = self.frame(header);
        front.encode_raw(out);
        let mut room = most;
        while let Some(record) = self.pairs.pop_front() {
            room = room.saturating_sub(encoded_pair_len(&record));
            out.put_u8(PAIR);
            encode_varint(record.as_ref().len() as u64, out);
            out.put_slice(record.as_ref());
            if self.pairs.records.front().is_some_and(|next| encoded_pair_len(next) > room) {
                return false;
            }
        }
        back.encode_raw(out);
        true
    }
}

impl Pairs {
    /// None, with room for so many.
    pub fn with_capacity(pairs: usize) -> Self {
        Self { records: VecDeque::with_capacity(pairs), bytes: 0 }
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// What they take in the encoded answer.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The last one.
    pub fn last(&self) -> Option<&Record> {
        self.records.back()
    }

    /// Adds one behind the others.
    pub fn push_back(&mut self, record: Record) {
        self.bytes += encoded_pair_len(&record);
        self.records.push_back(record);
    }

    /// Adds one before the others.
    pub fn push_front(&mut self, record: Record) {
        self.bytes += encoded_pair_len(&record);
        self.records.push_front(record);
    }

    fn pop_front(&mut self) -> Option<Record> {
        self.records.pop_front().inspect(|record| self.bytes -= encoded_pair_len(record))
    }
}

/// The bytes of a pair in an answer.
fn encoded_pair_len(record: &Record) -> usize {
    field_len(record.as_ref().len())
}
