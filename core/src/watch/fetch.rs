//! Reads a chunk of history for the watchers that are catching up.

use alloc::vec::Vec;
use core::ops::Deref;
use core::task::Poll;

use super::synced::check_batch;
use super::{Audience, Fetch, HistoryChunk, WatchInput};
use crate::store::{Events, OmittedPrevious, Revision, Selection, Store, Values};

/// The result of one attempt at a fetch.
#[derive(Debug)]
pub enum Fetched {
    /// The input for the hub.
    Ready(WatchInput),
    /// The input for the hub, and the previous values that its changes omit.
    Omitting(WatchInput, OmittedPrevious),
    /// Values must be loaded first.
    Waiting,
}

impl Fetch {
    /// Executes the fetch, reading only the changes that `audience` needs. They omit the previous
    /// values beyond `inline_bytes`, so that no revision is too large. It calls `lock` repeatedly
    /// for a large revision.
    pub fn read<S: Deref<Target = Store>>(
        self,
        lock: impl Fn() -> S,
        audience: &Audience<'_>,
        inline_bytes: usize,
        values: &mut Values,
    ) -> Fetched {
        let Self { from, to, budget } = self;
        let pin = lock().keyspace().pin();
        let (mut selection, mut visited) = (Selection::new(from, to, budget), Vec::new());
        let compacted = loop {
            let needs = |at: Revision, key: &[u8]| {
                visited.push(at);
                audience.needs(key)
            };
            let store = lock();
            match store.keyspace().select(&mut selection, budget.max(1), needs) {
                Ok(true) => break store.compact_revision(),
                Ok(false) => {}
                Err(_) => return Fetched::Ready(WatchInput::Compacted(store.compact_revision())),
            }
        };
        let mut omitted = selection.omit_previous(inline_bytes);
        omitted.protect(|| pin);
        let Poll::Ready(Events { changes, next }) = selection.read(values) else {
            return Fetched::Waiting;
        };
        let to = next.map_or(to, |next| next.main - 1);
        // A restored store may lack changes at its compact revision, because the revision was
        // bumped or etcd removed the tombstones.
        let uncompacted = visited.iter().copied().filter(|at| at.main > compacted);
        check_batch(uncompacted, from.max(compacted + 1), to);
        let history = WatchInput::History(HistoryChunk { from, changes, to });
        if omitted.is_empty() {
            Fetched::Ready(history)
        } else {
            Fetched::Omitting(history, omitted)
        }
    }
}
