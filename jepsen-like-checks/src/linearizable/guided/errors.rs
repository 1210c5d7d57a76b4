//! Checks compactions, historical reads and error responses, which the replay does not order.
//!
//! A compaction creates no revision, but the compact revision only grows. So every contradiction
//! involves two operations: a compaction and a later read below it, or two compactions that do not
//! ascend. Sorting finds them:
//!
//! ```text
//! compact revision                  5       9       12
//! header, returned at               8, 40   10, 70  15, 65
//! lowest of this and higher ones    8, 40   10, 65  15, 65
//! a read of revision 7              has no header above 10, and does not begin after 65
//! ```
//!
//! An error is checked against what must hold throughout the request: that the revision is not
//! compacted, or that the lease does or does not exist. Two errors that contradict only each other
//! pass this check, but `wgl.rs` detects them. `order.rs` checks "future revision" errors.

use std::cell::LazyCell;
use std::cmp::Reverse;

use super::super::{Fault, OrderFault};
use super::fast_map::FastMap;
use super::index::{HistoryIndex, ReadExchange, Source};
use super::order::Order;
use super::role::Role;
use crate::history::{Lease, Micros, Operation, Outcome, Request, Response};
use crate::linearizable::known_leases;
use crate::model::kv::RejectReason;
use crate::suffix_min::SuffixMin;

/// A compaction that took effect, or may have.
#[derive(Clone, Copy)]
struct Compaction {
    compact_revision: i64,
    op: usize,
    /// The revision in its response header, if it was acknowledged.
    at: Option<i64>,
    invoked: Micros,
    returned: Option<Micros>,
}

/// Checks compactions, historical reads and error responses.
pub(super) fn check(index: &HistoryIndex<'_>, order: &Order) -> Result<(), Box<Fault>> {
    let compactions = compactions(index);
    let acknowledged: Vec<Compaction> =
        compactions.iter().copied().filter(|compaction| compaction.at.is_some()).collect();
    check_ascending(index, &acknowledged)?;
    let read_revisions = check_old_reads(index, &acknowledged)?;
    let ceilings = ceilings(&acknowledged);
    // Few histories have an error that needs this.
    let by_lease = LazyCell::new(|| EvidenceByLease::new(index));
    for (op, reason) in &index.rejected {
        let operation = &index.operations[*op];
        let is_unjustified = match reason {
            RejectReason::Compacted => {
                !may_be_compacted(operation, order, (&compactions, &ceilings), &read_revisions)
            }
            RejectReason::LeaseNotFound => is_surely_alive(index, &by_lease, operation),
            RejectReason::LeaseExists => is_surely_dead(index, &by_lease, operation),
            RejectReason::EmptyKey
            | RejectReason::FutureRevision
            | RejectReason::KeyNotFound
            | RejectReason::ValueProvided
            | RejectReason::LeaseProvided
            | RejectReason::TtlTooLarge
            | RejectReason::DuplicateKey => false,
        };
        if is_unjustified {
            let witness = index.witness(Source::Operation(*op));
            return Err(OrderFault::NoReason(witness, *reason).into());
        }
    }
    Ok(())
}

/// Returns the compactions that may have taken effect, sorted by compact revision.
fn compactions(index: &HistoryIndex<'_>) -> Vec<Compaction> {
    let compaction = |op: &usize| {
        let (op, operation) = (*op, &index.operations[*op]);
        let Request::Compact(compact) = &operation.request else { return None };
        if matches!(operation.outcome, Outcome::Rejected { .. }) || compact.revision.0 < 0 {
            return None;
        }
        Some(Compaction {
            compact_revision: compact.revision.0,
            op,
            at: operation.response().map(|response| response.revision().0),
            invoked: operation.invoked,
            returned: operation.returned(),
        })
    };
    let mut compactions: Vec<Compaction> =
        index.compactions.iter().filter_map(compaction).collect();
    compactions.sort_by_key(|compaction| compaction.compact_revision);
    compactions
}

/// Each compaction must come after all with lower compact revisions.
fn check_ascending(
    index: &HistoryIndex<'_>,
    acknowledged: &[Compaction],
) -> Result<(), Box<Fault>> {
    let fault = |one: &Compaction, other: &Compaction| -> Box<Fault> {
        let (earlier, later) = (Source::Operation(one.op), Source::Operation(other.op));
        OrderFault::MarkWentBack(index.witness(earlier), index.witness(later)).into()
    };
    let mut last: Option<(Compaction, Compaction)> = None;
    for compaction in acknowledged {
        let Some((previous, latest)) = &mut last else {
            last = Some((*compaction, *compaction));
            continue;
        };
        if previous.compact_revision == compaction.compact_revision || previous.at > compaction.at {
            return Err(fault(compaction, previous));
        }
        if compaction.returned.is_some_and(|returned| returned < latest.invoked) {
            return Err(fault(compaction, latest));
        }
        *previous = *compaction;
        if latest.invoked < compaction.invoked {
            *latest = *compaction;
        }
    }
    Ok(())
}

/// Checks that no historical read returns a compacted revision. Returns, by invocation time, the
/// lowest revision that a linearizable one reads from then on.
fn check_old_reads(
    index: &HistoryIndex<'_>,
    acknowledged: &[Compaction],
) -> Result<SuffixMin<Micros, i64>, Box<Fault>> {
    let mut read_revisions = Vec::new();
    if acknowledged.is_empty() {
        return Ok(SuffixMin::of(read_revisions));
    }
    // For each compaction: of it and all higher ones, the one with the lowest header, and the one
    // that returned first.
    let mut higher_ones: Vec<(Compaction, Compaction)> = Vec::with_capacity(acknowledged.len());
    for compaction in acknowledged.iter().rev() {
        let (lowest, first) = higher_ones.last().copied().unwrap_or((*compaction, *compaction));
        let lowest = if compaction.at <= lowest.at { *compaction } else { lowest };
        let first = if compaction.returned <= first.returned { *compaction } else { first };
        higher_ones.push((lowest, first));
    }
    higher_ones.reverse();
    for observation in &index.observations {
        let operation = &index.operations[observation.op];
        let role = index.roles[observation.op];
        let (Some(revision), ReadExchange::Range(requested, _)) =
            (role.revision(), observation.exchange)
        else {
            continue;
        };
        if requested.revision.is_none() {
            continue;
        }
        let stale = matches!(role, Role::SerializableRead(_));
        let higher = acknowledged
            .partition_point(|compaction| compaction.compact_revision <= observation.at);
        if let Some((lowest, first)) = higher_ones.get(higher) {
            let completed_before =
                first.returned.is_some_and(|returned| returned < operation.invoked && !stale);
            let contradiction = if lowest.at < Some(revision) { Some(lowest) } else { Some(first) };
            if lowest.at < Some(revision) || completed_before {
                let compaction = contradiction.map_or(lowest.op, |compaction| compaction.op);
                let (compaction, read) =
                    (Source::Operation(compaction), Source::Operation(observation.op));
                let (compaction, read) = (index.witness(compaction), index.witness(read));
                return Err(OrderFault::CompactedRead { compaction, read }.into());
            }
        }
        if !stale {
            read_revisions.push((operation.invoked, observation.at));
        }
    }
    Ok(SuffixMin::of(read_revisions))
}

/// Returns, by time, the upper bound on the compact revision that later successful compactions
/// imply.
fn ceilings(acknowledged: &[Compaction]) -> SuffixMin<Micros, i64> {
    SuffixMin::of(
        acknowledged
            .iter()
            .map(|compaction| (compaction.invoked, compaction.compact_revision - 1))
            .collect(),
    )
}

/// Whether some compaction can explain a "compacted" error.
fn may_be_compacted(
    operation: &Operation,
    order: &Order,
    (compactions, ceilings): (&[Compaction], &SuffixMin<Micros, i64>),
    read_revisions: &SuffixMin<Micros, i64>,
) -> bool {
    let min_revision = match &operation.request {
        // A read fails below the compact revision. A compaction also fails at it.
        Request::Range(range) => match range.revision {
            Some(requested) => requested.0.saturating_add(1),
            None => return false,
        },
        Request::Compact(compact) if compact.revision.0 < 0 => return true,
        Request::Compact(compact) => compact.revision.0,
        Request::Put(_)
        | Request::DeleteRange(_)
        | Request::Txn(_)
        | Request::LeaseGrant(_)
        | Request::LeaseRevoke(_)
        | Request::LeaseKeepAlive(_)
        | Request::LeaseTimeToLive(_)
        | Request::LeaseLeases(_) => return true,
    };
    let Some(returned) = operation.returned() else { return true };
    let ceiling = order.ceiling(returned);
    let read_bound = read_revisions.after(&returned).unwrap_or(i64::MAX);
    let compaction_bound = ceilings.after(&returned).unwrap_or(i64::MAX);
    compactions
        [compactions.partition_point(|compaction| compaction.compact_revision < min_revision)..]
        .iter()
        .any(|compaction| {
            compaction.invoked <= returned
                && compaction.at.unwrap_or(compaction.compact_revision) <= ceiling
                && compaction.compact_revision <= read_bound.min(compaction_bound)
        })
}

/// Returns the lease in a rejected request.
fn lease_of(request: &Request) -> Option<Lease> {
    match request {
        Request::Put(put) => put.lease,
        Request::LeaseGrant(grant) => grant.lease,
        Request::LeaseRevoke(revoke) => Some(revoke.lease),
        Request::Range(_)
        | Request::DeleteRange(_)
        | Request::Txn(_)
        | Request::Compact(_)
        | Request::LeaseKeepAlive(_)
        | Request::LeaseTimeToLive(_)
        | Request::LeaseLeases(_) => None,
    }
}

/// Whether the lease must exist throughout an operation: it exists before and after, and cannot
/// have been granted again in between.
fn is_surely_alive(
    index: &HistoryIndex<'_>,
    by_lease: &EvidenceByLease,
    operation: &Operation,
) -> bool {
    let (Some(lease), Some(returned)) = (lease_of(&operation.request), operation.returned()) else {
        return false;
    };
    let Some(evidence) = by_lease.0.get(&lease) else { return false };
    let before = evidence.first_alive.is_some_and(|first| first < operation.invoked);
    let Some(after) = evidence.needs.after(&returned).filter(|_| before) else { return false };
    let last = evidence.grants.from(&Reverse(after));
    let may_be_regranted = last.is_some_and(|Reverse(end)| end >= operation.invoked);
    !may_be_regranted
        && index.known_leases.possibly_granted.iter().all(|(other, _)| *other != lease)
}

/// Whether the lease cannot exist during an operation: it was never granted, or was revoked earlier
/// and cannot have been granted since.
fn is_surely_dead(
    index: &HistoryIndex<'_>,
    by_lease: &EvidenceByLease,
    operation: &Operation,
) -> bool {
    let (Some(lease), Some(returned)) = (lease_of(&operation.request), operation.returned()) else {
        return false;
    };
    if index.known_leases.possibly_granted.iter().any(|(other, _)| *other == lease) {
        return false;
    }
    let Some(evidence) = by_lease.0.get(&lease) else { return true };
    let revoked = evidence.revokes.after(&Reverse(operation.invoked));
    evidence
        .grants
        .from(&Reverse(returned))
        .is_none_or(|Reverse(end)| revoked.is_some_and(|Reverse(revoked)| end < revoked))
}

/// The unsorted form of `Evidence`.
#[derive(Default)]
struct Collected {
    grants: Vec<(Reverse<Micros>, Reverse<Micros>)>,
    revokes: Vec<(Reverse<Micros>, Reverse<Micros>)>,
    first_alive: Option<Micros>,
    needs: Vec<(Micros, Micros)>,
}

/// What the operations reveal about one lease, indexed by time.
struct Evidence {
    /// By invocation time, the latest return of any grant invoked so far. An indeterminate grant
    /// never returns.
    grants: SuffixMin<Reverse<Micros>, Reverse<Micros>>,
    /// By return time, the latest invocation of any revocation that has returned so far.
    revokes: SuffixMin<Reverse<Micros>, Reverse<Micros>>,
    /// The time of the first response that proves that the lease exists.
    first_alive: Option<Micros>,
    /// By invocation time, the earliest return of any operation from then on that requires the
    /// lease.
    needs: SuffixMin<Micros, Micros>,
}

impl From<Collected> for Evidence {
    fn from(collected: Collected) -> Self {
        let Collected { grants, revokes, first_alive, needs } = collected;
        let (grants, revokes) = (SuffixMin::of(grants), SuffixMin::of(revokes));
        Self { grants, revokes, first_alive, needs: SuffixMin::of(needs) }
    }
}

struct EvidenceByLease(FastMap<Lease, Evidence>);

impl EvidenceByLease {
    fn new(index: &HistoryIndex<'_>) -> Self {
        let mut collected: FastMap<Lease, Collected> = FastMap::default();
        for op in &index.lease_users {
            let operation = &index.operations[*op];
            let (granted, invoked) = (known_leases::granted_by(operation), operation.invoked);
            if let Some(lease) = granted {
                let end = operation.returned().unwrap_or(Micros(u64::MAX));
                collected.entry(lease).or_default().grants.push((Reverse(invoked), Reverse(end)));
            }
            // Only successful operations are used as evidence below.
            let (Some(returned), Some(_)) = (operation.returned(), operation.response()) else {
                continue;
            };
            for lease in known_leases::used_by(&operation.request).chain(granted) {
                let evidence = collected.entry(lease).or_default();
                if shows_alive(operation) {
                    let first = evidence.first_alive.get_or_insert(returned);
                    *first = returned.min(*first);
                }
                if needs_alive(operation) {
                    evidence.needs.push((invoked, returned));
                }
                if let Some(Response::LeaseRevoke(_)) = operation.response() {
                    evidence.revokes.push((Reverse(returned), Reverse(invoked)));
                }
            }
        }
        Self(
            collected
                .into_iter()
                .map(|(lease, collected)| (lease, Evidence::from(collected)))
                .collect(),
        )
    }
}

/// Whether the lease existed just after the operation took effect: a successful grant or put.
fn shows_alive(operation: &Operation) -> bool {
    match operation.response() {
        Some(Response::LeaseGrant(_) | Response::Put(_)) => true,
        Some(
            Response::Range(_)
            | Response::DeleteRange(_)
            | Response::Txn(_)
            | Response::Compact(_)
            | Response::LeaseRevoke(_)
            | Response::LeaseKeepAlive(_)
            | Response::LeaseTimeToLive(_)
            | Response::LeaseLeases(_),
        )
        | None => false,
    }
}

/// Whether the lease existed just before the operation took effect: a successful put or revocation.
fn needs_alive(operation: &Operation) -> bool {
    match operation.response() {
        Some(Response::LeaseRevoke(_) | Response::Put(_)) => true,
        Some(
            Response::Range(_)
            | Response::DeleteRange(_)
            | Response::Txn(_)
            | Response::Compact(_)
            | Response::LeaseGrant(_)
            | Response::LeaseKeepAlive(_)
            | Response::LeaseTimeToLive(_)
            | Response::LeaseLeases(_),
        )
        | None => false,
    }
}
