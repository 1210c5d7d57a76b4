//! A node whose log was damaged: it has lost entries that it had acknowledged.
//!
//! It knows how far its log had come, and counts in every quorum as before:
//! ```text
//!   log        1 2 3 4 . . .        . lost; whoever led counted this copy, and may have committed 7
//!   promised               7@3      a candidate needs a log as recent as this for its vote
//! ```
//! So whoever wins holds every committed entry, and brings them back. This node would not, so it does
//! not campaign.
//!
//! Invariants:
//! - F1. Votes compare with the last entry that was ever acknowledged, not with the last that is there.
//! - F2. A node that lacks acknowledged entries does not campaign.
//! - F3. This ends when an entry as recent as the promised one is durable: a leader has sent it, and
//!   with it all that was committed before.
//!
//! Not here: how the promise is kept on the disk (`wal/mend.rs`).

use super::Raft;
use crate::planted;
use crate::planted::Bug;
use crate::types::LogId;

impl Raft {
    /// What a candidate's log is compared with (F1).
    pub(super) fn acknowledged(&self) -> LogId {
        let last = self.log.last();
        match self.promised {
            Some(_) if planted!(self.config.planted, Bug::LostEntriesForgotten) => last,
            Some(promised) if promised.is_as_recent_as(last) => promised,
            Some(_) | None => last,
        }
    }

    /// F2. Whether this node has all that it has acknowledged.
    pub(super) fn has_everything(&self) -> bool {
        self.promised.is_none() || planted!(self.config.planted, Bug::CampaignsWithoutEntries)
    }

    /// F3. Something has become durable.
    pub(super) fn compare_with_promise(&mut self) {
        let index = self.log.durable();
        let durable = self.log.term_at(index).map(|term| LogId { index, term });
        self.promised
            .take_if(|promised| durable.is_some_and(|durable| durable.is_as_recent_as(*promised)));
    }
}
