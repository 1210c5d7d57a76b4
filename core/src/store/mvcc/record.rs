//! One version of one key, in encoded form.
//!
//! A record is an encoded `mvccpb.KeyValue` in an exactly sized allocation. Backend rows and API
//! messages share it instead of copying the value.
//!
//! ```text
//!   field   1: key   2: create   3: mod   4: version   5: value   6: lease
//!   bytes   0a len.. 10 varint   18 ..    20 ..        2a len..   30 ..
//!           ^ always             ^ a field that is zero or empty is omitted
//! ```
//!
//! A tombstone contains only the key.
//!
//! Invariants:
//! - The encoding is canonical: fields are ordered, unique and nonzero. Equal records have
//!   equal bytes on every member, and match the standard protobuf encoding.
//! - A `Record` always parses, because it was encoded here or validated by `View::parse`.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};

use crate::api::mvccpb::KeyValue;

const KEY: u8 = 0x0a;
const CREATE: u8 = 0x10;
const MOD: u8 = 0x18;
const VERSION: u8 = 0x20;
const VALUE: u8 = 0x2a;
const LEASE: u8 = 0x30;

/// An encoded key-value or tombstone. Cloning shares the bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct Record(Arc<[u8]>);

/// The kind of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A key-value.
    Put,
    /// A delete.
    Tombstone,
}

/// The decoded fields of a record, borrowing its bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct View<'a> {
    /// The key; never empty.
    pub key: &'a [u8],
    /// Main revision of the put that began this generation of the key (KV-4). Zero in a tombstone.
    pub create: i64,
    /// Main revision of this put. Zero in a tombstone.
    pub modified: i64,
    /// Number of puts in this generation, from 1. Zero in a tombstone.
    pub version: i64,
    /// The value.
    pub value: &'a [u8],
    /// The attached lease, or 0.
    pub lease: i64,
}

impl<'a> View<'a> {
    /// The record of a delete, which has only a key (KV-33).
    pub fn tombstone(key: &'a [u8]) -> Self {
        Self { key, ..Self::default() }
    }

    /// Whether the record marks a deletion.
    pub fn is_tombstone(&self) -> bool {
        Self { key: &[], ..*self } == Self::default()
    }

    /// Appends the canonical encoding.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_bytes(KEY, self.key, out);
        put_number(CREATE, self.create, out);
        put_number(MOD, self.modified, out);
        put_number(VERSION, self.version, out);
        put_bytes(VALUE, self.value, out);
        put_number(LEASE, self.lease, out);
    }

    /// Decodes a record. Returns `None` unless it is canonical and has a key.
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut rest = bytes;
        let view = Self {
            key: take_bytes(KEY, &mut rest)?,
            create: take_number(CREATE, &mut rest)?,
            modified: take_number(MOD, &mut rest)?,
            version: take_number(VERSION, &mut rest)?,
            value: take_bytes(VALUE, &mut rest)?,
            lease: take_number(LEASE, &mut rest)?,
        };
        (rest.is_empty() && !view.key.is_empty()).then_some(view)
    }
}

impl Record {
    /// Encodes `view` into `scratch`, then copies it to an exactly sized allocation.
    pub fn new(view: &View<'_>, scratch: &mut Vec<u8>) -> Self {
        assert!(!view.key.is_empty(), "a record has a key");
        scratch.clear();
        view.encode(scratch);
        Self(Arc::from(scratch.as_slice()))
    }

    /// Validates and copies an encoded record.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        Self::parse_with_view(bytes).map(|(record, _)| record)
    }

    /// Like [`Self::parse`], but also returns the fields decoded during validation.
    pub fn parse_with_view(bytes: &[u8]) -> Option<(Self, View<'_>)> {
        View::parse(bytes).map(|view| (Self(Arc::from(bytes)), view))
    }

    /// Decodes all fields.
    pub fn view(&self) -> View<'_> {
        View::parse(&self.0).expect("a record parses")
    }

    /// Returns the key without decoding the other fields.
    pub fn key(&self) -> &[u8] {
        self.split_key().0
    }

    /// Returns the kind without decoding the other fields.
    pub fn kind(&self) -> Kind {
        if self.split_key().1.is_empty() { Kind::Tombstone } else { Kind::Put }
    }

    fn split_key(&self) -> (&[u8], &[u8]) {
        let mut rest = &*self.0;
        let key = take_bytes(KEY, &mut rest).expect("a record begins with its key");
        (key, rest)
    }

    /// Returns a copy with an empty value, for `keys_only` (KV-15).
    pub fn without_value(&self) -> Self {
        let view = self.view();
        if view.value.is_empty() {
            return self.clone();
        }
        let mut scratch = Vec::with_capacity(self.0.len() - view.value.len());
        Self::new(&View { value: &[], ..view }, &mut scratch)
    }

    /// The encoded bytes, shared.
    pub fn bytes(&self) -> Bytes {
        Bytes::from_owner(self.clone())
    }

    /// Returns the API message, whose key and value share the record's bytes.
    pub fn key_value(&self) -> KeyValue {
        let view = self.view();
        let bytes = self.bytes();
        KeyValue {
            key: bytes.slice_ref(view.key),
            create_revision: view.create,
            mod_revision: view.modified,
            version: view.version,
            value: if view.value.is_empty() { Bytes::new() } else { bytes.slice_ref(view.value) },
            lease: view.lease,
        }
    }
}

impl AsRef<[u8]> for Record {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.view())
    }
}

fn put_number(tag: u8, number: i64, out: &mut Vec<u8>) {
    if number != 0 {
        out.push(tag);
        // Protobuf writes a negative int64 as its two's complement.
        encode_varint(number.cast_unsigned(), out);
    }
}

fn put_bytes(tag: u8, bytes: &[u8], out: &mut Vec<u8>) {
    if !bytes.is_empty() {
        out.push(tag);
        encode_varint(bytes.len() as u64, out);
        out.extend_from_slice(bytes);
    }
}

/// Decodes an integer field. Returns zero if it is omitted, and `None` if it is not canonical.
fn take_number(tag: u8, rest: &mut &[u8]) -> Option<i64> {
    let number = match *rest {
        [first, tail @ ..] if *first == tag => {
            *rest = tail;
            take_varint(rest).filter(|number| *number != 0)?
        }
        _ => 0,
    };
    Some(number.cast_signed())
}

/// Decodes a bytes field, which is empty if omitted. Returns `None` if it is not canonical.
fn take_bytes<'a>(tag: u8, rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let [first, tail @ ..] = *rest else { return Some(&[]) };
    if *first != tag {
        return Some(&[]);
    }
    *rest = tail;
    let len = usize::try_from(take_varint(rest).filter(|len| *len > 0)?).ok()?;
    let (bytes, tail) = rest.split_at_checked(len)?;
    *rest = tail;
    Some(bytes)
}

/// Decodes a varint, rejecting overlong encodings.
#[inline]
fn take_varint(rest: &mut &[u8]) -> Option<u64> {
    if let [byte @ ..0x80, tail @ ..] = *rest {
        *rest = tail;
        return Some(u64::from(*byte)); // Fast path for single-byte varints.
    }
    take_long_varint(rest)
}

fn take_long_varint(rest: &mut &[u8]) -> Option<u64> {
    let before = *rest;
    let number = decode_varint(rest).ok()?;
    let used = before.len() - rest.len();
    // An overlong encoding ends in a zero byte.
    (used == 1 || before[used - 1] != 0).then_some(number)
}
