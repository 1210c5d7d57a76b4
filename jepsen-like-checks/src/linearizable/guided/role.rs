//! Classifies each operation by its role in the check, and rejects responses that are invalid in
//! any state.

use super::super::{Fault, OrderFault, Witness};
use crate::history::{
    Exchange, Operation, Outcome, PutRequest, Request, Response, Revision, TxnOperation, TxnResult,
    changed,
};
use crate::model::kv::{MAX_TTL, RejectReason};
use crate::model::txn;

/// What an operation reveals about the order of revisions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    /// It created this revision.
    Write(i64),
    /// It observed this revision as the current one. A revocation may also have created it.
    Read(i64),
    /// It observed this revision, which may have been stale.
    SerializableRead(i64),
    /// It failed because this revision did not exist yet.
    RejectedAsFuture(i64),
    /// Its outcome is unknown, and it may have created a revision.
    IndeterminateWrite,
    /// It reveals nothing about revisions, like a read without a response.
    Irrelevant,
}

impl Role {
    /// Classifies an operation. `reason` is its error, if that reveals something about the state.
    pub(super) fn of(operation: &Operation, reason: Option<RejectReason>) -> Self {
        let request = &operation.request;
        match &operation.outcome {
            Outcome::Ok { response, .. } => {
                let revision = response.revision().0;
                if response.written_revision().is_some() {
                    Self::Write(revision)
                } else if request.is_serializable() {
                    Self::SerializableRead(revision)
                } else {
                    Self::Read(revision)
                }
            }
            Outcome::Rejected { .. } => match (reason, request) {
                (Some(RejectReason::FutureRevision), Request::Range(range)) => range
                    .revision
                    .map_or(Self::Irrelevant, |requested| Self::RejectedAsFuture(requested.0)),
                (Some(RejectReason::FutureRevision), Request::Compact(compact)) => {
                    Self::RejectedAsFuture(compact.revision.0)
                }
                (Some(_) | None, _) => Self::Irrelevant,
            },
            Outcome::Unknown { .. } => match request {
                Request::Put(_) | Request::DeleteRange(_) => Self::IndeterminateWrite,
                Request::Txn(txn) if !txn.is_read_only() && txn::check(txn).is_ok() => {
                    Self::IndeterminateWrite
                }
                // Grants and compactions create no revision. A revocation has the same effect as an
                // expiration, which the search always considers.
                Request::Txn(_)
                | Request::Range(_)
                | Request::Compact(_)
                | Request::LeaseGrant(_)
                | Request::LeaseRevoke(_)
                | Request::LeaseKeepAlive(_)
                | Request::LeaseTimeToLive(_)
                | Request::LeaseLeases(_) => Self::Irrelevant,
            },
        }
    }

    /// Returns the revision in the response header.
    pub(super) fn revision(self) -> Option<i64> {
        match self {
            Self::Write(revision) | Self::Read(revision) | Self::SerializableRead(revision) => {
                Some(revision)
            }
            Self::RejectedAsFuture(_) | Self::IndeterminateWrite | Self::Irrelevant => None,
        }
    }
}

/// Checks that some state can produce the operation's response.
pub(super) fn check_possible(operation: &Operation, role: Role) -> Result<(), Box<Fault>> {
    let (revision, min_revision) = match role {
        Role::Write(revision) => (revision, 2),
        Role::Read(revision) | Role::SerializableRead(revision) => (revision, 1),
        Role::RejectedAsFuture(_) | Role::IndeterminateWrite | Role::Irrelevant => return Ok(()),
    };
    if revision < min_revision {
        let witness = Witness::from(operation);
        return Err(OrderFault::RevisionOutOfRange(witness, Revision(min_revision)).into());
    }
    if let Some(reason) = required_error(operation, revision) {
        return Err(OrderFault::MustBeRejected(Witness::from(operation), reason).into());
    }
    match operation.exchange() {
        Some(Exchange::Txn(requested, response))
            if !shapes_match(requested.branch(response.succeeded), &response.responses) =>
        {
            Err(OrderFault::WrongShape(Witness::from(operation)).into())
        }
        Some(Exchange::LeaseGrant(requested, response))
            if response.ttl < requested.ttl.max(1)
                || requested.lease.is_some_and(|lease| lease != response.lease) =>
        {
            Err(OrderFault::WrongGrant(Witness::from(operation), response.lease, response.ttl)
                .into())
        }
        Some(_) | None => Ok(()),
    }
}

/// Returns the error that a request must have received at `revision`, regardless of the state.
fn required_error(operation: &Operation, revision: i64) -> Option<RejectReason> {
    let request = &operation.request;
    if request.keys().is_some_and(|keys| keys.first().is_empty()) {
        return Some(RejectReason::EmptyKey);
    }
    match request {
        Request::Put(PutRequest { ignore_value: true, value, .. }) if !value.is_empty() => {
            Some(RejectReason::ValueProvided)
        }
        Request::Put(PutRequest { ignore_lease: true, lease: Some(_), .. }) => {
            Some(RejectReason::LeaseProvided)
        }
        Request::Range(range) => range
            .revision
            .is_some_and(|requested| requested.0 > revision)
            .then_some(RejectReason::FutureRevision),
        Request::Compact(compact) if compact.revision.0 < 0 => Some(RejectReason::Compacted),
        Request::Compact(compact) if compact.revision.0 > revision => {
            Some(RejectReason::FutureRevision)
        }
        Request::LeaseGrant(grant) => (grant.ttl > MAX_TTL).then_some(RejectReason::TtlTooLarge),
        Request::Txn(txn) => match (txn::check(txn), operation.response()) {
            (Err(reason), _) => Some(reason),
            (Ok(()), Some(Response::Txn(response))) => {
                let before = revision - i64::from(changed(&response.responses));
                let branch = txn.branch(response.succeeded);
                reads_future_revision(branch, &response.responses, before)
                    .then_some(RejectReason::FutureRevision)
            }
            (Ok(()), _) => None,
        },
        Request::Put(_)
        | Request::DeleteRange(_)
        | Request::Compact(_)
        | Request::LeaseRevoke(_)
        | Request::LeaseKeepAlive(_)
        | Request::LeaseTimeToLive(_)
        | Request::LeaseLeases(_) => None,
    }
}

/// Whether a range in the branch reads a revision above `before`.
fn reads_future_revision(branch: &[TxnOperation], response: &[TxnResult], before: i64) -> bool {
    branch.iter().zip(response).any(|(requested, response)| match (requested, response) {
        (TxnOperation::Range(range), _) => {
            range.revision.is_some_and(|requested| requested.0 > before)
        }
        (TxnOperation::Txn(requested), TxnResult::Txn(response)) => {
            reads_future_revision(requested.branch(response.succeeded), &response.responses, before)
        }
        (TxnOperation::Put(_) | TxnOperation::DeleteRange(_) | TxnOperation::Txn(_), _) => false,
    })
}

/// Whether there is one response for each operation of a branch, of the same kind.
fn shapes_match(branch: &[TxnOperation], response: &[TxnResult]) -> bool {
    branch.len() == response.len()
        && branch.iter().zip(response).all(|(requested, response)| match (requested, response) {
            (TxnOperation::Put(_), TxnResult::Put(_))
            | (TxnOperation::Range(_), TxnResult::Range(_))
            | (TxnOperation::DeleteRange(_), TxnResult::DeleteRange(_)) => true,
            (TxnOperation::Txn(requested), TxnResult::Txn(response)) => {
                shapes_match(requested.branch(response.succeeded), &response.responses)
            }
            (
                TxnOperation::Put(_)
                | TxnOperation::Range(_)
                | TxnOperation::DeleteRange(_)
                | TxnOperation::Txn(_),
                _,
            ) => false,
        })
}
