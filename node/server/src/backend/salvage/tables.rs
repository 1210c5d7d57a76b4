//! Scans tables block by block, without relying on their indexes, trailers or manifest.
//!
//! ```text
//!   data | data | XXXX | data | index .. | filter .. | filter index | meta | trailer
//! ```
//!
//! Each block has a header with a magic number and checksums. Rows are sorted, so the neighbors of
//! a corrupt block bound the keys that it held. The blocks after the data narrow that down.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, io, iter};

use lsm_tree::coding::Decode;
use lsm_tree::file::MAGIC_BYTES;
use lsm_tree::table::block::decoder::ParsedItem;
use lsm_tree::table::block::{BlockType, Header};
use lsm_tree::table::filter::standard_bloom::{Builder, StandardBloomFilterReader};
use lsm_tree::table::{Block, DataBlock, IndexBlock};
use quorate_core::store::salvage::{Hole, Inventory, RowVersion, progress_of};
use xxhash_rust::xxh3::xxh3_128;

use super::Progress;
use super::file::{FaultyFile, ScannedFiles, unless_lost};
use crate::backend::check::{TABLES, current_manifest, parse_number, read_manifest};

const HEADER: usize = Header::serialized_len();

/// The readable contents of a table.
#[derive(Default)]
struct Table {
    rows: Vec<RowVersion>,
    /// The sequence numbers of its positions.
    positions: Vec<(u64, Progress)>,
    /// The holes before readable data blocks, by the offset at which they end.
    holes: BTreeMap<u64, Hole>,
    /// The end of the last readable data block, and whether that is known to be the last of all.
    data_end: u64,
    has_last_block: bool,
    max_key: Option<Vec<u8>>,
    /// The offsets of the filter blocks that exclude the auth state.
    excluding_filters: BTreeSet<u64>,
    lacks_auth_state: bool,
}

/// Adds the rows of a keyspace's tables. Returns the newest position among them.
pub(crate) fn scan(
    keyspace: &Path,
    files: &mut ScannedFiles,
    inventory: &mut Inventory,
) -> io::Result<Option<Progress>> {
    let Ok(runs) = current_manifest(keyspace).and_then(|manifest| read_manifest(&manifest)) else {
        return scan_unlisted(keyspace, files, inventory);
    };
    let mut progress = None;
    for run in runs {
        let (mut last_key, mut holes) = (Vec::new(), Vec::<Hole>::new());
        for listed in run {
            let table = Table::read(&listed.path(keyspace), &last_key, files)?;
            if let Some((first, last)) = table.rows.first().zip(table.rows.last()) {
                for hole in holes.iter_mut().filter(|hole| *hole.through > *first.key) {
                    hole.through = first.key.to_vec();
                }
                last_key = last.key.to_vec();
            }
            progress = progress.max(table.progress());
            holes.extend(table.holes.into_values());
            add(table.rows, listed.sequence_offset, inventory);
        }
        inventory.holes.extend(holes);
    }
    Ok(progress)
}

/// Without a manifest, reads all table files. Only the manifest has the sequence number of a batch
/// that bypassed the journal, so that is inferred from the batch's position.
fn scan_unlisted(
    keyspace: &Path,
    files: &mut ScannedFiles,
    inventory: &mut Inventory,
) -> io::Result<Option<Progress>> {
    let directory = keyspace.join(TABLES);
    let entries = unless_lost(&directory, fs::read_dir(&directory))?.into_iter().flatten();
    let names = entries.map_while(Result::ok).map(|entry| entry.file_name());
    let numbers: BTreeSet<_> = names.filter_map(|name| parse_number(name.to_str()?)).collect();
    let (mut positions, mut batches) = (Vec::new(), Vec::new());
    for number in numbers {
        let table = Table::read(&directory.join(number.to_string()), &[], files)?;
        if table.rows.iter().all(|row| row.sequence == 0) {
            batches.push((table.progress(), table.rows));
        } else {
            positions.extend(table.positions);
            add(table.rows, 0, inventory);
        }
        inventory.holes.extend(table.holes.into_values());
    }
    let mut sequence = 0;
    for (progress, rows) in batches {
        // A table without a position continues the previous batch.
        if let Some(progress) = progress {
            let earlier = positions.iter().filter(|(_, other)| *other <= progress);
            sequence = earlier.map(|(sequence, _)| sequence + 1).max().unwrap_or(0);
            positions.push((sequence, progress));
        }
        add(rows, sequence, inventory);
    }
    inventory.holes.push(Hole::new(format!("the manifest in {}", keyspace.display()), &[]));
    Ok(positions.into_iter().map(|(_, progress)| progress).max())
}

fn add(mut rows: Vec<RowVersion>, sequence_offset: u64, inventory: &mut Inventory) {
    rows.iter_mut().for_each(|row| row.sequence += sequence_offset);
    inventory.rows.extend(rows);
}

impl Table {
    /// Reads a table whose keys all follow `after`.
    fn read(path: &Path, after: &[u8], files: &mut ScannedFiles) -> io::Result<Self> {
        let (number, file) = files.open(path)?;
        let mut table = Self::default();
        let hole = |table: &Self| {
            let location = format!("{} at byte {}", path.display(), table.data_end);
            Hole::new(location, table.rows.last().map_or(after, |row| &row.key))
        };
        for (at, block) in blocks(&file) {
            match block.header.block_type {
                BlockType::Data => {
                    let (skipped, first) =
                        ((at > table.data_end).then(|| hole(&table)), table.rows.len());
                    table.read_data(number, at, &DataBlock::new(block));
                    if let Some((mut hole, next)) = skipped.zip(table.rows.get(first)) {
                        hole.through = next.key.to_vec();
                        table.holes.insert(at, hole);
                    }
                }
                BlockType::Index => table.read_index(at, &IndexBlock::new(block)),
                BlockType::Filter => table.read_filter(at, &block),
                BlockType::Meta => table.read_meta(&DataBlock::new(block)),
            }
        }
        if !table.has_last_block {
            let mut hole = hole(&table);
            hole.through = table.max_key.take().unwrap_or(hole.through);
            table.holes.insert(u64::MAX, hole);
        }
        table.holes.values_mut().for_each(|hole| hole.lacks_auth_state = table.lacks_auth_state);
        Ok(table)
    }

    fn progress(&self) -> Option<Progress> {
        self.positions.iter().map(|(_, progress)| *progress).max()
    }

    fn read_data(&mut self, file: u32, at: u64, block: &DataBlock) {
        let start = at + HEADER as u64;
        for item in block.iter() {
            let offset = start + item.value.as_ref().map_or(0, |range| range.0 as u64);
            let row = item.materialize(block.as_slice());
            let (key, sequence) = (&*row.key.user_key, row.key.seqno);
            let value = (!row.is_tombstone()).then_some(&*row.value);
            self.positions.extend(progress_of(key, &row.value).map(|it| (sequence, it)));
            self.rows.push(RowVersion::new(key, value, file, offset, sequence));
        }
        self.data_end = start + block.as_slice().len() as u64;
    }

    /// An index has the last key of each block that it points to.
    fn read_index(&mut self, at: u64, block: &IndexBlock) {
        self.has_last_block |= at == self.data_end;
        let handles = || block.iter().map(|item| item.materialize(block.as_slice()));
        for handle in handles() {
            if let Some(hole) = self.holes.get_mut(&(*handle.offset() + u64::from(handle.size()))) {
                hole.through = handle.end_key().to_vec();
            }
        }
        let auth = handles().find(|handle| **handle.end_key() >= *Hole::AUTH_STATE);
        self.lacks_auth_state |=
            auth.is_some_and(|it| self.excluding_filters.contains(&it.offset()));
    }

    fn read_filter(&mut self, at: u64, block: &Block) {
        let hash = Builder::get_hash(Hole::AUTH_STATE);
        if StandardBloomFilterReader::new(&block.data).is_ok_and(|it| !it.contains_hash(hash)) {
            self.excluding_filters.insert(at);
        }
    }

    fn read_meta(&mut self, block: &DataBlock) {
        let get = |name: &str| Some(block.point_read(name.as_bytes(), u64::MAX)?.value.to_vec());
        let is = |name, number: u64| get(name).is_some_and(|value| value == number.to_le_bytes());
        // Despite its name, this is the size of the data blocks.
        self.has_last_block |= is("file_size", self.data_end);
        self.lacks_auth_state |= is("block_count#filter", 1) && !self.excluding_filters.is_empty();
        self.max_key = get("key#max");
    }
}

/// Returns the intact blocks with their offsets.
fn blocks(file: &FaultyFile) -> impl Iterator<Item = (u64, Block)> {
    let mut next = 0;
    iter::from_fn(move || {
        loop {
            let (at, header) = next_header(file, next)?;
            let data = file.read(at + HEADER as u64, header.data_length as usize)?;
            next = at + (HEADER + data.len()) as u64;
            if xxh3_128(&data) == header.checksum.into_u128() {
                return Some((at, Block { header, data: data.into() }));
            }
        }
    })
}

/// Returns the header at `expected`, or else the next one.
fn next_header(file: &FaultyFile, expected: u64) -> Option<(u64, Header)> {
    let decode = |mut bytes: &[u8]| Header::decode_from(&mut bytes).ok();
    let bytes = file.read(expected, HEADER)?;
    // The checksums of the header and of its block confirm the correction of a single byte.
    let corrected = || {
        let wrong = iter::zip(&bytes, MAGIC_BYTES).filter(|(byte, magic)| *byte != magic).count();
        let mut edits = (0..HEADER).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte)));
        let edited = |(at, byte)| decode(&[&bytes[..at], &[byte], &bytes[at + 1..]].concat());
        (wrong <= 1).then(|| edits.find_map(edited))?
    };
    let (mut at, mut header) = (expected, decode(&bytes).or_else(corrected));
    while header.is_none() {
        at = file.find(at + 1, |byte| byte == MAGIC_BYTES[0])?;
        header = decode(&file.read(at, HEADER)?);
    }
    Some((at, header?))
}
