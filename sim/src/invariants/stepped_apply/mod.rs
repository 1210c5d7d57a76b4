//! The effects of entries depend neither on how they are divided into steps nor on the cache.
//!
//! Members apply one entry at a time, so that the state after each is checked. The server passes
//! many to one step, and limits their responses. So two further stores apply the committed log: a
//! *stepped* one in batches, with changing limits and a tiny cache, and a *plain* one that applies
//! whole entries in memory. They must agree after every step, even in the middle of an entry.

mod effects;
mod views;

use std::mem;
use std::sync::Arc;

use prost::Message;
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::raft::Entry;
use quorate_core::store::{Applier, FULL_BATCH_BYTES, Image, Revision, Store, Values};

use crate::base::keyed_rng::KeyedRng;
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::Cluster;
use crate::cluster::checker::{AppliedEntry, Check, Checker};
use crate::env::archive::History;
use crate::plan::Limit;

/// More steps than any entry of a plan needs.
const MAX_STEPS: u64 = 200_000;

/// Runs in plans whose members draw their step size.
#[derive(Debug, Default)]
pub(crate) struct SteppedApply {
    batch: Vec<Entry>,
    stores: Option<Box<Stores>>,
}

#[derive(Debug)]
struct Stores {
    plain: Store,
    stepped: Store,
    applier: Applier,
    image: Image,
    backend: Arc<History>,
    /// How often the stores were read in the middle of an entry.
    reads: u64,
    /// The number of changes that the suspended entry has made.
    unfinished: usize,
}

impl Checker for SteppedApply {
    fn on_first_apply(&mut self, cluster: &Cluster, _: usize, applied: &AppliedEntry) -> Check {
        if cluster.plan.settings.apply_step_keys != Limit::Random {
            return Ok(());
        }
        self.batch.push(applied.entry.clone());
        let rng = cluster.keyed_rng("stepped apply").of(applied.entry.index.0);
        if rng.below(4) > 0 {
            return Ok(());
        }
        let stores = self.stores.get_or_insert_with(|| Box::new(Stores::new(rng)));
        let batch = mem::take(&mut self.batch);
        stores.apply(&batch, rng).map_err(|what| {
            let what = format!(
                "a store that applied entries {} to {} in steps of {} keys {what}",
                batch[0].index, applied.entry.index, stores.applier.budget
            );
            Violation::new(Invariant::SteppedApply, what)
        })
    }
}

impl Stores {
    fn new(rng: KeyedRng) -> Self {
        let mut stepped = Store::new();
        stepped.limit_cache(pick(rng, "cache", &[0, 0, 100, 500]));
        let backend = History::of(&mut stepped, pick(rng, "recent", &[1, 10, 1000]));
        let (applier, image) = (Applier::new(Values::deferred()), Image::new(FULL_BATCH_BYTES));
        Self { plain: Store::new(), stepped, applier, image, backend, reads: 0, unfinished: 0 }
    }

    fn apply(&mut self, mut entries: &[Entry], rng: KeyedRng) -> Result<(), String> {
        self.applier.budget = pick(rng, "budget", &[1, 2, 3, 8, 1000]);
        self.applier.has_watchers = rng.named("events").below(4) > 0;
        self.applier.response_bytes = pick(rng, "response", &[10, 400, usize::MAX, usize::MAX]);
        self.applier.inline_bytes = pick(rng, "inline", &[0, 60, 400, usize::MAX]);
        let is_awaited = rng.named("awaited").below(3) > 0;
        for rng in (0..MAX_STEPS).map(|step| rng.of(step)) {
            entries = &entries[self.step(entries, is_awaited)?..];
            if entries.is_empty() {
                self.plain.remove_compacted(usize::MAX);
                self.image.push(self.stepped.remove_compacted(usize::MAX).rows);
            }
            // Reads are expensive, so they become rarer later in the run.
            if self.unfinished > 0 && rng.named("read").below(4 + self.reads) < 4 {
                self.reads += 1;
                views::compare(&self.stepped, &self.plain, rng)?;
            }
            self.applier.values().load();
            if rng.named("evict").below(3) == 0 {
                self.image.take(&self.stepped).iter().for_each(|batch| self.backend.write(batch));
                self.stepped.archive(usize::MAX);
            }
            if entries.is_empty() {
                return Ok(());
            }
        }
        Err(format!("took {MAX_STEPS} steps; expected entry {} to finish", entries[0].index))
    }

    /// Runs and checks one step. Returns the number of entries that finished.
    fn step(&mut self, entries: &[Entry], is_awaited: bool) -> Result<usize, String> {
        let mut step = self.applier.step(&mut self.stepped, entries, |_| is_awaited, |_, _| {});
        step.load_omitted(&self.stepped);
        let (finished, rest) = entries.split_at(step.entries);
        let expected: Vec<_> = finished.chunks(1).map(|entry| self.plain.apply(entry)).collect();
        effects::compare(&step, &expected, &self.applier, is_awaited)?;
        views::compare_position(&self.stepped, &self.plain)?;
        self.check_size(step.entries, step.effects.events.len())?;
        if !is_awaited && self.applier.values().is_waiting() && !may_need_values(&rest[0]) {
            let index = rest[0].index;
            return Err(format!("loaded a value for the watchers of entry {index}; expected none"));
        }
        self.image.push(step.effects.rows);
        Ok(step.entries)
    }

    /// A step starts entries while it has budget left, and each of them gets a whole budget.
    fn check_size(&mut self, entries: usize, events: usize) -> Result<(), String> {
        let (main, before) = (self.stepped.revision() + 1, self.unfinished);
        if entries > 0 {
            self.unfinished = 0;
        }
        while self.stepped.key_at(Revision { main, sub: self.unfinished as u32 }).is_some() {
            self.unfinished += 1;
        }
        let (changed, max) = (events + self.unfinished - before, 2 * self.applier.budget - 1);
        if changed > max {
            return Err(format!("changed {changed} keys in one step; expected at most {max}"));
        }
        Ok(())
    }
}

/// Whether the state after an entry can depend on a stored value.
fn may_need_values(entry: &Entry) -> bool {
    let action = Command::decode(entry.command.clone()).unwrap_or_default().action;
    matches!(&action, Some(Action::Put(put)) if put.ignore_value)
        || matches!(action, Some(Action::Txn(_)))
}

fn pick<T: Copy>(rng: KeyedRng, name: &str, all: &[T]) -> T {
    all[rng.named(name).below(all.len() as u64) as usize]
}

/// Describes the first difference between two lists.
fn same<T: PartialEq + std::fmt::Debug>(
    what: &str,
    actual: impl IntoIterator<Item = T>,
    expected: impl IntoIterator<Item = T>,
) -> Result<(), String> {
    let (mut actual, mut expected) = (actual.into_iter(), expected.into_iter());
    loop {
        match (actual.next(), expected.next()) {
            (None, None) => return Ok(()),
            (actual, expected) if actual == expected => {}
            (actual, expected) => {
                return Err(format!("{what} {}", wording::contrast(&actual, &expected)));
            }
        }
    }
}
