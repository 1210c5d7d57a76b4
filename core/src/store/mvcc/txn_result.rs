//! The result of a read-only transaction.
//!
//! ```text
//!   TxnResponse   1: header | 2: succeeded | 3: operation | 3: operation | ...
//!                                               |
//!                                               1: a range (`range_result.rs`)
//! ```
//!
//! Each range has only the revision in its header. It is encoded from its records, so a large range
//! costs no more inside a transaction than outside.

use alloc::vec::Vec;

use bytes::BufMut;
use prost::Message;
use prost::encoding::encode_varint;

use super::range_result::{Found, RecordResponse};
use super::{LazyMessage, sending_memory};
use crate::api::etcdserverpb::response_op::Response as OpResponse;
use crate::api::etcdserverpb::{ResponseHeader, ResponseOp, TxnResponse};
use crate::api::{field_len, short_header};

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
    ranges: Vec<Found>,
}

impl FoundTxn {
    pub(super) fn new(revision: i64, succeeded: bool, ranges: Vec<Found>) -> Self {
        let header = short_header(revision);
        Self { header, succeeded, ranges }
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
        Self { header, succeeded, ranges }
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

impl RecordResponse for FoundTxn {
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

    fn encode(&self, header: Option<ResponseHeader>, out: &mut impl BufMut) {
        self.front(header).encode_raw(out);
        for range in &self.ranges {
            let header = short_header(range.revision);
            let length = range.encoded_len(header);
            out.put_u8(OPERATION);
            encode_varint(field_len(length) as u64, out);
            out.put_u8(RANGE);
            encode_varint(length as u64, out);
            range.encode(header, out);
        }
    }

    fn memory(&self) -> usize {
        self.ranges.iter().map(Found::memory).sum()
    }
}
