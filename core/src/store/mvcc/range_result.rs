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
//!
//! A result may be larger than memory. It then lists only the revisions of its later records, whose
//! lengths are known, and loads them as the client reads.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::BufMut;
use prost::Message;
use prost::encoding::encode_varint;

use super::record::Record;
use super::{KeySpace, Pin, Revision, Values};
use crate::api::etcdserverpb::{RangeResponse, ResponseHeader};
use crate::api::mvccpb::KeyValue;
use crate::api::{Refusal, field_len, short_header};
use crate::store::Store;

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

    /// Estimates the bytes that the response holds and does not share with the store.
    fn memory(&self) -> usize {
        0
    }

    /// Whether [`Self::fill`] must precede the next part. See [`Values::streaming_after`].
    fn needs_values(&self) -> bool {
        false
    }

    /// Adds about `max` bytes of the key-values that were left in the store, unless `values` must
    /// load them first. Returns whether any remain. Fails if compaction has removed one.
    fn fill(&mut self, _store: &Store, _max: usize, _values: &mut Values) -> Result<bool, Refusal> {
        Ok(false)
    }

    /// Takes the guard that protects those key-values from compaction, so that the driver can limit
    /// how long a slow client holds it.
    fn take_pin(&mut self) -> Option<Pin> {
        None
    }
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
    deferred: Option<Box<Deferred>>,
    /// The encoded size of all of them in the response.
    bytes: usize,
    /// The size of the records that are not shared with the store.
    pub copied: usize,
}

/// The later records of a result, which are still in the store. Never empty.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Deferred {
    revisions: VecDeque<Revision>,
    pin: Option<Pin>,
}

impl Found {
    /// Builds the response message, with only the revision in its header.
    #[must_use]
    pub fn response(&self) -> RangeResponse {
        assert!(!self.pairs.has_deferred(), "a streamed result must be filled first");
        let kvs = self.pairs.records.iter().map(Record::key_value).collect();
        let header = short_header(self.revision);
        RangeResponse { header, kvs, more: self.more, count: self.count }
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
        if self.pairs.has_deferred() {
            return false;
        }
        back.encode_raw(out);
        true
    }

    fn memory(&self) -> usize {
        self.pairs.memory()
    }

    fn needs_values(&self) -> bool {
        self.pairs.records.is_empty() && self.pairs.has_deferred()
    }

    fn fill(&mut self, store: &Store, max: usize, values: &mut Values) -> Result<bool, Refusal> {
        self.pairs.fill(&store.space, max, values)?;
        Ok(self.pairs.has_deferred())
    }

    fn take_pin(&mut self) -> Option<Pin> {
        self.pairs.deferred.as_mut()?.pin.take()
    }
}

impl Pairs {
    pub fn with_capacity(pairs: usize) -> Self {
        Self { records: VecDeque::with_capacity(pairs), ..Self::default() }
    }

    pub fn len(&self) -> usize {
        self.records.len() + self.deferred.as_ref().map_or(0, |rest| rest.revisions.len())
    }

    pub fn memory(&self) -> usize {
        self.copied + self.len() * size_of::<Record>()
    }

    pub fn has_deferred(&self) -> bool {
        self.deferred.is_some()
    }

    /// Appends a record of `len` bytes without reading it.
    pub fn defer(&mut self, at: Revision, len: usize) {
        let deferred = self.deferred.get_or_insert_with(|| {
            let revisions = VecDeque::with_capacity(self.records.capacity() - self.records.len());
            self.records.shrink_to_fit();
            Box::new(Deferred { revisions, pin: None })
        });
        deferred.revisions.push_back(at);
        self.bytes += field_len(len);
    }

    /// Protects the deferred records from compaction, if there are any.
    pub fn protect(&mut self, pin: impl FnOnce() -> Pin) {
        if let Some(deferred) = &mut self.deferred {
            deferred.pin = Some(pin());
        }
    }

    fn fill(&mut self, space: &KeySpace, max: usize, values: &mut Values) -> Result<(), Refusal> {
        let Some(deferred) = &mut self.deferred else { return Ok(()) };
        let (mut next, mut bytes) = (Vec::new(), 0);
        for at in &deferred.revisions {
            let stored = space.records.find(*at).ok_or(Refusal::Compacted)?;
            bytes += field_len(stored.len());
            if bytes > max && !next.is_empty() {
                break;
            }
            next.push((*at, stored));
        }
        if values.fetch(space.backend(), next.iter().copied()).is_ready() {
            deferred.revisions.drain(..next.len());
            self.records.extend(next.iter().map(|(at, stored)| values.record(*at, stored).clone()));
            self.deferred.take_if(|deferred| deferred.revisions.is_empty());
        }
        Ok(())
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
