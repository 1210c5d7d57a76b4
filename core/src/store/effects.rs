//! The outputs of applied entries: responses, backend rows, watch events and updates for consensus.

use alloc::vec::Vec;

use super::cluster::MemberRole;
use super::held::Held;
use super::lease::Span;
use super::mvcc::Written;
use super::rows::{Row, Tally};
use crate::api::etcdserverpb::ResponseHeader;
use crate::api::wire::V2Action;
use crate::api::{Login, RequestError, Response, TokenId, short_header};
use crate::request::RequestOutcome;
use crate::types::{LeaseId, NodeId, RequestId, Seconds};
use crate::version::ClusterVersion;

/// The effects of applied entries. Each list is in log order.
#[derive(Debug, Default)]
pub struct Effects {
    /// Results for waiting calls. Those for other members' clients are dropped.
    pub answers: Vec<(RequestId, RequestOutcome)>,
    /// Responses to physical compactions, deferred until the deletion of history is durable.
    pub held: Held,
    /// Rows to write to the backend.
    pub rows: Vec<Row>,
    /// Key changes for watchers, always of whole transactions.
    pub events: Vec<Written>,
    /// Changes to report to consensus.
    pub facts: Vec<Fact>,
    /// The number of deleted keys, for each removed lease that had any.
    pub released: Vec<usize>,
    /// The simple tokens that were issued, with their users.
    pub log_ins: Vec<(TokenId, Login)>,
    /// Whether users or roles changed, or auth was enabled or disabled.
    pub auth: bool,
    /// Whether an alarm was raised or disarmed.
    pub alarms: bool,
    /// Whether the members or the voters changed.
    pub members: bool,
    /// The results of learner promotions.
    pub promotions: Vec<Result<(), RequestError>>,
    /// Whether the version of the cluster changed, or a downgrade began or ended.
    pub version: bool,
    /// Each v2 operation, and whether it succeeded.
    pub v2: Vec<(V2Action, bool)>,
    /// Bytes of the keys and values that were put.
    pub put_bytes: usize,
}

/// An applied change that consensus tracks: leases, members and the cluster version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fact {
    /// The store was replaced. Earlier facts are void, and the following ones describe the new
    /// state.
    Restored,
    /// A lease was granted, with this TTL.
    LeaseGranted(LeaseId, Span),
    /// A client revoked a lease.
    LeaseRevoked(LeaseId),
    /// A lease expired.
    LeaseExpired(LeaseId),
    /// The checkpointed TTL that the next leader uses, or `None` after a renewal (LE-14).
    LeaseRemaining(LeaseId, Option<Seconds>),
    /// A member is in the member list, with this role.
    MemberListed(NodeId, MemberRole),
    /// A member was permanently removed.
    MemberRemoved(NodeId),
    /// The cluster version is now this one.
    Version(ClusterVersion),
}

/// The result of a command.
pub(super) type Outcome = Result<Response, RequestError>;

impl Effects {
    /// Adds a response. That of a physical compaction is deferred until the history up to
    /// `awaited_revision` is deleted.
    pub(super) fn respond(
        &mut self,
        id: RequestId,
        result: RequestOutcome,
        awaited_revision: Option<i64>,
    ) {
        match awaited_revision {
            None => self.answers.push((id, result)),
            Some(revision) => self.held.hold(revision, id, result),
        }
    }

    /// Allocates for the deletion of `keys` and their lease, because growing would copy the lists.
    pub(super) fn reserve(&mut self, keys: usize) {
        self.rows.reserve(keys + 1);
        self.events.reserve(keys);
    }

    /// Records a key change for the backend and for watchers.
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
    /// Replaces, adds or deletes a backend row.
    pub(crate) fn replace(&mut self, before: Option<Row>, after: Option<Row>) {
        if let Some(row) = &before {
            self.tally.remove_row(row);
        }
        let removed = || before.map(|row| Row { key: row.key, value: None });
        self.effects.rows.extend(after.or_else(removed));
    }

    pub(crate) fn header(&self) -> Option<ResponseHeader> {
        short_header(self.revision)
    }
}
