//! Keeps elections safe after disk corruption has removed acknowledged entries from a log.
//!
//! ```text
//!   log   1 2 3 4 . . .    Entries 5 to 7 are lost, but a leader may have counted
//!                     ^    this node's copies to commit them.
//! ```
//!
//! The node votes as if it still had those entries, so any winner has all that are committed. It
//! does not campaign, because it lacks them itself. Ordinary replication then repairs its log.

use crate::{Log, LogEntry, LogId};

/// Remembers where the log ended before the corruption, until it is as up-to-date again.
#[derive(Clone, Debug)]
pub(crate) struct LogRepair {
    lost_through: Option<LogId>,
}

impl LogRepair {
    pub(crate) fn new(lost_through: Option<LogId>) -> Self {
        Self { lost_through }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.lost_through.is_none()
    }

    /// Returns the entry to compare candidates with. For an intact log, that is `last_log`.
    pub(crate) fn last_acknowledged(&self, last_log: LogId) -> LogId {
        self.lost_through.filter(|lost| lost.is_as_recent_as(last_log)).unwrap_or(last_log)
    }

    /// Completes the repair once the durable log is as up-to-date as the lost one.
    pub(crate) fn persisted(&mut self, log: &Log<impl LogEntry>) {
        let index = log.durable_index();
        self.lost_through.take_if(|lost| {
            log.term(index).is_some_and(|term| LogId { index, term }.is_as_recent_as(*lost))
        });
    }
}
