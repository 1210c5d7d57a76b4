//! Retains the compacted records that slow readers have claimed, outside the keyspace.
//!
//! ```text
//!   removal --unclaimed--> gone
//!       \----claimed-----> stub here, value in the spill file --last claim dropped--> gone
//! ```
//!
//! A retained record leaves the index and the backend like any other, so it counts toward no quota,
//! hash or snapshot. It cannot stay in the backend, whose histories must have no gaps. Neither a
//! reader nor the spill file survives its process, so a restart has nothing to recover.
//!
//! Invariant: a value reaches the spill file before it leaves both memory and the backend.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Included, Unbounded};
use core::{iter, mem};

use bytes::Bytes;

use super::claims::Claim;
use super::compact::Removed;
use super::history::{Change, History};
use super::{Archive, KeySpace, Pin, Revision, Stored, blocking};
use crate::store::archive::hash_put_row;

/// Freeing this many bytes costs one extra unit of a step's budget.
const RELEASE_BYTES_PER_UNIT: usize = 32 << 10;

/// Temporary storage for retained records. An I/O error must stop the member.
pub trait SpillFile {
    /// Adds a record.
    fn write(&self, at: Revision, record: &[u8]);
    /// Returns a record, if the file has it.
    fn read(&self, at: Revision) -> Option<Bytes>;
    /// Frees the space of a record.
    fn remove(&self, at: Revision);
}

/// The changes to the spill file that a step of removal needs.
#[derive(Debug, Default)]
#[must_use]
pub struct Spill {
    archive: Option<Arc<dyn Archive>>,
    added: Vec<(Revision, Stored)>,
    released: Vec<Revision>,
    /// Whether the next step may have further records to release.
    pub has_more: bool,
}

/// The retained records.
#[derive(Debug, Default)]
pub(crate) struct Retained {
    /// Each with its number of claims.
    records: BTreeMap<Revision, (Stored, usize)>,
    by_claim: BTreeMap<u64, Share>,
    /// The records that the last step spilled, whose values may still be in memory.
    spilled: Vec<Revision>,
    bytes: u64,
}

/// The retained records of one claim.
#[derive(Debug, Default)]
struct Share {
    claim: Weak<Claim>,
    revisions: BTreeSet<Revision>,
    /// The same records, if the claim is on a range of keys.
    keys: BTreeMap<Box<[u8]>, History>,
}

impl Spill {
    /// Performs the changes. This blocks on the disk, so do not hold the store.
    pub fn run(self) {
        let archive = self.archive.as_ref();
        let Some(file) = archive.and_then(|archive| archive.spill_file()) else { return };
        self.released.iter().for_each(|at| file.remove(*at));
        let added = || self.added.iter().map(|(at, stored)| (*at, stored));
        blocking(|values| {
            values.fetch(archive, None, added()).map(|()| {
                added().for_each(|(at, stored)| file.write(at, values.record(at, stored).as_ref()));
            })
        });
    }
}

/// A cloned keyspace does not inherit readers.
impl Clone for Retained {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl Retained {
    pub(crate) fn get(&self, at: Revision) -> Option<&Stored> {
        self.records.get(&at).map(|(stored, _)| stored)
    }

    /// Returns whether `claim` is the first on the record.
    fn add(&mut self, claim: &Arc<Claim>, Removed { at, stored, .. }: &Removed) -> bool {
        let new = || Share { claim: Arc::downgrade(claim), ..Share::default() };
        let share = self.by_claim.entry(claim.id).or_insert_with(new);
        share.revisions.insert(*at);
        if claim.is_by_key() {
            share.keys.insert(stored.key().into(), History::One(Change::put(*at)));
        }
        let (_, claims) = self.records.entry(*at).or_insert_with(|| {
            self.bytes += stored.len() as u64;
            (stored.clone(), 0)
        });
        *claims += 1;
        *claims == 1
    }

    fn evict_spilled(&mut self) {
        for at in mem::take(&mut self.spilled) {
            let (stored, _) = self.records.get_mut(&at).expect("eviction precedes release");
            if let Stored::Held(record) = stored {
                let hash = hash_put_row(at, record.as_ref());
                *stored = Stored::stub(record.without_value(), record.as_ref(), hash);
            }
        }
    }

    /// Releases up to `budget` records of dropped claims.
    fn release(&mut self, mut budget: usize, spill: &mut Spill) {
        self.by_claim.retain(|_, share| {
            while budget > 0
                && share.claim.strong_count() == 0
                && let Some(at) = share.revisions.pop_last()
            {
                share.keys.pop_last();
                let (stored, claims) = self.records.get_mut(&at).expect("it has a claim");
                budget = budget.saturating_sub(1 + stored.len() / RELEASE_BYTES_PER_UNIT);
                *claims -= 1;
                if *claims == 0 {
                    self.bytes -= stored.len() as u64;
                    spill.released.extend(stored.is_archived().then_some(at));
                    self.records.remove(&at);
                }
            }
            !share.revisions.is_empty()
        });
        spill.has_more = budget == 0;
    }
}

impl KeySpace {
    /// Returns the size of the retained records.
    pub(crate) fn retained_bytes(&self) -> u64 {
        self.retained.bytes
    }

    /// Whether values can be read after their rows are deleted.
    pub(crate) fn can_retain(&self) -> bool {
        self.backend().is_none_or(|backend| backend.spill_file().is_some())
    }

    /// Begins a step of removal by releasing up to `budget` records that no reader needs.
    pub(crate) fn release_retained(&mut self, budget: usize) -> Spill {
        let mut spill = Spill { archive: self.backend().cloned(), ..Spill::default() };
        self.retained.evict_spilled();
        self.retained.release(budget, &mut spill);
        spill
    }

    /// Retains the `removed` records that are claimed. Those too small to evict stay in memory.
    pub(super) fn retain(&mut self, removed: &[Removed], claims: &[Arc<Claim>], spill: &mut Spill) {
        let mut removed: Vec<&Removed> = removed.iter().collect();
        removed.sort_unstable_by_key(|record| record.at);
        for claim in claims {
            for record @ Removed { at, stored, .. } in claim.select(&removed) {
                let is_evictable =
                    stored.is_archived() || self.records.is_evictable(stored.key(), stored.len());
                if self.retained.add(claim, record) && is_evictable && spill.archive.is_some() {
                    self.retained.spilled.push(*at);
                    spill.added.push((*at, stored.clone()));
                }
            }
        }
    }

    /// Returns the records from `from` on, including those retained for `pin`, oldest first.
    pub(crate) fn records_for<'a>(
        &'a self,
        pin: &Pin,
        from: Revision,
    ) -> impl Iterator<Item = (Revision, &'a Stored)> + use<'a> {
        let retained = self.share(pin).map(|share| share.revisions.range(from..));
        let retained = retained.unwrap_or_default().map(|at| (*at, self.stored(*at)));
        merge(retained, self.records.since(from), |(at, _)| *at)
    }

    /// Returns the histories of the keys retained for `pin`, from `first` up to `end`.
    pub(super) fn retained_keys<'a>(
        &'a self,
        pin: &Pin,
        first: &[u8],
        end: Option<&[u8]>,
    ) -> impl Iterator<Item = &'a History> + Clone + use<'a> {
        let bounds = (Included(first), end.map_or(Unbounded, Excluded));
        let keys = self.share(pin).map(|share| share.keys.range::<[u8], _>(bounds));
        keys.unwrap_or_default().map(|(_, history)| history)
    }

    fn share(&self, pin: &Pin) -> Option<&Share> {
        self.retained.by_claim.get(&self.removal.pins.claim_of(pin)?)
    }
}

/// Merges two sequences that are ordered by `key`. An item of `first` replaces an equal one.
pub(crate) fn merge<T: Clone, K: Ord>(
    first: impl Iterator<Item = T> + Clone,
    second: impl Iterator<Item = T> + Clone,
    key: impl Fn(&T) -> K + Clone,
) -> impl Iterator<Item = T> + Clone {
    let (mut first, mut second) = (first.peekable(), second.peekable());
    iter::from_fn(move || {
        let Some(next) = first.peek().map(&key) else { return second.next() };
        second.next_if(|it| key(it) <= next).filter(|it| key(it) < next).or_else(|| first.next())
    })
}
