//! Bounds the queue of changes between the applier and the watch hub.
//!
//! ```text
//!   applier --changes--> open --yes--> the hub's inbox --> WatchActor: counted until consumed
//!                          \---no----> nothing: the hub reads the history when it opens again
//! ```
//!
//! The backlog is closed while there are no watchers, to avoid waking the hub's thread. It also
//! closes when the hub lags too far, which bounds memory without ever blocking the applier. The hub
//! later reads the skipped changes from the store, in bounded chunks that all watchers share
//! (`catchup.rs`).
//!
//! Invariants:
//! - Changes are queued only while fewer than `limit` bytes are waiting, so the queue exceeds the
//!   limit by at most one apply batch.
//! - The backlog opens only when it is empty and the store is borrowed. The hub therefore gets each
//!   revision once and in order, or learns of the gap.

use alloc::vec::Vec;

use crate::limits::Load;
use crate::store::{Store, Written};
use crate::watch::WatchInput;

/// The production backlog limit. Most of this memory is shared with the store.
pub const BACKLOG_BYTES: usize = 64 << 20;

/// Accounts for the changes that the hub has not consumed yet.
#[derive(Debug)]
pub struct Backlog {
    limit: usize,
    open: bool,
    waiting: Load,
    /// The last compact revision sent to the hub.
    compacted: i64,
}

impl Backlog {
    /// Creates a closed, empty backlog. `limit` is in bytes.
    #[must_use]
    pub fn new(limit: usize) -> Self {
        Self { limit, open: false, waiting: Load::default(), compacted: 0 }
    }

    /// Returns the hub input for newly applied changes, if one should be sent. The caller must have
    /// held the store since applying them.
    pub fn forward(&mut self, changes: Vec<Written>, store: &Store) -> Option<WatchInput> {
        let compacted = store.compact_revision();
        if !self.open || (changes.is_empty() && self.compacted == compacted) {
            return None;
        }
        if self.waiting.bytes >= self.limit {
            self.open = false;
            return None;
        }
        self.compacted = compacted;
        let input = WatchInput::published(changes, store);
        self.waiting.add(Load::of(&input));
        Some(input)
    }

    /// Releases load that the hub has consumed.
    pub fn taken(&mut self, load: Load) {
        self.waiting.subtract(load);
    }

    /// Returns whether the backlog should open now. Closes it if there are no watchers.
    pub fn wants_to_open(&mut self, watched: bool) -> bool {
        if !watched {
            self.open = false;
        }
        watched && !self.open && self.waiting.inputs == 0
    }

    /// Starts forwarding the changes after the store's current revision. The hub must get the
    /// returned inputs first. They start with the auth state, because an update in flight may be
    /// older than the changes that watchers will now catch up on.
    pub fn open(&mut self, store: &Store) -> [WatchInput; 2] {
        assert_eq!(self.waiting.inputs, 0, "the backlog opens before it is empty");
        self.open = true;
        self.compacted = store.compact_revision();
        let (revision, compacted) = (store.revision(), self.compacted);
        [WatchInput::auth(store), WatchInput::Installed { revision, compacted }]
    }

    /// Stops forwarding because the store was replaced. Earlier changes may still be queued.
    pub fn close(&mut self) {
        self.open = false;
    }

    /// Whether changes are being forwarded.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.open
    }
}

impl Load {
    /// Returns the load of an input, which is zero unless it publishes changes.
    #[must_use]
    pub fn of(input: &WatchInput) -> Self {
        let WatchInput::Published { changes, .. } = input else { return Self::default() };
        Self { inputs: 1, bytes: changes.iter().map(memory_size).sum() }
    }
}

/// The memory that a change occupies if the store no longer shares it.
fn memory_size(change: &Written) -> usize {
    size_of::<Written>() + change.bytes()
}
