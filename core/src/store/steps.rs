//! Applies entries in bounded steps, between which the driver releases the store.
//!
//! ```text
//!   step  [ put put put ] [ put delete.. ] [ ..delete.. ] [ ..delete ] [ put put ]
//!   readers see         3   4                                      5           7
//! ```
//!
//! An unfinished entry writes its records above the current revision, and keeps its other effects
//! here. Its last step makes all of them visible at once.
//!
//! Invariants:
//! - Between steps, reads, snapshots and backend batches see the state after a whole entry.
//! - The resulting state depends neither on the limits nor on which values are cached.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;
use core::task::Poll;

use super::apply::Started;
use super::effects::Effects;
use super::lease::Detached;
use super::write::{Allowance, Context};
use super::{OmittedPairs, OmittedPrevious, Operation, Store, Values};
use crate::entry::Entry;
use crate::request::RequestOutcome;
use crate::types::RequestId;

/// Applies entries to one store, in steps.
#[derive(Debug)]
pub struct Applier {
    /// The approximate number of keys, or KiB of values, in a step.
    pub budget: usize,
    /// The maximum size of a response. A request that exceeds it takes effect, but returns an error.
    pub response_bytes: usize,
    /// Whether events need their previous values.
    pub has_watchers: bool,
    /// An entry loads no value for its events or its response. Each of them holds up to this many
    /// bytes of cached values, and omits the others (see [`AppliedStep`]).
    pub inline_bytes: usize,
    /// Whether to fill [`AppliedStep::states`].
    pub reports_states: bool,
    values: Values,
    suspended: Option<Box<(Started, Effects)>>,
}

/// The result of a step. Drop it after releasing the store, because it may be large.
#[derive(Debug, Default)]
pub struct AppliedStep {
    /// The number of entries that finished.
    pub entries: usize,
    /// Their effects.
    pub effects: Effects,
    /// Whether some event lacks its previous value. Watchers must then read these events from the
    /// store instead, so [close](crate::watch::Backlog::close) their backlog.
    pub lacks_previous: bool,
    /// The key-values that responses omit.
    pub omitted_pairs: Vec<(RequestId, OmittedPairs)>,
    /// The previous key-values that events omit.
    pub omitted_previous: OmittedPrevious,
    /// The revision and the state hash after each entry, with [`Applier::reports_states`].
    pub states: Vec<(i64, u64)>,
    detached: Vec<Detached>,
}

impl Applier {
    /// Creates an applier that reads through `values`, and is limited only by gRPC's message size.
    #[must_use]
    pub fn new(values: Values) -> Self {
        Self {
            budget: usize::MAX,
            response_bytes: i32::MAX as usize,
            has_watchers: true,
            inline_bytes: usize::MAX,
            reports_states: false,
            values,
            suspended: None,
        }
    }

    /// Returns the values to [load](Values::load) before the next step.
    pub fn values(&mut self) -> &mut Values {
        &mut self.values
    }

    /// Whether an entry is unfinished.
    #[must_use]
    pub fn is_suspended(&self) -> bool {
        self.suspended.is_some()
    }

    /// Runs one step. `entries` start with the first unfinished one. Unless a request
    /// `is_awaited`, the ranges in its response are empty. `applied` is called after each entry with
    /// its operation and whether it succeeded, so that the caller can time it.
    pub fn step(
        &mut self,
        store: &mut Store,
        entries: &[Entry],
        is_awaited: impl Fn(RequestId) -> bool,
        mut applied: impl FnMut(&Entry, Option<(Operation, bool)>),
    ) -> AppliedStep {
        assert!(self.budget > 0, "a step needs a budget");
        let mut step = AppliedStep::default();
        if let Some(suspended) = self.suspended.take() {
            // Later entries get their own step, since growing large lists would copy them.
            let (started, effects) = *suspended;
            assert_eq!(started.entry, entries[0].id(), "another entry is unfinished");
            step.effects = effects;
            self.advance(store, started, (0, 0), &mut step, |done| applied(&entries[0], done));
            return step;
        }
        // Most entries change one key and have one response.
        step.effects.answers.reserve_exact(entries.len());
        step.effects.rows.reserve_exact(entries.len());
        step.effects.events.reserve_exact(entries.len());
        let mut spent = 0;
        for entry in entries {
            let start = (step.effects.rows.len(), step.effects.events.len());
            let started = store.start(entry, &is_awaited, self, &mut step.effects);
            spent += self.advance(store, started, start, &mut step, |done| applied(entry, done));
            if spent >= self.budget || self.is_suspended() {
                break;
            }
        }
        step
    }

    /// Continues an entry whose rows and events in `step` begin at the given positions. Each entry
    /// gets a whole budget, so that only large ones are suspended. Returns the part that it used.
    fn advance(
        &mut self,
        store: &mut Store,
        mut started: Started,
        (rows, events): (usize, usize),
        step: &mut AppliedStep,
        applied: impl FnOnce(Option<(Operation, bool)>),
    ) -> usize {
        let (values, effects) = (&mut self.values, &mut step.effects);
        let (budget, allowance) = (self.budget, &mut started.allowance);
        let mut cx = Context { budget, values, effects, allowance };
        let outcome = store.resume(&mut started.task, &mut cx);
        let spent = budget - cx.budget;
        if let Poll::Ready(outcome) = outcome {
            step.entries += 1;
            step.lacks_previous |= !started.allowance.has_previous;
            step.detached.extend(store.leases.commit());
            applied(store.finish(&started, outcome, (rows, events), effects));
            store.check_invariants();
            step.states.extend(self.reports_states.then(|| (store.revision(), store.state_hash())));
            values.clear();
            step.add_omitted(started, store);
        } else {
            started.hash_rows(&effects.rows[rows..]);
            let rows = split_off(&mut effects.rows, rows);
            let events = split_off(&mut effects.events, events);
            let unfinished = Effects { rows, events, ..Effects::default() };
            self.suspended = Some(Box::new((started, unfinished)));
        }
        spent
    }
}

impl AppliedStep {
    /// Puts the omitted values into the responses and events, blocking on the backend. `store` must
    /// be the one that took this step.
    pub fn load_omitted(&mut self, store: &Store) {
        for (id, pairs) in mem::take(&mut self.omitted_pairs) {
            let result = self.effects.answers.iter_mut().find(|(other, _)| *other == id);
            if let Some((_, RequestOutcome::Applied(Ok(response)))) = result {
                let message = pairs.into_message(response).read_all(store).expect("it is pinned");
                *response = OmittedPairs::decode(response, message);
            }
        }
        mem::take(&mut self.omitted_previous).restore(&mut self.effects.events, store);
    }

    /// Pins the omitted values of an entry, before a later one can compact them.
    fn add_omitted(&mut self, entry: Started, store: &Store) {
        let Allowance { response, mut omitted_pairs, mut omitted_previous, .. } = entry.allowance;
        if let Some(id) = entry.request.filter(|_| response.is_some() && !omitted_pairs.is_empty())
        {
            omitted_pairs.protect(store.keyspace.pin());
            self.omitted_pairs.push((id, omitted_pairs));
        }
        if !omitted_previous.is_empty() {
            omitted_previous.protect(|| store.keyspace.pin());
            self.omitted_previous.append(omitted_previous);
        }
    }
}

/// Like [`Vec::split_off`], but the returned tail keeps the reserved capacity.
fn split_off<T>(all: &mut Vec<T>, at: usize) -> Vec<T> {
    let head = all.drain(..at).collect();
    mem::replace(all, head)
}
