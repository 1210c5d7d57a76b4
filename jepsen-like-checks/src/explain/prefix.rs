//! Finds the shortest prefix of a history that is still illegal.
//!
//! ```text
//! end of the prefix           |
//! client 1  [--- put ---]     |                 unchanged
//! client 2        [--- get ---|---]             still pending: indeterminate
//! client 3                    |  [--- put ---]  omitted
//! ```

use crate::history::{History, Micros, Operation, Outcome, Record, Watch, WatchEnd};

/// Returns the shortest prefix in which `again` finds a violation, its end time, and that
/// violation. Falls back to the whole history, because the checker may give up on shorter ones.
pub(super) fn shortest<F: Clone>(
    history: &History,
    finding: &F,
    again: impl Fn(&History, &F) -> Option<F>,
) -> (History, Micros, F) {
    let moments = moments(history);
    let (mut low, mut high) = (0, moments.len());
    let mut best = None;
    while low < high {
        let middle = low.midpoint(high);
        let prefix = cut(history, moments[middle]);
        match again(&prefix, finding) {
            Some(found) => {
                best = Some((prefix, moments[middle], found));
                high = middle;
            }
            None => low = middle + 1,
        }
    }
    let end = moments.last().copied().unwrap_or(Micros(0));
    best.unwrap_or_else(|| (history.clone(), end, finding.clone()))
}

/// Returns the sorted times of all responses, watch messages, lease expirations and lock
/// acquisitions.
fn moments(history: &History) -> Vec<Micros> {
    let mut moments: Vec<Micros> =
        history.operations().iter().filter_map(Operation::returned).collect();
    let messages = history.watches().iter().flat_map(|watch| &watch.messages);
    moments.extend(messages.map(|message| message.at));
    moments.extend(history.lease_ends().iter().map(|end| end.at));
    moments.extend(history.locks().iter().map(|lock| lock.returned));
    moments.sort_unstable();
    moments.dedup();
    moments
}

/// Returns the history as it was known at time `at`. Records from the server's log are all
/// retained.
fn cut(history: &History, at: Micros) -> History {
    let operations = history.operations().iter().filter(|operation| operation.invoked <= at);
    let watches = history.watches().iter().filter(|watch| watch.invoked <= at);
    let ends = history.lease_ends().iter().filter(|end| end.at <= at);
    let mut records: Vec<Record> =
        operations.map(|operation| Record::Operation(answered(operation, at))).collect();
    records.extend(watches.map(|watch| Record::Watch(told(watch, at))));
    records.extend(ends.cloned().map(Record::LeaseEnd));
    records.extend(history.healthy().iter().copied().map(Record::Healthy));
    records.extend(history.revealed().iter().cloned().map(Record::Revealed));
    let locks = history.locks().iter().filter(|lock| lock.returned <= at);
    let prefix = History::of(records).expect("a prefix of a valid history is valid");
    prefix.with_locks(locks.cloned().collect())
}

fn answered(operation: &Operation, by: Micros) -> Operation {
    let mut operation = operation.clone();
    if operation.returned().is_some_and(|returned| returned > by) {
        operation.outcome = Outcome::Unknown { why: "still pending".to_owned() };
    }
    operation
}

fn told(watch: &Watch, by: Micros) -> Watch {
    let messages = watch.messages.iter().filter(|message| message.at <= by).cloned().collect();
    let is_canceled = matches!(watch.end, WatchEnd::Canceled { .. })
        && watch.messages.last().is_some_and(|last| last.at <= by);
    let end = if is_canceled { watch.end.clone() } else { WatchEnd::Running };
    Watch { messages, end, ..watch.clone() }
}
