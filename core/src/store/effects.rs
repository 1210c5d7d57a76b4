//! The outputs of applied entries: responses, backend rows, watch events and updates for consensus.

use alloc::vec::Vec;

use super::cluster::Standing;
use super::held::Held;
use super::lease::Span;
use super::mvcc::Written;
use super::rows::{Row, Tally};
use crate::api::etcdserverpb::ResponseHeader;
use crate::api::wire::V2Action;
use crate::api::{Login, Refusal, Response, TokenId, short_header};
use crate::request::Answer;
use crate::types::{LeaseId, NodeId, RequestId, Seconds};
use crate::version::ClusterVersion;

/// What applied entries lead to. Each list is in the order of the entries.
#[derive(Debug, Default)]
pub struct Effects {
    /// For the waiting calls. Those of other members' clients are dropped.
    pub answers: Vec<(RequestId, Answer)>,
    /// Answers that wait until removal is durable.
    pub held: Held,
    /// For the durable copy.
    pub rows: Vec<Row>,
    /// For the watchers: a whole number of transactions.
    pub events: Vec<Written>,
    /// For consensus.
    pub facts: Vec<Fact>,
    /// For each lease that ended with keys, how many were deleted.
    pub released: Vec<usize>,
    /// The simple tokens that were given out, and to whom.
    pub log_ins: Vec<(TokenId, Login)>,
    /// Whether users, roles, or the check of them changed.
    pub auth: bool,
    /// Whether an alarm was raised or disarmed.
    pub alarms: bool,
    /// Whether the members changed, or who counts among them.
    pub members: bool,
    /// The learners that were to be promoted, and why some were not.
    pub promotions: Vec<Result<(), Refusal>>,
    /// Whether the version of the cluster changed, or a downgrade began or ended.
    pub version: bool,
    /// What was done to keys of API version 2, and whether it had an effect.
    pub v2: Vec<(V2Action, bool)>,
    /// Bytes of the keys and values that were put.
    pub put_bytes: usize,
}

/// A change by an entry that consensus must know of: it keeps the time of leases.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fact {
    /// The store was replaced: earlier facts do not count any more, and all that do follow.
    Restored,
    /// A lease was granted.
    LeaseGranted(LeaseId, Span),
    /// A client revoked a lease.
    LeaseRevoked(LeaseId),
    /// A lease ended because its time was up.
    LeaseExpired(LeaseId),
    /// The remaining time from which the next leader counts; none after a renewal (LE-14).
    LeaseRemaining(LeaseId, Option<Seconds>),
    /// A member is listed, and stands like this.
    MemberListed(NodeId, Standing),
    /// A member was removed, for ever.
    MemberRemoved(NodeId),
    /// The version of the cluster.
    Version(ClusterVersion),
}

/// The result of a command: an answer or a refusal.
pub(super) type Outcome = Result<Response, Refusal>;

impl Effects {
    /// Adds an answer. It is held until all up to the revision that it awaits is removed.
    pub(super) fn answer(&mut self, id: RequestId, answer: Answer, awaits: Option<i64>) {
        match awaits {
            None => self.answers.push((id, answer)),
            Some(revision) => self.held.hold(revision, id, answer),
        }
    }

    /// Allocates for the deletion of `keys` and their lease, because growing would copy the lists.
    pub(super) fn reserve(&mut self, keys: usize) {
        self.rows.reserve(keys + 1);
        self.events.reserve(keys);
    }

    /// Adds a change of a key, for the durable copy and for the watchers.
    pub(super) fn write(&mut self, written: Written) {
        self.rows.push(Row::record(written.at, &written.record));
        self.events.push(written);
    }
}

/// Records the effects of a command that does not change the revision.
pub(super) struct Recorder<'a> {
    pub effects: &'a mut Effects,
    /// The store's row totals. Replaced rows are subtracted immediately, and new rows are added
    /// when the entry finishes.
    pub tally: &'a mut Tally,
    pub revision: i64,
}

impl Recorder<'_> {
    /// Replaces a row of the table, adds it, or removes it.
    pub fn replace(&mut self, before: Option<Row>, after: Option<Row>) {
        if let Some(row) = &before {
            self.tally.remove_row(row);
        }
        let removed = || before.map(|row| Row { key: row.key, value: None });
        self.effects.rows.extend(after.or_else(removed));
    }

    pub fn header(&self) -> Option<ResponseHeader> {
        short_header(self.revision)
    }
}
