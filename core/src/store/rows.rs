//! The backend format: key-value rows in one ordered table.
//!
//! ```text
//!  kind   rest of the key                            value
//!  'a'                                               the position, 76 bytes (below)
//!  'k'    main (8 bytes) sub (8 bytes) ['t']         the record; 't' marks a tombstone (KV-33)
//!  'l'    id (8 bytes)                               the lease (`lease.rs`)
//!  'm'                                               the members, an encoded wire::Configuration
//!  'n'    member (8 bytes) kind (4 bytes)            an alarm that is raised; no value (`alarms.rs`)
//!  'r'    name                                       a role, a wire::Role        \
//!  's'                                               a wire::AuthState            } `auth/rows.rs`
//!  'u'    name                                       a user, a wire::User        /
//!  'v'                                               the cluster's version (`versions.rs`)
//!  'w'    path                                       a key of API version 2, a wire::V2Node   \ `v2/`
//!  'x'    index (8 bytes)                            what happened to one, a wire::V2Event    /
//!
//!  position:  format | index | term | revision | compacted | removed | state hash | sum | size
//!             8 bytes each, big-endian; behind them, their CRC-32C in 4 bytes
//!  format:    feature level | layout, 4 bytes each; so older releases reject a raised level
//! ```
//! Integers are big-endian, so records sort by revision and new ones are appended. The position is
//! written in the same batch as the rows that it covers (KV-31). It sorts first, so that the loader
//! knows what to expect.
//!
//! `sum` is the sum of the hashes of all other rows, and `size` is at least their size. This
//! detects any lost, added or changed row.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use super::alarms::Alarm;
use super::mvcc::{Kind, Record, Revision};
use crate::digest::Digest;
use crate::feature::FeatureLevel;
use crate::types::{Index, LeaseId, LogId, NodeId, Term};

/// The layout that this version writes, and the only one that it reads.
const LAYOUT: u32 = 2;
const WORDS: usize = 9;
/// The encoding of an absent compact revision. Valid ones are at least 0.
pub(crate) const NO_REVISION: i64 = -1;

const POSITION: u8 = b'a';
const RECORD: u8 = b'k';
const LEASE: u8 = b'l';
const MEMBERS: u8 = b'm';
const ALARM: u8 = b'n';
const ROLE: u8 = b'r';
const AUTH: u8 = b's';
const USER: u8 = b'u';
const VERSION: u8 = b'v';
const V2_NODE: u8 = b'w';
const V2_EVENT: u8 = b'x';
const TOMBSTONE: u8 = b't';
/// The length of a put record's key, which is the most common kind.
const PUT_KEY_LEN: usize = 17;

/// The smallest key that a record could have. Only keys of records begin with it.
pub(crate) const FIRST_RECORD: [u8; 1] = [RECORD];

/// A key and its value in the backend. A later row with the same key replaces it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Row {
    /// One byte for the kind of row, then what identifies the row among them.
    pub key: Bytes,
    /// The value, or `None` to delete the row.
    pub value: Option<Bytes>,
}

/// Corruption in the backend, a snapshot or a backup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Damage {
    message: String,
}

/// The key of a row, decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RowKey<'a> {
    /// The position of the table.
    Position,
    /// One revision of one key.
    Record(Revision, Kind),
    /// One lease.
    Lease(LeaseId),
    /// The members of the cluster.
    Members,
    /// An active alarm.
    Alarm(Alarm),
    /// One role.
    Role(&'a str),
    /// Whether auth is enabled, and the auth revision.
    Auth,
    /// One user.
    User(&'a str),
    /// The version of the cluster.
    Version,
    /// A v2 key.
    V2Node(&'a str),
    /// A v2 event.
    V2Event(u64),
}

/// The backend's metadata row: the applied index, and the sums that the other rows must match.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Position {
    /// The level that a member must support to read the table.
    pub feature_level: FeatureLevel,
    /// The last entry whose effects are in the table.
    pub applied: LogId,
    /// The current revision.
    pub revision: i64,
    /// The compact revision, if there has been a compaction.
    pub compacted: Option<i64>,
    /// The latest compact revision whose removal has finished, if any (KV-28).
    pub removed: Option<i64>,
    /// The rolling hash of all applied entries.
    pub state_hash: u64,
    /// The sum of the hashes of all other rows.
    pub sum: u64,
    /// The high-water mark of their size.
    pub size: u64,
}

/// Sums over the rows of a table. They do not depend on the order of changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Tally {
    /// The number of rows.
    pub rows: u64,
    /// Bytes of keys and values.
    pub bytes: u64,
    /// Sum of the hashes of the rows.
    pub sum: u64,
}

impl Row {
    /// Returns the size of the key and value.
    #[must_use]
    pub fn weight(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }

    /// Creates the row for an MVCC record.
    pub fn record(at: Revision, record: &Record) -> Self {
        Self { key: RowKey::Record(at, record.kind()).encode(), value: Some(record.bytes()) }
    }
}

/// Returns the length of a record's row key.
pub(crate) const fn record_key_len(kind: Kind) -> usize {
    match kind {
        Kind::Put => PUT_KEY_LEN,
        Kind::Tombstone => PUT_KEY_LEN + 1,
    }
}

impl<'a> RowKey<'a> {
    /// Encodes the row key.
    pub(crate) fn encode(self) -> Bytes {
        // A full vector becomes `Bytes` without a second allocation.
        let mut key = Vec::with_capacity(PUT_KEY_LEN);
        match self {
            Self::Position => key.push(POSITION),
            Self::Members => key.push(MEMBERS),
            Self::Auth => key.push(AUTH),
            Self::Version => key.push(VERSION),
            Self::Alarm(Alarm { member, kind }) => {
                key.push(ALARM);
                key.extend_from_slice(&member.0.to_be_bytes());
                key.extend_from_slice(&kind.to_be_bytes());
            }
            Self::Role(name) => {
                key.push(ROLE);
                key.extend_from_slice(name.as_bytes());
            }
            Self::User(name) => {
                key.push(USER);
                key.extend_from_slice(name.as_bytes());
            }
            Self::V2Node(path) => {
                key.push(V2_NODE);
                key.extend_from_slice(path.as_bytes());
            }
            Self::V2Event(index) => {
                key.push(V2_EVENT);
                key.extend_from_slice(&index.to_be_bytes());
            }
            Self::Lease(id) => {
                key.push(LEASE);
                key.extend_from_slice(&id.0.to_be_bytes());
            }
            Self::Record(at, kind) => {
                key.push(RECORD);
                key.extend_from_slice(&at.main.to_be_bytes());
                key.extend_from_slice(&u64::from(at.sub).to_be_bytes());
                match kind {
                    Kind::Put => {}
                    Kind::Tombstone => {
                        key.reserve_exact(1);
                        key.push(TOMBSTONE);
                    }
                }
            }
        }
        Bytes::from(key)
    }

    /// Decodes a row key.
    pub(crate) fn parse(key: &'a [u8]) -> Result<Self, Damage> {
        let name = |rest: &'a [u8]| {
            let name = str::from_utf8(rest).ok().filter(|name| !name.is_empty());
            name.ok_or_else(|| Damage::row(key, "has no valid name"))
        };
        match *key {
            [POSITION] => Ok(Self::Position),
            [MEMBERS] => Ok(Self::Members),
            [AUTH] => Ok(Self::Auth),
            [VERSION] => Ok(Self::Version),
            [ROLE, ref rest @ ..] => name(rest).map(Self::Role),
            [USER, ref rest @ ..] => name(rest).map(Self::User),
            [V2_NODE, ref rest @ ..] => name(rest).map(Self::V2Node),
            [V2_EVENT, ref rest @ ..] => {
                let index = rest.try_into().map(|index| Self::V2Event(u64::from_be_bytes(index)));
                index.map_err(|_| Damage::row(key, "has a malformed index"))
            }
            [RECORD, ref rest @ ..] => {
                Self::parse_record(rest).ok_or_else(|| Damage::row(key, "has a malformed revision"))
            }
            [ALARM, ref rest @ ..] => {
                Self::parse_alarm(rest).ok_or_else(|| Damage::row(key, "is not a valid alarm"))
            }
            [LEASE, ref rest @ ..] => {
                Self::parse_lease(rest).ok_or_else(|| Damage::row(key, "has a malformed lease id"))
            }
            _ => Err(Damage::row(key, "has an unknown type")),
        }
    }

    fn parse_alarm(rest: &[u8]) -> Option<Self> {
        let (member, kind) = rest.split_first_chunk()?;
        let (member, kind) =
            (u64::from_be_bytes(*member), i32::from_be_bytes(kind.try_into().ok()?));
        Some(Self::Alarm(Alarm { member: NodeId(member), kind }))
    }

    fn parse_lease(rest: &[u8]) -> Option<Self> {
        let id = i64::from_be_bytes(rest.try_into().ok()?);
        (id != 0).then_some(Self::Lease(LeaseId(id)))
    }

    fn parse_record(rest: &[u8]) -> Option<Self> {
        let (main, rest) = rest.split_first_chunk()?;
        let (sub, rest) = rest.split_first_chunk()?;
        let kind = match *rest {
            [] => Kind::Put,
            [TOMBSTONE] => Kind::Tombstone,
            _ => return None,
        };
        let main = i64::from_be_bytes(*main);
        let sub = u32::try_from(u64::from_be_bytes(*sub)).ok()?;
        (main > 0).then_some(Self::Record(Revision { main, sub }, kind))
    }
}

impl Position {
    /// Encodes the position row.
    pub(crate) fn encode(&self) -> Row {
        let words: [u64; WORDS] = [
            (u64::from(self.feature_level.0) << 32) | u64::from(LAYOUT),
            self.applied.index.0,
            self.applied.term.0,
            self.revision.cast_unsigned(),
            self.compacted.unwrap_or(NO_REVISION).cast_unsigned(),
            self.removed.unwrap_or(NO_REVISION).cast_unsigned(),
            self.state_hash,
            self.sum,
            self.size,
        ];
        let mut value = words.map(u64::to_be_bytes).concat();
        value.extend_from_slice(&crc32c::crc32c(&value).to_be_bytes());
        Row { key: RowKey::Position.encode(), value: Some(Bytes::from(value)) }
    }

    /// Decodes and validates the value of a position row.
    pub(crate) fn parse(value: &[u8]) -> Result<Self, Damage> {
        let corrupt = |message: &str| Damage::row(&[POSITION], message);
        let short = || corrupt("is not a position of 76 bytes");
        let (words, crc) = value.split_last_chunk::<4>().ok_or_else(short)?;
        if crc32c::crc32c(words) != u32::from_be_bytes(*crc) {
            return Err(corrupt("does not match its checksum"));
        }
        let numbers: Vec<u64> =
            words.as_chunks::<8>().0.iter().map(|word| u64::from_be_bytes(*word)).collect();
        let [format, index, term, revision, compacted, removed, state_hash, sum, size] = *numbers
        else {
            return Err(short());
        };
        let feature_level = FeatureLevel((format >> 32) as u32);
        if format as u32 != LAYOUT || feature_level > FeatureLevel::LATEST {
            return Err(corrupt("has an unsupported format version"));
        }
        let applied = LogId { index: Index(index), term: Term(term) };
        let optional = |word: u64| Some(word.cast_signed()).filter(|number| *number != NO_REVISION);
        let (revision, compacted, removed) =
            (revision.cast_signed(), optional(compacted), optional(removed));
        let position =
            Self { feature_level, applied, revision, compacted, removed, state_hash, sum, size };
        position.check().map(|()| position)
    }

    fn check(&self) -> Result<(), Damage> {
        let revisions = [self.removed, self.compacted, Some(self.revision)];
        let in_order =
            revisions.is_sorted() && revisions.iter().flatten().all(|revision| *revision >= 0);
        let is_consistent =
            self.applied.index.0 > 0 || (self.applied.term.0 == 0 && self.revision == 1);
        if in_order && is_consistent && self.revision >= 1 {
            Ok(())
        } else {
            Err(Damage::row(&[POSITION], "contains an invalid state"))
        }
    }
}

impl Tally {
    /// Adds a row, unless it is a deletion. Returns its hash.
    pub(crate) fn add_row(&mut self, row: &Row) -> u64 {
        match &row.value {
            Some(value) => self.add(&row.key, value),
            None => hash_of(&row.key, &[]),
        }
    }

    /// Adds the rows of another tally.
    pub(crate) fn merge(&mut self, other: Self) {
        self.rows += other.rows;
        self.bytes += other.bytes;
        self.sum = self.sum.wrapping_add(other.sum);
    }

    /// Subtracts a row that is replaced or deleted.
    pub(crate) fn remove_row(&mut self, row: &Row) {
        if let Some(value) = &row.value {
            self.remove(&row.key, value);
        }
    }

    /// Adds a new row. Returns its hash.
    pub(crate) fn add(&mut self, key: &[u8], value: &[u8]) -> u64 {
        let hash = hash_of(key, value);
        self.rows += 1;
        self.bytes += weight(key, value);
        self.sum = self.sum.wrapping_add(hash);
        hash
    }

    /// Subtracts a row.
    pub(crate) fn remove(&mut self, key: &[u8], value: &[u8]) {
        self.remove_hashed(weight(key, value), hash_of(key, value));
    }

    /// Subtracts a row by its size and hash.
    pub(crate) fn remove_hashed(&mut self, bytes: u64, hash: u64) {
        self.rows -= 1;
        self.bytes -= bytes;
        self.sum = self.sum.wrapping_sub(hash);
    }
}

fn weight(key: &[u8], value: &[u8]) -> u64 {
    (key.len() + value.len()) as u64
}

/// Returns the hash of a row.
pub(crate) fn hash_of(key: &[u8], value: &[u8]) -> u64 {
    let mut digest = Digest::new(0);
    digest.bytes(key);
    digest.bytes(value);
    digest.finish()
}

impl Damage {
    /// Creates an error about the row with this key.
    pub fn row(key: &[u8], message: &str) -> Self {
        Self { message: alloc::format!("row \"{}\" {message}", key.escape_ascii()) }
    }

    /// Creates an error about a received snapshot.
    pub fn snapshot(message: &str) -> Self {
        Self { message: alloc::format!("a received snapshot {message}") }
    }

    /// Creates an error about the data as a whole.
    pub fn table(message: String) -> Self {
        Self { message }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl core::error::Error for Damage {}
