//! A record as memory holds it: whole, or as a stub whose value is only in the backend.

use alloc::boxed::Box;

use prost::length_delimiter_len;

use super::BYTES_PER_CHANGE;
use super::record::{Kind, Record};

/// A record or its stub.
#[derive(Clone, Debug)]
pub(crate) enum Stored {
    /// The record is in memory.
    Held(Record),
    /// The record is only in the backend. Tombstones are never archived.
    Archived(Box<Archived>),
}

/// The part of an archived record that stays in memory.
#[derive(Clone, Debug)]
pub(crate) struct Archived {
    /// A record with the same key and no value. Old versions of a key share one.
    pub head: Record,
    /// The encoded length of the record, and [`HAS_METADATA`].
    len_and_flag: u32,
    /// The CRC-32C of the record, which verifies a load and spares a compaction's hash one.
    pub crc: u32,
    /// The hash of the backend row.
    pub hash: u64,
}

/// A field of its own would make each stub half as large again.
const HAS_METADATA: u32 = 1 << 31;

impl Archived {
    /// Returns the encoded length of the record.
    pub(crate) fn len(&self) -> u32 {
        self.len_and_flag & !HAS_METADATA
    }

    /// Whether `head` also has this record's other fields, as it does for a key's latest version.
    pub(crate) fn has_metadata(&self) -> bool {
        self.len_and_flag & HAS_METADATA != 0
    }

    /// The stub of `record`, whose row has this `hash`. `head` is that record without its value.
    pub(crate) fn new(head: Record, record: &[u8], hash: u64) -> Self {
        assert!(record.len() < HAS_METADATA as usize, "a record is smaller than 2 GiB");
        let len_and_flag = record.len() as u32 | HAS_METADATA;
        Self { head, len_and_flag, crc: crc32c::crc32c(record), hash }
    }

    /// The same stub with a `head` that has only the key right.
    pub(crate) fn sharing(&self, head: Record) -> Self {
        Self { head, len_and_flag: self.len(), ..*self }
    }
}

impl Stored {
    /// Creates the stub of a key's latest record. See [`Archived::new`].
    pub(crate) fn stub(head: Record, record: &[u8], hash: u64) -> Self {
        Self::Archived(Box::new(Archived::new(head, record, hash)))
    }

    pub(crate) fn key(&self) -> &[u8] {
        match self {
            Self::Held(record) => record.key(),
            Self::Archived(archived) => archived.head.key(),
        }
    }

    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::Held(record) => record.kind(),
            Self::Archived(_) => Kind::Put,
        }
    }

    pub(crate) fn is_archived(&self) -> bool {
        matches!(self, Self::Archived(_))
    }

    /// Returns the encoded length of the record.
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Held(record) => record.as_ref().len(),
            Self::Archived(archived) => archived.len() as usize,
        }
    }

    /// Returns a record whose fields are right, except possibly for the value.
    pub(crate) fn metadata(&self) -> Option<&Record> {
        match self {
            Self::Held(record) => Some(record),
            Self::Archived(archived) => archived.has_metadata().then_some(&archived.head),
        }
    }

    /// Like [`Self::metadata`], for a key's latest record.
    pub(crate) fn latest(&self) -> &Record {
        self.metadata().expect("a key's latest record keeps its metadata")
    }

    /// Returns the length of the value of a key's latest record.
    pub(crate) fn value_len(&self) -> usize {
        let head = self.latest();
        // A stub lacks the value's field: a tag, the length and the bytes.
        match (self.len() - head.as_ref().len()).checked_sub(1) {
            None => head.view().value.len(),
            Some(field) => (0..field)
                .rev()
                .find(|len| len + length_delimiter_len(*len) == field)
                .expect("the encoding is canonical"),
        }
    }

    /// Returns the budget cost of reading the record. Large archived records cost more.
    pub(crate) fn load_cost(&self) -> usize {
        1 + if self.is_archived() { self.len() / BYTES_PER_CHANGE } else { 0 }
    }
}
