//! Raft log entries (§5.3).

use core::fmt;

use bytes::Bytes;

use crate::quorum::Configuration;
use crate::request::requester_of;
use crate::types::{Index, LogId, Term};

/// A log entry. Cloning shares the bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The entry's position in the log.
    pub index: Index,
    /// Term of the leader that created it.
    pub term: Term,
    /// An encoded [`crate::api::wire::Command`], right-sized; empty for a new leader's no-op.
    pub command: Bytes,
}

impl Entry {
    /// Returns the entry's index and term.
    #[must_use]
    pub fn id(&self) -> LogId {
        LogId { index: self.index, term: self.term }
    }
}

/// The stored format has no entry types: a no-op is empty, and a membership change is a command.
impl quorate_raft::LogEntry for Entry {
    type Membership = Configuration;

    fn new(LogId { index, term }: LogId, command: Bytes) -> Self {
        Self { index, term, command }
    }

    fn noop(id: LogId) -> Self {
        Self::new(id, Bytes::new())
    }

    fn id(&self) -> LogId {
        self.id()
    }

    fn size(&self) -> usize {
        self.command.len()
    }

    fn membership(&self) -> Option<Configuration> {
        Configuration::in_command(&self.command)
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match requester_of(&self.command) {
            Some(id) => write!(f, "{} {id}", self.id()),
            None if self.command.is_empty() => write!(f, "{} no-op", self.id()),
            None => match Configuration::in_command(&self.command) {
                Some(configuration) => write!(f, "{} {configuration}", self.id()),
                None => write!(f, "{} of the leader", self.id()),
            },
        }
    }
}
