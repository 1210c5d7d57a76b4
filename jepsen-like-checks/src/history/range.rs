//! Key ranges: a single key, an interval, or all keys from a given key onward.
//!
//! The wire and history files encode all three as two byte strings, as etcd does:
//!
//! ```text
//! range_end empty          the single key
//! range_end one zero byte  every key at or after key
//! otherwise                every key with key <= it < range_end; none if range_end <= key
//! ```

use std::fmt;

/// A contiguous range of keys, borrowed from a request. Keys are ordered as unsigned bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyRange<'a> {
    /// Exactly this key.
    One(&'a [u8]),
    /// Keys at or after the first and before the second. Empty if the second is not greater.
    Span(&'a [u8], &'a [u8]),
    /// Every key at or after this one.
    From(&'a [u8]),
}

impl<'a> KeyRange<'a> {
    /// Converts from etcd's `key` and `range_end`.
    #[must_use]
    pub fn new(key: &'a [u8], range_end: &'a [u8]) -> Self {
        match range_end {
            [] => Self::One(key),
            [0] => Self::From(key),
            end => Self::Span(key, end),
        }
    }

    /// Returns the start of the range.
    #[must_use]
    pub fn first(&self) -> &'a [u8] {
        match self {
            Self::One(key) | Self::Span(key, _) | Self::From(key) => key,
        }
    }

    /// Whether every key of the range is below `key`.
    #[must_use]
    pub fn ends_before(&self, key: &[u8]) -> bool {
        match self {
            Self::One(only) => *only < key,
            Self::Span(_, end) => *end <= key,
            Self::From(_) => false,
        }
    }

    /// Whether the ranges may overlap.
    #[must_use]
    pub fn meets(&self, other: &Self) -> bool {
        self.contains(other.first()) || other.contains(self.first())
    }

    /// Whether `key` is in the range.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.first() <= key && !self.ends_before(key)
    }
}

impl fmt::Display for KeyRange<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::One(key) => write!(f, "\"{}\"", key.escape_ascii()),
            Self::Span(key, end) => {
                write!(f, "[\"{}\", \"{}\")", key.escape_ascii(), end.escape_ascii())
            }
            Self::From(key) => write!(f, "[\"{}\", ...)", key.escape_ascii()),
        }
    }
}
