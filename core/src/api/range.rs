//! Key ranges (KV-8): a single key, an interval, or an open-ended range. The wire format encodes
//! all three as `key` and `range_end`.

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
    /// Parses the wire form: an empty `range_end` means a single key, and one zero byte means no
    /// upper bound.
    #[must_use]
    pub fn new(key: &'a [u8], range_end: &'a [u8]) -> Self {
        match range_end {
            [] => Self::One(key),
            [0] => Self::From(key),
            end => Self::Span(key, end),
        }
    }

    /// Whether the range cannot contain any key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Span(key, end) if end <= key)
    }

    /// Whether the range contains `key`.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::One(only) => key == *only,
            Self::Span(first, end) => *first <= key && key < *end,
            Self::From(first) => *first <= key,
        }
    }

    /// Returns the remainder of the range, starting at `next`.
    #[must_use]
    pub fn resume_at<'b>(self, next: &'b [u8]) -> KeyRange<'b>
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
