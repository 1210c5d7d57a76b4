//! Which leases a history names, and what may happen to them without a record.
//!
//! ```text
//! granted, by name                           it may expire at any moment, once for each grant
//! no grant names it, but one without an id   that grant may have made it
//!   was never answered
//! no grant at all                            no request that needs it may be served
//! no grant, revoke or end in the history     leases are not recorded: they are taken to be alive
//! ```
//!
//! Not here: what the end of a lease does (`model/lease.rs`), whether it came too early (`lease.rs`
//! of this crate).

use std::collections::BTreeSet;

use super::informative_refusal;
use crate::history::{
    History, Lease, LeaseGrantRequest, Micros, Operation, Outcome, Request, Response, TxnOperation,
    TxnRequest, TxnResult,
};
use crate::model::kv::Refused;

/// The leases of a history, by where they may come from.
#[derive(Debug, Default)]
pub(super) struct KnownLeases {
    /// Alive from the start, because the history records no grants, revokes or ends.
    pub(super) always_alive: BTreeSet<Lease>,
    /// Possibly made by an unanswered grant that named no id. With the moment of its invocation.
    pub(super) possibly_granted: Vec<(Lease, Micros)>,
    /// The grants that name their lease, answered or not. A lease may expire as often as it is
    /// here.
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
        } else if let Some(invoked) = nameless(operations) {
            known_leases.possibly_granted =
                unnamed().into_iter().map(|lease| (lease, invoked)).collect();
            known_leases.granted.extend(&known_leases.possibly_granted);
        }
        known_leases
    }

    /// The reason of a refusal, if it says something about the state: see the function of this
    /// name. What a store says of leases that the history does not record says nothing.
    pub(super) fn informative_refusal(&self, operation: &Operation) -> Option<Refused> {
        let reason = informative_refusal(operation)?;
        if reason != Refused::LeaseNotFound || self.always_alive.is_empty() {
            return Some(reason);
        }
        let unrecorded =
            used_by(&operation.request).any(|lease| self.always_alive.contains(&lease));
        (!unrecorded).then_some(reason)
    }
}

/// The lease that an operation granted or may have granted, if it is named.
pub(super) fn granted_by(operation: &Operation) -> Option<Lease> {
    match (&operation.request, &operation.outcome) {
        (_, Outcome::Ok { response: Response::LeaseGrant(told), .. }) => Some(told.lease),
        (Request::LeaseGrant(asked), Outcome::Unknown { .. }) => asked.lease,
        (_, Outcome::Ok { .. } | Outcome::Refused { .. } | Outcome::Unknown { .. }) => None,
    }
}

fn granted(operations: &[Operation]) -> Vec<(Lease, Micros)> {
    let grant = |operation: &Operation| Some((granted_by(operation)?, operation.invoked));
    operations.iter().filter_map(grant).collect()
}

/// When the first unanswered grant without an id was invoked.
fn nameless(operations: &[Operation]) -> Option<Micros> {
    let nameless = operations.iter().filter(|operation| {
        matches!(operation.request, Request::LeaseGrant(LeaseGrantRequest { lease: None, .. }))
            && matches!(operation.outcome, Outcome::Unknown { .. })
    });
    nameless.map(|operation| operation.invoked).min()
}

/// The leases that a request needs.
pub(super) fn used_by(request: &Request) -> impl Iterator<Item = Lease> {
    let revoked =
        if let Request::LeaseRevoke(revoke) = request { Some(revoke.lease) } else { None };
    request.puts().filter_map(|put| put.lease).chain(revoked)
}

/// The leases that a transaction needed, by its answer.
pub(super) fn used_by_txn(txn: &TxnRequest, response: &Response) -> Vec<Lease> {
    let mut leases = Vec::new();
    if let Response::Txn(told) = response {
        used_in(txn.branch(told.succeeded), &told.responses, &mut leases);
    }
    leases
}

fn used_in(branch: &[TxnOperation], told: &[TxnResult], leases: &mut Vec<Lease>) {
    for (asked, told) in branch.iter().zip(told) {
        match (asked, told) {
            (TxnOperation::Put(put), _) => leases.extend(put.lease),
            (TxnOperation::Txn(nested), TxnResult::Txn(told)) => {
                used_in(nested.branch(told.succeeded), &told.responses, leases);
            }
            (TxnOperation::Range(_) | TxnOperation::DeleteRange(_) | TxnOperation::Txn(_), _) => {}
        }
    }
}
