//! Gaps: revisions that no acknowledged write created, and the indeterminate writes that may fill
//! them.
//!
//! Each revision is created by exactly one write, and a later response often shows what it wrote:
//!
//! ```text
//! revision       2      3      4         5      6
//! acknowledged   put    put    gap       put    gap
//! observed                     a=x              nothing
//! candidates                   put a=x          put b=y, put c=z, or a delete
//! ```
//!
//! Identical indeterminate writes form a *class*, and are used in order of their earliest possible
//! revision. If the value was never observed, all puts of a key are interchangeable: their classes
//! form a *pool*, and the search tries only one. Every other class has its own pool.
//!
//! Invariants:
//! - An indeterminate write may fill any gap from its earliest revision onward, since it never
//!   returned.
//! - Up to any revision, there are at least as many possible writes as gaps.

use std::collections::HashMap;

use super::super::Fault;
use super::diagnose;
use super::index::{Change, HistoryIndex, IndeterminateWrite, LeaseChange};
use super::keys::{KeyId, Span};
use super::order::Order;
use crate::history::{
    Exchange, KeyValue, Lease, Operation, RangeRequest, Request, Revision, TxnOperation,
    TxnRequest, TxnResult,
};

/// An index into `Gaps::classes`.
pub(super) type ClassId = usize;

/// Indeterminate writes with the same effect.
pub(super) struct Class<'h> {
    pub(super) change: Change<'h>,
    pub(super) span: Span,
    pub(super) pool: PoolId,
    /// The earliest possible revision and the operation index of each write, sorted.
    pub(super) members: Vec<(i64, usize)>,
    /// The gaps that only this class can fill, sorted.
    pub(super) reserved: Vec<i64>,
}

impl Class<'_> {
    /// Returns how many of the writes may have taken effect by `revision`.
    pub(super) fn available(&self, revision: i64) -> usize {
        self.members.partition_point(|(earliest, _)| *earliest <= revision)
    }

    /// Whether, with `used` writes taken, another can fill the gap at `revision` and still leave
    /// enough for the later reserved gaps.
    pub(super) fn has_spare(&self, revision: i64, used: usize) -> bool {
        let later = self.reserved.partition_point(|gap| *gap <= revision);
        let is_covered = |(after, gap): (usize, &i64)| self.available(*gap) >= used + after + 2;
        self.available(revision) > used && self.reserved[later..].iter().enumerate().all(is_covered)
    }
}

/// An index into `Gaps::pools`.
pub(super) type PoolId = usize;

/// Classes that are interchangeable as long as the written value was not observed.
pub(super) struct Pool {
    /// Whether the effect of its writes depends on the state: deletes, transactions.
    pub(super) conditional: bool,
    /// Whether the classes must be tried separately, because a gap requires a specific lease, or
    /// some request depends on unobserved values or leases.
    pub(super) distinct: bool,
}

/// How much of a put's result was observed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Detail {
    /// Only the key, from the create revision of a later version.
    Creation,
    /// Everything but the value.
    WithoutValue,
    /// The complete key-value.
    Whole,
}

/// A key-value in a response that reveals what was put at a gap.
#[derive(Clone, Copy, Debug)]
pub(super) struct ObservedKv<'h> {
    pub(super) detail: Detail,
    pub(super) kv: &'h KeyValue,
    /// The key's ID, or `None` if no request puts it.
    pub(super) key: Option<KeyId>,
    pub(super) op: usize,
}

impl ObservedKv<'_> {
    /// Whether a write of a class can have put it.
    pub(super) fn fits(&self, class: &Class<'_>) -> bool {
        let reached = self.key.is_some_and(|key| class.span.overlaps(Span::one(key)));
        reached && self.may_result_from(class.change)
    }

    /// Whether a change that covers the key can have written this key-value.
    fn may_result_from(&self, change: Change<'_>) -> bool {
        match change {
            Change::Put { value, lease, .. } => {
                (self.detail < Detail::WithoutValue || self.kv.lease == lease)
                    && (self.detail < Detail::Whole || self.kv.value == *value)
            }
            Change::PartialPut(_) => true,
            Change::Txn(txn) => self.is_put_in(txn),
            Change::Delete(_) | Change::RemoveLease(_) => false,
        }
    }

    fn is_put_in(&self, txn: &TxnRequest) -> bool {
        txn.operations().any(|operation| match operation {
            TxnOperation::Put(put) => put.key == self.kv.key,
            TxnOperation::Range(_) | TxnOperation::DeleteRange(_) | TxnOperation::Txn(_) => false,
        })
    }
}

/// A revision that no acknowledged write created.
pub(super) struct Gap<'h> {
    /// The index into `Gaps::gaps`.
    pub(super) number: usize,
    pub(super) revision: i64,
    pub(super) observed: Option<ObservedKv<'h>>,
    /// The operation index and lease of each revocation that returned this revision.
    pub(super) revokes: Vec<(usize, Lease)>,
    /// Whether the observed key-value leaves only one class that can fill the gap.
    pub(super) determined: bool,
}

/// All gaps, and all indeterminate writes that may fill them.
pub(super) struct Gaps<'h> {
    pub(super) gaps: Vec<Gap<'h>>,
    pub(super) classes: Vec<Class<'h>>,
    pub(super) pools: Vec<Pool>,
}

impl<'h> Gaps<'h> {
    /// Finds the gaps, their observed key-values, and the classes that may fill them.
    pub(super) fn new(index: &HistoryIndex<'h>, order: &Order) -> Result<Self, Box<Fault>> {
        let (classes, pools) = classes(index, order);
        let gaps = gaps(index, &classes)?;
        let mut gaps = Self { gaps, classes, pools };
        gaps.reserve(index)?;
        Ok(gaps)
    }

    /// Reserves each gap whose observed key-value matches only one class.
    fn reserve(&mut self, index: &HistoryIndex<'h>) -> Result<(), Box<Fault>> {
        // Only the replay can determine whether a state-dependent write put a key-value.
        let state_dependent: Vec<ClassId> = self
            .classes
            .iter()
            .enumerate()
            .filter_map(|(id, class)| depends_on_state(class.change).then_some(id))
            .collect();
        for gap in &mut self.gaps {
            let Some(observed) = gap.observed else { continue };
            let fits =
                |class: &Class<'h>| observed.fits(class) && class.available(gap.revision) > 0;
            if state_dependent.iter().any(|id| fits(&self.classes[*id])) {
                continue;
            }
            let Some(class) = self.classes.iter_mut().find(|class| fits(class)) else {
                return Err(diagnose::no_writer(index, gap.revision, Some(observed)));
            };
            gap.determined = observed.detail == Detail::Whole;
            let pool = &mut self.pools[class.pool];
            match observed.detail {
                Detail::Creation => {}
                Detail::WithoutValue => pool.distinct = true,
                Detail::Whole => class.reserved.push(gap.revision),
            }
            if class.available(gap.revision) < class.reserved.len() {
                return Err(diagnose::no_writer(index, gap.revision, Some(observed)));
            }
        }
        Ok(())
    }
}

fn depends_on_state(change: Change<'_>) -> bool {
    match change {
        Change::Txn(_) | Change::PartialPut(_) => true,
        Change::Put { .. } | Change::Delete(_) | Change::RemoveLease(_) => false,
    }
}

fn classes<'h>(index: &HistoryIndex<'h>, order: &Order) -> (Vec<Class<'h>>, Vec<Pool>) {
    let mut numbers: HashMap<Change<'h>, ClassId> = HashMap::new();
    let mut classes: Vec<Class<'h>> = Vec::new();
    let mut pool_numbers: HashMap<(Option<Change<'h>>, Span), PoolId> = HashMap::new();
    let mut pools: Vec<Pool> = Vec::new();
    let distinct = index.operations.iter().any(|operation| depends_on_values(&operation.request));
    for write in &index.indeterminate_writes {
        let IndeterminateWrite { op, change, span } = *write;
        let earliest = order.earliest(op);
        let conditional = !matches!(change, Change::Put { .. });
        if span.is_empty() {
            continue; // A delete of keys that no request puts.
        }
        let alike = conditional.then_some(change);
        let pool = *pool_numbers.entry((alike, span)).or_insert(pools.len());
        if pool == pools.len() {
            pools.push(Pool { conditional, distinct });
        }
        let class = *numbers.entry(change).or_insert(classes.len());
        if class == classes.len() {
            classes.push(Class { change, span, pool, members: vec![], reserved: vec![] });
        }
        classes[class].members.push((earliest, op));
    }
    classes.iter_mut().for_each(|class| class.members.sort_unstable());
    (classes, pools)
}

/// Whether the effect of a request may depend on a stored value or lease.
fn depends_on_values(request: &Request) -> bool {
    match request {
        Request::Put(put) => put.ignore_value || put.ignore_lease,
        Request::Txn(_) => true,
        Request::Range(_)
        | Request::DeleteRange(_)
        | Request::Compact(_)
        | Request::LeaseGrant(_)
        | Request::LeaseRevoke(_)
        | Request::LeaseKeepAlive(_)
        | Request::LeaseTimeToLive(_)
        | Request::LeaseLeases(_) => false,
    }
}

/// Returns the revisions without an acknowledged write. Fails if too few writes could fill them.
fn gaps<'h>(index: &HistoryIndex<'h>, classes: &[Class<'h>]) -> Result<Vec<Gap<'h>>, Box<Fault>> {
    let mut earliest: Vec<i64> =
        classes.iter().flat_map(|class| &class.members).map(|(earliest, _)| *earliest).collect();
    earliest.sort_unstable();
    let mut gaps: Vec<Gap<'h>> = Vec::new();
    let mut writes = index.writes.iter().peekable();
    // Lease removals may fill gaps too, at most one per grant.
    let mut spare = index.known_leases.granted.len();
    for revision in 2..=index.newest {
        if writes.next_if(|write| write.revision == revision).is_some() {
            continue;
        }
        let revokes = revokes(index, revision);
        let mut enough = earliest.get(gaps.len()).is_some_and(|earliest| *earliest <= revision);
        if !enough && spare > 0 {
            spare -= 1;
            earliest.insert(gaps.len(), revision);
            enough = true;
        }
        let number = gaps.len();
        gaps.push(Gap { number, revision, observed: None, revokes, determined: false });
        if !enough {
            find_observed_kvs(index, &mut gaps);
            let observed = gaps.last().and_then(|gap| gap.observed);
            return Err(diagnose::no_writer(index, revision, observed));
        }
    }
    find_observed_kvs(index, &mut gaps);
    Ok(gaps)
}

/// Returns the revocations whose response has this revision.
fn revokes(index: &HistoryIndex<'_>, revision: i64) -> Vec<(usize, Lease)> {
    let from = index.lease_changes.partition_point(|lease_change| lease_change.at < revision);
    let here =
        index.lease_changes[from..].iter().take_while(|lease_change| lease_change.at == revision);
    let ends = here.filter(|lease_change| !lease_change.is_grant);
    ends.map(|LeaseChange { op, lease, .. }| (*op, *lease)).collect()
}

/// Finds the key-values in responses that reveal what was written at the gaps.
fn find_observed_kvs<'h>(index: &HistoryIndex<'h>, gaps: &mut [Gap<'h>]) {
    let Some(last) = gaps.last() else { return };
    // There may be a million key-values to look up, but there are few gaps.
    let mut is_gap = vec![false; usize::try_from(last.revision).unwrap_or(0) + 1];
    for gap in &*gaps {
        is_gap[usize::try_from(gap.revision).unwrap_or(0)] = true;
    }
    let mut note = |revision: Revision, detail, kv: &'h KeyValue, op| {
        let position = usize::try_from(revision.0).ok();
        if position.and_then(|position| is_gap.get(position)) != Some(&true) {
            return;
        }
        let position = gaps.partition_point(|gap| gap.revision < revision.0);
        let known = &mut gaps[position].observed;
        if known.is_none_or(|known| known.detail < detail) {
            let key = index.keys.id(&kv.key);
            *known = Some(ObservedKv { detail, kv, key, op });
        }
    };
    for (op, operation) in index.operations.iter().enumerate() {
        for_each_kv(operation, &mut |kv, keys_only| {
            let whole = if keys_only { Detail::WithoutValue } else { Detail::Whole };
            note(kv.mod_revision, whole, kv, op);
            note(kv.create_revision, Detail::Creation, kv, op);
        });
    }
}

/// Visits each key-value in a response, with a flag that is true if its value was omitted.
pub(super) fn for_each_kv<'h>(
    operation: &'h Operation,
    visit: &mut impl FnMut(&'h KeyValue, bool),
) {
    let Some(exchange) = operation.exchange() else { return };
    match exchange {
        Exchange::Put(_, response) => response.prev_kv.iter().for_each(|kv| visit(kv, false)),
        Exchange::DeleteRange(_, response) => {
            response.prev_kvs.iter().for_each(|kv| visit(kv, false));
        }
        Exchange::Range(request, response) => {
            response.kvs.iter().for_each(|kv| visit(kv, request.keys_only));
        }
        Exchange::Txn(request, response) => {
            for_each_txn_kv(request.branch(response.succeeded), &response.responses, visit);
        }
        Exchange::Compact(..)
        | Exchange::LeaseGrant(..)
        | Exchange::LeaseRevoke(..)
        | Exchange::LeaseKeepAlive(..)
        | Exchange::LeaseTimeToLive(..)
        | Exchange::LeaseLeases(..) => {}
    }
}

fn for_each_txn_kv<'h>(
    branch: &'h [TxnOperation],
    response: &'h [TxnResult],
    visit: &mut impl FnMut(&'h KeyValue, bool),
) {
    for (request, response) in branch.iter().zip(response) {
        match (request, response) {
            (_, TxnResult::Put(response)) => {
                response.prev_kv.iter().for_each(|kv| visit(kv, false));
            }
            (_, TxnResult::DeleteRange(response)) => {
                response.prev_kvs.iter().for_each(|kv| visit(kv, false));
            }
            (TxnOperation::Range(RangeRequest { keys_only, .. }), TxnResult::Range(response)) => {
                response.kvs.iter().for_each(|kv| visit(kv, *keys_only));
            }
            (TxnOperation::Txn(request), TxnResult::Txn(response)) => {
                for_each_txn_kv(request.branch(response.succeeded), &response.responses, visit);
            }
            (_, TxnResult::Range(_) | TxnResult::Txn(_)) => {}
        }
    }
}
