//! The history sorted by revision, which is the input of the guided checker.
//!
//! - `writes`: acknowledged changes, sorted by the revision that they created.
//! - `observations`: responses that show some state, sorted by the revision of that state.
//! - `indeterminate_writes`: writes with an unknown outcome, which fill the remaining revisions.
//! - `lease_changes`: successful grants and revocations, sorted by their header revision.
//!
//! A revocation does not report whether it deleted keys, so it may or may not have created its
//! header revision. It is always a lease change. If no acknowledged write has that revision, it is
//! also the first candidate for it.
//!
//! Invariants:
//! - Writes have distinct revisions of at least 2.
//! - An observation's revision is at most its header revision, which is at most `newest`.

use super::super::known_leases::KnownLeases;
use super::super::{Fault, OrderFault, Witness};
use super::keys::{KeyId, Keys, Span};
use super::partial_index::{LookupTables, PartialIndex};
use super::passes::Passes;
use super::role::Role;
use super::txn_keys::TxnKeys;
use crate::history::{
    ByteString, DeleteRangeRequest, DeleteRangeResponse, History, Lease, LeaseEnd, Micros,
    Operation, PutRequest, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use crate::model::kv::RejectReason;

/// What a write does to the store.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Change<'h> {
    Put {
        key: KeyId,
        value: &'h ByteString,
        lease: Option<Lease>,
    },
    Delete(Span),
    /// A transaction: what it does depends on the state.
    Txn(&'h TxnRequest),
    /// A put with `ignore_value` or `ignore_lease`.
    PartialPut(&'h PutRequest),
    /// The revocation or expiration of a lease, which deletes its keys.
    RemoveLease(Lease),
}

/// The origin of a change. A `usize` is an index into the history's operations or lease
/// expirations.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Source {
    Operation(usize),
    /// A lease expiration that the history records.
    RecordedEnd(usize),
    /// An unrecorded lease expiration that the search assumes.
    AssumedEnd(Lease),
}

/// A write that changed something at a known revision.
pub(super) struct Write<'h> {
    pub(super) revision: i64,
    pub(super) source: Source,
    pub(super) change: Change<'h>,
    pub(super) span: Span,
}

/// A response that shows the state at revision `at`.
pub(super) struct Observation<'h> {
    pub(super) at: i64,
    pub(super) op: usize,
    pub(super) span: Span,
    pub(super) exchange: ReadExchange<'h>,
}

/// A request that changed nothing, with its response.
#[derive(Clone, Copy)]
pub(super) enum ReadExchange<'h> {
    Range(&'h RangeRequest, &'h RangeResponse),
    Delete(&'h DeleteRangeRequest, &'h DeleteRangeResponse),
    Txn(&'h TxnRequest, &'h TxnResponse),
}

/// A write whose outcome is unknown.
pub(super) struct IndeterminateWrite<'h> {
    pub(super) op: usize,
    pub(super) change: Change<'h>,
    pub(super) span: Span,
}

/// A successful lease grant or revocation.
#[derive(Clone, Copy)]
pub(super) struct LeaseChange {
    pub(super) at: i64,
    pub(super) lease: Lease,
    pub(super) op: usize,
    pub(super) is_grant: bool,
}

/// A history, sorted by revision.
pub(super) struct HistoryIndex<'h> {
    /// Whether independent passes run sequentially or in parallel.
    pub(super) passes: Passes,
    pub(super) operations: &'h [Operation],
    pub(super) lease_ends: &'h [LeaseEnd],
    pub(super) known_leases: KnownLeases,
    pub(super) keys: Keys<'h>,
    pub(super) txn_keys: TxnKeys,
    pub(super) writes: Vec<Write<'h>>,
    pub(super) observations: Vec<Observation<'h>>,
    pub(super) indeterminate_writes: Vec<IndeterminateWrite<'h>>,
    pub(super) lease_changes: Vec<LeaseChange>,
    /// What each operation contributes.
    pub(super) roles: Vec<Role>,
    /// The operations whose error reveals something about the state.
    pub(super) rejected: Vec<(usize, RejectReason)>,
    /// Compaction requests.
    pub(super) compactions: Vec<usize>,
    /// Operations that grant, need or revoke a lease.
    pub(super) lease_users: Vec<usize>,
    /// The highest revision in any header; 1 if there is none.
    pub(super) newest: i64,
}

impl<'h> HistoryIndex<'h> {
    /// Sorts the operations, and rejects responses that are invalid in any state.
    pub(super) fn new(history: &'h History, passes: Passes) -> Result<Self, Box<Fault>> {
        let operations = history.operations();
        let (known_leases, keys) =
            passes.join(|| KnownLeases::of(history), || Keys::new(operations));
        let names = LookupTables { known_leases: &known_leases, keys: &keys };
        let half = operations.len() / 2;
        let (mut sorted, rest) = passes.try_join(
            || PartialIndex::build(operations, 0..half, names),
            || PartialIndex::build(operations, half..operations.len(), names),
        )?;
        sorted.append(rest);
        let lease_ends = history.lease_ends();
        for (number, end) in lease_ends.iter().enumerate() {
            sorted.add_lease_end(number, end)?;
        }
        sorted.sort_by_revision();
        let PartialIndex {
            txn_keys,
            writes,
            observations,
            indeterminate_writes,
            lease_changes,
            roles,
            ..
        } = sorted;
        let PartialIndex { rejected, compactions, lease_users, newest, .. } = sorted;
        let index = Self {
            passes,
            operations,
            lease_ends,
            known_leases,
            keys,
            txn_keys,
            writes,
            observations,
            indeterminate_writes,
            lease_changes,
            roles,
            rejected,
            compactions,
            lease_users,
            newest,
        };
        match index.writes.windows(2).find(|pair| pair[0].revision == pair[1].revision) {
            Some(pair) => {
                let (first, second) =
                    (index.witness(pair[0].source), index.witness(pair[1].source));
                Err(OrderFault::DuplicateRevision(first, second).into())
            }
            None => Ok(index),
        }
    }

    pub(super) fn witness(&self, source: Source) -> Witness {
        match source {
            Source::Operation(op) => Witness::from(&self.operations[op]),
            Source::RecordedEnd(number) => Witness::from(&self.lease_ends[number]),
            Source::AssumedEnd(lease) => {
                let granted =
                    self.known_leases.granted.iter().find(|(granted, _)| *granted == lease);
                Witness {
                    number: None,
                    client: None,
                    asked: format!("the unobserved removal of lease {lease}"),
                    invoked: granted.map_or(Micros(0), |(_, at)| *at),
                    returned: None,
                    revision: None,
                }
            }
        }
    }

    /// Whether an acknowledged write or a recorded lease expiration created `revision`.
    pub(super) fn is_written(&self, revision: i64) -> bool {
        self.writes.binary_search_by_key(&revision, |write| write.revision).is_ok()
    }
}
