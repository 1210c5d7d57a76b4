//! Checks that revisions never decrease, without using the model.
//!
//! - `sessions`: among the operations of one client.
//! - `real_time`: between any operation and one that was invoked after it returned.
//! - `endpoints`: among the responses of one member, including serializable reads.
//!
//! Serializable reads may be stale, so the first two rules do not check their revisions. But these
//! revisions existed, so later operations are checked against them.
//!
//! The third rule holds only until a member restarts or loads a snapshot. To use it, a history must
//! give the member a new endpoint name after each of these events.
//!
//! The guided checker includes the real-time rule. On its own, that rule also works for requests
//! that the model does not support.
//!
//! Operations of one client in the same microsecond are ordered by number. Operations of different
//! clients that meet in the same microsecond are concurrent.

use std::collections::BTreeMap;

use crate::history::{History, Micros, OpNumber, Operation, Response, Revision};
use crate::linearizable::{Fault, OrderFault, Scope, Witness};

/// Checks each client's operations. Returns the number of responses compared with an earlier one.
///
/// # Errors
/// A client saw the revision decrease.
pub fn sessions(history: &History) -> Result<usize, Box<Fault>> {
    let mut clients: BTreeMap<_, Vec<&Operation>> = BTreeMap::new();
    for operation in history.operations() {
        clients.entry(operation.client).or_default().push(operation);
    }
    clients.values().map(|operations| sweep(operations, Scope::Session)).sum()
}

/// Checks all operations in real-time order. Returns the number of responses compared with an
/// earlier one.
///
/// # Errors
/// The store's revision decreased.
pub fn real_time(history: &History) -> Result<usize, Box<Fault>> {
    let operations: Vec<&Operation> = history.operations().iter().collect();
    sweep(&operations, Scope::RealTime)
}

/// Checks each endpoint's responses, skipping operations without an endpoint. Returns the number of
/// responses compared with an earlier one.
///
/// # Errors
/// An endpoint's revision decreased.
pub fn endpoints(history: &History) -> Result<usize, Box<Fault>> {
    let mut endpoints: BTreeMap<_, Vec<&Operation>> = BTreeMap::new();
    for operation in history.operations() {
        if let Some(endpoint) = &operation.endpoint {
            endpoints.entry(endpoint).or_default().push(operation);
        }
    }
    endpoints.values().map(|operations| sweep(operations, Scope::Endpoint)).sum()
}

/// A successful operation.
struct Completed<'h> {
    operation: &'h Operation,
    returned: Micros,
    revision: Revision,
}

/// Compares each operation with the highest revision that had returned before its invocation.
fn sweep(operations: &[&Operation], scope: Scope) -> Result<usize, Box<Fault>> {
    let mut by_invocation: Vec<Completed<'_>> =
        operations.iter().filter_map(|op| as_completed(op)).collect();
    let mut by_return: Vec<&Completed<'_>> = Vec::with_capacity(by_invocation.len());
    by_invocation
        .sort_by_key(|completed| (completed.operation.invoked, completed.operation.number));
    by_return.extend(&by_invocation);
    by_return.sort_by_key(|completed| (completed.returned, completed.operation.number));
    let mut by_return = by_return.into_iter().peekable();
    let mut highest: Option<&Completed<'_>> = None;
    let mut compared = 0;
    for later in &by_invocation {
        while let Some(finished) = by_return.next_if(|finished| is_before(finished, later, scope)) {
            if highest.is_none_or(|highest| highest.revision < finished.revision) {
                highest = Some(finished);
            }
        }
        let may_be_stale = scope != Scope::Endpoint && later.operation.request.is_serializable();
        let Some(earlier) = highest.filter(|_| !may_be_stale) else { continue };
        compared += 1;
        if later.revision < earlier.revision {
            let (earlier, later) =
                (Witness::from(earlier.operation), Witness::from(later.operation));
            return Err(OrderFault::RevisionWentBack { scope, earlier, later }.into());
        }
    }
    Ok(compared)
}

fn as_completed(operation: &Operation) -> Option<Completed<'_>> {
    let revision = operation.response().map(Response::revision)?;
    Some(Completed { operation, returned: operation.returned()?, revision })
}

/// Whether `one` returned before `other` was invoked. Within a session, operation numbers break
/// ties.
fn is_before(one: &Completed<'_>, other: &Completed<'_>, scope: Scope) -> bool {
    let invoked: (Micros, OpNumber) = (other.operation.invoked, other.operation.number);
    match scope {
        Scope::Session => (one.returned, one.operation.number) < invoked,
        Scope::RealTime | Scope::Endpoint => one.returned < invoked.0,
    }
}
