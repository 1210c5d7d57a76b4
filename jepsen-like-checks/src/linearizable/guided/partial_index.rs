//! Indexes one part of a history.
//!
//! An operation's entries depend only on itself and on the known keys and leases, so parts can be
//! indexed in parallel and then merged.

use std::ops::Range;

use super::super::known_leases::{self, KnownLeases};
use super::super::{OrderFault, Rejection, Witness};
use super::index::{Answer, By, Change, LeaseChange, Observation, UnansweredWrite, Write};
use super::keys::{Keys, Span};
use super::role::{Role, check_possible};
use super::txn_keys::TxnKeys;
use crate::history::{
    Exchange, LeaseEnd, Operation, PutRequest, RangeRequest, RangeResponse, Request, Revision,
    TxnOperation, TxnResult,
};
use crate::model::kv::Refused;

/// The keys and leases of the whole history.
#[derive(Clone, Copy)]
pub(super) struct Names<'n, 'h> {
    pub(super) known_leases: &'n KnownLeases,
    pub(super) keys: &'n Keys<'h>,
}

/// The index of a part of a history. See `HistoryIndex` for the fields.
#[derive(Default)]
pub(super) struct PartialIndex<'h> {
    pub(super) txn_keys: TxnKeys,
    pub(super) writes: Vec<Write<'h>>,
    pub(super) observations: Vec<Observation<'h>>,
    pub(super) unanswered_writes: Vec<UnansweredWrite<'h>>,
    pub(super) lease_changes: Vec<LeaseChange>,
    pub(super) roles: Vec<Role>,
    pub(super) refused: Vec<(usize, Refused)>,
    pub(super) compactions: Vec<usize>,
    pub(super) lease_users: Vec<usize>,
    pub(super) newest: i64,
}

impl<'h> PartialIndex<'h> {
    /// Indexes the operations in `part`, and rejects responses that are invalid in any state.
    pub(super) fn sort(
        operations: &'h [Operation],
        part: Range<usize>,
        names: Names<'_, 'h>,
    ) -> Result<Self, Box<Rejection>> {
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
            sorted.add(op, &operations[op], names)?;
        }
        sorted.arrange();
        Ok(sorted)
    }

    /// Adds the part that comes next.
    pub(super) fn append(&mut self, mut next: Self) {
        self.txn_keys.append(next.txn_keys);
        self.writes.append(&mut next.writes);
        self.observations.append(&mut next.observations);
        self.unanswered_writes.append(&mut next.unanswered_writes);
        self.lease_changes.append(&mut next.lease_changes);
        self.roles.append(&mut next.roles);
        self.refused.append(&mut next.refused);
        self.compactions.append(&mut next.compactions);
        self.lease_users.append(&mut next.lease_users);
        self.newest = self.newest.max(next.newest);
    }

    /// Sorts by revision, preserving history order for ties. This is fast after a merge, because
    /// both halves are already sorted.
    pub(super) fn arrange(&mut self) {
        self.writes.sort_by_key(|write| write.revision);
        self.observations.sort_by_key(|observation| (observation.at, observation.op));
        self.lease_changes.sort_by_key(|change| (change.at, change.lease, change.op));
    }

    /// Adds a recorded lease expiration.
    pub(super) fn add_lease_end(
        &mut self,
        number: usize,
        end: &'h LeaseEnd,
    ) -> Result<(), Box<Rejection>> {
        let Some(revision) = end.revision else { return Ok(()) };
        let by = By::RecordedEnd(number);
        if revision.0 < 2 {
            let witness = Witness::from(end);
            return Err(OrderFault::RevisionOutOfRange(witness, Revision(2)).into());
        }
        self.newest = self.newest.max(revision.0);
        let change = Change::End(end.lease);
        self.writes.push(Write { revision: revision.0, by, change, span: Span::ALL });
        Ok(())
    }

    fn add(
        &mut self,
        op: usize,
        operation: &'h Operation,
        names: Names<'_, 'h>,
    ) -> Result<(), Box<Rejection>> {
        let reason = names.known_leases.informative_refusal(operation);
        let role = Role::of(operation, reason);
        self.roles.push(role);
        self.refused.extend(reason.map(|reason| (op, reason)));
        self.note_kind(op, &operation.request);
        if let Some(revision) = role.revision() {
            check_possible(operation, role)?;
            self.newest = self.newest.max(revision);
        }
        self.txn_keys.begin();
        if let Some(Exchange::Txn(asked, told)) = operation.exchange() {
            self.txn_keys.add(names.keys, asked, told.succeeded, &told.responses);
        }
        match role {
            Role::Write(revision) => {
                let change = match &operation.request {
                    Request::Txn(txn) => Some((Change::Txn(txn), self.txn_keys.hull())),
                    request => Self::change(names, request),
                };
                let by = By::Operation(op);
                self.writes.extend(change.map(|(change, span)| Write {
                    revision,
                    by,
                    change,
                    span,
                }));
                self.add_observations((op, true), operation, revision - 1, names);
            }
            Role::Read(revision) | Role::SerializableRead(revision) => {
                self.add_observations((op, false), operation, revision, names);
                self.add_lease_change(op, operation);
            }
            Role::UnansweredWrite => {
                let change = Self::change(names, &operation.request);
                self.unanswered_writes.extend(change.map(|(change, span)| UnansweredWrite {
                    op,
                    change,
                    span,
                }));
            }
            Role::RefusedAsFuture(_) | Role::Irrelevant => {}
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
        let (lease, begins) = match operation.exchange() {
            Some(Exchange::LeaseGrant(_, told)) => (told.lease, true),
            Some(Exchange::LeaseRevoke(asked, _)) => (asked.lease, false),
            Some(_) | None => return,
        };
        let at = operation.response().map_or(1, |response| response.revision().0);
        self.lease_changes.push(LeaseChange { at, lease, op, begins });
    }

    /// Records the states that a response shows. `newest` applies where the request has no
    /// revision.
    fn add_observations(
        &mut self,
        (op, wrote): (usize, bool),
        operation: &'h Operation,
        newest: i64,
        names: Names<'_, 'h>,
    ) {
        let mut observe =
            |at: i64, span, answer| self.observations.push(Observation { at, op, span, answer });
        let Some(exchange) = operation.exchange() else { return };
        match exchange {
            Exchange::Range(asked, told) => {
                let at = asked.revision.map_or(newest, |revision| revision.0);
                observe(at, names.keys.span(asked.keys()), Answer::Range(asked, told));
            }
            Exchange::DeleteRange(asked, told) if !wrote => {
                observe(newest, names.keys.span(asked.keys()), Answer::Delete(asked, told));
            }
            Exchange::Txn(asked, told) => {
                if !wrote {
                    observe(newest, self.txn_keys.hull(), Answer::Txn(asked, told));
                }
                let branch = asked.branch(told.succeeded);
                old_ranges(branch, &told.responses, &mut |at, asked, told| {
                    observe(at, names.keys.span(asked.keys()), Answer::Range(asked, told));
                });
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
    fn change(names: Names<'_, 'h>, request: &'h Request) -> Option<(Change<'h>, Span)> {
        match request {
            Request::Put(put) => {
                let key = names.keys.number(&put.key)?;
                let change = match put {
                    PutRequest { ignore_value: false, ignore_lease: false, .. } => {
                        Change::Put { key, value: &put.value, lease: put.lease }
                    }
                    PutRequest { .. } => Change::KeepingPut(put),
                };
                Some((change, Span::one(key)))
            }
            Request::DeleteRange(delete) if delete.key.is_empty() => None,
            Request::DeleteRange(delete) => {
                let span = names.keys.span(delete.keys());
                Some((Change::Delete(span), span))
            }
            Request::Txn(txn) => Some((Change::Txn(txn), names.keys.hull(txn))),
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
fn old_ranges<'h>(
    branch: &'h [TxnOperation],
    told: &'h [TxnResult],
    see: &mut impl FnMut(i64, &'h RangeRequest, &'h RangeResponse),
) {
    for (asked, told) in branch.iter().zip(told) {
        match (asked, told) {
            (TxnOperation::Range(asked), TxnResult::Range(told)) => {
                if let Some(revision) = asked.revision {
                    see(revision.0, asked, told);
                }
            }
            (TxnOperation::Txn(asked), TxnResult::Txn(told)) => {
                old_ranges(asked.branch(told.succeeded), &told.responses, see);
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
