//! What is wrong with a node in a planted build. In any other, all of this does nothing.
//!
//! Not here: bugs that are one condition at the line concerned.

use super::install::IncomingSnapshot;
use super::log::Log;
use super::progress::{Feed, Progress};
use super::{Output, Raft};
use crate::planted;
use crate::planted::Bug;
use crate::quorum::Configuration;
use crate::snap::Order;
use crate::types::{Index, LogId};

impl Raft {
    /// [`Bug::HandoverToStaleLog`]: the target of a transfer claims to hold what the leader holds.
    /// Returns where it says that its log ends.
    pub(super) fn claimed_last(&self) -> LogId {
        let LogId { index, term } = self.log.last();
        if planted!(self.config.planted, Bug::HandoverToStaleLog) {
            return LogId { index: Index(index.0 + 1000), term: self.hard.term };
        }
        LogId { index, term }
    }

    /// [`Bug::SnapshotForgottenEarly`]: the file of a snapshot is removed when the store has taken
    /// it over, and not only when the durable copy has.
    pub(super) fn forget_early(&mut self, applied: Index) {
        if let IncomingSnapshot::Installing(snapshot) = self.incoming
            && snapshot.index == applied
            && planted!(self.config.planted, Bug::SnapshotForgottenEarly)
        {
            self.orders.push(Output::Snapshot(Order::Forget(snapshot)));
        }
    }
}

impl Raft {
    /// [`Bug::SnapshotFromBeforeRefused`]: this node does not count in the snapshot.
    pub(super) fn refuses_snapshot_of(&self, configuration: &Configuration) -> bool {
        let refuses = planted!(self.config.planted, Bug::SnapshotFromBeforeRefused);
        refuses && !configuration.counts(self.config.id)
    }

    /// [`Bug::SnapshotKeepsOldVoters`]: those of the snapshot are ignored.
    pub(super) fn voters_after(&self, snapshot: Configuration) -> Configuration {
        if planted!(self.config.planted, Bug::SnapshotKeepsOldVoters) {
            return self.configuration().clone();
        }
        snapshot
    }
}

impl Log {
    /// [`Bug::StaleAppendTruncates`]: removes all entries behind `index`, unless they are known to
    /// be committed.
    pub(super) fn cut_behind(&mut self, index: Index) {
        self.truncate(index.max(self.committed()).next());
    }
}

impl Progress {
    /// [`Bug::LateEntriesCopied`]: what the peer has not answered goes to it again.
    pub(super) fn send_again(&mut self) {
        let is_probed = matches!(self.feed(), Feed::Probe { .. });
        self.probe(if is_probed { self.next } else { self.matched.next() });
    }

    /// [`Bug::NextBelowMatch`]: a rejection that comes too late moves `next` all the same.
    pub(super) fn rejected_late(&mut self, next: Index) {
        if !matches!(self.feed(), Feed::Snapshot(_)) {
            self.next = next;
            self.check();
        }
    }
}
