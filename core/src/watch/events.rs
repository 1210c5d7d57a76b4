//! Encodes changes as events, each once, and divides them into messages.
//!
//! ```text
//!   changes of revisions 5..=7:    5.0   5.1   6.0   7.0
//!   keys of an interest            x           x     x
//!   its messages                   [ 5.0 ]  [ 6.0  7.0 ]     split where one becomes too long,
//!                                                            never inside a revision (WA-12)
//! ```
//! An event is encoded from the record's bytes when the first watcher needs it, once with the
//! previous pair and once without; all others share it. Watchers with the same keys and filters
//! share whole lists.
//!
//! Invariants:
//! - E1. All events of a revision are in one piece, in their order (WA-12).
//! - E2. A piece has at least one event (WA-10).
//!
//! Not here: sending them (`synced.rs`, `catchup.rs`).

use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use prost::encoding::{encode_varint, encoded_len_varint};

use super::message::Events;
use super::request::Filter;
use crate::api::field_len;
use crate::store::{Kind, Record, Written};

/// Field 11 of `WatchResponse`: an event.
const EVENT: u8 = 0x5a;
/// Fields of `Event`: its type (delete; that of a put is zero, and left out), the pair, and the
/// previous pair.
const DELETE: [u8; 2] = [0x08, 0x01];
const PAIR: u8 = 0x12;
const PREVIOUS: u8 = 0x1a;
/// Fields of `KeyValue`.
const KEY: u8 = 0x0a;
const MOD: u8 = 0x18;

/// Changes in order, and their encoded events, as far as they were needed.
pub struct Batch<'a> {
    changes: &'a [Written],
    without_previous: Vec<Option<Bytes>>,
    with_previous: Vec<Option<Bytes>>,
}

/// Events for one message.
pub struct Piece {
    /// The revision of the first one.
    pub first: i64,
    /// All of them.
    pub events: Events,
}

/// The messages of a batch for the watchers of one interest: a list of pieces for each combination
/// of filter and first revision.
pub struct Lists<'a> {
    hits: &'a [usize],
    /// Bytes after which no further revision is added to a piece.
    limit: usize,
    made: Vec<((i64, Filter), Vec<Piece>)>,
}

impl<'a> Batch<'a> {
    /// Nothing is encoded yet.
    pub fn new(changes: &'a [Written]) -> Self {
        let none = vec![None; changes.len()];
        Self { changes, without_previous: none.clone(), with_previous: none }
    }

    fn event(&mut self, at: usize, previous: bool) -> Bytes {
        let change = &self.changes[at];
        let before = change.previous.as_ref().filter(|_| previous);
        // Without a previous pair, both forms are the same.
        let made = if before.is_some() {
            &mut self.with_previous[at]
        } else {
            &mut self.without_previous[at]
        };
        made.get_or_insert_with(|| encode(change, before)).clone()
    }
}

impl<'a> Lists<'a> {
    /// Nothing is made yet.
    pub fn new(hits: &'a [usize], limit: usize) -> Self {
        Self { hits, limit, made: Vec::new() }
    }

    /// The pieces for a watcher with this filter, from revision `from` on. If they are not made yet,
    /// that is only done if it `is_of_use`.
    pub fn pieces(
        &mut self,
        batch: &mut Batch<'_>,
        (from, filter): (i64, Filter),
        is_of_use: impl FnOnce() -> bool,
    ) -> Option<&[Piece]> {
        // There are few: watchers of one interest mostly have the same filter.
        let place = self.made.iter().position(|(of, _)| *of == (from, filter));
        let place = place.or_else(|| {
            is_of_use().then(|| {
                self.made.push(((from, filter), self.make(batch, from, filter)));
                self.made.len() - 1
            })
        })?;
        Some(&self.made[place].1)
    }

    /// The revision of the first of these pieces. Nothing is encoded for that.
    pub fn first(&self, batch: &Batch<'_>, from: i64, filter: Filter) -> Option<i64> {
        self.wanted(batch.changes, from, filter).next().map(|at| batch.changes[at].at.main)
    }

    /// The places of the changes that a watcher gets.
    fn wanted(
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

    fn make(&self, batch: &mut Batch<'_>, from: i64, filter: Filter) -> Vec<Piece> {
        let changes = batch.changes;
        let (mut pieces, mut list, mut bytes) = (Vec::new(), Vec::new(), 0);
        let (mut first, mut last) = (0, 0);
        for at in self.wanted(changes, from, filter) {
            let main = changes[at].at.main;
            if !list.is_empty() && main != last && bytes >= self.limit {
                pieces.push(Piece { first, events: Events::new(core::mem::take(&mut list)) });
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
            pieces.push(Piece { first, events: Events::new(list) });
        }
        pieces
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

/// Encodes an event as a field of `WatchResponse`, in one allocation of its size.
fn encode(change: &Written, before: Option<&Record>) -> Bytes {
    let (delete, pair) = match change.record.kind() {
        Kind::Put => (&[][..], Pair::Stored(&change.record)),
        Kind::Tombstone => (&DELETE[..], Pair::Deleted(change.record.key(), change.at.main)),
    };
    let before = before.map(Pair::Stored);
    let inside = delete.len() + pair.field_len() + before.as_ref().map_or(0, Pair::field_len);
    let mut out = Vec::with_capacity(field_len(inside));
    out.push(EVENT);
    encode_varint(inside as u64, &mut out);
    out.extend_from_slice(delete);
    pair.write(PAIR, &mut out);
    if let Some(before) = before {
        before.write(PREVIOUS, &mut out);
    }
    Bytes::from(out)
}

/// A `KeyValue` inside an event.
enum Pair<'a> {
    /// A stored record, which is the encoded pair.
    Stored(&'a Record),
    /// Only the key, and the revision of the delete (WA-8).
    Deleted(&'a [u8], i64),
}

impl Pair<'_> {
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
                out.push(MOD);
                encode_varint(main.cast_unsigned(), out);
            }
        }
    }
}
