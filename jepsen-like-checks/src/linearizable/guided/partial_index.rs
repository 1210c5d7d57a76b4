//! Indexes one part of a history.
//!
//! An operation's entries depend only on itself and on the known keys and leases, so parts can be
//! indexed in parallel and then merged.

use std::ops::Range;

use super::super::known_leases::{self, KnownLeases};
use super::super::{Fault, OrderFault, Witness};
use super::index::{
    Change, IndeterminateWrite, LeaseChange, Observation, ReadExchange, Source, Write,
};
use super::keys::{Keys, Span};
use super::role::{Role, check_possible};
use super::txn_keys::TxnKeys;
use crate::history::{
    Exchange, LeaseEnd, Operation, PutRequest, RangeRequest, RangeResponse, Request, Revision,
    TxnOperation, TxnResult,
};
use crate::model::kv::RejectReason;

/// The keys and leases of the whole history.
#[derive(Clone, Copy)]
pub(super) struct LookupTables<'n, 'h> {
    pub(super) known_leases: &'n KnownLeases,
    pub(super) keys: &'n Keys<'h>,
}

/// The index of a part of a history. See `HistoryIndex` for the fields.
#[derive(Default)]
pub(super) struct PartialIndex<'h> {
    pub(super) txn_keys: TxnKeys,
    pub(super) writes: Vec<Write<'h>>,
    pub(super) observations: Vec<Observation<'h>>,
    pub(super) indeterminate_writes: Vec<IndeterminateWrite<'h>>,
    pub(super) lease_changes: Vec<LeaseChange>,
    pub(super) roles: Vec<Role>,
    pub(super) rejected: Vec<(usize, RejectReason)>,
    pub(super) compactions: Vec<usize>,
    pub(super) lease_users: Vec<usize>,
    pub(super) newest: i64,
}

impl<'h> PartialIndex<'h> {
    /// Indexes the operations in `part`, and rejects responses that are invalid in any state.
    pub(super) fn build(
        operations: &'h [Operation],
        part: Range<usize>,
        tables: LookupTables<'_, 'h>,
    ) -> Result<Self, Box<Fault>> {
        let size = part.len();
        let mut sorted = Self {
            txn_keys: TxnKeys::with_capacity(size),
            writes: Vec::with_capacity(size),
            observations: Vec::with_capacity(size),
            roles: Vec::with_capacity(size),
            newest: 1,
            ..Self::default()
        };
        for op in part {
            sorted.add(op, &operations[op], tables)?;
        }
        sorted.sort_by_revision();
        Ok(sorted)
    }

    /// Adds the part that comes next.
    pub(super) fn append(&mut self, mut next: Self) {
        self.txn_keys.append(next.txn_keys);
        self.writes.append(&mut next.writes);
        self.observations.append(&mut next.observations);
        self.indeterminate_writes.append(&mut next.indeterminate_writes);
        self.lease_changes.append(&mut next.lease_changes);
        self.roles.append(&mut next.roles);
        self.rejected.append(&mut next.rejected);
        self.compactions.append(&mut next.compactions);
        self.lease_users.append(&mut next.lease_users);
        self.newest = self.newest.max(next.newest);
    }

    /// Sorts by revision, preserving history order for ties. This is fast after a merge, because
    /// both halves are already sorted.
    pub(super) fn sort_by_revision(&mut self) {
        self.writes.sort_by_key(|write| write.revision);
        self.observations.sort_by_key(|observation| (observation.at, observation.op));
        self.lease_changes.sort_by_key(|change| (change.at, change.lease, change.op));
    }

    /// Adds a recorded lease expiration.
    pub(super) fn add_lease_end(
        &mut self,
        number: usize,
        end: &'h LeaseEnd,
    ) -> Result<(), Box<Fault>> {
        let Some(revision) = end.revision else { return Ok(()) };
        let source = Source::RecordedEnd(number);
        if revision.0 < 2 {
            let witness = Witness::from(end);
            return Err(OrderFault::RevisionOutOfRange(witness, Revision(2)).into());
        }
        self.newest = self.newest.max(revision.0);
        let change = Change::RemoveLease(end.lease);
        self.writes.push(Write { revision: revision.0, source, change, span: Span::ALL });
        Ok(())
    }

    fn add(
        &mut self,
        op: usize,
        operation: &'h Operation,
        tables: LookupTables<'_, 'h>,
    ) -> Result<(), Box<Fault>> {
        let reason = tables.known_leases.informative_error(operation);
        let role = Role::of(operation, reason);
        self.roles.push(role);
        self.rejected.extend(reason.map(|reason| (op, reason)));
        self.note_kind(op, &operation.request);
        if let Some(revision) = role.revision() {
            check_possible(operation, role)?;
            self.newest = self.newest.max(revision);
        }
        self.txn_keys.begin();
        if let Some(Exchange::Txn(requested, response)) = operation.exchange() {
            self.txn_keys.add(tables.keys, requested, response.succeeded, &response.responses);
        }
        match role {
            Role::Write(revision) => {
                let change = match &operation.request {
                    Request::Txn(txn) => Some((Change::Txn(txn), self.txn_keys.hull())),
                    request => Self::change(tables, request),
                };
                let source = Source::Operation(op);
                self.writes.extend(change.map(|(change, span)| Write {
                    revision,
                    source,
                    change,
                    span,
                }));
                self.add_observations((op, true), operation, revision - 1, tables);
            }
            Role::Read(revision) | Role::SerializableRead(revision) => {
                self.add_observations((op, false), operation, revision, tables);
                self.add_lease_change(op, operation);
            }
            Role::IndeterminateWrite => {
                let change = Self::change(tables, &operation.request);
                self.indeterminate_writes.extend(change.map(|(change, span)| IndeterminateWrite {
                    op,
                    change,
                    span,
                }));
            }
            Role::RejectedAsFuture(_) | Role::Irrelevant => {}
        }
        Ok(())
    }

    /// Records compactions and requests that involve leases, which have their own checks.
    fn note_kind(&mut self, op: usize, request: &Request) {
        if matches!(request, Request::Compact(_)) {
            self.compactions.push(op);
        }
        if matches!(request, Request::LeaseGrant(_))
            || known_leases::used_by(request).next().is_some()
        {
            self.lease_users.push(op);
        }
    }

    fn add_lease_change(&mut self, op: usize, operation: &Operation) {
        let (lease, is_grant) = match operation.exchange() {
            Some(Exchange::LeaseGrant(_, reported)) => (reported.lease, true),
            Some(Exchange::LeaseRevoke(request, _)) => (request.lease, false),
            Some(_) | None => return,
        };
        let at = operation.response().map_or(1, |response| response.revision().0);
        self.lease_changes.push(LeaseChange { at, lease, op, is_grant });
    }

    /// Records the states that a response shows. `newest` applies where the request has no
    /// revision.
    fn add_observations(
        &mut self,
        (op, wrote): (usize, bool),
        operation: &'h Operation,
        newest: i64,
        tables: LookupTables<'_, 'h>,
    ) {
        let mut observe = |at: i64, span, reply| {
            self.observations.push(Observation { at, op, span, exchange: reply });
        };
        let Some(exchange) = operation.exchange() else { return };
        match exchange {
            Exchange::Range(request, response) => {
                let at = request.revision.map_or(newest, |revision| revision.0);
                observe(
                    at,
                    tables.keys.span(request.keys()),
                    ReadExchange::Range(request, response),
                );
            }
            Exchange::DeleteRange(request, response) if !wrote => {
                observe(
                    newest,
                    tables.keys.span(request.keys()),
                    ReadExchange::Delete(request, response),
                );
            }
            Exchange::Txn(request, response) => {
                if !wrote {
                    observe(newest, self.txn_keys.hull(), ReadExchange::Txn(request, response));
                }
                let branch = request.branch(response.succeeded);
                for_each_historical_range(
                    branch,
                    &response.responses,
                    &mut |at, request, response| {
                        observe(
                            at,
                            tables.keys.span(request.keys()),
                            ReadExchange::Range(request, response),
                        );
                    },
                );
            }
            Exchange::Put(..)
            | Exchange::DeleteRange(..)
            | Exchange::Compact(..)
            | Exchange::LeaseGrant(..)
            | Exchange::LeaseRevoke(..)
            | Exchange::LeaseKeepAlive(..)
            | Exchange::LeaseTimeToLive(..)
            | Exchange::LeaseLeases(..) => {}
        }
    }

    /// Returns a write's change and the keys that it covers, or `None` if it cannot have an effect.
    fn change(tables: LookupTables<'_, 'h>, request: &'h Request) -> Option<(Change<'h>, Span)> {
        match request {
            Request::Put(put) => {
                let key = tables.keys.id(&put.key)?;
                let change = match put {
                    PutRequest { ignore_value: false, ignore_lease: false, .. } => {
                        Change::Put { key, value: &put.value, lease: put.lease }
                    }
                    PutRequest { .. } => Change::PartialPut(put),
                };
                Some((change, Span::one(key)))
            }
            Request::DeleteRange(delete) if delete.key.is_empty() => None,
            Request::DeleteRange(delete) => {
                let span = tables.keys.span(delete.keys());
                Some((Change::Delete(span), span))
            }
            Request::Txn(txn) => Some((Change::Txn(txn), tables.keys.hull(txn))),
            Request::Range(_)
            | Request::Compact(_)
            | Request::LeaseGrant(_)
            | Request::LeaseRevoke(_)
            | Request::LeaseKeepAlive(_)
            | Request::LeaseTimeToLive(_)
            | Request::LeaseLeases(_) => None,
        }
    }
}

/// Visits the range requests in a branch that specify a revision.
fn for_each_historical_range<'h>(
    branch: &'h [TxnOperation],
    response: &'h [TxnResult],
    visit: &mut impl FnMut(i64, &'h RangeRequest, &'h RangeResponse),
) {
    for (request, response) in branch.iter().zip(response) {
        match (request, response) {
            (TxnOperation::Range(request), TxnResult::Range(response)) => {
                if let Some(revision) = request.revision {
                    visit(revision.0, request, response);
                }
            }
            (TxnOperation::Txn(request), TxnResult::Txn(response)) => {
                for_each_historical_range(
                    request.branch(response.succeeded),
                    &response.responses,
                    visit,
                );
            }
            (
                TxnOperation::Put(_)
                | TxnOperation::Range(_)
                | TxnOperation::DeleteRange(_)
                | TxnOperation::Txn(_),
                _,
            ) => {}
        }
    }
}
