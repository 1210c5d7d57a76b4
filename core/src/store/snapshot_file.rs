//! Reads single records from the file of a received snapshot.
//!
//! A member serves a snapshot as soon as it is installed, while the backend is still being
//! replaced. Until then, this file is the only copy of the values that are not cached. It was
//! validated on arrival, and the store checks each record that it loads.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use super::snapshot::{BLOCK_HEADER_LEN, HEADER_LEN, LAST_BLOCK, read_field, read_u32};
use super::{ReadAt, Revision, pair_at, pair_key};

/// A snapshot file with an index of its blocks.
#[derive(Debug)]
pub struct SnapshotFile<F> {
    file: F,
    blocks: Vec<Extent>,
}

/// The location of the rows of one block.
#[derive(Debug)]
struct Extent {
    first_key: Bytes,
    offset: u64,
    len: usize,
}

impl<F: ReadAt> SnapshotFile<F> {
    /// Reads the first key of each block. The errors are those of [`ReadAt`].
    pub fn open(file: F) -> Result<Self, String> {
        let (mut blocks, mut start) = (Vec::new(), HEADER_LEN as u64);
        loop {
            let head = file.read_at(start, BLOCK_HEADER_LEN)?;
            let (offset, len) = (start + BLOCK_HEADER_LEN as u64, read_u32(&head, 4) as usize);
            start = offset + len as u64;
            if start > file.size() {
                return Err("the file is truncated".to_string());
            }
            if len > 0 {
                let key_len = read_u32(&file.read_at(offset, 4)?, 0) as usize;
                let first_key = file.read_at(offset + 4, key_len.min(len))?;
                blocks.push(Extent { first_key, offset, len });
            }
            if read_u32(&head, 8) & LAST_BLOCK != 0 {
                return Ok(Self { file, blocks });
            }
        }
    }

    /// Reads records as [`Archive::read`](super::Archive::read) does, from one block.
    pub fn read(&self, from: Revision, max: usize) -> Result<Vec<(Revision, Bytes)>, String> {
        let key = pair_key(from);
        let after = self.blocks.partition_point(|block| block.first_key <= key);
        let Some(block) = self.blocks[..after].last() else { return Ok(Vec::new()) };
        let body = self.file.read_at(block.offset, block.len)?;
        let mut rest = &body[..];
        let rows = core::iter::from_fn(|| Some((read_field(&mut rest)?, read_field(&mut rest)?)));
        let records = rows.filter_map(|(key, value)| Some((pair_at(key)?, value)));
        let records = records.skip_while(|(at, _)| *at < from).take(max);
        Ok(records.map(|(at, value)| (at, body.slice_ref(value))).collect())
    }
}
