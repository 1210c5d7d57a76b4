//! Finds the intact blocks of a received snapshot whose installation was interrupted.
//!
//! A block's checksum continues that of its predecessor (`store/snapshot.rs`). After a corrupt
//! block, either its stored or its computed checksum is usually still right.

use alloc::vec::Vec;
use alloc::{format, vec};

use bytes::Bytes;
use crc32c::crc32c_append;

use super::{Files, Hole, Inventory, RowVersion};
use crate::request::LARGEST_REQUEST_BYTES;
use crate::store::rows::FIRST_RECORD;
use crate::store::snapshot::{BLOCK_HEADER_LEN, HEADER_LEN, LAST_BLOCK, read_field, read_u32};
use crate::store::{Damage, ReadAt};
use crate::types::LogId;
use crate::wal::Extracted;

/// The sequence number of the snapshot's rows. Spare rows have a lower one.
const SEQUENCE: u64 = 1;

impl Inventory {
    /// Whether the member had accepted the snapshot `id`, but not yet stored it in the backend.
    pub fn lacks_snapshot(
        &mut self,
        id: LogId,
        log: &Extracted,
        files: &dyn Files,
    ) -> Result<bool, Damage> {
        let stored = self.newest_position(files)?.applied.index;
        let is_accepted = id.index <= log.last.index || log.is_end_lost;
        Ok(is_accepted && !log.covers(stored, id.index))
    }

    /// Replaces the rows by those of the snapshot `id`, which is file `number` at `path`.
    pub fn install(&mut self, id: LogId, file: &impl ReadAt, number: u32, path: &str) {
        // A record never changes, so the backend's copy is as good as the snapshot's.
        let mut spares = core::mem::take(&mut self.rows);
        spares.sort_unstable_by(|a, b| (&a.key, b.sequence).cmp(&(&b.key, a.sequence)));
        spares.dedup_by(|older, newer| older.key == newer.key);
        spares.retain(|row| row.key.starts_with(&FIRST_RECORD));
        spares.iter_mut().for_each(|row| row.sequence = 0);
        *self = Self { spares, applied: Some(id), ..Self::default() };

        let header = file.read_at(0, HEADER_LEN);
        let mut seeds = header.map_or(Vec::new(), |it| {
            vec![read_u32(&it, 12), crc32c_append(read_u32(&it, 8), &it[16..])]
        });
        let (mut at, mut hole) = (HEADER_LEN as u64, None::<Hole>);
        loop {
            let Some((block, rows)) = block_at(file, number, at) else {
                if hole.is_none() {
                    seeds.extend(file.read_at(at, 4).map(|sum| read_u32(&sum, 0)));
                    hole = Some(self.hole_at(path, at));
                }
                at += 1;
                if at >= file.size() {
                    return self.holes.extend(hole);
                }
                continue;
            };
            let stored = read_u32(&block, 0);
            seeds = seeds.iter().map(|seed| crc32c_append(*seed, &block[4..])).collect();
            if seeds.contains(&stored) {
                let through = rows[0].key.to_vec();
                self.holes.extend(hole.take().map(|hole| Hole { through, ..hole }));
                self.rows.extend(rows);
                if read_u32(&block, 8) == LAST_BLOCK {
                    return;
                }
            } else {
                hole.get_or_insert_with(|| self.hole_at(path, at));
            }
            seeds.truncate(1);
            seeds.insert(0, stored);
            at += block.len() as u64;
        }
    }

    fn hole_at(&self, path: &str, offset: u64) -> Hole {
        Hole::new(format!("{path} at byte {offset}"), self.rows.last().map_or(&[], |row| &row.key))
    }
}

/// Decodes a well-formed block with at least one row, without verifying its checksum.
fn block_at(file: &impl ReadAt, number: u32, at: u64) -> Option<(Bytes, Vec<RowVersion>)> {
    let head = file.read_at(at, BLOCK_HEADER_LEN).ok()?;
    let (len, flags, count) =
        (read_u32(&head, 4) as usize, read_u32(&head, 8), read_u32(&head, 12) as usize);
    if len > 2 * LARGEST_REQUEST_BYTES || flags > LAST_BLOCK || !(1..len / 8 + 1).contains(&count) {
        return None;
    }
    let block = file.read_at(at, BLOCK_HEADER_LEN + len).ok()?;
    let (mut rest, mut rows) = (&block[BLOCK_HEADER_LEN..], Vec::new());
    for _ in 0..count {
        let (key, value) =
            (read_field(&mut rest).filter(|key| !key.is_empty())?, read_field(&mut rest)?);
        let offset = at + (block.len() - rest.len() - value.len()) as u64;
        rows.push(RowVersion::new(key, Some(value), number, offset, SEQUENCE));
    }
    rest.is_empty().then_some((block, rows))
}
