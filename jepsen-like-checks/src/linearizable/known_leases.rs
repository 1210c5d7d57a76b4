//! The leases that a history refers to, and what may happen to them without a record.
//!
//! - A lease that a grant identifies may expire at any time, once per grant.
//! - Any other lease may come from an indeterminate grant without an ID.
//! - If there is no such grant, every request that needs the lease must fail.
//! - If the history has no grants, revocations or expirations at all, every lease is assumed to
//!   exist.

use std::collections::BTreeSet;

use super::informative_error;
use crate::history::{
    History, Lease, LeaseGrantRequest, Micros, Operation, Outcome, Request, Response, TxnOperation,
    TxnRequest, TxnResult,
};
use crate::model::kv::RejectReason;

/// The leases of a history, by where they may come from.
#[derive(Debug, Default)]
pub(super) struct KnownLeases {
    /// Leases that are assumed to exist, because the history records no grants or removals.
    pub(super) always_alive: BTreeSet<Lease>,
    /// Leases that an indeterminate grant without an ID may have created, with its invocation time.
    pub(super) possibly_granted: Vec<(Lease, Micros)>,
    /// Every grant that may have taken effect, with its invocation time. A lease may expire once
    /// per entry.
    pub(super) granted: Vec<(Lease, Micros)>,
}

impl KnownLeases {
    pub(super) fn of(history: &History) -> Self {
        let operations = history.operations();
        let mut known_leases = Self { granted: granted(operations), ..Self::default() };
        let named: BTreeSet<Lease> = known_leases.granted.iter().map(|(lease, _)| *lease).collect();
        let unnamed = || -> BTreeSet<Lease> {
            let used = operations.iter().flat_map(|operation| used_by(&operation.request));
            used.filter(|lease| !named.contains(lease)).collect()
        };
        let recorded = operations.iter().any(|operation| {
            matches!(operation.request, Request::LeaseGrant(_) | Request::LeaseRevoke(_))
        });
        if !recorded && history.lease_ends().is_empty() {
            known_leases.always_alive = unnamed();
        } else if let Some(invoked) = first_anonymous_grant(operations) {
            known_leases.possibly_granted =
                unnamed().into_iter().map(|lease| (lease, invoked)).collect();
            known_leases.granted.extend(&known_leases.possibly_granted);
        }
        known_leases
    }

    /// Like the free function of the same name, but ignores "lease not found" for leases that the
    /// history does not record.
    pub(super) fn informative_error(&self, operation: &Operation) -> Option<RejectReason> {
        let reason = informative_error(operation)?;
        if reason != RejectReason::LeaseNotFound || self.always_alive.is_empty() {
            return Some(reason);
        }
        let unrecorded =
            used_by(&operation.request).any(|lease| self.always_alive.contains(&lease));
        (!unrecorded).then_some(reason)
    }
}

/// Returns the lease that an operation may have granted, if its ID is known.
pub(super) fn granted_by(operation: &Operation) -> Option<Lease> {
    match (&operation.request, &operation.outcome) {
        (_, Outcome::Ok { response: Response::LeaseGrant(response), .. }) => Some(response.lease),
        (Request::LeaseGrant(request), Outcome::Unknown { .. }) => request.lease,
        (_, Outcome::Ok { .. } | Outcome::Rejected { .. } | Outcome::Unknown { .. }) => None,
    }
}

fn granted(operations: &[Operation]) -> Vec<(Lease, Micros)> {
    let grant = |operation: &Operation| Some((granted_by(operation)?, operation.invoked));
    operations.iter().filter_map(grant).collect()
}

/// Returns the invocation time of the first indeterminate grant without an ID.
fn first_anonymous_grant(operations: &[Operation]) -> Option<Micros> {
    let anonymous = operations.iter().filter(|operation| {
        matches!(operation.request, Request::LeaseGrant(LeaseGrantRequest { lease: None, .. }))
            && matches!(operation.outcome, Outcome::Unknown { .. })
    });
    anonymous.map(|operation| operation.invoked).min()
}

/// Returns the leases that a request may need.
pub(super) fn used_by(request: &Request) -> impl Iterator<Item = Lease> {
    let revoked =
        if let Request::LeaseRevoke(revoke) = request { Some(revoke.lease) } else { None };
    request.puts().filter_map(|put| put.lease).chain(revoked)
}

/// Returns the leases used in the branches that a transaction executed.
pub(super) fn used_by_txn(txn: &TxnRequest, response: &Response) -> Vec<Lease> {
    let mut leases = Vec::new();
    if let Response::Txn(reported) = response {
        used_in(txn.branch(reported.succeeded), &reported.responses, &mut leases);
    }
    leases
}

fn used_in(branch: &[TxnOperation], response: &[TxnResult], leases: &mut Vec<Lease>) {
    for (request, response) in branch.iter().zip(response) {
        match (request, response) {
            (TxnOperation::Put(put), _) => leases.extend(put.lease),
            (TxnOperation::Txn(nested), TxnResult::Txn(response)) => {
                used_in(nested.branch(response.succeeded), &response.responses, leases);
            }
            (TxnOperation::Range(_) | TxnOperation::DeleteRange(_) | TxnOperation::Txn(_), _) => {}
        }
    }
}
