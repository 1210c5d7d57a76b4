//! Classifies each operation by its role in the check, and rejects responses that are invalid in
//! any state.

use super::super::{OrderFault, Rejection, Witness};
use crate::history::{
    Exchange, Operation, Outcome, PutRequest, Request, Response, Revision, TxnOperation, TxnResult,
    changed,
};
use crate::model::kv::{MOST_TTL, Refused};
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
    RefusedAsFuture(i64),
    /// Its outcome is unknown, and it may have created a revision.
    UnansweredWrite,
    /// It reveals nothing about revisions, like a read without a response.
    Irrelevant,
}

impl Role {
    /// Classifies an operation. `reason` is its error, if that reveals something about the state.
    pub(super) fn of(operation: &Operation, reason: Option<Refused>) -> Self {
        let request = &operation.request;
        match &operation.outcome {
            Outcome::Ok { response, .. } => {
                let revision = response.revision().0;
                if response.made().is_some() {
                    Self::Write(revision)
                } else if request.is_serializable() {
                    Self::SerializableRead(revision)
                } else {
                    Self::Read(revision)
                }
            }
            Outcome::Refused { .. } => match (reason, request) {
                (Some(Refused::FutureRevision), Request::Range(range)) => {
                    range.revision.map_or(Self::Irrelevant, |asked| Self::RefusedAsFuture(asked.0))
                }
                (Some(Refused::FutureRevision), Request::Compact(compact)) => {
                    Self::RefusedAsFuture(compact.revision.0)
                }
                (Some(_) | None, _) => Self::Irrelevant,
            },
            Outcome::Unknown { .. } => match request {
                Request::Put(_) | Request::DeleteRange(_) => Self::UnansweredWrite,
                Request::Txn(txn) if !txn.is_read_only() && txn::check(txn).is_ok() => {
                    Self::UnansweredWrite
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
            Self::RefusedAsFuture(_) | Self::UnansweredWrite | Self::Irrelevant => None,
        }
    }
}

/// Checks that some state can produce the operation's response.
pub(super) fn check_possible(operation: &Operation, role: Role) -> Result<(), Box<Rejection>> {
    let (revision, least) = match role {
        Role::Write(revision) => (revision, 2),
        Role::Read(revision) | Role::SerializableRead(revision) => (revision, 1),
        Role::RefusedAsFuture(_) | Role::UnansweredWrite | Role::Irrelevant => return Ok(()),
    };
    if revision < least {
        let witness = Witness::from(operation);
        return Err(OrderFault::RevisionOutOfRange(witness, Revision(least)).into());
    }
    if let Some(reason) = forbidden(operation, revision) {
        return Err(OrderFault::MustBeRefused(Witness::from(operation), reason).into());
    }
    match operation.exchange() {
        Some(Exchange::Txn(asked, told))
            if !is_shaped(asked.branch(told.succeeded), &told.responses) =>
        {
            Err(OrderFault::WrongShape(Witness::from(operation)).into())
        }
        Some(Exchange::LeaseGrant(asked, told))
            if told.ttl < asked.ttl.max(1)
                || asked.lease.is_some_and(|lease| lease != told.lease) =>
        {
            Err(OrderFault::WrongGrant(Witness::from(operation), told.lease, told.ttl).into())
        }
        Some(_) | None => Ok(()),
    }
}

/// Returns the error that a request must have received at `revision`, regardless of the state.
fn forbidden(operation: &Operation, revision: i64) -> Option<Refused> {
    let request = &operation.request;
    if request.keys().is_some_and(|keys| keys.first().is_empty()) {
        return Some(Refused::EmptyKey);
    }
    match request {
        Request::Put(PutRequest { ignore_value: true, value, .. }) if !value.is_empty() => {
            Some(Refused::ValueProvided)
        }
        Request::Put(PutRequest { ignore_lease: true, lease: Some(_), .. }) => {
            Some(Refused::LeaseProvided)
        }
        Request::Range(range) => range
            .revision
            .is_some_and(|asked| asked.0 > revision)
            .then_some(Refused::FutureRevision),
        Request::Compact(compact) if compact.revision.0 < 0 => Some(Refused::Compacted),
        Request::Compact(compact) if compact.revision.0 > revision => Some(Refused::FutureRevision),
        Request::LeaseGrant(grant) => (grant.ttl > MOST_TTL).then_some(Refused::TtlTooLarge),
        Request::Txn(txn) => match (txn::check(txn), operation.response()) {
            (Err(reason), _) => Some(reason),
            (Ok(()), Some(Response::Txn(told))) => {
                let before = revision - i64::from(changed(&told.responses));
                let branch = txn.branch(told.succeeded);
                is_ahead(branch, &told.responses, before).then_some(Refused::FutureRevision)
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
fn is_ahead(branch: &[TxnOperation], told: &[TxnResult], before: i64) -> bool {
    branch.iter().zip(told).any(|(asked, told)| match (asked, told) {
        (TxnOperation::Range(range), _) => range.revision.is_some_and(|asked| asked.0 > before),
        (TxnOperation::Txn(asked), TxnResult::Txn(told)) => {
            is_ahead(asked.branch(told.succeeded), &told.responses, before)
        }
        (TxnOperation::Put(_) | TxnOperation::DeleteRange(_) | TxnOperation::Txn(_), _) => false,
    })
}

/// Whether there is one response for each operation of a branch, of the same kind.
fn is_shaped(branch: &[TxnOperation], told: &[TxnResult]) -> bool {
    branch.len() == told.len()
        && branch.iter().zip(told).all(|(asked, told)| match (asked, told) {
            (TxnOperation::Put(_), TxnResult::Put(_))
            | (TxnOperation::Range(_), TxnResult::Range(_))
            | (TxnOperation::DeleteRange(_), TxnResult::DeleteRange(_)) => true,
            (TxnOperation::Txn(asked), TxnResult::Txn(told)) => {
                is_shaped(asked.branch(told.succeeded), &told.responses)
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
