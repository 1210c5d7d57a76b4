//! Errors from reading a history file. Each message says what was expected.

use std::fmt;
use std::io;

use super::super::Malformed;
use super::line::Kind;
use super::{FORMAT, VERSION};

/// An error from reading a history file.
#[derive(Debug)]
pub struct ReadError {
    /// The line number, starting at 1.
    pub line: u64,
    /// What is wrong with it.
    pub problem: Problem,
}

/// What can be wrong with a line.
#[derive(Debug)]
pub enum Problem {
    /// Reading failed.
    Io(io::Error),
    /// The first line is not the header.
    NoHeader(String),
    /// The header has this unsupported version.
    Version(u64),
    /// The line exceeds this limit, in bytes.
    TooLong(usize),
    /// The line cannot be parsed as the detected kind of record.
    NoRecord(Kind, String),
    /// A response has no `returned` time.
    NoReturn,
    /// An operation with an unknown outcome has a `returned` time.
    ReturnOfUnknown,
    /// The line parses, but violates an invariant of histories.
    Malformed(Malformed),
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.problem)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) => write!(f, "read failed: {error}"),
            Self::NoHeader(what) => write!(
                f,
                "invalid history header ({what}); expected \
                 {{\"format\":\"{FORMAT}\",\"version\":{VERSION}}}",
            ),
            Self::Version(found) => {
                write!(
                    f,
                    "unsupported format version {found}; supported versions are 1 to {VERSION}"
                )
            }
            Self::TooLong(limit) => {
                write!(f, "exceeds the line length limit of {limit} bytes")
            }
            Self::NoRecord(kind, what) => {
                write!(f, "not {kind} ({what}); expected a line like {}", kind.example())
            }
            Self::NoReturn => {
                f.write_str("a response has no `returned`; add the time at which it arrived")
            }
            Self::ReturnOfUnknown => f.write_str(
                "an unknown outcome has `returned`; omit it, because the operation may take \
                 effect at any later time",
            ),
            Self::Malformed(malformed) => malformed.fmt(f),
        }
    }
}

impl std::error::Error for ReadError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match &self.problem {
            Problem::Io(error) => Some(error),
            Problem::Malformed(malformed) => Some(malformed),
            Problem::NoHeader(_)
            | Problem::Version(_)
            | Problem::TooLong(_)
            | Problem::NoRecord(..)
            | Problem::NoReturn
            | Problem::ReturnOfUnknown => None,
        }
    }
}
