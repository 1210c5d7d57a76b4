//! Back-pressure for changes that wait for the hub of the watchers.
//!
//! ```text
//!   applier --changes--> open --yes--> the hub's inbox --> Watching: counted until consumed there
//!                          \---no----> nothing: the hub reads the history when it opens again
//! ```
//! The backlog is closed while there are no watchers, so that batches do not wake the hub's thread
//! for nothing. It also closes when the hub is far behind: so what waits is bounded, and the
//! applier never waits. The hub then reads from the store's history what was not handed over, in
//! bounded pieces that are shared by all watchers.
//!
//! Invariants:
//! - B1. Changes are handed over while fewer than `limit` bytes wait. So what waits is bounded by
//!   that and what one group of entries changed.
//! - B2. It opens only when nothing waits any more, and while the store is borrowed. So the hub
//!   gets each revision once and in order, or learns that some are missing.
//!
//! Not here: how the hub reads the missing changes (`watch/catchup.rs`).

use alloc::vec::Vec;

use crate::limits::Load;
use crate::planted::Bug;
use crate::store::{Store, Written};
use crate::watch::WatchInput;

/// Bytes of changes that may wait in a real member. Most of this memory is shared with the store.
pub const BACKLOG_BYTES: usize = 64 << 20;

/// Changes that were handed over and not consumed yet.
#[derive(Debug)]
pub struct Backlog {
    limit: usize,
    open: bool,
    waiting: Load,
    /// The compact revision that was handed over last.
    mark: i64,
}

impl Backlog {
    /// Closed and empty. `limit` is in bytes.
    #[must_use]
    pub fn new(limit: usize, _: Option<Bug>) -> Self {
        Self { limit, open: false, waiting: Load::default(), mark: 0 }
    }

    /// Returns the input for the hub about applied entries, if there is one. The caller has just
    /// applied them and still borrows the store.
    pub fn hand_over(&mut self, changes: Vec<Written>, store: &Store) -> Option<WatchInput> {
        let mark = store.compact_revision();
        if !self.open || (changes.is_empty() && self.mark == mark) {
            return None;
        }
        if self.waiting.bytes >= self.limit {
            self.open = false; // B1
            return None;
        }
        self.mark = mark;
        let input = WatchInput::published(changes, store);
        self.waiting.add(Load::of(&input));
        Some(input)
    }

    /// The hub has consumed so much.
    pub fn taken(&mut self, load: Load) {
        self.waiting.take(load);
    }

    /// Whether to open it, given whether there are watchers. Closes it if there are none.
    pub fn wants_to_open(&mut self, watched: bool) -> bool {
        if !watched {
            self.open = false;
        }
        watched && !self.open && self.waiting.inputs == 0
    }

    /// Opens it: everything behind the store's present revision will be handed over. The hub must
    /// get the returned inputs before any of that: with users and roles first, for those on their way
    /// may be older than the changes that watchers now catch up with.
    pub fn open(&mut self, store: &Store) -> [WatchInput; 2] {
        self.open = true;
        self.mark = store.compact_revision();
        let (revision, compacted) = (store.revision(), self.mark);
        [WatchInput::auth(store), WatchInput::Installed { revision, compacted }]
    }

    /// The store was replaced by another one. Changes that were handed over before may still wait.
    pub fn close(&mut self) {
        self.open = false;
    }

    /// Whether changes are handed over.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.open
    }
}

impl Load {
    /// The load of an input; nothing if it contains no changes.
    #[must_use]
    pub fn of(input: &WatchInput) -> Self {
        let WatchInput::Published { changes, .. } = input else { return Self::default() };
        Self { inputs: 1, bytes: changes.iter().map(weight).sum() }
    }
}

/// The memory that a change occupies if the store no longer shares it.
fn weight(change: &Written) -> usize {
    size_of::<Written>() + change.bytes()
}
