//! Infers the removal of a lease from the disappearance of its keys.
//!
//! ```text
//! put a, lease 7   [--]
//! get a                   [--] not found
//! ```
//!
//! If no delete of `a` and no put without lease 7 can fall between the two, the lease was removed.
//! A chronological pass tracks the keys that must exist for as long as their leases do.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound::{Included, Unbounded};

use crate::history::{Exchange, History, KeyRange, Lease, Micros, Operation, Outcome};

/// An event in the pass. At equal times, invocations come first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    /// The operation is invoked, so its writes may take effect from now on.
    Begin,
    /// The operation has returned, so its puts and reads have taken effect.
    End,
}

/// A put or a delete: its keys, and the lease that they have afterwards.
type Write<'h> = (KeyRange<'h>, Option<Lease>);

#[derive(Default)]
struct Pass<'h> {
    /// Keys that only the removal of their lease can delete, with the return time of their put.
    leased_keys: BTreeMap<&'h [u8], (Lease, Micros)>,
    /// Invoked writes, by key (`None` for a range) and by the latest time at which they can take
    /// effect.
    invoked_writes: HashMap<Option<&'h [u8]>, BTreeMap<Micros, Vec<Write<'h>>>>,
    missed: Vec<(Lease, &'h Operation)>,
}

/// Returns, for each key that only a lease removal can have deleted, the lease and the first read
/// that misses the key.
pub(super) fn reads(history: &History) -> Vec<(Lease, &Operation)> {
    let operations = history.operations();
    if !operations.iter().flat_map(|it| it.request.puts()).any(|put| put.lease.is_some()) {
        return Vec::new();
    }
    let mut steps = Vec::new();
    for operation in operations {
        steps.push((operation.invoked, Step::Begin, operation));
        steps.extend(operation.returned().map(|returned| (returned, Step::End, operation)));
    }
    steps.sort_by_key(|(at, step, _)| (*at, *step));
    let mut pass = Pass::default();
    for (at, step, operation) in steps {
        match step {
            Step::Begin => pass.begin(operation),
            Step::End => pass.end(operation, at),
        }
    }
    pass.missed
}

impl<'h> Pass<'h> {
    fn begin(&mut self, operation: &'h Operation) {
        let until = operation.returned().unwrap_or(Micros(u64::MAX));
        for (keys, lease) in writes(operation) {
            let others = self.within(keys).filter(|(_, (own, _))| Some(*own) != lease);
            let others: Vec<&[u8]> = others.map(|(key, _)| key).collect();
            others.into_iter().for_each(|key| _ = self.leased_keys.remove(key));
            let key = matches!(keys, KeyRange::One(_)).then(|| keys.first());
            self.invoked_writes
                .entry(key)
                .or_default()
                .entry(until)
                .or_default()
                .push((keys, lease));
        }
    }

    fn end(&mut self, operation: &'h Operation, at: Micros) {
        for (request, response) in
            operation.current_reads().filter(|(request, response)| request.lists_all_keys(response))
        {
            let due = self.within(request.keys()).filter(|(_, (_, put))| *put < operation.invoked);
            let gone: Vec<_> =
                due.filter(|(key, _)| request.proves_absent(response, key)).collect();
            for (key, (lease, _)) in gone {
                self.leased_keys.remove(key);
                self.missed.push((lease, operation));
            }
        }
        for part in operation.parts() {
            if let Exchange::Put(put, _) = part
                && let Some(lease) = put.lease
                && !self.may_be_detached(&put.key, lease, operation.invoked)
            {
                self.leased_keys.entry(&put.key).or_insert((lease, at));
            }
        }
    }

    /// Whether an invoked write may detach `key` from `lease` at or after `from`.
    fn may_be_detached(&self, key: &'h [u8], lease: Lease, from: Micros) -> bool {
        let invoked = [Some(key), None].into_iter().filter_map(|key| self.invoked_writes.get(&key));
        let mut writes =
            invoked.flat_map(|invoked| invoked.range(from..)).flat_map(|(_, writes)| writes);
        writes.any(|(keys, other)| *other != Some(lease) && keys.contains(key))
    }

    fn within(&self, range: KeyRange<'_>) -> impl Iterator<Item = (&'h [u8], (Lease, Micros))> {
        let from_first = self.leased_keys.range::<[u8], _>((Included(range.first()), Unbounded));
        from_first.map(|(key, put)| (*key, *put)).take_while(move |(key, _)| range.contains(key))
    }
}

/// Returns the writes that an operation may have executed, in any branch.
fn writes(operation: &Operation) -> impl Iterator<Item = Write<'_>> {
    let puts = operation.request.puts().filter(|put| !put.ignore_lease);
    let puts = puts.map(|put| (KeyRange::One(&put.key), put.lease));
    let deletes = operation.request.deletes().map(|delete| (delete.keys(), None));
    let is_rejected = matches!(operation.outcome, Outcome::Rejected { .. });
    puts.chain(deletes).filter(move |_| !is_rejected)
}
