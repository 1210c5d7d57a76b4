//! The archive format, version 1. Later releases must keep reading it.
//!
//! ```text
//!   v1/GENERATION/base/NUMBER-CLUSTER-MEMBER-MARK.part    chunks of a snapshot; the last is .last
//!   v1/GENERATION/log/FIRST_INDEX-MARK.seg                entries, up to the one at MARK
//!   v1/clock/now                                          empty; shows the destination's time
//!   v1/members/ID                                         a member's report; see `report.rs`
//!
//!   MARK      index - term - revision - Unix milliseconds - state hash
//!   object    magic (8) | version (4) | item, item .. | CRC-32C (4)
//!   item      mark (5 x 8) | length (4) | a snapshot chunk, or an entry's command
//! ```
//! Integers are big-endian, and hexadecimal in names. A listing alone shows what can be restored.
//! The checksum also covers the name, so an object is valid only in its own place.
//!
//! A segment that was cut before its base was complete ends in `.early`. Any other segment proves
//! that an incomplete base has lost a part.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::num::ParseIntError;
use core::str::FromStr;

use bytes::{Buf, BufMut, Bytes};
use crc32c::{crc32c, crc32c_append};

use super::outcome::Flaw;
use crate::store::Store;
use crate::types::{ClusterId, Index, LogId, NodeId, Term};
use crate::wal::Identity;

const MAGIC: &[u8; 8] = b"quorarch";
const VERSION: u32 = 1;
const ENVELOPE_BYTES: usize = 16;
const ITEM_HEADER_BYTES: usize = 44;

/// The directory of all objects in this format.
pub const ROOT: &str = "v1";
/// The empty object whose modification time shows the destination's clock.
pub const CLOCK: &str = "v1/clock/now";
pub(super) const CLOCK_DIRECTORY: &str = "v1/clock";
/// No valid object is larger.
pub const MAX_OBJECT_BYTES: u64 = 256 << 20;

/// The random ID of a generation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct GenerationId(pub(super) u64);

/// Identifies the state of a store after one entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Mark {
    /// The entry.
    pub id: LogId,
    /// The revision after it.
    pub revision: i64,
    /// When the member applied it, or began the base. It never decreases within a generation.
    pub unix_ms: u64,
    /// The rolling hash of the whole history up to the entry.
    pub hash: u64,
}

/// An entry's command or a snapshot chunk, and the state that it leads to.
pub(super) type Item = (Mark, Bytes);

/// A parsed object name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Name {
    pub generation: GenerationId,
    pub kind: Kind,
    /// The mark of the last item.
    pub mark: Mark,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Part { number: u64, identity: Identity, is_last: bool },
    Segment { first: Index, is_early: bool },
}

/// An object to store. Every attempt has the same name and content.
#[derive(Clone)]
pub struct Upload {
    /// `None` for [`CLOCK`].
    pub(super) name: Option<Name>,
    items: Arc<Vec<Item>>,
}

impl GenerationId {
    /// Returns the name of the directory with its objects.
    #[must_use]
    pub fn directory(self) -> String {
        format!("v1/{self}")
    }

    pub(super) fn base_directory(self) -> String {
        format!("v1/{self}/base")
    }
}

impl fmt::Display for GenerationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for GenerationId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u64::from_str_radix(text, 16).map(Self)
    }
}

impl Mark {
    pub(super) fn of(store: &Store, unix_ms: u64) -> Self {
        Self { id: store.applied(), revision: store.revision(), unix_ms, hash: store.state_hash() }
    }

    /// Whether both have the same history. Members apply it at different times.
    pub(super) fn is_same_state(self, other: Self) -> bool {
        self == Self { unix_ms: self.unix_ms, ..other }
    }

    /// Orders states. The revision comes first, because a restore resets the index.
    pub(super) fn progress(self) -> (i64, Index) {
        (self.revision, self.id.index)
    }

    fn words(self) -> [u64; 5] {
        [self.id.index.0, self.id.term.0, self.revision.cast_unsigned(), self.unix_ms, self.hash]
    }

    fn from_words([index, term, revision, unix_ms, hash]: [u64; 5]) -> Self {
        let id = LogId { index: Index(index), term: Term(term) };
        Self { id, revision: revision.cast_signed(), unix_ms, hash }
    }
}

impl Name {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (generation, rest) = text.strip_prefix("v1/")?.split_once('/')?;
        let (stem, extension) = rest.split_once('/')?.1.split_once('.')?;
        let words = stem.split('-').map(|word| u64::from_str_radix(word, 16).ok());
        let words: Vec<u64> = words.collect::<Option<_>>()?;
        let (head, mark) = words.split_last_chunk()?;
        let mark = Mark::from_words(*mark);
        let kind = match *head {
            [number, cluster, member] => {
                let identity = Identity { cluster: ClusterId(cluster), member: NodeId(member) };
                Kind::Part { number, identity, is_last: extension == "last" }
            }
            [first] if first <= mark.id.index.0 => {
                Kind::Segment { first: Index(first), is_early: extension == "early" }
            }
            _ => return None,
        };
        let name = Self { generation: generation.parse().ok()?, kind, mark };
        let is_valid = mark.revision > 0 && mark.id.index.0 < u64::MAX;
        (is_valid && name.to_string() == text).then_some(name)
    }

    /// Verifies the object with this name, and returns its items.
    pub(crate) fn decode(self, object: &Bytes) -> Result<Vec<Item>, Flaw> {
        let mut body = object.slice_ref(unseal(&self.to_string(), object)?);
        let mut items = Vec::new();
        while body.len() >= ITEM_HEADER_BYTES {
            let mark = Mark::from_words(core::array::from_fn(|_| body.get_u64()));
            let len = body.get_u32() as usize;
            let is_next = match self.kind {
                Kind::Part { .. } => mark == self.mark,
                Kind::Segment { first, .. } => {
                    mark.id.index.0.checked_sub(first.0) == Some(items.len() as u64)
                }
            };
            if !is_next || len > body.len() {
                return Err(Flaw::Malformed);
            }
            items.push((mark, body.split_to(len)));
        }
        let is_complete = body.is_empty() && items.last().is_some_and(|last| last.0 == self.mark);
        if is_complete { Ok(items) } else { Err(Flaw::Malformed) }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let extension = match self.kind {
            Kind::Part { number, identity: Identity { cluster, member }, is_last } => {
                let directory = self.generation.base_directory();
                write!(f, "{directory}/{number:08x}-{:x}-{:x}", cluster.0, member.0)?;
                if is_last { "last" } else { "part" }
            }
            Kind::Segment { first, is_early } => {
                write!(f, "{}/log/{:016x}", self.generation.directory(), first.0)?;
                if is_early { "early" } else { "seg" }
            }
        };
        self.mark.words().iter().try_for_each(|word| write!(f, "-{word:x}"))?;
        write!(f, ".{extension}")
    }
}

impl Upload {
    pub(super) fn new(generation: GenerationId, kind: Kind, items: Vec<Item>) -> Self {
        let (mark, _) = *items.last().expect("an object has an item");
        Self { name: Some(Name { generation, kind, mark }), items: Arc::new(items) }
    }

    pub(super) fn clock() -> Self {
        Self { name: None, items: Arc::default() }
    }

    /// Returns the object's name, relative to the destination.
    #[must_use]
    pub fn name(&self) -> String {
        self.name.map_or_else(|| CLOCK.into(), |name| name.to_string())
    }

    /// Returns the length of an encoded part or segment.
    pub(super) fn size(&self) -> usize {
        let items = self.items.iter().map(|(_, bytes)| ITEM_HEADER_BYTES + bytes.len());
        ENVELOPE_BYTES + items.sum::<usize>()
    }

    /// Returns the object's content. This copies megabytes, so call it without holding a lock.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let Some(name) = self.name else { return Bytes::new() };
        seal(&name.to_string(), self.size() - ENVELOPE_BYTES, |out| {
            for (mark, bytes) in self.items.iter() {
                mark.words().into_iter().for_each(|word| out.put_u64(word));
                out.put_u32(u32::try_from(bytes.len()).expect("an item is smaller than 4 GiB"));
                out.put_slice(bytes);
            }
        })
    }
}

/// Omits the content, which may be secret.
impl fmt::Debug for Upload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name())
    }
}

/// Whether objects can lie below the directory with this name.
#[must_use]
pub fn is_archive_directory(name: &str) -> bool {
    match name.split('/').collect::<Vec<_>>()[..] {
        [ROOT] | [ROOT, "clock" | "members"] => true,
        [ROOT, id] | [ROOT, id, "base" | "log"] => id.parse::<GenerationId>().is_ok(),
        _ => false,
    }
}

/// Wraps a body of `len` bytes in the header and the checksum.
pub(super) fn seal(name: &str, len: usize, write_body: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let mut out = Vec::with_capacity(ENVELOPE_BYTES + len);
    out.put_slice(MAGIC);
    out.put_u32(VERSION);
    write_body(&mut out);
    out.put_u32(checksum(name, &out));
    out.into()
}

/// The inverse of [`seal`].
pub(super) fn unseal<'a>(name: &str, object: &'a [u8]) -> Result<&'a [u8], Flaw> {
    let (content, sum) = object.split_last_chunk().ok_or(Flaw::Checksum)?;
    if checksum(name, content) != u32::from_be_bytes(*sum) {
        return Err(Flaw::Checksum);
    }
    let versioned = content.strip_prefix(MAGIC).ok_or(Flaw::Malformed)?;
    versioned.strip_prefix(&VERSION.to_be_bytes()).ok_or(Flaw::Unsupported)
}

fn checksum(name: &str, content: &[u8]) -> u32 {
    crc32c_append(crc32c(name.as_bytes()), content)
}
