//! A record as memory holds it: whole, or as a stub whose value is only in the backend.

use alloc::boxed::Box;

use prost::length_delimiter_len;

use super::BYTES_PER_CHANGE;
use super::record::{Kind, Record};

/// A record or its stub.
#[derive(Clone, Debug)]
pub enum Stored {
    /// The record is in memory.
    Held(Record),
    /// The record is only in the backend. Tombstones are never archived.
    Archived(Box<Archived>),
}

/// The part of an archived record that stays in memory.
#[derive(Clone, Debug)]
pub struct Archived {
    /// A record with the same key and no value. Old versions of a key share one.
    pub head: Record,
    /// Whether `head` also has this record's other fields, as it does for a key's latest version.
    pub has_metadata: bool,
    /// The encoded length of the record.
    pub len: u32,
    /// The hash of the backend row.
    pub hash: u64,
}

impl Stored {
    /// Creates the stub of a record of `len` bytes whose row has this `hash`.
    pub fn stub(head: Record, has_metadata: bool, len: usize, hash: u64) -> Self {
        let len = u32::try_from(len).expect("a record is smaller than 4 GiB");
        Self::Archived(Box::new(Archived { head, has_metadata, len, hash }))
    }

    pub fn key(&self) -> &[u8] {
        match self {
            Self::Held(record) => record.key(),
            Self::Archived(archived) => archived.head.key(),
        }
    }

    pub fn kind(&self) -> Kind {
        match self {
            Self::Held(record) => record.kind(),
            Self::Archived(_) => Kind::Put,
        }
    }

    pub fn is_archived(&self) -> bool {
        matches!(self, Self::Archived(_))
    }

    /// Returns the encoded length of the record.
    pub fn len(&self) -> usize {
        match self {
            Self::Held(record) => record.as_ref().len(),
            Self::Archived(archived) => archived.len as usize,
        }
    }

    /// Returns a record whose fields are right, except possibly for the value.
    pub fn metadata(&self) -> Option<&Record> {
        match self {
            Self::Held(record) => Some(record),
            Self::Archived(archived) => archived.has_metadata.then_some(&archived.head),
        }
    }

    /// Like [`Self::metadata`], for a key's latest record.
    pub fn latest(&self) -> &Record {
        self.metadata().expect("X1: a key's latest record keeps its metadata")
    }

    /// Returns the length of the value of a key's latest record.
    pub fn value_len(&self) -> usize {
        let head = self.latest();
        // A stub lacks the value's field: a tag, the length and the bytes.
        match (self.len() - head.as_ref().len()).checked_sub(1) {
            None => head.view().value.len(),
            Some(field) => (0..field)
                .rev()
                .find(|len| len + length_delimiter_len(*len) == field)
                .expect("C1: the encoding is canonical"),
        }
    }

    /// Returns the budget cost of reading the record. Large archived records cost more.
    pub fn load_cost(&self) -> usize {
        1 + if self.is_archived() { self.len() / BYTES_PER_CHANGE } else { 0 }
    }
}
