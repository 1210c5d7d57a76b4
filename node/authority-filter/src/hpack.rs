//! Removes invalid authorities from header blocks (RFC 7541), without decoding the other fields.
//!
//! A client usually adds its authority to the dynamic table, and later refers to it by its index.
//! The server's table lacks a removed entry. So references to it are removed too, and references to
//! older entries are renumbered. The server's table is never the fuller one, so it has every entry
//! that the client may refer to, and no sizes need to be tracked.

use crate::host::{is_host, is_huffman_host};

/// The index of `:authority` in the static table. Its value there is empty.
const AUTHORITY: usize = 1;
/// The index of the newest entry of the dynamic table.
const NEWEST: usize = 62;
/// The name as a string literal, plain and Huffman-coded.
const AUTHORITY_NAMES: [&[u8]; 2] = [b"\x0a:authority", b"\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f"];
/// The bit that marks a Huffman-coded string.
const HUFFMAN: u8 = 0x80;

/// The client's dynamic table. Each entry has one bit, and the newest has the lowest. The default
/// size of 4,096 bytes holds at most 128 entries.
#[derive(Debug, Default)]
pub(crate) struct Table {
    authorities: u128,
    removed: u128,
}

/// The representations of a field (section 6).
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Indexed,
    InsertedLiteral,
    Literal,
    SizeUpdate,
}

/// A field at the start of some bytes.
struct Field<'a> {
    kind: Kind,
    /// The index of the entry or the name, or 0 if the name is a literal.
    index: usize,
    index_bytes: usize,
    /// String literals, each with its length. They are empty if the field has none.
    name: &'a [u8],
    value: &'a [u8],
}

impl Table {
    /// Returns the block for the server, if it differs. The HTTP/2 library reports a malformed one.
    pub(crate) fn filter(&mut self, block: &[u8]) -> Option<Vec<u8>> {
        let mut filtered = Vec::new();
        let (mut at, mut copied) = (0, 0);
        while let Some(field) = Field::read(&block[at..]) {
            let end = at + field.index_bytes + field.name.len() + field.value.len();
            let is_authority = self.is_authority(&field);
            let is_removed = match field.kind {
                Kind::Indexed => field.index == AUTHORITY || has(self.removed, field.index),
                Kind::InsertedLiteral | Kind::Literal => is_authority && !is_valid(field.value),
                Kind::SizeUpdate => false,
            };
            let index = self.servers_index(&field);
            if is_removed {
                filtered.extend_from_slice(&block[copied..at]);
                copied = end;
            } else if index != field.index {
                filtered.extend_from_slice(&block[copied..at]);
                write_integer(&mut filtered, block[at], field.kind.prefix_bits(), index);
                copied = at + field.index_bytes;
            }
            if field.kind == Kind::InsertedLiteral {
                self.authorities = self.authorities << 1 | u128::from(is_authority);
                self.removed = self.removed << 1 | u128::from(is_removed);
            }
            at = end;
        }
        (copied > 0).then(|| [&filtered, &block[copied..]].concat())
    }

    fn is_authority(&self, field: &Field<'_>) -> bool {
        field.index == AUTHORITY
            || has(self.authorities, field.index)
            || AUTHORITY_NAMES.contains(&field.name)
    }

    fn servers_index(&self, field: &Field<'_>) -> usize {
        match bit_of(field.index) {
            Some(_) if field.kind == Kind::SizeUpdate => field.index,
            Some(bit) if self.removed & bit != 0 => AUTHORITY,
            Some(bit) => field.index - (self.removed & (bit - 1)).count_ones() as usize,
            None => field.index,
        }
    }
}

/// Returns the bit of an entry of the dynamic table.
fn bit_of(index: usize) -> Option<u128> {
    1_u128.checked_shl(index.checked_sub(NEWEST)?.try_into().ok()?)
}

fn has(entries: u128, index: usize) -> bool {
    bit_of(index).is_some_and(|bit| entries & bit != 0)
}

/// Returns whether a string literal is a host.
fn is_valid(literal: &[u8]) -> bool {
    let Some((_, start)) = integer(literal, 7) else { return false };
    let text = &literal[start..];
    if literal[0] & HUFFMAN != 0 { is_huffman_host(text) } else { is_host(text) }
}

impl Kind {
    const fn prefix_bits(self) -> u32 {
        match self {
            Self::Indexed => 7,
            Self::InsertedLiteral => 6,
            Self::SizeUpdate => 5,
            Self::Literal => 4,
        }
    }
}

impl<'a> Field<'a> {
    fn read(bytes: &'a [u8]) -> Option<Self> {
        let kind = match bytes.first()? {
            0x80.. => Kind::Indexed,
            0x40..0x80 => Kind::InsertedLiteral,
            0x20..0x40 => Kind::SizeUpdate,
            0x00..0x20 => Kind::Literal,
        };
        let (index, index_bytes) = integer(bytes, kind.prefix_bits())?;
        let mut field = Self { kind, index, index_bytes, name: &[], value: &[] };
        if matches!(kind, Kind::InsertedLiteral | Kind::Literal) {
            if index == 0 {
                field.name = string(&bytes[index_bytes..])?;
            }
            field.value = string(&bytes[index_bytes + field.name.len()..])?;
        }
        Some(field)
    }
}

/// Returns the string literal at the start of `bytes`, with its length.
fn string(bytes: &[u8]) -> Option<&[u8]> {
    let (length, start) = integer(bytes, 7)?;
    bytes.get(..start + length)
}

/// Decodes an integer with a prefix of `bits` bits, and returns it with its length (section 5.1).
fn integer(bytes: &[u8], bits: u32) -> Option<(usize, usize)> {
    let max = (1 << bits) - 1;
    let mut number = usize::from(*bytes.first()?) & max;
    if number < max {
        return Some((number, 1));
    }
    for (nth, byte) in bytes[1..].iter().take(4).enumerate() {
        number += usize::from(byte & 0x7f) << (7 * nth);
        if byte & 0x80 == 0 {
            return Some((number, 2 + nth));
        }
    }
    None
}

/// Encodes an integer, after the bits of `first` that precede the prefix.
fn write_integer(out: &mut Vec<u8>, first: u8, bits: u32, number: usize) {
    let max: u8 = (1 << bits) - 1;
    let Some(mut rest) = number.checked_sub(max.into()) else {
        return out.push(first & !max | number as u8);
    };
    out.push(first | max);
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}
