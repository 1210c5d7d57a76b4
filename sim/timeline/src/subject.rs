//! What an event or a violation concerns.

use std::fmt;

use crate::Lane;

/// Something whose history can be followed through a run.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Subject {
    /// The member with this index.
    Member(usize),
    /// A log entry.
    Entry {
        /// Its index.
        index: u64,
        /// Its term, or `None` for all entries at that index.
        term: Option<u64>,
    },
    /// The operation of a client with this number.
    Call(u64),
    /// A request that a member has passed to consensus.
    Request {
        /// The ID of that member.
        member: u64,
        /// The boot ID of its process.
        boot: u64,
        /// The number of the request in that process.
        number: u64,
    },
    /// A range of keys.
    Keys {
        /// The first key.
        start: Vec<u8>,
        /// The first key after the range, or `None` if it is unbounded.
        end: Option<Vec<u8>>,
    },
    /// The changes of one revision.
    Revision(i64),
    /// The compaction of old revisions.
    Compaction,
    /// The lease with this ID.
    Lease(i64),
    /// The watch of a client with this number.
    Watch(u64),
    /// A watcher on a member.
    Watcher {
        /// Its stream.
        stream: u64,
        /// Its watch ID, or `None` for all watchers on that stream.
        id: Option<i64>,
    },
}

impl Subject {
    /// Returns the keys that `key` and `range_end` select in etcd's API.
    #[must_use]
    pub fn keys(key: &[u8], range_end: &[u8]) -> Self {
        let end = match range_end {
            [] => Some([key, &[0]].concat()),
            [0] => None,
            end => Some(end.to_vec()),
        };
        Self::Keys { start: key.to_vec(), end }
    }

    /// Returns the index of a member.
    #[must_use]
    pub fn member(&self) -> Option<usize> {
        if let Self::Member(index) = self { Some(*index) } else { None }
    }

    /// Whether the two have something in common.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Entry { index, term }, Self::Entry { index: other_index, term: other_term }) => {
                index == other_index && may_be_equal(*term, *other_term)
            }
            (
                Self::Watcher { stream, id },
                Self::Watcher { stream: other_stream, id: other_id },
            ) => stream == other_stream && may_be_equal(*id, *other_id),
            (Self::Keys { start, end }, Self::Keys { start: other_start, end: other_end }) => {
                end.as_ref().is_none_or(|end| other_start < end)
                    && other_end.as_ref().is_none_or(|end| start < end)
            }
            (one, other) => one == other,
        }
    }
}

fn may_be_equal<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
    one.zip(other).is_none_or(|(one, other)| one == other)
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member(index) => Lane::Member(*index).fmt(f),
            Self::Entry { index, term: None } => write!(f, "entry {index}"),
            Self::Entry { index, term: Some(term) } => write!(f, "entry {index}@{term}"),
            Self::Call(number) => write!(f, "#{number}"),
            Self::Request { member, boot, number } => {
                write!(f, "request {member}.{boot:x}.{number}")
            }
            Self::Keys { start, end: Some(end) } if end.strip_suffix(&[0]) == Some(start) => {
                write!(f, "{}", start.escape_ascii())
            }
            Self::Keys { start, end } => {
                let end = end.as_deref().unwrap_or_default();
                write!(f, "{}..{}", start.escape_ascii(), end.escape_ascii())
            }
            Self::Revision(revision) => write!(f, "revision {revision}"),
            Self::Compaction => f.write_str("compaction"),
            Self::Lease(id) => write!(f, "lease {id}"),
            Self::Watch(number) => write!(f, "watch {number}"),
            Self::Watcher { stream, id: None } => write!(f, "s{stream}"),
            Self::Watcher { stream, id: Some(id) } => write!(f, "s{stream} watch={id}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_and_unknown_terms_overlap() {
        let entry = |index, term| Subject::Entry { index, term };
        for (one, other, expected) in [
            (Subject::keys(b"a", b""), Subject::keys(b"a", b"b"), true),
            (Subject::keys(b"b", b""), Subject::keys(b"a", b"b"), false),
            (Subject::keys(b"aa", b""), Subject::keys(b"a", b""), false),
            (Subject::keys(b"z", b""), Subject::keys(b"a", b"\0"), true),
            (entry(3, None), entry(3, Some(2)), true),
            (entry(3, Some(1)), entry(3, Some(2)), false),
            (Subject::Lease(3), Subject::Call(3), false),
        ] {
            assert_eq!((one.overlaps(&other), other.overlaps(&one)), (expected, expected));
        }
    }
}
