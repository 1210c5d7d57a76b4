//! The keys that a request names (semantics KV-8): one key, an interval, or every key from one on.
//! On the wire, all three are a pair of byte strings; here they are three cases.
//!
//! Not here: access rights.

use core::fmt;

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
    /// Reads the wire form: an empty end means one key, an end of one zero byte means no end.
    #[must_use]
    pub fn new(key: &'a [u8], range_end: &'a [u8]) -> Self {
        match range_end {
            [] => Self::One(key),
            [0] => Self::From(key),
            end => Self::Span(key, end),
        }
    }

    /// Whether no key at all can be in it.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Span(key, end) if end <= key)
    }

    /// Whether `key` belongs to it.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::One(only) => key == *only,
            Self::Span(first, end) => *first <= key && key < *end,
            Self::From(first) => *first <= key,
        }
    }

    /// The rest of the range from its key `next` on, when all keys before that have been handled.
    #[must_use]
    pub fn going_on_at<'b>(self, next: &'b [u8]) -> KeyRange<'b>
    where
        'a: 'b,
    {
        match self {
            Self::One(key) => KeyRange::One(key),
            Self::Span(_, end) => KeyRange::Span(next, end),
            Self::From(_) => KeyRange::From(next),
        }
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
