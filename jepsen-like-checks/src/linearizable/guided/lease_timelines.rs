//! Tracks when responses require a lease to exist, which rules out unrecorded expirations.
//!
//! ```text
//! position    4w  4a     5w       6a       9w
//! lease 1     .   grant  put      .        put      expiry at 6w needs another grant by 9w
//! ```
//!
//! `6w` is the write of revision 6, and `6a` is just after it, where grants and revocations occur.

use super::fast_map::FastMap;
use super::index::{By, Change, HistoryIndex};
use super::lease_states::LeaseStates;
use crate::history::Lease;
use crate::linearizable::known_leases;

/// A revision, and whether the position is after its write (`a` in the diagram).
type Moment = (i64, bool);

/// The sorted positions at which one lease is used and granted.
#[derive(Default)]
struct Timeline {
    needs: Vec<Moment>,
    grants: Vec<Moment>,
    /// The earliest position at which an indeterminate grant may take effect.
    unanswered: Option<Moment>,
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
            let told = match write.by {
                By::Operation(op) => index.operations[op].response(),
                By::RecordedEnd(_) | By::AssumedEnd(_) => None,
            };
            let mut need = |lease| {
                timelines.entry(lease).or_default().needs.push((write.revision, false));
            };
            match (write.change, told) {
                (Change::Put { lease, .. }, _) => lease.into_iter().for_each(need),
                (Change::KeepingPut(put), _) => put.lease.into_iter().for_each(need),
                (Change::End(lease), _) => need(lease),
                (Change::Txn(txn), Some(told)) => {
                    known_leases::used_by_txn(txn, told).into_iter().for_each(need);
                }
                (Change::Txn(_), None) | (Change::Delete(_), _) => {}
            }
        }
        for lease_change in &index.lease_changes {
            let timeline = timelines.entry(lease_change.lease).or_default();
            let moments =
                if lease_change.begins { &mut timeline.grants } else { &mut timeline.needs };
            moments.push((lease_change.at, true));
        }
        for (lease, timeline) in &mut timelines {
            timeline.unanswered = lease_states.first_unanswered(*lease).map(|place| (place, true));
            timeline.grants.sort_unstable();
            timeline.needs.sort_unstable();
        }
        Self(timelines)
    }

    /// Whether `lease` can expire at `revision`: it is not used again, or may be granted again
    /// first.
    pub(super) fn can_end(&self, lease: Lease, revision: i64) -> bool {
        let end = (revision, false);
        let Some(timeline) = self.0.get(&lease) else { return true };
        let next = timeline.needs.partition_point(|need| *need <= end);
        let Some(need) = timeline.needs.get(next) else { return true };
        let grant = timeline.grants.get(timeline.grants.partition_point(|grant| *grant <= end));
        timeline.unanswered.is_some_and(|first| first <= *need)
            || grant.is_some_and(|grant| grant <= need)
    }
}
