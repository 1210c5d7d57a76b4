//! The snapshot format: the whole state at one applied index, encoded and decoded in chunks.
//!
//! ```text
//!   header    magic | version | sum | cluster | index | term | revision | compact revision
//!             8       4         4     8         8       8      8          8        56 bytes
//!   block     sum | length | flags | rows | row, row ..                 as many as it takes
//!             4     4        4       4
//!   row       key length (4) | key | value length (4) | value
//! ```
//! Integers are big-endian. A snapshot contains all backend rows, in key order. The first chunk is
//! the header and the first block, and each later chunk is one block. The last block has bit 0 of
//! its flags set. A block's sum is the CRC-32C of the rest of the block, continued from the
//! previous sum, which detects lost, duplicated and reordered blocks.
//!
//! ```text
//!   capture         copies the position, and every row but the records    (small)
//!   next, next ..   read the records up to the captured revision from the current store
//! ```
//! The cost of starting a capture is thus independent of the number of keys, and entries can be
//! applied between chunks. All chunks still reflect one applied index, because records are
//! immutable and the capture claims those that it has yet to read.
//!
//! A reader rejects chunks with a wrong checksum, and rows that do not form a valid store.

use alloc::vec::Vec;
use core::mem::take;
use core::task::{Poll, ready};

use bytes::Bytes;
use crc32c::crc32c_append;

use super::load::Loader;
use super::mvcc::{Revision, Scope, Stored, Values};
use super::rows::{Damage, Position, Row};
use super::{Pin, Store, rows};
use crate::snap::Chunk;
use crate::types::{ClusterId, Index, LogId, Term};

const MAGIC: &[u8; 8] = b"quorate\x01";
const VERSION: u32 = 1;
pub(super) const HEADER_LEN: usize = 56;
pub(super) const BLOCK_HEADER_LEN: usize = 16;
pub(super) const LAST_BLOCK: u32 = 1;
const ROW_OVERHEAD: usize = 8;

/// A captured state, which is encoded chunk by chunk.
#[derive(Debug)]
pub struct Capture {
    cluster: ClusterId,
    position: Position,
    /// The rows that sort before and after the records.
    before: Vec<Row>,
    after: Vec<Row>,
    /// The next record to encode, or `None` after the last.
    next: Option<Revision>,
    offset: u64,
    total: u64,
    sum: u32,
    pin: Pin,
}

/// Verifies snapshot chunks, and decodes their rows.
#[derive(Debug)]
pub struct Blocks {
    cluster: ClusterId,
    snapshot: Option<LogId>,
    sum: u32,
    done: bool,
}

/// Builds a store from snapshot chunks.
#[derive(Debug)]
pub struct Reader {
    blocks: Blocks,
    loader: Loader,
}

/// The encoded rows of one block.
#[derive(Default)]
struct Block {
    body: Vec<u8>,
    rows: u32,
}

impl Capture {
    pub(super) fn new(store: &Store, cluster: ClusterId) -> Self {
        let mut before = store.other_rows();
        let after = before.partition_point(|row| row.key[..] < rows::FIRST_RECORD[..]);
        let after = before.split_off(after);
        let next = Some(Revision { main: 0, sub: 0 });
        let (position, pin) = (store.position(), store.keyspace.claim_all());
        // The estimate omits the block headers, which are few.
        let total = HEADER_LEN as u64 + store.tally.bytes + store.tally.rows * ROW_OVERHEAD as u64;
        Self { cluster, position, before, after, next, offset: 0, total, sum: 0, pin }
    }

    /// Returns the last applied entry of the captured state.
    #[must_use]
    pub fn id(&self) -> LogId {
        self.position.applied
    }

    /// Whether `store` is still the captured store, and has not been replaced by a snapshot.
    #[must_use]
    pub fn is_of(&self, store: &Store) -> bool {
        store.keyspace.is_claimed_by(&self.pin)
    }

    /// Returns the number of bytes encoded so far.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Encodes the next chunk, unless `values` must be loaded first. It has at most `budget` bytes of
    /// rows, but at least one row. `store` is the current state of the captured store.
    pub fn next(&mut self, store: &Store, budget: usize, values: &mut Values) -> Poll<Chunk> {
        assert!(store.applied.index >= self.id().index, "the store is older than its capture");
        if let Some(from) = self.next {
            let records = store.keyspace.records_for(&self.pin, from);
            ready!(store.keyspace.fetch_from(records, budget, Stored::len, values));
        }
        let mut block = Block::default();
        block.move_in(&mut self.before, budget);
        if self.before.is_empty() {
            self.next = self
                .next
                .take()
                .and_then(|from| self.take_records(&mut block, store, from, budget, values));
        }
        if self.next.is_none() {
            block.move_in(&mut self.after, budget);
        }
        let rest = self.next.map(|next| Scope::stored(next, self.position.revision));
        self.pin.shrink(rest.unwrap_or(Scope::Records(Vec::new())));
        Poll::Ready(self.seal(block))
    }

    /// Adds records up to the budget. Returns the first one that did not fit.
    fn take_records(
        &self,
        block: &mut Block,
        store: &Store,
        from: Revision,
        budget: usize,
        values: &Values,
    ) -> Option<Revision> {
        let until = self.position.revision;
        let records =
            store.keyspace.records_for(&self.pin, from).take_while(|(at, _)| at.main <= until);
        for (at, stored) in records {
            let is_full = block.rows > 0 && block.body.len() >= budget;
            if is_full || !block.push(&Row::record(at, values.record(at, stored)), budget) {
                return Some(at);
            }
        }
        None
    }

    fn seal(&mut self, block: Block) -> Chunk {
        let last = self.next.is_none() && self.after.is_empty();
        let mut bytes = Vec::with_capacity(HEADER_LEN + BLOCK_HEADER_LEN + block.body.len());
        if self.offset == 0 {
            self.sum = header(self.cluster, &self.position, &mut bytes);
        }
        self.sum = block.seal(self.sum, if last { LAST_BLOCK } else { 0 }, &mut bytes);
        let (snapshot, offset, bytes) = (self.id(), self.offset, Bytes::from(bytes));
        self.offset += bytes.len() as u64;
        Chunk { snapshot, offset, bytes, last, total: self.total }
    }
}

impl Block {
    /// Adds a row if it fits, and returns whether it did. The first row always fits.
    fn push(&mut self, row: &Row, budget: usize) -> bool {
        let value = row.value.as_deref().unwrap_or_default();
        let fits = self.rows == 0 || self.body.len() + row.weight() + ROW_OVERHEAD <= budget;
        if fits {
            for part in [&row.key[..], value] {
                let len = u32::try_from(part.len()).expect("a row is smaller than 4 GiB");
                self.body.extend_from_slice(&len.to_be_bytes());
                self.body.extend_from_slice(part);
            }
            self.rows += 1;
        }
        fits
    }

    /// Moves rows from the front of `rows` while they fit.
    fn move_in(&mut self, rows: &mut Vec<Row>, budget: usize) {
        let taken = rows.iter().take_while(|row| self.push(row, budget)).count();
        rows.drain(..taken);
    }

    /// Appends the encoded block to `out`; returns its sum.
    fn seal(self, seed: u32, flags: u32, out: &mut Vec<u8>) -> u32 {
        let len = u32::try_from(self.body.len()).expect("a block is smaller than 4 GiB");
        let head = [len, flags, self.rows].map(u32::to_be_bytes).concat();
        let sum = crc32c_append(crc32c_append(seed, &head), &self.body);
        out.extend_from_slice(&sum.to_be_bytes());
        out.extend_from_slice(&head);
        out.extend_from_slice(&self.body);
        sum
    }
}

/// Appends the encoded header to `out`; returns its sum.
fn header(cluster: ClusterId, position: &Position, out: &mut Vec<u8>) -> u32 {
    let words = [
        cluster.0,
        position.applied.index.0,
        position.applied.term.0,
        position.revision.cast_unsigned(),
        position.compacted.unwrap_or(rows::NO_REVISION).cast_unsigned(),
    ];
    let words = words.map(u64::to_be_bytes).concat();
    let sum = crc32c_append(VERSION, &words);
    out.extend_from_slice(MAGIC);
    out.extend_from_slice(&VERSION.to_be_bytes());
    out.extend_from_slice(&sum.to_be_bytes());
    out.extend_from_slice(&words);
    sum
}

impl Blocks {
    /// Creates a decoder for a snapshot of `cluster`.
    #[must_use]
    pub fn new(cluster: ClusterId) -> Self {
        Self { cluster, snapshot: None, sum: 0, done: false }
    }

    /// Returns how many bytes of the next chunk [`Blocks::part_len`] needs.
    #[must_use]
    pub fn head_len(&self) -> usize {
        if self.snapshot.is_none() { HEADER_LEN + BLOCK_HEADER_LEN } else { BLOCK_HEADER_LEN }
    }

    /// Returns the length of the chunk that begins with `head`.
    #[must_use]
    pub fn part_len(&self, head: &[u8]) -> Option<usize> {
        let block = head.get(self.head_len() - BLOCK_HEADER_LEN..)?;
        let len = u32::from_be_bytes(*block.get(4..)?.first_chunk()?);
        self.head_len().checked_add(usize::try_from(len).ok()?)
    }

    /// Whether the last chunk has been decoded.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.done
    }

    /// Decodes the next chunk, which must be complete, and passes each of its rows to `row`.
    pub fn part(
        &mut self,
        bytes: &[u8],
        mut row: impl FnMut(&[u8], &[u8]) -> Result<(), Damage>,
    ) -> Result<(), Damage> {
        if self.done {
            return Err(corruption("has trailing data"));
        }
        let block = if self.snapshot.is_none() { self.header(bytes)? } else { bytes };
        let truncated = || corruption("has a truncated part");
        let (sum, summed) = block.split_first_chunk::<4>().ok_or_else(truncated)?;
        let (head, body) = summed.split_first_chunk::<12>().ok_or_else(truncated)?;
        self.sum = crc32c_append(self.sum, summed);
        if self.sum != u32::from_be_bytes(*sum) {
            return Err(corruption("has a part that does not match its checksum"));
        }
        let (len, flags, rows) = (read_u32(head, 0), read_u32(head, 4), read_u32(head, 8));
        if len as usize != body.len() || flags & !LAST_BLOCK != 0 {
            return Err(corruption("has a part in an unsupported format"));
        }
        self.done = flags & LAST_BLOCK != 0;
        let mut rest = body;
        for _ in 0..rows {
            let key = read_field(&mut rest).ok_or_else(truncated)?;
            let value = read_field(&mut rest).ok_or_else(truncated)?;
            row(key, value)?;
        }
        if rest.is_empty() {
            Ok(())
        } else {
            Err(corruption("has trailing bytes after the rows of a part"))
        }
    }

    fn header<'a>(&mut self, bytes: &'a [u8]) -> Result<&'a [u8], Damage> {
        let (head, block) =
            bytes.split_at_checked(HEADER_LEN).ok_or_else(|| corruption("has no header"))?;
        if head[..8] != *MAGIC {
            return Err(corruption("has an invalid magic number"));
        }
        if read_u32(head, 8) != VERSION {
            return Err(corruption("has an unsupported format version"));
        }
        self.sum = crc32c_append(VERSION, &head[16..]);
        if self.sum != read_u32(head, 12) {
            return Err(corruption("has a header that does not match its checksum"));
        }
        if read_u64(head, 16) != self.cluster.0 {
            return Err(corruption("belongs to another cluster"));
        }
        let (index, term) = (Index(read_u64(head, 24)), Term(read_u64(head, 32)));
        self.snapshot = Some(LogId { index, term });
        Ok(block)
    }
}

impl Reader {
    /// Creates a reader for a snapshot of `cluster`. `loader` must be empty.
    #[must_use]
    pub fn new(cluster: ClusterId, loader: Loader) -> Self {
        Self { blocks: Blocks::new(cluster), loader }
    }

    /// Returns the decoder, which knows the length of the next chunk.
    #[must_use]
    pub fn blocks(&self) -> &Blocks {
        &self.blocks
    }

    /// Reads the next chunk, which must be complete.
    pub fn part(&mut self, bytes: &[u8]) -> Result<(), Damage> {
        let Self { blocks, loader } = self;
        blocks.part(bytes, |key, value| loader.row(key, value))
    }

    /// Returns the store after the last chunk. Fails unless it is the `announced` snapshot.
    pub fn finish(&mut self, announced: LogId) -> Result<Store, Damage> {
        if !self.blocks.done {
            return Err(corruption("is incomplete"));
        }
        let store = take(&mut self.loader).finish()?;
        if self.blocks.snapshot != Some(announced) || store.applied() != announced {
            return Err(corruption("is not the one that was announced"));
        }
        Ok(store)
    }
}

fn corruption(what: &str) -> Damage {
    Damage::snapshot(what)
}

pub(super) fn read_field<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (len, after) = rest.split_first_chunk::<4>()?;
    let (field, after) = after.split_at_checked(u32::from_be_bytes(*len) as usize)?;
    *rest = after;
    Some(field)
}

pub(super) fn read_u32(bytes: &[u8], at: usize) -> u32 {
    let mut word = [0; 4];
    word.copy_from_slice(&bytes[at..at + 4]);
    u32::from_be_bytes(word)
}

fn read_u64(bytes: &[u8], at: usize) -> u64 {
    let mut long = [0; 8];
    long.copy_from_slice(&bytes[at..at + 8]);
    u64::from_be_bytes(long)
}
