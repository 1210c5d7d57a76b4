//! Scans journals, and continues after a corrupt batch. `backend/journal.rs` has the format.
//!
//! One checksum covers all rows of a batch, so they are used together or not at all. The exception
//! is the position, which has its own.

use std::collections::BTreeMap;
use std::path::Path;
use std::{io, iter};

use quorate_core::request::LARGEST_REQUEST_BYTES;
use quorate_core::store::position_key;
use quorate_core::store::salvage::{Hole, Inventory, RowVersion, is_not_auth, progress_of};
use xxhash_rust::xxh3::Xxh3;

use super::Progress;
use super::file::{FaultyFile, ScannedFiles, unless_lost};
use crate::backend::journal::{self, CLEAR, END, ITEM, ITEM_HEAD, ItemHead, START, TRAILER};

/// The size of a batch's start marker, and of its end marker.
const MARKER: usize = 13;

/// A batch whose framing is intact.
#[derive(Default)]
struct Batch {
    number: u64,
    rows: BTreeMap<Box<[u8]>, RowVersion>,
    progress: Option<Progress>,
    clears: bool,
    may_have_auth: bool,
    is_verified: bool,
    /// The offset of the next batch.
    end: u64,
}

/// Adds batches to an inventory that already has the tables.
struct Merge<'a> {
    inventory: &'a mut Inventory,
    /// The newest sequence number and position in the tables, and their numbers of rows and holes.
    stored: Option<u64>,
    progress: Option<Progress>,
    table_rows: usize,
    table_holes: usize,
    /// The last sequence number assigned. No checksum covers those in the journal.
    sequence: u64,
}

/// Adds the rows of all journals. `progress` is the newest position in the tables.
pub(crate) fn scan(
    store: &Path,
    keyspace: u64,
    progress: Option<Progress>,
    files: &mut ScannedFiles,
    inventory: &mut Inventory,
) -> io::Result<()> {
    let stored = inventory.rows.iter().map(|row| row.sequence).max();
    let (table_rows, table_holes) = (inventory.rows.len(), inventory.holes.len());
    let sequence = stored.unwrap_or(0);
    let mut merge = Merge { inventory, stored, progress, table_rows, table_holes, sequence };
    for path in unless_lost(store, journal::list(store))?.unwrap_or_default() {
        let (number, file) = files.open(&path)?;
        let read = |at| Batch::read(&file, number, keyspace, at);
        let next_start = |at: &u64| file.find(at + 1, |byte| byte == START);
        let mut at = 0;
        while file.find(at, |_| true).is_some() {
            let hole = || Hole::new(format!("{} at byte {at}", path.display()), &[]);
            let batch = read(at).or_else(|| {
                merge.add_hole(hole());
                let starts = iter::successors(next_start(&at), next_start);
                starts.filter_map(read).find(|batch| batch.is_verified)
            });
            let Some(batch) = batch else { break };
            if !batch.is_verified {
                let mut hole = hole();
                if !batch.may_have_auth {
                    hole.through = Hole::BEFORE_AUTH.to_vec();
                }
                merge.add_hole(hole);
            }
            at = batch.end;
            merge.add(batch);
        }
    }
    Ok(())
}

impl Merge<'_> {
    fn add_hole(&mut self, mut hole: Hole) {
        hole.sequence = Some(self.sequence + 1);
        self.inventory.holes.push(hole);
    }

    fn add(&mut self, batch: Batch) {
        let is_stored = match batch.progress.zip(self.progress) {
            Some((own, tables)) if own < tables => true,
            Some((own, tables)) if own > tables && self.table_holes == 0 => false,
            Some(_) | None => Some(batch.number) <= self.stored,
        };
        let position = batch.progress.map(|_| position_key());
        let is_verified =
            |row: &RowVersion| batch.is_verified || Some(&*row.key) == position.as_deref();
        // Earlier batches are then obsolete, or in the tables too.
        if batch.clears && batch.is_verified {
            self.inventory.rows.truncate(self.table_rows);
            self.inventory.holes.truncate(self.table_holes);
            self.inventory.spares.clear();
            self.inventory.unverified.clear();
        } else if is_stored && self.inventory.rows.len() == self.table_rows {
            self.inventory.holes.truncate(self.table_holes);
            let spares =
                batch.rows.into_values().filter(|row| self.table_holes > 0 && is_verified(row));
            self.inventory.spares.extend(spares);
        } else if !is_stored || batch.progress.is_none() || batch.progress >= self.progress {
            self.sequence += 1;
            for mut row in batch.rows.into_values() {
                row.sequence = self.sequence;
                let Inventory { rows, unverified, .. } = &mut *self.inventory;
                if is_verified(&row) { rows.push(row) } else { unverified.push(row) }
            }
        }
    }
}

impl Batch {
    /// Reads the batch at `start`. The checksum marks its end, so its markers may be corrupt.
    fn read(file: &FaultyFile, file_number: u32, keyspace: u64, start: u64) -> Option<Self> {
        let marker = file.read(start, MARKER)?;
        let count = u32::from_le_bytes(*marker[1..].first_chunk()?);
        let number = u64::from_le_bytes(*marker.last_chunk()?);
        let mut batch = Self { number, ..Self::default() };
        let (mut at, mut sum, mut items) = (start + MARKER as u64, Xxh3::new(), 0);
        loop {
            let next = file.read(at, MARKER)?;
            // Seven of eight bytes match only if the checksum itself has a bad byte.
            let equal = iter::zip(&next[1..], sum.digest().to_le_bytes()).filter(|(a, b)| *a == b);
            batch.is_verified = equal.count() >= 7;
            if batch.is_verified || next[0] == END && next.ends_with(&TRAILER) && items == count {
                return Some(Self { end: at + MARKER as u64, ..batch });
            }
            items += 1;
            if next[0] == CLEAR && next[1..9] == keyspace.to_le_bytes() {
                sum.update(&next[..9]);
                (at, batch.clears) = (at + 9, true);
                continue;
            }
            let (encoded, head) = item_head(file, at, keyspace)?;
            let row = file.read(at + encoded.len() as u64, (head.key + head.value) as usize)?;
            sum.update(&encoded);
            sum.update(&row);
            at += (encoded.len() + row.len()) as u64;
            let (key, value) = row.split_at(head.key as usize);
            batch.may_have_auth |= !is_not_auth(key, value);
            batch.progress = progress_of(key, value).or(batch.progress);
            let value = head.has_value.then_some(value);
            let row = RowVersion::new(key, value, file_number, at - head.value, number);
            batch.rows.insert(key.into(), row);
        }
    }
}

/// Reads the tag and head of an item. They are redundant enough to correct most bad bytes, subject
/// to the batch's checksum.
fn item_head(file: &FaultyFile, at: u64, keyspace: u64) -> Option<([u8; 1 + ITEM_HEAD], ItemHead)> {
    let parse = |bytes: [u8; 1 + ITEM_HEAD]| {
        let [ITEM, head @ ..] = bytes else { return None };
        let head = ItemHead::parse(head)?;
        let max = if head.has_value { 2 * LARGEST_REQUEST_BYTES as u64 } else { 0 };
        (head.keyspace == keyspace && head.key > 0 && head.value <= max).then_some((bytes, head))
    };
    let bytes = *file.read(at, 1 + ITEM_HEAD)?.first_chunk()?;
    parse(bytes).or_else(|| {
        // What the tag, kind, compression and keyspace should be, and each value length's copy.
        let [.., key_low, key_high, a, b, c, d, e, f, g, h] = bytes;
        let fixed = [ITEM, u8::from([a, b, c, d] == [0; 4]), 0].into_iter();
        let lengths = [key_low, key_high, e, f, g, h, a, b, c, d];
        let expected = fixed.chain(keyspace.to_le_bytes()).chain(lengths);
        let mut candidates = expected.enumerate().filter_map(|(index, byte)| {
            let mut edited = bytes;
            edited[index] = byte;
            parse(edited)
        });
        candidates.find(|(_, head)| {
            let next = file.read(at + bytes.len() as u64 + head.key + head.value, 1);
            next.is_some_and(|tag| matches!(tag[0], ITEM | END))
        })
    })
}
