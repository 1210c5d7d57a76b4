//! The format of a batch, which is everything that one fsync persists.
//!
//! ```text
//!   0       4       8       12      16                  48                  64
//!   +-------+-------+-------+-------+-------------------+-------------------+
//!   | chain | count | flags | 0     | state, 32 bytes   | mark: index, term |   head
//!   +-------+-------+-------+-------+-------------------+-------------------+
//!   | index u64     | term u64      | length u32 | command ..              |    `count` records
//!   +---------------+---------------+------------+-------------------------+
//!   | 0 ..          | copy of state ; ends with the last sector            |    tail, 32 bytes
//!   +---------------+------------------------------------------------------+
//!   chain    the chain value before this batch; for a segment's first, the header checksum
//!   flags    bit 0, restart: the whole log is discarded, and restarts after the mark
//!   state    term, vote, last log id: the durable state after this batch
//!   mark     entries up to here are discarded; 0@0: no mark
//! ```
//!
//! A batch's records have consecutive indexes. If the first overwrites an existing entry, the log
//! is truncated there. Replay applies the restart, then the records, then the mark.
//!
//! The durable state is stored in both the first and the last sector, so it survives the loss of
//! either. Unused bytes are zero and are covered by the checksums (`sector.rs`).

use alloc::vec::Vec;

use bytes::Bytes;

use super::fields::{Decoder, DurableState, Encoder};
use super::sector::{Framer, PAYLOAD, Unframer};
use crate::entry::Entry;
use crate::types::{Index, LogId, Term};

const HEAD: usize = 64;
pub(super) const TAIL: usize = 32;
const RECORD: usize = 20;
const RESTART: u32 = 1;

/// The metadata of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Head {
    pub(super) chain: u32,
    pub(super) durable: DurableState,
    pub(super) mark: Option<LogId>,
    pub(super) restart: bool,
}

/// A decoded batch.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) head: Head,
    pub(super) entries: Vec<Entry>,
}

/// Returns the number of sectors needed for a batch of `entries`.
pub(super) fn sectors(entries: &[&Entry]) -> usize {
    let records: usize = entries.iter().map(|entry| RECORD + entry.command.len()).sum();
    (HEAD + records + TAIL).div_ceil(PAYLOAD)
}

/// Encodes a batch after `prefix`.
pub(super) fn frame(prefix: &[u8], head: &Head, entries: &[&Entry]) -> Framer {
    let mut framer = Framer::new(prefix, sectors(entries));
    framer.put(&encode_head(head, entries.len()));
    for entry in entries {
        let Ok(len) = u32::try_from(entry.command.len()) else { panic!("{entry} is too long") };
        framer.put(&Encoder::<RECORD>::new().id(entry.id()).u32(len).finish());
        framer.put(&entry.command);
    }
    framer.put_last(&Encoder::<TAIL>::new().durable(&head.durable).finish());
    framer
}

/// Decodes a batch from sectors with valid checksums. Invalid contents cannot have been written by
/// this version, so the whole batch is rejected with the reason.
pub(super) fn parse(sectors: &[u8]) -> Result<Batch, &'static str> {
    let mut reader = Unframer::new(sectors, TAIL);
    let Some((head, count)) = parse_head(&mut reader) else {
        return Err("the batch header is invalid");
    };
    let entries = parse_entries(&mut reader, count);
    if entries.len() != count {
        return Err("the records overflow the batch");
    }
    if reader.remaining() >= PAYLOAD || !reader.is_blank() {
        return Err("the batch has trailing data");
    }
    if sectors.last_chunk::<TAIL>() != Some(&Encoder::<TAIL>::new().durable(&head.durable).finish())
    {
        return Err("the batch trailer does not match its header");
    }
    Ok(Batch { head, entries })
}

fn encode_head(head: &Head, count: usize) -> [u8; HEAD] {
    let Ok(count) = u32::try_from(count) else { panic!("a batch of {count} entries") };
    let flags = if head.restart { RESTART } else { 0 };
    let encoder = Encoder::<HEAD>::new().u32(head.chain).u32(count).u32(flags).u32(0);
    encoder.durable(&head.durable).id(head.mark.unwrap_or_default()).finish()
}

pub(super) fn parse_head(reader: &mut Unframer<'_>) -> Option<(Head, usize)> {
    let bytes = reader.array::<HEAD>()?;
    let mut decoder = Decoder(&bytes);
    let (chain, count, flags) = (decoder.u32(), decoder.u32(), decoder.u32());
    if flags & !RESTART != 0 || decoder.u32() != 0 {
        return None;
    }
    let (durable, mark) = (decoder.durable(), decoder.id());
    let mark = (mark != LogId::default()).then_some(mark);
    let restart = flags & RESTART != 0;
    if restart && mark.is_none() {
        return None;
    }
    Some((Head { chain, durable, mark, restart }, usize::try_from(count).ok()?))
}

/// Decodes up to `count` records, stopping when the data runs out.
fn parse_entries(reader: &mut Unframer<'_>, count: usize) -> Vec<Entry> {
    // `count` comes from disk, so bound the allocation by the available bytes.
    let mut entries = Vec::with_capacity(count.min(reader.remaining() / RECORD));
    while entries.len() < count
        && let Some(entry) = parse_entry(reader)
    {
        entries.push(entry);
    }
    entries
}

pub(super) fn parse_entry(reader: &mut Unframer<'_>) -> Option<Entry> {
    let bytes = reader.array::<RECORD>()?;
    let mut decoder = Decoder(&bytes);
    let (index, term) = (Index(decoder.u64()), Term(decoder.u64()));
    let len = usize::try_from(decoder.u32()).ok()?;
    Some(Entry { index, term, command: Bytes::from(reader.bytes(len)?) })
}
