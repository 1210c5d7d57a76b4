//! Reads fjall's journals up to the last valid batch, without changing them.
//!
//! ```text
//!   0.jnl   batch | batch | batch | torn or lost | batch ..
//!           +------- valid -------+ the rest was never synced, or is corrupt
//!
//!   batch   start   1 | items (4) | sequence number (8)
//!           item    2 | kind | compression | keyspace (8) | lengths (2, 4, 4) | key | value     ..
//!           clear   4 | keyspace (8)                                                            ..
//!           end     3 | xxh3 of items and clears (8) | "FJL\x03"                  little-endian
//! ```
//! After a power failure, any unsynced page may be missing, even if later pages exist. If it is
//! inside a batch, fjall rejects the journal as corrupt. Elsewhere, fjall silently truncates the
//! file. Each journal is therefore truncated after its last valid batch before fjall opens it.
//!
//! Invariant: fjall accepts every batch that this module considers valid.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

use super::check::parse_number;

pub(crate) const START: u8 = 1;
pub(crate) const ITEM: u8 = 2;
pub(crate) const END: u8 = 3;
pub(crate) const CLEAR: u8 = 4;
pub(crate) const TRAILER: [u8; 4] = *b"FJL\x03";

const VALUE: u8 = 0;
const TOMBSTONE: u8 = 1;
const PLAIN: u8 = 0;
pub(crate) const ITEM_HEAD: usize = 20;

/// The size of a read in bytes.
const BLOCK: usize = 64 << 10;

/// The result of reading a journal.
#[derive(Debug)]
pub(crate) struct Journal {
    path: PathBuf,
    /// The offset of the end of the last valid batch.
    valid_len: u64,
    /// Whether any batch clears a keyspace.
    clears: bool,
    /// Why the next batch is invalid, unless the valid ones are followed by zeros.
    corruption: Option<&'static str>,
}

/// Changes that fjall has made atomically.
#[derive(Debug)]
pub(crate) struct Batch {
    /// fjall's sequence number, which increases with each batch. No checksum covers it.
    pub number: u64,
    /// The changes, in order.
    pub changes: Vec<Change>,
}

/// A change of one keyspace.
#[derive(Debug)]
pub(crate) struct Change {
    /// fjall's keyspace ID.
    pub keyspace: u64,
    /// The key and its new value, which is absent for a deletion. `None` clears the keyspace.
    pub row: Option<(Bytes, Option<Bytes>)>,
}

/// The fields before an item's key and value.
pub(crate) struct ItemHead {
    pub keyspace: u64,
    /// The lengths of the key and the value.
    pub key: u64,
    pub value: u64,
    pub has_value: bool,
}

impl ItemHead {
    pub(crate) fn parse(head: [u8; ITEM_HEAD]) -> Option<Self> {
        let [kind @ (VALUE | TOMBSTONE), PLAIN, rest @ ..] = head else { return None };
        let number = |from: usize, to: usize| {
            rest[from..to].iter().rev().fold(0, |checksum, byte| checksum << 8 | u64::from(*byte))
        };
        let (keyspace, key, value) = (number(0, 8), number(8, 10), number(10, 14));
        (value == number(14, 18)).then_some(Self { keyspace, key, value, has_value: kind == VALUE })
    }
}

/// Why reading ended.
enum Stop {
    /// No batch begins here.
    End,
    /// The batch is incomplete or invalid.
    Torn(&'static str),
    /// The file cannot be read.
    Failed(io::Error),
}

/// Lists the journals in a directory, oldest first.
pub(crate) fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut journals = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let digits = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".jnl"));
        if let Some(number) = digits.and_then(parse_number).filter(|_| !path.is_dir()) {
            journals.push((number, path));
        }
    }
    journals.sort_unstable();
    Ok(journals.into_iter().map(|(_, path)| path).collect())
}

impl Journal {
    /// Reads a journal and calls `each` for every valid batch. `last` tracks the previous sequence
    /// number across journals.
    pub(crate) fn read(
        path: PathBuf,
        last: &mut Option<u64>,
        mut each: impl FnMut(Batch),
    ) -> io::Result<Self> {
        let file = File::open(&path)?;
        let mut reader = Reader {
            remaining: file.metadata()?.len(),
            input: BufReader::with_capacity(BLOCK, file),
            sum: Xxh3::new(),
        };
        let len = reader.remaining;
        let (mut valid_len, mut clears) = (0, false);
        let corruption = loop {
            match reader.batch(*last) {
                Ok(batch) => {
                    // In journals written by 0.1.0, sequence numbers may restart after a clear.
                    let cleared = batch.changes.iter().any(|change| change.row.is_none());
                    clears |= cleared;
                    *last = Some(batch.number).filter(|_| !cleared);
                    valid_len = len - reader.remaining;
                    each(batch);
                }
                Err(Stop::End) => break None,
                Err(Stop::Torn(reason)) => break Some(reason),
                Err(Stop::Failed(error)) => return Err(error),
            }
        };
        Ok(Self { path, valid_len, clears, corruption })
    }

    /// Returns the journal's path if it contains a clear.
    pub(crate) fn path_if_clears(&self) -> Option<&Path> {
        self.clears.then_some(&self.path)
    }

    /// Truncates the journal after its last valid batch.
    pub(crate) fn truncate(&self) -> io::Result<()> {
        let Some(corruption) = self.corruption else { return Ok(()) };
        let (path, valid_len) = (self.path.display(), self.valid_len);
        tracing::warn!(
            "truncating {path} at byte {valid_len}: {corruption}; the data will be replayed from the WAL"
        );
        let file = OpenOptions::new().write(true).open(&self.path)?;
        file.set_len(self.valid_len)?;
        file.sync_all()
    }

    /// Describes any invalid data after the last valid batch, with its file and offset.
    pub(crate) fn corruption(&self) -> Option<String> {
        let lost = "data follows a zeroed region";
        let corruption =
            self.corruption.or_else(|| self.has_trailing_data().ok()?.then_some(lost))?;
        Some(format!("{} at byte {}: {corruption}", self.path.display(), self.valid_len))
    }

    /// Whether nonzero bytes follow the last valid batch.
    fn has_trailing_data(&self) -> io::Result<bool> {
        let file = File::open(&self.path)?;
        let (mut at, mut block) = (self.valid_len, vec![0; BLOCK]);
        loop {
            let read = file.read_at(&mut block, at)?;
            if read == 0 || !is_blank(&block[..read]) {
                return Ok(read > 0);
            }
            at += read as u64;
        }
    }
}

/// Rewrites the valid batches of the newest journal in place, and syncs it. A page that the kernel
/// failed to write stays readable in the cache, and no later fsync reports the error.
pub(crate) fn rewrite_newest(directory: &Path) -> io::Result<()> {
    let Some(path) = list(directory)?.pop() else { return Ok(()) };
    let Journal { path, valid_len, .. } = Journal::read(path, &mut None, drop)?;
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let mut block = Vec::new();
    for at in (0..valid_len).step_by(BLOCK) {
        block.resize(usize::try_from(valid_len - at).map_or(BLOCK, |rest| rest.min(BLOCK)), 0);
        file.read_exact_at(&mut block, at)?;
        file.write_all_at(&block, at)?;
    }
    file.sync_all()
}

/// Whether all bytes are zero: the first is zero, and each equals its predecessor.
fn is_blank(bytes: &[u8]) -> bool {
    bytes.split_first().is_none_or(|(first, rest)| *first == 0 && *rest == bytes[..rest.len()])
}

struct Reader {
    input: BufReader<File>,
    /// The number of unread bytes.
    remaining: u64,
    sum: Xxh3,
}

impl Reader {
    fn batch(&mut self, last: Option<u64>) -> Result<Batch, Stop> {
        if self.remaining == 0 {
            return Err(Stop::End);
        }
        match self.array()? {
            [START] => {}
            [0] => return Err(Stop::End),
            [_] => return Err(Stop::Torn("invalid batch header")),
        }
        let count = u32::from_le_bytes(self.array()?);
        let number = u64::from_le_bytes(self.array()?);
        if last.is_some_and(|last| number <= last) {
            return Err(Stop::Torn("a batch is out of order"));
        }
        // No checksum covers the number, and a huge one would exhaust fjall's counter.
        if number >= 1 << 62 {
            return Err(Stop::Torn("a batch number is out of range"));
        }
        self.sum.reset();
        let mut changes = Vec::new();
        for _ in 0..count {
            changes.push(self.change()?);
        }
        let expected = self.sum.digest();
        let [END] = self.array()? else { return Err(Stop::Torn("a batch has no end marker")) };
        if u64::from_le_bytes(self.array()?) != expected {
            return Err(Stop::Torn("a batch does not match its checksum"));
        }
        if self.array()? != TRAILER {
            return Err(Stop::Torn("a batch has no end marker"));
        }
        Ok(Batch { number, changes })
    }

    fn change(&mut self) -> Result<Change, Stop> {
        let unknown = Err(Stop::Torn("a batch contains an invalid record"));
        match self.array()? {
            [ITEM] => {}
            [CLEAR] => {
                let keyspace: [u8; 8] = self.array()?;
                self.sum.update(&[CLEAR]);
                self.sum.update(&keyspace);
                return Ok(Change { keyspace: u64::from_le_bytes(keyspace), row: None });
            }
            [_] => return unknown,
        }
        let head: [u8; ITEM_HEAD] = self.array()?;
        let Some(ItemHead { keyspace, key, value, has_value }) = ItemHead::parse(head) else {
            return unknown;
        };
        let row = self.bytes(key + value)?;
        self.sum.update(&[ITEM]);
        self.sum.update(&head);
        self.sum.update(&row);
        let (key, value) = (row.slice(..key as usize), row.slice(key as usize..));
        Ok(Change { keyspace, row: Some((key, has_value.then_some(value))) })
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Stop> {
        let mut array = [0; N];
        self.fill(&mut array)?;
        Ok(array)
    }

    /// Reads `len` bytes. The length may be corrupt, so the file size bounds the allocation.
    fn bytes(&mut self, len: u64) -> Result<Bytes, Stop> {
        let len = usize::try_from(len.min(self.remaining.saturating_add(1)));
        let mut bytes = vec![0; len.map_err(|_| Stop::Torn("a value is too large"))?];
        self.fill(&mut bytes)?;
        Ok(Bytes::from(bytes))
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), Stop> {
        let left = self.remaining.checked_sub(bytes.len() as u64);
        self.remaining = left.ok_or(Stop::Torn("the file ends inside a batch"))?;
        self.input.read_exact(bytes).map_err(Stop::Failed)
    }
}
