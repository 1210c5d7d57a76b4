//! Finds the shortest prefix of a history that is still illegal.
//!
//! ```text
//! end of the prefix           |
//! client 1  [--- put ---]     |                 unchanged
//! client 2        [--- get ---|---]             still pending: indeterminate
//! client 3                    |  [--- put ---]  omitted
//! ```

use super::Violation;
use crate::history::{History, Micros, Operation, Outcome, Record, Watch, WatchEnd};
use crate::linearizable::{self, Verdict};
use crate::{lease, lock, watch};

/// Returns the shortest prefix in which the same checker finds a violation, its end time, and that
/// violation. Falls back to the whole history, because the checker may give up on shorter ones.
pub(super) fn shortest(history: &History, violation: &Violation) -> (History, Micros, Violation) {
    let times = cut_points(history);
    let (mut low, mut high) = (0, times.len());
    let mut best = None;
    while low < high {
        let middle = low.midpoint(high);
        let prefix = truncate(history, times[middle]);
        match recheck(&prefix, violation) {
            Some(found) => {
                best = Some((prefix, times[middle], found));
                high = middle;
            }
            None => low = middle + 1,
        }
    }
    let end = times.last().copied().unwrap_or(Micros(0));
    best.unwrap_or_else(|| (history.clone(), end, violation.clone()))
}

/// Runs the checker that produced `violation` on another history.
fn recheck(history: &History, violation: &Violation) -> Option<Violation> {
    match violation {
        Violation::Order(_) => match linearizable::check(history) {
            Verdict::Illegal(fault) => Some(Violation::Order(fault)),
            Verdict::Linearizable(_) | Verdict::Unknown(_) => None,
        },
        Violation::Watch(_) => watch::check(history).err().map(Violation::Watch),
        Violation::Lease(_, bounds) => {
            let fault = lease::check(history, *bounds).err();
            fault.map(|fault| Violation::Lease(fault, *bounds))
        }
        Violation::Lock(_) => lock::check(history).err().map(Violation::Lock),
    }
}

/// Returns the sorted times of all responses, watch messages, lease expirations and lock
/// acquisitions.
fn cut_points(history: &History) -> Vec<Micros> {
    let mut times: Vec<Micros> =
        history.operations().iter().filter_map(Operation::returned).collect();
    let messages = history.watches().iter().flat_map(|watch| &watch.messages);
    times.extend(messages.map(|message| message.at));
    times.extend(history.lease_ends().iter().map(|end| end.at));
    times.extend(history.locks().iter().map(|lock| lock.returned));
    times.sort_unstable();
    times.dedup();
    times
}

/// Returns the history as it was known at time `at`. Records from the server's log are all
/// retained.
fn truncate(history: &History, at: Micros) -> History {
    let operations = history.operations().iter().filter(|operation| operation.invoked <= at);
    let watches = history.watches().iter().filter(|watch| watch.invoked <= at);
    let ends = history.lease_ends().iter().filter(|end| end.at <= at);
    let mut records: Vec<Record> =
        operations.map(|operation| Record::Operation(truncate_operation(operation, at))).collect();
    records.extend(watches.map(|watch| Record::Watch(truncate_watch(watch, at))));
    records.extend(ends.cloned().map(Record::LeaseEnd));
    records.extend(history.healthy().iter().copied().map(Record::Healthy));
    records.extend(history.revealed().iter().cloned().map(Record::Revealed));
    let locks = history.locks().iter().filter(|lock| lock.returned <= at);
    records.extend(locks.cloned().map(Record::Lock));
    let mut prefix = History::of(records).expect("a prefix of a valid history is valid");
    prefix.lanes.clone_from(&history.lanes);
    prefix
}

fn truncate_operation(operation: &Operation, until: Micros) -> Operation {
    let mut operation = operation.clone();
    if operation.returned().is_some_and(|returned| returned > until) {
        operation.outcome = Outcome::Unknown { why: "still pending".to_owned() };
    }
    operation
}

fn truncate_watch(watch: &Watch, until: Micros) -> Watch {
    let messages = watch.messages.iter().filter(|message| message.at <= until).cloned().collect();
    let is_canceled = matches!(watch.end, WatchEnd::Canceled { .. })
        && watch.messages.last().is_some_and(|last| last.at <= until);
    let end = if is_canceled { watch.end.clone() } else { WatchEnd::Running };
    Watch { messages, end, ..watch.clone() }
}
