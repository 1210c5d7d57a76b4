//! The key-values of a response: first those that it holds, then references to the others.
//!
//! A response may be larger than memory. A reference takes 16 bytes and knows the length of its
//! record, so the length of the response is known before any value is loaded.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::task::Poll;

use bytes::BufMut;
use prost::encoding::encode_varint;

use super::{KeySpace, Pin, Record, Revision, Stored, Values};
use crate::api::{RequestError, field_len};
use crate::limits::{PIECE_RANGE, PIECES_PER_STREAM};

/// The usual size of a piece of a response. Smaller ones cost a fast client more wakeups.
pub const PIECE_BYTES: usize = 256 << 10;

/// The revision and the length of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Reference {
    main: i64,
    sub: u32,
    len: u32,
}

/// Records in response order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Pairs {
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
    references: VecDeque<Reference>,
    pin: Option<Pin>,
}

impl Reference {
    pub(crate) fn new(at: Revision, len: usize) -> Self {
        let len = u32::try_from(len).expect("a record is smaller than 4 GiB");
        Self { main: at.main, sub: at.sub, len }
    }

    pub(crate) fn at(self) -> Revision {
        Revision { main: self.main, sub: self.sub }
    }

    /// Whether `record` is the whole record, rather than its metadata.
    pub(crate) fn is_whole(self, record: &Record) -> bool {
        record.as_ref().len() == self.len as usize
    }

    /// Returns the encoded size of the record as a field of a message.
    pub(crate) fn field_len(self) -> usize {
        field_len(self.len as usize)
    }
}

impl Pairs {
    pub(crate) fn with_capacity(pairs: usize) -> Self {
        Self { records: VecDeque::with_capacity(pairs), ..Self::default() }
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len() + self.deferred.as_ref().map_or(0, |rest| rest.references.len())
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn memory(&self) -> usize {
        self.copied + self.len() * size_of::<Reference>()
    }

    pub(crate) fn has_deferred(&self) -> bool {
        self.deferred.is_some()
    }

    pub(crate) fn records(&self) -> &VecDeque<Record> {
        &self.records
    }

    pub(crate) fn references(&self) -> impl Iterator<Item = Reference> {
        self.deferred.iter().flat_map(|rest| &rest.references).copied()
    }

    pub(crate) fn last(&self) -> Option<&Record> {
        self.records.back()
    }

    pub(crate) fn push_back(&mut self, record: Record) {
        self.bytes += field_len(record.as_ref().len());
        self.records.push_back(record);
    }

    pub(crate) fn push_front(&mut self, record: Record) {
        self.bytes += field_len(record.as_ref().len());
        self.records.push_front(record);
    }

    pub(crate) fn pop_front(&mut self) -> Option<Record> {
        self.records.pop_front().inspect(|record| self.bytes -= field_len(record.as_ref().len()))
    }

    /// Appends a record without reading it.
    pub(crate) fn defer(&mut self, reference: Reference) {
        self.deferred_with(reference).push_back(reference);
    }

    /// Like [`Self::defer`], for a result that is built from its end and holds no record.
    pub(crate) fn defer_front(&mut self, reference: Reference) {
        self.deferred_with(reference).push_front(reference);
    }

    fn deferred_with(&mut self, reference: Reference) -> &mut VecDeque<Reference> {
        let deferred = self.deferred.get_or_insert_with(|| {
            let references = VecDeque::with_capacity(self.records.capacity() - self.records.len());
            self.records.shrink_to_fit();
            Box::new(Deferred { references, ..Deferred::default() })
        });
        self.bytes += reference.field_len();
        &mut deferred.references
    }

    /// Removes the first key-value, whether it is held or deferred.
    pub(crate) fn skip(&mut self) {
        if self.pop_front().is_none()
            && let Some(deferred) = &mut self.deferred
        {
            self.bytes -= deferred.references.pop_front().map_or(0, Reference::field_len);
            self.deferred.take_if(|deferred| deferred.references.is_empty());
        }
    }

    /// Protects the deferred records from compaction, if there are any.
    pub(crate) fn protect(&mut self, pin: impl FnOnce() -> Pin) {
        if let Some(deferred) = &mut self.deferred {
            deferred.pin = Some(pin());
        }
    }

    pub(crate) fn take_pin(&mut self) -> Option<Pin> {
        self.deferred.as_mut()?.pin.take()
    }

    /// Replaces references with their records, until their load cost would exceed `budget`. Returns
    /// that cost, which is zero if `values` must load them first.
    pub(crate) fn fill(
        &mut self,
        space: &KeySpace,
        budget: usize,
        values: &mut Values,
    ) -> Result<usize, RequestError> {
        let deferred = self.deferred.as_mut().expect("there are references to load");
        let (mut next, mut spent) = (Vec::new(), 0);
        for reference in &deferred.references {
            let stored = space.referenced(*reference)?;
            if spent + stored.load_cost() > budget && !next.is_empty() {
                break;
            }
            spent += stored.load_cost();
            next.push((reference.at(), stored));
        }
        if space.fetch_for_client(&next, values).is_pending() {
            return Ok(0);
        }
        deferred.references.drain(..next.len());
        self.records.extend(next.iter().map(|(at, stored)| values.record(*at, stored).clone()));
        self.copied +=
            next.iter().filter(|it| it.1.is_archived()).map(|it| it.1.len()).sum::<usize>();
        self.deferred.take_if(|deferred| deferred.references.is_empty());
        Ok(spent)
    }
}

impl KeySpace {
    /// Looks up a reference. Fails if its pin was released or belongs to a replaced store, and
    /// compaction has removed the record.
    pub(crate) fn referenced(&self, reference: Reference) -> Result<&Stored, RequestError> {
        self.find_stored(reference.at()).ok_or(RequestError::Compacted)
    }

    /// Makes the records of a response available in `values`, and counts the cache hits.
    pub(crate) fn fetch_for_client(
        &self,
        records: &[(Revision, &Stored)],
        values: &mut Values,
    ) -> Poll<()> {
        self.fetch_records(records.iter().copied(), values).map(|()| {
            let is_hit = |(at, stored): &&(Revision, &Stored)| {
                !stored.is_archived() && !values.has_loaded(*at)
            };
            let hits = records.iter().filter(is_hit).count();
            values.count_hits(hits);
        })
    }
}

/// Appends a record as the field `tag` of a message.
pub(crate) fn encode_field(tag: u8, record: &Record, out: &mut impl BufMut) {
    out.put_u8(tag);
    encode_varint(record.as_ref().len() as u64, out);
    out.put_slice(record.as_ref());
}

/// Estimates the memory that sending `total` bytes must reserve: all of a small response that
/// `is_loaded`, and otherwise the smallest pieces.
#[must_use]
pub(crate) fn sending_memory(total: usize, is_loaded: bool) -> usize {
    if is_loaded && total <= PIECE_BYTES {
        return total;
    }
    total.min(PIECES_PER_STREAM * PIECE_BYTES / PIECE_RANGE)
}
