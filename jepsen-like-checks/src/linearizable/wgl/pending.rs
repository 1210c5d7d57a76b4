//! The entries that the search has yet to place, as chronological linked lists.
//!
//! ```text
//!   required   1( 2( )1 3( )2 )3        candidates up to the first return: 1 and 2
//!   optional   4(        5(             candidates invoked before that return: 4
//! ```
//!
//! `1(` is the invocation of 1, and `)1` its return. Placing an entry unlinks its nodes.
//! Backtracking relinks them in place, which works because it happens in reverse order (Knuth's
//! dancing links).
//!
//! Invariants:
//! - An unlinked node still points to the neighbors that it had when it was unlinked.
//! - A candidate was invoked before any pending entry returned.

use crate::history::{Lease, LeaseEnd, Micros, Operation};

/// Something that the search places in the order.
#[derive(Clone, Copy)]
pub(super) enum Event<'h> {
    Operation(&'h Operation),
    /// A recorded lease expiration.
    RecordedEnd(&'h LeaseEnd),
    /// A grant without a record.
    AssumedGrant(Lease),
    /// A lease expiration without a record.
    AssumedEnd(Lease),
}

/// An event and the interval in which it takes effect. Without a return, it may happen at any later
/// time, or never.
pub(super) struct Entry<'h> {
    pub(super) event: Event<'h>,
    pub(super) invoked: Micros,
    pub(super) returned: Option<Micros>,
}

/// An invocation or a return, or the head of one of the two lists.
#[derive(Clone, Copy)]
struct Node {
    entry: usize,
    is_return: bool,
    next: usize,
    previous: usize,
}

/// A position in the iteration over the candidates.
#[derive(Clone, Copy)]
pub(super) struct Cursor(usize);

pub(super) struct Pending<'h> {
    entries: Vec<Entry<'h>>,
    /// The heads of the two lists, followed by all nodes in chronological order.
    nodes: Vec<Node>,
    /// For each entry the node of its invocation and, if it has one, of its return.
    ends: Vec<(usize, Option<usize>)>,
    required: usize,
    remaining: usize,
}

/// The head of the list of entries that must be placed.
const REQUIRED: usize = 0;
/// The head of the list of events that may never have happened.
const OPTIONAL: usize = 1;

impl<'h> Pending<'h> {
    pub(super) fn new(entries: Vec<Entry<'h>>) -> Self {
        let required = entries.iter().filter(|entry| entry.returned.is_some()).count();
        let head = |at| Node { entry: usize::MAX, is_return: false, next: at, previous: at };
        let mut pending = Self {
            nodes: vec![head(REQUIRED), head(OPTIONAL)],
            ends: vec![(REQUIRED, None); entries.len()],
            required,
            remaining: required,
            entries,
        };
        for (_, is_return, entry) in pending.events() {
            pending.append(entry, is_return);
        }
        pending
    }

    /// Returns invocations and returns in chronological order. At equal times invocations come
    /// first, so operations that the clock cannot order are concurrent.
    fn events(&self) -> Vec<(Micros, bool, usize)> {
        let mut events = Vec::with_capacity(2 * self.entries.len());
        for (at, entry) in self.entries.iter().enumerate() {
            events.push((entry.invoked, false, at));
            events.extend(entry.returned.map(|returned| (returned, true, at)));
        }
        events.sort_unstable();
        events
    }

    fn append(&mut self, entry: usize, is_return: bool) {
        let is_required = self.entries[entry].returned.is_some();
        let head = if is_required { REQUIRED } else { OPTIONAL };
        let last = self.nodes[head].previous;
        let node = self.nodes.len();
        self.nodes.push(Node { entry, is_return, next: head, previous: last });
        self.nodes[last].next = node;
        self.nodes[head].previous = node;
        if is_return {
            self.ends[entry].1 = Some(node);
        } else {
            self.ends[entry].0 = node;
        }
    }

    /// Returns the total number of entries that must be placed.
    pub(super) fn required(&self) -> usize {
        self.required
    }

    /// Whether all required entries are placed.
    pub(super) fn is_done(&self) -> bool {
        self.remaining == 0
    }

    pub(super) fn event(&self, entry: usize) -> Event<'h> {
        self.entries[entry].event
    }

    /// Whether an entry need not be placed.
    pub(super) fn is_optional(&self, entry: usize) -> bool {
        self.entries[entry].returned.is_none()
    }

    /// Returns a cursor at the first candidate.
    pub(super) fn first(&self) -> Cursor {
        self.skip_to_optional(self.nodes[REQUIRED].next)
    }

    /// Returns a cursor at the next candidate.
    pub(super) fn after(&self, cursor: Cursor) -> Cursor {
        self.skip_to_optional(self.nodes[cursor.0].next)
    }

    /// Returns a cursor at a pending entry.
    pub(super) fn cursor_at(&self, entry: usize) -> Cursor {
        Cursor(self.ends[entry].0)
    }

    /// Switches to the optional list at the first return, which ends the required candidates.
    fn skip_to_optional(&self, node: usize) -> Cursor {
        Cursor(if self.nodes[node].is_return { self.nodes[OPTIONAL].next } else { node })
    }

    /// Returns the entry at the cursor, or `None` if there are no more candidates.
    pub(super) fn candidate(&self, cursor: Cursor) -> Option<usize> {
        let node = self.nodes[cursor.0];
        if cursor.0 == OPTIONAL || cursor.0 == REQUIRED {
            return None;
        }
        let is_required = self.entries[node.entry].returned.is_some();
        let in_time = self.first_return_node().is_none_or(|limit| cursor.0 < limit);
        (is_required || in_time).then_some(node.entry)
    }

    /// Returns the pending entry that returns first. Nothing invoked after that can precede it.
    pub(super) fn first_return(&self) -> Option<usize> {
        self.first_return_node().map(|node| self.nodes[node].entry)
    }

    fn first_return_node(&self) -> Option<usize> {
        let mut node = self.nodes[REQUIRED].next;
        while node != REQUIRED && !self.nodes[node].is_return {
            node = self.nodes[node].next;
        }
        (node != REQUIRED).then_some(node)
    }

    pub(super) fn remove(&mut self, entry: usize) {
        let (invocation, return_node) = self.ends[entry];
        self.unlink(invocation);
        if let Some(return_node) = return_node {
            self.unlink(return_node);
            self.remaining -= 1;
        }
    }

    pub(super) fn restore(&mut self, entry: usize) {
        let (invocation, return_node) = self.ends[entry];
        if let Some(return_node) = return_node {
            self.relink(return_node);
            self.remaining += 1;
        }
        self.relink(invocation);
    }

    fn unlink(&mut self, node: usize) {
        let Node { next, previous, .. } = self.nodes[node];
        self.nodes[previous].next = next;
        self.nodes[next].previous = previous;
    }

    fn relink(&mut self, node: usize) {
        let Node { next, previous, .. } = self.nodes[node];
        self.nodes[previous].next = node;
        self.nodes[next].previous = node;
    }
}
