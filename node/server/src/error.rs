//! The error that a member reports to its handle.

use std::fmt;

/// Why a member did not start, or why it stopped. The message names the cause and the remedy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Error {
    kind: ErrorKind,
    message: String,
}

/// The class of an [`Error`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A setting is unknown, invalid or in conflict with another.
    Config,
    /// An address cannot be bound.
    Listen,
    /// A certificate or key cannot be loaded.
    Tls,
    /// Another member or process is using the data directory or the WAL directory.
    DataDirLocked,
    /// The member cannot bootstrap, join or restart with this configuration and data.
    Startup,
    /// A file operation failed, such as an fsync.
    Storage,
    /// The member's keyspace differs from that of its peers.
    Corrupt,
    /// The member was removed from its cluster.
    Removed,
    /// The peers rejected the data directory, because it is outdated or was replaced.
    Rejected,
    /// The cluster version does not admit this release.
    Version,
    /// The operating system denied a resource, such as threads or file descriptors.
    System,
    /// One of the member's threads panicked.
    Panicked,
}

impl Error {
    /// The class of this error.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }
}

impl ErrorKind {
    pub(crate) fn with(self, message: impl fmt::Display) -> Error {
        Error { kind: self, message: message.to_string() }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

/// Assigns a class to an internal error.
pub trait Classify<T> {
    fn or_kind(self, kind: ErrorKind) -> Result<T, Error>;
}

impl<T, E: fmt::Display> Classify<T> for Result<T, E> {
    fn or_kind(self, kind: ErrorKind) -> Result<T, Error> {
        self.map_err(|error| kind.with(error))
    }
}
