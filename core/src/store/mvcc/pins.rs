//! Pins delay the removal of compacted history while readers still need it.
//!
//! ```text
//!   compactions          at 10        at 25
//!   time        ---------|------------|------------>
//!   ticket          a          b            c        a reader holds the current one
//!                   \          \            \
//!   removal up to   10          25           the next compact revision
//!   waits for       a           a and b      a, b and c
//! ```
//!
//! Compaction advances the compact revision immediately, but reads in progress continue. Each holds
//! a reference-counted ticket. A compaction seals the current ticket and issues a new one, and its
//! removal starts once all tickets sealed so far are released. Readers need no registry and cannot
//! forget to unregister, because dropping the reference is enough.
//!
//! A snapshot for another member copies every record along with checksums over all of them. It
//! holds a *freeze*, which suspends all removal, even for earlier compactions.
//!
//! Invariants:
//! - Everything that was readable when a ticket was taken stays stored until it is dropped.

use alloc::collections::VecDeque;
use alloc::sync::Arc;

/// A guard that protects the history that was readable at its creation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pin {
    _ticket: Arc<()>,
}

/// A guard that suspends all removal.
#[derive(Debug)]
pub struct Freeze {
    ticket: Arc<()>,
}

/// The tickets that readers may still hold.
#[derive(Debug, Default)]
pub struct Pins {
    frozen: Arc<()>,
    current: Arc<()>,
    /// Sealed tickets with their compact revisions, oldest first.
    sealed: VecDeque<(i64, Arc<()>)>,
}

/// A cloned keyspace does not inherit readers.
impl Clone for Pins {
    fn clone(&self) -> Self {
        let sealed = self.sealed.iter().map(|(revision, _)| (*revision, Arc::default()));
        Self { frozen: Arc::default(), current: Arc::default(), sealed: sealed.collect() }
    }
}

impl Pins {
    pub fn pin(&self) -> Pin {
        Pin { _ticket: Arc::clone(&self.current) }
    }

    /// How many readers hold a ticket.
    pub fn readers(&self) -> usize {
        let tickets = [&self.frozen, &self.current];
        let tickets = tickets.into_iter().chain(self.sealed.iter().map(|(_, ticket)| ticket));
        tickets.map(|ticket| Arc::strong_count(ticket) - 1).sum()
    }

    /// Stops all removal until the freeze is dropped.
    pub fn freeze(&self) -> Freeze {
        Freeze { ticket: Arc::clone(&self.frozen) }
    }

    /// Whether `freeze` belongs to this keyspace.
    pub fn owns(&self, freeze: &Freeze) -> bool {
        Arc::ptr_eq(&self.frozen, &freeze.ticket)
    }

    pub fn is_frozen(&self) -> bool {
        Arc::strong_count(&self.frozen) > 1
    }

    /// Seals the current ticket for a compaction at `revision`.
    pub fn seal(&mut self, revision: i64) {
        let ticket = core::mem::take(&mut self.current);
        self.sealed.push_back((revision, ticket));
    }

    /// Pops the leading unused tickets, and returns the revision up to which removal may proceed.
    pub fn release(&mut self) -> Option<i64> {
        let mut released = None;
        while let Some((revision, _)) = self.sealed.pop_front_if(|(_, ticket)| is_free(ticket)) {
            released = Some(revision);
        }
        released
    }

    /// Whether a reader delays removal up to the next compact revision.
    pub fn blocks_removal(&self) -> bool {
        self.sealed.front().is_some_and(|(_, ticket)| !is_free(ticket))
    }
}

/// Whether no reader holds `ticket`.
fn is_free(ticket: &Arc<()>) -> bool {
    Arc::strong_count(ticket) == 1
}
