//! Encodes changes as watch events and groups them into messages.
//!
//! ```text
//!   changes of revisions 5..=7:    5.0   5.1   6.0   7.0
//!   keys of an interest            x           x     x
//!   its messages                   [ 5.0 ]  [ 6.0  7.0 ]     split where one becomes too long,
//!                                                            never inside a revision (WA-12)
//! ```
//!
//! An event is encoded from the record's bytes on first use, at most once with `prev_kv` and once
//! without, and then shared. Watchers with the same keys and filters share whole event lists.
//!
//! Invariants:
//! - All events of a revision are in one chunk, in order (WA-12).
//! - A chunk is never empty (WA-10).

use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use prost::encoding::{encode_varint, encoded_len_varint};

use super::message::{EncodedEvent, Events};
use super::request::Filter;
use crate::api::field_len;
use crate::store::{Kind, OmittedPrevious, Pin, Record, Reference, Written};

/// Field 11 of `WatchResponse`: an event.
const EVENT: u8 = 0x5a;
/// The fields of `Event`: `type` (omitted for a put, whose value is zero), `kv` and `prev_kv`.
const DELETE: [u8; 2] = [0x08, 0x01];
const KV: u8 = 0x12;
pub(crate) const PREV_KV: u8 = 0x1a;
/// Fields of `KeyValue`.
const KEY: u8 = 0x0a;
const MOD_REVISION: u8 = 0x18;

/// Ordered changes, with a cache of their encoded events.
pub(crate) struct Batch<'a> {
    changes: &'a [Written],
    omitted: OmittedPrevious,
    without_previous: Vec<Option<Bytes>>,
    with_previous: Vec<Option<Bytes>>,
}

/// Events for one message.
pub(crate) struct Chunk {
    /// The revision of the first event.
    pub first: i64,
    pub events: Events,
}

/// Caches the chunks of one batch for one interest, by start revision and filter.
pub(crate) struct ChunkCache<'a> {
    hits: &'a [usize],
    /// The size in bytes at which a chunk ends at the next revision boundary.
    limit: usize,
    cached: Vec<((i64, Filter), Vec<Chunk>)>,
}

impl<'a> Batch<'a> {
    pub(crate) fn new(changes: &'a [Written], omitted: OmittedPrevious) -> Self {
        let none = vec![None; changes.len()];
        Self { changes, omitted, without_previous: none.clone(), with_previous: none }
    }

    fn event(&mut self, at: usize, previous: bool) -> EncodedEvent {
        let change = &self.changes[at];
        let prev_kv = change.previous.as_ref().filter(|_| previous);
        let omitted = previous.then(|| self.omitted.get(change.at)).flatten();
        // Without a previous key-value, both encodings are identical.
        let cached = if prev_kv.is_some() || omitted.is_some() {
            &mut self.with_previous[at]
        } else {
            &mut self.without_previous[at]
        };
        let bytes = cached.get_or_insert_with(|| encode(change, prev_kv, omitted)).clone();
        EncodedEvent { bytes, omitted }
    }

    fn chunk(&self, first: i64, events: Vec<EncodedEvent>) -> Chunk {
        Chunk { first, events: Events::new(events, || self.pin()) }
    }

    /// Protects all omitted values.
    pub(crate) fn pin(&self) -> Option<Pin> {
        self.omitted.pin()
    }
}

impl<'a> ChunkCache<'a> {
    pub(crate) fn new(hits: &'a [usize], limit: usize) -> Self {
        Self { hits, limit, cached: Vec::new() }
    }

    /// Returns the chunks that match `filter` from revision `from` on. On a cache miss, builds them
    /// only if `is_needed` returns true.
    pub(crate) fn chunks(
        &mut self,
        batch: &mut Batch<'_>,
        (from, filter): (i64, Filter),
        is_needed: impl FnOnce() -> bool,
    ) -> Option<&[Chunk]> {
        // A linear search suffices, because the watchers of an interest usually share a filter.
        let position = self.cached.iter().position(|(of, _)| *of == (from, filter));
        let position = position.or_else(|| {
            is_needed().then(|| {
                self.cached.push(((from, filter), self.build(batch, from, filter)));
                self.cached.len() - 1
            })
        })?;
        Some(&self.cached[position].1)
    }

    /// Returns the revision of the first matching event, without encoding anything.
    pub(crate) fn first(&self, batch: &Batch<'_>, from: i64, filter: Filter) -> Option<i64> {
        self.matching(batch.changes, from, filter).next().map(|at| batch.changes[at].at.main)
    }

    /// Returns the positions of the matching changes.
    fn matching(
        &self,
        changes: &[Written],
        from: i64,
        filter: Filter,
    ) -> impl Iterator<Item = usize> {
        self.hits.iter().copied().filter(move |at| {
            let Written { at, record, .. } = &changes[*at];
            at.main >= from && filter.accepts(record.kind())
        })
    }

    fn build(&self, batch: &mut Batch<'_>, from: i64, filter: Filter) -> Vec<Chunk> {
        let changes = batch.changes;
        let (mut chunks, mut list, mut bytes) = (Vec::new(), Vec::new(), 0);
        let (mut first, mut last) = (0, 0);
        for at in self.matching(changes, from, filter) {
            let main = changes[at].at.main;
            if !list.is_empty() && main != last && bytes >= self.limit {
                chunks.push(batch.chunk(first, core::mem::take(&mut list)));
                bytes = 0;
            }
            if list.is_empty() {
                first = main;
            }
            let event = batch.event(at, filter.previous);
            bytes += event.len();
            list.push(event);
            last = main;
        }
        if !list.is_empty() {
            chunks.push(batch.chunk(first, list));
        }
        chunks
    }
}

impl Filter {
    fn accepts(self, kind: Kind) -> bool {
        match kind {
            Kind::Put => self.puts,
            Kind::Tombstone => self.deletes,
        }
    }
}

/// Encodes an event as a field of `WatchResponse`, in one exactly sized allocation. Its length
/// includes the `omitted` key-value, which must follow it.
fn encode(change: &Written, prev_kv: Option<&Record>, omitted: Option<Reference>) -> Bytes {
    let (delete, kv) = match change.record.kind() {
        Kind::Put => (&[][..], EventKv::Stored(&change.record)),
        Kind::Tombstone => (&DELETE[..], EventKv::Deleted(change.record.key(), change.at.main)),
    };
    let prev_kv = prev_kv.map(EventKv::Stored);
    let body_len = delete.len() + kv.field_len() + prev_kv.as_ref().map_or(0, EventKv::field_len);
    let omitted = omitted.map_or(0, Reference::field_len);
    let mut out = Vec::with_capacity(field_len(body_len + omitted) - omitted);
    out.push(EVENT);
    encode_varint((body_len + omitted) as u64, &mut out);
    out.extend_from_slice(delete);
    kv.write(KV, &mut out);
    if let Some(prev_kv) = prev_kv {
        prev_kv.write(PREV_KV, &mut out);
    }
    Bytes::from(out)
}

/// A `KeyValue` inside an event.
enum EventKv<'a> {
    /// A stored record, which is already encoded.
    Stored(&'a Record),
    /// Only the key, and the revision of the delete (WA-8).
    Deleted(&'a [u8], i64),
}

impl EventKv<'_> {
    fn len(&self) -> usize {
        match self {
            Self::Stored(record) => record.as_ref().len(),
            Self::Deleted(key, main) => {
                let number = encoded_len_varint(main.cast_unsigned());
                field_len(key.len()) + 1 + number
            }
        }
    }

    fn field_len(&self) -> usize {
        field_len(self.len())
    }

    fn write(&self, tag: u8, out: &mut Vec<u8>) {
        out.push(tag);
        encode_varint(self.len() as u64, out);
        match self {
            Self::Stored(record) => out.extend_from_slice(record.as_ref()),
            Self::Deleted(key, main) => {
                out.push(KEY);
                encode_varint(key.len() as u64, out);
                out.extend_from_slice(key);
                out.push(MOD_REVISION);
                encode_varint(main.cast_unsigned(), out);
            }
        }
    }
}
