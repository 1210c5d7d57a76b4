//! The calls that return all their values at once.
//!
//! They run the server's code, which omits values, and then load what it has omitted. An entry does
//! so before it becomes visible, so a step with deferred [`Values`] still never reads the backend.

use alloc::vec::Vec;
use core::mem;
use core::ops::Deref;
use core::task::{Poll, ready};

use crate::api::{Refusal, Response};
use crate::entry::Entry;
use crate::store::{
    Applier, Context, Effects, KeySpace, OmittedPairs, OmittedPrevious, Operation, Reference,
    Revision, Store, Values,
};
use crate::types::RequestId;
use crate::watch::{Audience, Fetch, Fetched, StoreAccess, WatchInput};

impl Store {
    /// Applies whole entries and loads all values of their results, as tests and offline tools need.
    /// A member uses an [`Applier`].
    pub fn apply(&mut self, entries: &[Entry]) -> Effects {
        self.apply_each(entries, |_| true, |_, _| {})
    }

    /// Like [`Store::apply`], with the callbacks of [`Applier::step`].
    #[deprecated(since = "0.5.0", note = "use `Applier::step`")]
    pub fn apply_each(
        &mut self,
        entries: &[Entry],
        is_awaited: impl Fn(RequestId) -> bool,
        applied: impl FnMut(&Entry, Option<(Operation, bool)>),
    ) -> Effects {
        Applier::new(Values::default()).step(self, entries, is_awaited, applied).effects
    }
}

/// Loads what an entry has omitted so far, if its applier has no `inline_bytes`. Call it before a
/// change that readers would see while the entry is suspended.
pub fn fetch_omitted(space: &KeySpace, cx: &mut Context<'_>) -> Poll<()> {
    let limits = &*cx.allowance;
    if !limits.is_eager {
        return Poll::Ready(());
    }
    let of_response = limits.omitted_pairs.references().filter(|_| limits.response.is_some());
    let of_events = within(&limits.omitted_previous, limits.events).map(|(_, previous)| previous);
    let all: Vec<Revision> = of_response.chain(of_events).map(Reference::at).collect();
    space.fetch(&all, cx.values)
}

/// Puts the omitted values into the events and the response of an entry that is about to finish.
pub fn complete(
    store: &Store,
    outcome: &mut Result<Response, Refusal>,
    cx: &mut Context<'_>,
) -> Poll<()> {
    ready!(fetch_omitted(store.keyspace(), cx));
    let (limits, events) = (&mut *cx.allowance, &mut cx.effects.events);
    let omitted = mem::take(&mut limits.omitted_previous);
    for (change, previous) in within(&omitted, limits.events) {
        let stored = store.keyspace().referenced(previous).expect("it was just fetched");
        let position = events.partition_point(|event| event.at < change);
        events[position].previous = Some(cx.values.record(previous.at(), stored).clone());
    }
    limits.has_previous &= within(&omitted, limits.events).count() == omitted.iter().count();
    let pairs = mem::take(&mut limits.omitted_pairs);
    if let (Ok(response), Some(_), false) = (outcome, limits.response, pairs.is_empty()) {
        let whole = pairs.into_message(response).next_piece(|| store, usize::MAX, cx.values);
        let Poll::Ready(Ok(whole)) = whole else { unreachable!("its values were just fetched") };
        *response = OmittedPairs::decode(response, whole);
    }
    Poll::Ready(())
}

/// Returns the previous values up to the one that uses up `bytes`.
fn within(all: &OmittedPrevious, mut bytes: usize) -> impl Iterator<Item = (Revision, Reference)> {
    all.iter().take_while(move |(_, previous)| {
        let left = bytes.saturating_sub(previous.field_len());
        mem::replace(&mut bytes, left) > 0
    })
}

impl Fetch {
    /// Like [`Self::read_omitting`], but loads all values itself.
    #[deprecated(since = "0.5.0", note = "use `Fetch::read_omitting`")]
    #[must_use]
    pub fn read(self, store: &Store, audience: &Audience<'_>) -> WatchInput {
        match self.read_omitting(|| store, audience, usize::MAX, &mut Values::default()) {
            Fetched::Ready(input) => input,
            Fetched::Omitting(..) | Fetched::Waiting | Fetched::Oversized(..) => {
                unreachable!("a blocking read without limits is always ready")
            }
        }
    }

    /// Like [`Self::read_omitting`], but fails if it would load more than `max_previous` bytes of
    /// previous values.
    #[deprecated(since = "0.5.0", note = "use `Fetch::read_omitting`")]
    pub fn read_with<S: Deref<Target = Store>>(
        self,
        lock: impl Fn() -> S,
        audience: &Audience<'_>,
        max_previous: usize,
        values: &mut Values,
    ) -> Fetched {
        self.read_unless(lock, audience, usize::MAX, values, |selection| {
            let (at, key) = selection.exceeds(max_previous)?;
            Some(Fetched::Oversized(at.main, key.to_vec()))
        })
    }
}

impl StoreAccess for Store {
    fn now(&self) -> [WatchInput; 2] {
        [WatchInput::now(self), WatchInput::auth(self)]
    }

    fn read(&self, fetch: Fetch, audience: &Audience<'_>) -> WatchInput {
        fetch.read(self, audience)
    }
}
