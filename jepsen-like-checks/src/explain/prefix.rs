//! The shortest beginning of a history that is still illegal.
//!
//! ```text
//! cut here                    |
//! client 1  [--- put ---]     |                 kept as it is
//! client 2        [--- get ---|---]             not answered by then: unknown
//! client 3                    |  [--- put ---]  left out
//! ```
//!
//! Not here: the judges that say what is illegal.

use crate::history::{History, Micros, Operation, Outcome, Record, Watch, WatchEnd};

/// The shortest beginning in which the judge still finds something wrong, its end, and what that
/// is. The whole history if there is none: the judge may give up on shorter ones. `again` says what
/// the same judge finds wrong with another history.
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

/// When answers, messages and ends of leases came, in order.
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

/// What was known of a history at a moment. What the log reveals is always known.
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
    let prefix = History::of(records).expect("a part of a history is one");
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
