//! The history sorted by revision: what the judge works on.
//!
//! ```text
//! writes              answered, and changed something    one for each revision, sorted by it
//! observations        answered, and show some state      sorted by the revision of that state
//! unanswered_writes   no answer, may have taken effect   they fill the revisions without a write
//! lease_changes       answered grants and revokes        sorted by the revision in their header
//! ```
//!
//! A revoke does not say whether it removed keys, so it may have made the revision in its header or
//! found it there. It is a lease change in any case; where no other answered write has that
//! revision, it is also the first candidate for having made it.
//!
//! Invariants:
//! - C1. Writes have revisions from 2 on, no two the same.
//! - C2. An observation shows no state above the revision in its header, and no header is above
//!   `newest`.
//!
//! Not here: sorting one part of a history (`partial_index.rs`), what an operation contributes
//! (`role.rs`), keys as numbers (`keys.rs`), real-time order (`order.rs`), which unanswered write
//! made which revision (`gaps.rs`).

use super::super::known_leases::KnownLeases;
use super::super::{OrderFault, Rejection, Witness};
use super::keys::{KeyId, Keys, Span};
use super::partial_index::{Names, PartialIndex};
use super::passes::Passes;
use super::role::Role;
use super::txn_keys::TxnKeys;
use crate::history::{
    ByteString, DeleteRangeRequest, DeleteRangeResponse, History, Lease, LeaseEnd, Micros,
    Operation, PutRequest, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use crate::model::kv::Refused;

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
    /// A put that keeps the old value or lease.
    KeepingPut(&'h PutRequest),
    /// The end of a lease, revoked or expired, with all its keys.
    End(Lease),
}

/// What made a change. Operations and recorded ends are named by their place in the history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum By {
    Operation(usize),
    /// The end of a lease that the history records.
    RecordedEnd(usize),
    /// The end of a lease that is not on record, but may have happened.
    AssumedEnd(Lease),
}

/// A write that changed something at a known revision.
pub(super) struct Write<'h> {
    pub(super) revision: i64,
    pub(super) by: By,
    pub(super) change: Change<'h>,
    pub(super) span: Span,
}

/// An answer that shows the state of a revision.
pub(super) struct Observation<'h> {
    pub(super) at: i64,
    pub(super) op: usize,
    pub(super) span: Span,
    pub(super) answer: Answer<'h>,
}

/// The request and its answer.
#[derive(Clone, Copy)]
pub(super) enum Answer<'h> {
    Range(&'h RangeRequest, &'h RangeResponse),
    Delete(&'h DeleteRangeRequest, &'h DeleteRangeResponse),
    Txn(&'h TxnRequest, &'h TxnResponse),
}

/// A write without an answer.
pub(super) struct UnansweredWrite<'h> {
    pub(super) op: usize,
    pub(super) change: Change<'h>,
    pub(super) span: Span,
}

/// An answered grant or revoke.
#[derive(Clone, Copy)]
pub(super) struct LeaseChange {
    pub(super) at: i64,
    pub(super) lease: Lease,
    pub(super) op: usize,
    pub(super) begins: bool,
}

/// A history, sorted by revision.
pub(super) struct HistoryIndex<'h> {
    /// Whether independent passes over it run one after the other or at once.
    pub(super) passes: Passes,
    pub(super) operations: &'h [Operation],
    pub(super) lease_ends: &'h [LeaseEnd],
    pub(super) known_leases: KnownLeases,
    pub(super) keys: Keys<'h>,
    pub(super) txn_keys: TxnKeys,
    pub(super) writes: Vec<Write<'h>>,
    pub(super) observations: Vec<Observation<'h>>,
    pub(super) unanswered_writes: Vec<UnansweredWrite<'h>>,
    pub(super) lease_changes: Vec<LeaseChange>,
    /// What each operation contributes.
    pub(super) roles: Vec<Role>,
    /// The refusals that say something about the state: operations and reasons.
    pub(super) refused: Vec<(usize, Refused)>,
    /// Operations that ask for a compaction.
    pub(super) compactions: Vec<usize>,
    /// Operations that grant, need or revoke a lease.
    pub(super) lease_users: Vec<usize>,
    /// The highest revision in any header; 1 if there is none.
    pub(super) newest: i64,
}

impl<'h> HistoryIndex<'h> {
    /// Sorts the operations, and rejects answers that no state can give.
    pub(super) fn new(history: &'h History, passes: Passes) -> Result<Self, Box<Rejection>> {
        let operations = history.operations();
        let (known_leases, keys) =
            passes.two(|| KnownLeases::of(history), || Keys::new(operations));
        let names = Names { known_leases: &known_leases, keys: &keys };
        let half = operations.len() / 2;
        let (mut sorted, rest) = passes.both(
            || PartialIndex::sort(operations, 0..half, names),
            || PartialIndex::sort(operations, half..operations.len(), names),
        )?;
        sorted.append(rest);
        let lease_ends = history.lease_ends();
        for (number, end) in lease_ends.iter().enumerate() {
            sorted.add_lease_end(number, end)?;
        }
        sorted.arrange();
        let PartialIndex {
            txn_keys,
            writes,
            observations,
            unanswered_writes,
            lease_changes,
            roles,
            ..
        } = sorted;
        let PartialIndex { refused, compactions, lease_users, newest, .. } = sorted;
        let index = Self {
            passes,
            operations,
            lease_ends,
            known_leases,
            keys,
            txn_keys,
            writes,
            observations,
            unanswered_writes,
            lease_changes,
            roles,
            refused,
            compactions,
            lease_users,
            newest,
        };
        match index.writes.windows(2).find(|pair| pair[0].revision == pair[1].revision) {
            Some(pair) => {
                let (first, second) = (index.witness(pair[0].by), index.witness(pair[1].by));
                Err(OrderFault::DuplicateRevision(first, second).into())
            }
            None => Ok(index),
        }
    }

    pub(super) fn witness(&self, by: By) -> Witness {
        match by {
            By::Operation(op) => Witness::from(&self.operations[op]),
            By::RecordedEnd(number) => Witness::from(&self.lease_ends[number]),
            By::AssumedEnd(lease) => {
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

    /// Whether an answered write or a recorded lease end has a revision.
    pub(super) fn is_written(&self, revision: i64) -> bool {
        self.writes.binary_search_by_key(&revision, |write| write.revision).is_ok()
    }
}
