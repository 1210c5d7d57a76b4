//! The error that a member reports to its handle.

use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};

/// An underlying error of any type.
pub(crate) type Cause = Box<dyn std::error::Error + Send + Sync>;

/// Why a member did not start, or why it stopped. The message names the cause and the remedy.
#[derive(Clone)]
pub struct Error {
    kind: ErrorKind,
    message: String,
    /// The wrappers keep `Error` cloneable and unwind safe.
    source: Option<Arc<AssertUnwindSafe<Cause>>>,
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
    /// Returns the class of this error.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// A failed file operation: `cannot {action} {path}: {cause}`.
    pub(crate) fn file(action: &str, path: &Path, cause: io::Error) -> Self {
        ErrorKind::Storage.wrap(format_args!("cannot {action} {}", path.display()), cause)
    }

    pub(crate) fn caused_by(self, cause: impl Into<Cause>) -> Self {
        Self { source: Some(Arc::new(AssertUnwindSafe(cause.into()))), ..self }
    }

    /// Adds context or a remedy to the message, and keeps the kind and the source.
    pub(crate) fn map_message(self, map: impl FnOnce(String) -> String) -> Self {
        Self { message: map(self.message), ..self }
    }
}

impl ErrorKind {
    pub(crate) fn with(self, message: impl fmt::Display) -> Error {
        Error { kind: self, message: message.to_string(), source: None }
    }

    /// Returns an error with the message of `cause`, and `cause` as its source.
    pub(crate) fn with_cause(self, cause: impl fmt::Display + Into<Cause>) -> Error {
        self.with(&cause).caused_by(cause)
    }

    /// Returns an error with the message `{context}: {cause}`, and `cause` as its source.
    pub(crate) fn wrap(self, context: impl fmt::Display, cause: impl Into<Cause>) -> Error {
        let cause = cause.into();
        self.with(format_args!("{context}: {cause}")).caused_by(cause)
    }
}

/// Ignores the source, which the message already describes.
impl PartialEq for Error {
    fn eq(&self, other: &Self) -> bool {
        self.kind == other.kind && self.message == other.message
    }
}

impl Eq for Error {}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Error").field("kind", &self.kind).field("message", &self.message).finish()
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&*self.source.as_ref()?.0)
    }
}

/// Assigns a class to an internal error.
pub(crate) trait Classify<T> {
    fn or_kind(self, kind: ErrorKind) -> Result<T, Error>;
}

impl<T, E: Into<String>> Classify<T> for Result<T, E> {
    fn or_kind(self, kind: ErrorKind) -> Result<T, Error> {
        self.map_err(|message| kind.with(message.into()))
    }
}

/// Overrides the kind, for a phase that reports all of its failures as one kind.
impl<T> Classify<T> for Result<T, Error> {
    fn or_kind(self, kind: ErrorKind) -> Result<T, Error> {
        self.map_err(|error| Error { kind, ..error })
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error as _;

    use super::*;

    #[test]
    fn source_survives_a_new_kind_and_message() {
        let error = Error::file("read", Path::new("db"), io::Error::other("bad sector"));
        let error = error.map_message(|message| message + "; replace the disk");
        let error = Err::<(), _>(error).or_kind(ErrorKind::Startup).unwrap_err();
        assert_eq!(error, ErrorKind::Startup.with("cannot read db: bad sector; replace the disk"));
        assert!(std::panic::catch_unwind(|| error.source().unwrap().is::<io::Error>()).unwrap());
    }
}
