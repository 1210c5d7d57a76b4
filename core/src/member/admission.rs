//! Deduplicates forwarded requests on the leader, so that each is applied at most once.
//!
//! The network can duplicate a forwarded command with any delay. A leader remembers the IDs that it
//! admitted in its term. Forwards carry the term, so a later leader ignores duplicates.
//!
//! Memory is bounded. IDs far below the newest one of their origin (a member and boot ID) are
//! rejected. Once two other processes of a member have been seen, all IDs up to an origin's newest
//! are rejected. One is not enough, because it may be an earlier process whose forward was delayed.
//!
//! The IDs are kept until this member leads again. If a forward arrives after the term, the member
//! can thus prove that it never admitted it, and return it. A restarted member cannot, and does not
//! respond.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::types::{NodeId, RequestId, Term};

/// The number of forwarded request IDs that the server remembers per origin.
pub(crate) const FORWARD_DEDUP_WINDOW: usize = 1 << 16;

/// The forwarded requests that a leader admitted in one term.
#[derive(Clone, Debug)]
pub(crate) struct Admission {
    /// Ids remembered per origin.
    window: usize,
    term: Term,
    origins: BTreeMap<(NodeId, u64), Origin>,
    /// The most recently seen boot ID of each member.
    last_boot: BTreeMap<NodeId, u64>,
}

#[derive(Clone, Debug, Default)]
struct Origin {
    /// Request numbers up to this one are treated as admitted.
    floor: u64,
    admitted: BTreeSet<u64>,
}

impl Origin {
    /// Frees the IDs, treating all up to the newest as admitted.
    fn close(&mut self) {
        self.floor = core::mem::take(&mut self.admitted).pop_last().unwrap_or(self.floor);
    }
}

impl Admission {
    /// Creates a filter that remembers `window` IDs per origin.
    pub(crate) fn new(window: usize) -> Self {
        Self { window, term: Term::default(), origins: BTreeMap::new(), last_boot: BTreeMap::new() }
    }

    /// Records that this member leads `term`, and forgets earlier terms.
    pub(crate) fn lead(&mut self, term: Term) {
        if term != self.term {
            self.term = term;
            self.origins.clear();
            self.last_boot.clear();
        }
    }

    /// Whether this member led `term`, and certainly admitted no copy of `id` in it.
    pub(crate) fn never_admitted(&self, term: Term, id: RequestId) -> bool {
        let origin = self.origins.get(&(id.member, id.boot));
        let new = |origin: &Origin| id.n > origin.floor && !origin.admitted.contains(&id.n);
        term == self.term && origin.is_none_or(new)
    }

    /// Admits `id` if it is new in this term and not too old to tell. Returns whether it did.
    pub(crate) fn admit(&mut self, term: Term, id: RequestId) -> bool {
        self.lead(term);
        if let Some(last) =
            self.last_boot.insert(id.member, id.boot).filter(|last| *last != id.boot)
        {
            let all = self.origins.range_mut((id.member, 0)..=(id.member, u64::MAX));
            let others = all.filter(|((_, boot), _)| ![last, id.boot].contains(boot));
            others.for_each(|(_, origin)| origin.close());
        }
        let origin = self.origins.entry((id.member, id.boot)).or_default();
        assert!(origin.admitted.len() <= self.window, "more ids are remembered than allowed");
        let fresh = id.n > origin.floor && origin.admitted.insert(id.n);
        if origin.admitted.len() > self.window {
            origin.floor = origin.admitted.pop_first().unwrap_or(origin.floor);
        }
        fresh
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_an_ended_process_are_freed_and_not_admitted_again() {
        let (mut admission, term) = (Admission::new(100), Term(2));
        let id = |member, boot, n| RequestId { member: NodeId(member), boot, n };
        for id in [id(1, 9, 1), id(1, 9, 3), id(2, 9, 2), id(1, 5, 2), id(1, 7, 1), id(1, 5, 1)] {
            assert!(admission.admit(term, id));
        }
        assert!(admission.origins[&(NodeId(1), 9)].admitted.is_empty());
        assert!(!admission.never_admitted(term, id(1, 9, 3)));
        let late = [id(1, 9, 1), id(1, 9, 3), id(1, 9, 4), id(2, 9, 1)];
        assert_eq!(late.map(|id| admission.admit(term, id)), [false, false, true, true]);
    }
}
