//! Tracks when responses require a lease to exist, which rules out unrecorded expirations.
//!
//! ```text
//! position    4w  4a     5w       6a       9w
//! lease 1     .   grant  put      .        put      expiry at 6w needs another grant by 9w
//! ```
//!
//! `6w` is the write of revision 6, and `6a` is just after it, where grants and revocations occur.

use super::fast_map::FastMap;
use super::index::{Change, HistoryIndex, Source};
use super::lease_states::LeaseStates;
use crate::history::Lease;
use crate::linearizable::known_leases;

/// A revision, and whether the position is after its write (`a` in the diagram).
type Position = (i64, bool);

/// The sorted positions at which one lease is used and granted.
#[derive(Default)]
struct Timeline {
    uses: Vec<Position>,
    grants: Vec<Position>,
    /// The earliest position at which an indeterminate grant may take effect.
    earliest_indeterminate_grant: Option<Position>,
}

/// The timelines of all leases that can expire without a record.
pub(super) struct LeaseTimelines(FastMap<Lease, Timeline>);

impl LeaseTimelines {
    pub(super) fn new(index: &HistoryIndex<'_>, lease_states: &LeaseStates) -> Self {
        let mut timelines: FastMap<Lease, Timeline> = FastMap::default();
        if index.known_leases.granted.is_empty() {
            return Self(timelines);
        }
        for write in &index.writes {
            let response = match write.source {
                Source::Operation(op) => index.operations[op].response(),
                Source::RecordedEnd(_) | Source::AssumedEnd(_) => None,
            };
            let mut need = |lease| {
                timelines.entry(lease).or_default().uses.push((write.revision, false));
            };
            match (write.change, response) {
                (Change::Put { lease, .. }, _) => lease.into_iter().for_each(need),
                (Change::PartialPut(put), _) => put.lease.into_iter().for_each(need),
                (Change::RemoveLease(lease), _) => need(lease),
                (Change::Txn(txn), Some(response)) => {
                    known_leases::used_by_txn(txn, response).into_iter().for_each(need);
                }
                (Change::Txn(_), None) | (Change::Delete(_), _) => {}
            }
        }
        for lease_change in &index.lease_changes {
            let timeline = timelines.entry(lease_change.lease).or_default();
            let positions =
                if lease_change.is_grant { &mut timeline.grants } else { &mut timeline.uses };
            positions.push((lease_change.at, true));
        }
        for (lease, timeline) in &mut timelines {
            timeline.earliest_indeterminate_grant =
                lease_states.earliest_indeterminate_grant(*lease).map(|revision| (revision, true));
            timeline.grants.sort_unstable();
            timeline.uses.sort_unstable();
        }
        Self(timelines)
    }

    /// Whether `lease` can expire at `revision`: it is not used again, or may be granted again
    /// first.
    pub(super) fn can_end(&self, lease: Lease, revision: i64) -> bool {
        let end = (revision, false);
        let Some(timeline) = self.0.get(&lease) else { return true };
        let next = timeline.uses.partition_point(|need| *need <= end);
        let Some(need) = timeline.uses.get(next) else { return true };
        let grant = timeline.grants.get(timeline.grants.partition_point(|grant| *grant <= end));
        timeline.earliest_indeterminate_grant.is_some_and(|first| first <= *need)
            || grant.is_some_and(|grant| grant <= need)
    }
}
