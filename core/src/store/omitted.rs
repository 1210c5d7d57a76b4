//! The values that an entry leaves in the store, for its client and for watchers to load later.
//!
//! Apply reads only the values that its result depends on. Those for `prev_kv` and for the ranges
//! of a transaction may be evicted, or larger than memory. The response and the events then omit
//! them, and come with references that a pin protects from compaction.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::iter;

use bytes::Bytes;
use prost::Message;

use super::Store;
use super::mvcc::{LazyMessage, Pairs, Pin, Record, Reference, Revision, Scope, Written, blocking};
use crate::api::Response;
use crate::api::etcdserverpb::response_op::Response as OpResponse;
use crate::api::etcdserverpb::{DeleteRangeResponse, PutResponse, RangeResponse, TxnResponse};

/// Protobuf tags of length-delimited fields, by field number.
const FIELD: [u8; 5] = [0x02, 0x0a, 0x12, 0x1a, 0x22];

/// The key-values that the response to a write omits.
#[derive(Clone, Debug, Default)]
pub struct OmittedPairs {
    /// The key-values that follow those in the response of an operation. Operations are numbered in
    /// the order of their execution, without the nested transactions themselves.
    lists: VecDeque<(usize, Pairs)>,
    /// The number of the current operation.
    operation: usize,
    pin: Option<Pin>,
}

/// The previous key-values that some events omit.
#[derive(Clone, Debug, Default)]
pub struct OmittedPrevious {
    /// By the revision of the change, in order.
    values: Vec<(Revision, Reference)>,
    pin: Option<Pin>,
}

impl OmittedPairs {
    pub(crate) fn is_empty(&self) -> bool {
        self.lists.is_empty()
    }

    pub(crate) fn references(&self) -> impl Iterator<Item = Reference> {
        self.lists.iter().flat_map(|(_, pairs)| pairs.references())
    }

    /// Whether the current operation has omitted a key-value, so that later ones must follow it.
    pub(super) fn has_begun(&self) -> bool {
        self.lists.back().is_some_and(|(operation, _)| *operation == self.operation)
    }

    /// Returns the omitted key-values of the current operation.
    pub(super) fn current(&mut self) -> &mut Pairs {
        if !self.has_begun() {
            self.lists.push_back((self.operation, Pairs::default()));
        }
        &mut self.lists.back_mut().expect("it has begun").1
    }

    pub(super) fn end_operation(&mut self) {
        self.operation += 1;
    }

    pub(super) fn protect(&mut self, pin: Pin) {
        self.pin = Some(pin);
    }

    /// Returns the number of omitted key-values, and their encoded size.
    #[must_use]
    pub fn size(&self) -> (usize, usize) {
        let lists = self.lists.iter().map(|(_, pairs)| pairs);
        lists.fold((0, 0), |(count, bytes), pairs| (count + pairs.len(), bytes + pairs.bytes()))
    }

    /// Encodes the response that these key-values belong to, with them.
    ///
    /// # Panics
    /// If it is not that of a put, a delete or a transaction.
    #[must_use]
    pub fn into_message(mut self, response: &Response) -> LazyMessage {
        self.operation = 0;
        let pin = self.pin.take().map(|pin| pin.only(|| Scope::records(self.references())));
        let mut message = if let Response::Put(put) = response {
            self.put(put)
        } else if let Response::DeleteRange(delete) = response {
            self.delete(delete)
        } else if let Response::Txn(txn) = response {
            self.txn(txn)
        } else {
            panic!("{response:?} has no key-values")
        };
        assert!(self.lists.is_empty(), "the key-values belong to another response");
        message.take_pin(); // The claim includes the records of the ranges.
        message.protect(pin);
        message
    }

    /// Decodes the whole of [`Self::into_message`], as a response of the same kind as `partial`.
    #[must_use]
    pub fn decode(partial: &Response, message: Bytes) -> Response {
        let whole = if let Response::Put(_) = partial {
            PutResponse::decode(message).map(Response::Put)
        } else if let Response::DeleteRange(_) = partial {
            DeleteRangeResponse::decode(message).map(Response::DeleteRange)
        } else {
            TxnResponse::decode(message).map(Response::Txn)
        };
        whole.expect("the message was encoded from this response")
    }

    fn put(&mut self, put: &PutResponse) -> LazyMessage {
        self.with_pairs(LazyMessage::of(put), FIELD[2])
    }

    fn delete(&mut self, delete: &DeleteRangeResponse) -> LazyMessage {
        self.with_pairs(LazyMessage::of(delete), FIELD[3])
    }

    fn range(&mut self, range: &RangeResponse) -> LazyMessage {
        let front = RangeResponse { more: false, count: 0, ..range.clone() };
        let back = RangeResponse { more: range.more, count: range.count, ..Default::default() };
        let mut message = self.with_pairs(LazyMessage::of(&front), FIELD[2]);
        message.append(LazyMessage::of(&back));
        message
    }

    fn txn(&mut self, txn: &TxnResponse) -> LazyMessage {
        let TxnResponse { header, succeeded, .. } = *txn;
        let mut message =
            LazyMessage::of(&TxnResponse { header, succeeded, responses: Vec::new() });
        for operation in txn.responses.iter().filter_map(|it| it.response.as_ref()) {
            let operation = match operation {
                OpResponse::ResponseRange(range) => self.range(range).into_field(FIELD[1]),
                OpResponse::ResponsePut(put) => self.put(put).into_field(FIELD[2]),
                OpResponse::ResponseDeleteRange(delete) => self.delete(delete).into_field(FIELD[3]),
                OpResponse::ResponseTxn(nested) => self.txn(nested).into_field(FIELD[4]),
            };
            message.append(operation.into_field(FIELD[3]));
        }
        message
    }

    fn with_pairs(&mut self, mut message: LazyMessage, tag: u8) -> LazyMessage {
        if let Some((_, pairs)) = self.lists.pop_front_if(|(number, _)| *number == self.operation) {
            message.push_pairs(tag, pairs);
        }
        self.end_operation();
        message
    }
}

impl OmittedPrevious {
    /// Whether the events are complete.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Adds those of later events. The older pin protects both.
    pub fn append(&mut self, mut later: Self) {
        if self.is_empty() {
            *self = later;
        } else {
            self.values.append(&mut later.values);
        }
    }

    /// Puts the omitted key-values into their events, blocking on the backend. `store` must be the
    /// one that applied them.
    pub fn restore(&self, events: &mut [Written], store: &Store) {
        for event in events {
            let Some(previous) = self.get(event.at) else { continue };
            let record =
                (previous.at(), store.keyspace.referenced(previous).expect("it is pinned"));
            let read = |values: &mut _| {
                store.keyspace.read(record, iter::empty, 1, values).map(Record::clone)
            };
            event.previous = Some(blocking(read));
        }
    }

    pub(crate) fn push(&mut self, change: Revision, previous: Reference) {
        self.values.push((change, previous));
    }

    pub(crate) fn protect(&mut self, pin: impl FnOnce() -> Pin) {
        self.pin = (!self.is_empty()).then(pin);
    }

    pub(crate) fn pin(&self) -> Option<Pin> {
        self.pin.clone()
    }

    /// Returns the previous key-value of the change at `change`, if it is omitted.
    pub(crate) fn get(&self, change: Revision) -> Option<Reference> {
        let position = self.values.binary_search_by_key(&change, |(at, _)| *at).ok()?;
        Some(self.values[position].1)
    }

    /// Whether all its changes are at or below `revision`.
    pub(crate) fn ends_by(&self, revision: i64) -> bool {
        self.values.last().is_none_or(|(at, _)| at.main <= revision)
    }
}
