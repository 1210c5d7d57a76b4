//! The result of a read-only transaction.
//!
//! ```text
//!   TxnResponse   1: header | 2: succeeded | 3: operation | 3: operation | ...
//!                                               |
//!                                               1: a range (`range_result.rs`)
//! ```
//!
//! Each range is encoded incrementally, with only the revision in its header, so a large range
//! costs no more inside a transaction than outside.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem;

use bytes::BufMut;
use prost::Message;
use prost::encoding::encode_varint;

use super::range_result::{Found, InParts};
use super::{LazyMessage, Pin, Values, sending_memory};
use crate::api::etcdserverpb::response_op::Response as OpResponse;
use crate::api::etcdserverpb::{ResponseHeader, ResponseOp, TxnResponse};
use crate::api::{RequestError, field_len, short_header};
use crate::store::Store;

/// The protobuf tag of `TxnResponse.responses` (field 3).
const OPERATION: u8 = 0x1a;
/// The protobuf tag of `ResponseOp.response_range` (field 1).
const RANGE: u8 = 0x0a;

/// The result of a read-only transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FoundTxn {
    /// Contains only the revision until the router fills in the rest.
    pub header: Option<ResponseHeader>,
    succeeded: bool,
    ranges: VecDeque<Found>,
    /// Whether the first range is partly encoded.
    is_within_range: bool,
}

impl FoundTxn {
    pub(super) fn new(revision: i64, succeeded: bool, ranges: Vec<Found>) -> Self {
        let header = short_header(revision);
        Self { header, succeeded, ranges: ranges.into(), is_within_range: false }
    }

    /// Returns the number of range results.
    #[must_use]
    pub fn ranges(&self) -> usize {
        self.ranges.len()
    }

    /// Builds the response message.
    #[must_use]
    pub fn response(&self) -> TxnResponse {
        let operation = |range: &Found| ResponseOp {
            response: Some(OpResponse::ResponseRange(range.response())),
        };
        let responses = self.ranges.iter().map(operation).collect();
        TxnResponse { responses, ..self.front(self.header) }
    }

    /// See [`Found::from_response`].
    #[must_use]
    pub fn from_response(response: &TxnResponse) -> Self {
        let range = |operation: &ResponseOp| match &operation.response {
            Some(OpResponse::ResponseRange(range)) => Found::from_response(range),
            other => panic!("a read-only transaction returned {other:?}"),
        };
        let (header, succeeded) = (response.header, response.succeeded);
        let ranges = response.responses.iter().map(range).collect();
        Self { header, succeeded, ranges, is_within_range: false }
    }

    /// See [`Found::is_loaded`].
    #[must_use]
    pub fn is_loaded(&self) -> bool {
        self.ranges.iter().all(Found::is_loaded)
    }

    /// See [`Found::into_message`].
    #[must_use]
    pub fn into_message(self, header: Option<ResponseHeader>) -> LazyMessage {
        let mut message = LazyMessage::of(&self.front(header));
        for range in self.ranges {
            let header = short_header(range.revision);
            message.append(range.into_message(header).into_field(RANGE).into_field(OPERATION));
        }
        message
    }

    /// See [`Found::response_memory`].
    pub(crate) fn response_memory(&self) -> usize {
        let bytes = self.ranges.iter().map(|range| range.pairs.bytes()).sum();
        self.memory() + sending_memory(bytes, self.is_loaded())
    }

    /// The fields before the operations.
    fn front(&self, header: Option<ResponseHeader>) -> TxnResponse {
        TxnResponse { header, succeeded: self.succeeded, responses: Vec::new() }
    }
}

impl InParts for FoundTxn {
    fn revision(&self) -> i64 {
        self.header.map_or(0, |header| header.revision)
    }

    fn pairs(&self) -> usize {
        self.ranges.iter().map(Found::pairs).sum()
    }

    fn encoded_len(&self, header: Option<ResponseHeader>) -> usize {
        let operation =
            |range: &Found| field_len(field_len(range.encoded_len(short_header(range.revision))));
        self.front(header).encoded_len() + self.ranges.iter().map(operation).sum::<usize>()
    }

    fn take_part(
        &mut self,
        header: Option<ResponseHeader>,
        max: usize,
        out: &mut impl BufMut,
    ) -> bool {
        if header.is_some() {
            self.front(header).encode_raw(out);
        }
        let mut capacity = max;
        while let Some(range) = self.ranges.front_mut() {
            let begins = !mem::replace(&mut self.is_within_range, true);
            let header = short_header(range.revision).filter(|_| begins);
            let length = range.encoded_len(header);
            if begins {
                out.put_u8(OPERATION);
                encode_varint(field_len(length) as u64, out);
                out.put_u8(RANGE);
                encode_varint(length as u64, out);
            }
            if !range.take_part(header, capacity, out) {
                return false;
            }
            self.ranges.pop_front();
            self.is_within_range = false;
            capacity = capacity.saturating_sub(length);
            if capacity == 0 {
                break;
            }
        }
        self.ranges.is_empty()
    }

    fn memory(&self) -> usize {
        self.ranges.iter().map(Found::memory).sum()
    }

    fn needs_values(&self) -> bool {
        self.ranges.front().is_some_and(Found::needs_values)
    }

    fn fill(
        &mut self,
        store: &Store,
        max: usize,
        values: &mut Values,
    ) -> Result<bool, RequestError> {
        let mut unfilled = self.ranges.iter_mut().filter(|range| range.pairs.has_deferred());
        let Some(first) = unfilled.next() else { return Ok(false) };
        Ok(first.fill(store, max, values)? || unfilled.next().is_some())
    }

    fn take_pin(&mut self) -> Option<Pin> {
        self.ranges.iter_mut().filter_map(Found::take_pin).reduce(Pin::join)
    }
}
