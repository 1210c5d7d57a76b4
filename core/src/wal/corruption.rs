//! Errors for WAL corruption, which is any state that a crash cannot explain.
//!
//! Each message names the file, the offset, the problem and the remedy. A member with a corrupt WAL
//! may have lost a vote or an acknowledged entry, so it must not start normally. `repair.rs`
//! decides whether the WAL can be repaired.

use alloc::format;
use alloc::string::{String, ToString};
use core::fmt;

use super::Identity;

/// Why the WAL cannot be opened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Damage {
    /// The disk reported an error.
    Unreadable {
        /// File name; empty for the directory.
        file: String,
        /// The error.
        error: String,
    },
    /// A file name resembles a WAL file's, but no release writes it.
    Name {
        /// File name.
        file: String,
    },
    /// A required segment is missing.
    Missing {
        /// File name.
        file: String,
        /// The file that needs it.
        needed_by: String,
    },
    /// A segment belongs to a different member or cluster than its predecessors.
    Stranger {
        /// File name.
        file: String,
        /// The owner of this segment.
        found: Identity,
        /// The owner of the preceding segments.
        expected: Identity,
    },
    /// A file's contents are invalid.
    Broken {
        /// File name.
        file: String,
        /// The byte offset of the problem.
        offset: u64,
        /// The check that failed.
        flaw: Flaw,
    },
}

/// How a file's contents are invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flaw {
    /// The file size has changed since creation.
    Size {
        /// The size in its header, if there is a header.
        expected: Option<u64>,
        /// The actual size.
        found: u64,
    },
    /// The header's magic number or checksum is wrong.
    Header,
    /// The format version is unsupported.
    Version(u32),
    /// The header's sequence number does not match the file name.
    Renamed(u64),
    /// A sector's checksum is wrong.
    Sector,
    /// A sector that was durable is blank.
    Lost,
    /// A valid sector belongs to an unexpected batch.
    Misplaced {
        /// The batch number in the sector.
        found: u64,
        /// The expected batch.
        expected: u64,
    },
    /// A segment or batch does not continue from its predecessor.
    Link,
    /// The checksum is valid, but the contents are inconsistent with themselves or earlier data.
    Content(&'static str),
}

impl Damage {
    pub(super) fn broken(file: &str, offset: u64, flaw: Flaw) -> Self {
        Self::Broken { file: file.to_string(), offset, flaw }
    }

    /// Whether a failing disk could explain this. An operator must fix anything else, such as a
    /// misplaced file or one from a newer release or another member.
    #[must_use]
    pub fn may_be_disk_fault(&self) -> bool {
        match self {
            Self::Missing { .. } => true,
            Self::Broken { flaw, .. } => match flaw {
                Flaw::Size { .. }
                | Flaw::Header
                | Flaw::Sector
                | Flaw::Lost
                | Flaw::Misplaced { .. } => true,
                Flaw::Version(_) | Flaw::Renamed(_) | Flaw::Link | Flaw::Content(_) => false,
            },
            Self::Unreadable { .. } | Self::Name { .. } | Self::Stranger { .. } => false,
        }
    }

    /// Describes the problem without the remedy.
    #[must_use]
    pub fn fact(&self) -> String {
        match self {
            Self::Missing { file, .. } => format!("{file} is missing"),
            Self::Broken { file, offset, flaw } => format!("{file} at byte {offset}: {flaw}"),
            Self::Unreadable { .. } | Self::Name { .. } | Self::Stranger { .. } => self.to_string(),
        }
    }

    /// Prefixes the file name with `directory`, so that an operator can find the file.
    #[must_use]
    pub fn within(self, directory: &str) -> Self {
        let path = |file: String| format!("{directory}/{file}");
        match self {
            Self::Unreadable { file, error } => Self::Unreadable { file: path(file), error },
            Self::Name { file } => Self::Name { file: path(file) },
            Self::Missing { file, needed_by } => Self::Missing { file: path(file), needed_by },
            Self::Stranger { file, found, expected } => {
                Self::Stranger { file: path(file), found, expected }
            }
            Self::Broken { file, offset, flaw } => Self::Broken { file: path(file), offset, flaw },
        }
    }
}

impl core::error::Error for Damage {}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable { file, error } if file.is_empty() => {
                write!(f, "cannot read the WAL directory: {error}")
            }
            Self::Unreadable { file, error } => write!(f, "{file} cannot be read: {error}"),
            Self::Name { file } => write!(
                f,
                "{file} looks like a WAL segment but has an invalid name; restore its original \
                 name, or move it elsewhere if it is not a segment"
            ),
            Self::Missing { file, needed_by } => write!(
                f,
                "{file} is missing, but {needed_by} continues it; put back the identical file"
            ),
            Self::Stranger { file, found, expected } => write!(
                f,
                "{file} belongs to {found}, and the files before it to {expected}; put each \
                 member's files into its own directory"
            ),
            Self::Broken { file, offset, flaw: Flaw::Version(version) } => write!(
                f,
                "{file} at byte {offset}: format version {version}, but this release supports \
                 only version 1; run the release that wrote it"
            ),
            Self::Broken { file, offset, flaw } => {
                write!(
                    f,
                    "{file} at byte {offset}: {flaw}; put back a copy of the file from after "
                )?;
                f.write_str(
                    "its last write: an older copy would lose votes or acknowledged entries",
                )
            }
        }
    }
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Size { expected: Some(expected), found } => {
                write!(f, "the file has {found} bytes, but was created with {expected}")
            }
            Self::Size { expected: None, found } => {
                write!(f, "the file has {found} bytes, too few for a header")
            }
            Self::Header => f.write_str("invalid segment header"),
            Self::Version(version) => write!(f, "format version {version}"),
            Self::Renamed(sequence) => write!(f, "segment {sequence:x} has the wrong file name"),
            Self::Sector => f.write_str("sector checksum mismatch"),
            Self::Lost => f.write_str("a previously synced sector is blank"),
            Self::Misplaced { found, expected } => {
                write!(f, "found a sector of batch {found}, expected batch {expected}")
            }
            Self::Link => f.write_str("the data does not continue the preceding batch"),
            Self::Content(what) => write!(f, "the checksum is valid, but {what}"),
        }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member {} of cluster {}", self.member, self.cluster)
    }
}
