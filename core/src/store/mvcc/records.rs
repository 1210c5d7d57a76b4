//! Stores records in revision order.
//!
//! ```text
//!   page: up to 256 records, in order
//!   [ 2.0  3.0  4.0  4.1  4.2  5.0 ... ]  [ 255.0  256.0 ... ]  [ ... ] <- new records go here
//! ```
//!
//! A lookup finds the page by binary search. When each transaction has one change, the slot is
//! simply the distance from the page's first revision. Within a larger transaction, it is the
//! distance from any other change. The overhead is 24 bytes per record, compared with 60 in an
//! ordered map.
//!
//! Invariants:
//! - Revisions strictly increase. No page is empty, and `first` is at most the revision of its
//!   first record.

use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::convert::identity;

use super::Revision;
use super::record::{Record, View};
use super::stored::Archived;
use super::stored::Stored;
use crate::api::field_len;
use crate::store::archive::hash_put_row;

const PAGE: usize = 256;

/// The records, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Records {
    pages: Vec<Page>,
    /// The shortest value that the cache manages, if there is a cache.
    min_value: Option<usize>,
    /// The total size of the records in memory that have such a value.
    cached_bytes: u64,
}

#[derive(Clone, Debug)]
struct Page {
    /// The page's original first revision. Compaction may have removed that record.
    first: Revision,
    slots: Vec<Slot>,
}

/// A record and its revision. To save memory, `main` is relative to the first revision of the page.
#[derive(Clone, Debug)]
struct Slot {
    main: u32,
    sub: u32,
    stored: Stored,
}

#[cfg(target_pointer_width = "64")]
const _: () = assert!(size_of::<Slot>() == 24, "every record pays for it");

impl Records {
    /// Appends the newest record.
    pub(crate) fn push(&mut self, at: Revision, stored: Stored) {
        self.cached_bytes += self.cached_len(&stored);
        if let Some(page) = self.pages.last_mut() {
            let newest = page.slots.last().expect("no page is empty").at(page.first);
            assert!(at > newest, "revisions must increase: {at} after {newest}");
            if let Some(main) = offset(page.first, at).filter(|_| page.slots.len() < PAGE) {
                page.slots.push(Slot { main, sub: at.sub, stored });
                return;
            }
            page.slots.shrink_to_fit();
        }
        let slots = vec![Slot { main: 0, sub: at.sub, stored }];
        self.pages.push(Page { first: at, slots });
    }

    /// Looks up a revision, which must come from a key's history.
    pub(crate) fn get(&self, at: Revision) -> &Stored {
        self.find(at).unwrap_or_else(|| panic!("there is no record {at}"))
    }

    /// Looks up a revision that compaction may have removed.
    pub(crate) fn find(&self, at: Revision) -> Option<&Stored> {
        self.pages[self.page(at)?].get(at)
    }

    pub(crate) fn cached_bytes(&self) -> u64 {
        self.cached_bytes
    }

    /// Starts counting the records whose values have at least `min_value` bytes.
    pub(crate) fn count_values_from(&mut self, min_value: usize) {
        if self.min_value.replace(min_value) != Some(min_value) {
            self.cached_bytes = self.iter().map(|(_, stored)| self.cached_len(stored)).sum();
        }
    }

    /// Whether the cache manages a record of `len` bytes. The few bytes of metadata count as part
    /// of the value, which saves decoding them. A tombstone has none.
    pub(crate) fn is_evictable(&self, key: &[u8], len: usize) -> bool {
        self.min_value.is_some_and(|min| len > field_len(key.len()) + min)
    }

    /// Replaces a superseded record with a stub. `before` is the previous version, whose key the
    /// stub can share.
    pub(crate) fn archive(&mut self, at: Revision, before: Option<Revision>) {
        let stored = self.get(at);
        let head = match before.map(|before| self.get(before)) {
            Some(Stored::Archived(archived)) => archived.head.clone(),
            Some(Stored::Held(_)) | None if stored.is_archived() => return,
            Some(Stored::Held(_)) | None => {
                let key = stored.key();
                Record::new(&View::tombstone(key), &mut Vec::with_capacity(field_len(key.len())))
            }
        };
        let stub = match stored {
            Stored::Held(record) => {
                let hash = hash_put_row(at, record.as_ref());
                Archived::new(record.clone(), record.as_ref(), hash).sharing(head)
            }
            Stored::Archived(archived) => archived.sharing(head),
        };
        self.replace(at, Stored::Archived(Box::new(stub)));
    }

    /// Drops the value of a record, if the cache holds it. Returns the size that the record had.
    pub(crate) fn evict(&mut self, at: Revision) -> usize {
        let cached = self.find(at).filter(|stored| self.cached_len(stored) > 0);
        let Some(Stored::Held(record)) = cached else { return 0 };
        let (len, hash) = (record.as_ref().len(), hash_put_row(at, record.as_ref()));
        self.replace(at, Stored::stub(record.without_value(), record.as_ref(), hash));
        len
    }

    /// Reverses [`Self::evict`]. Returns whether there was such a stub.
    pub(crate) fn admit(&mut self, at: Revision, record: &Record) -> bool {
        let was_evicted =
            matches!(self.find(at), Some(Stored::Archived(stub)) if stub.has_metadata());
        if was_evicted {
            self.replace(at, Stored::Held(record.clone()));
        }
        was_evicted
    }

    fn replace(&mut self, at: Revision, stored: Stored) {
        self.cached_bytes += self.cached_len(&stored);
        let page = self.page(at).expect("every record has a page");
        let page = &mut self.pages[page];
        let position = page.position(at).unwrap_or_else(|| panic!("there is no record {at}"));
        let before = core::mem::replace(&mut page.slots[position].stored, stored);
        self.cached_bytes -= self.cached_len(&before);
    }

    fn cached_len(&self, stored: &Stored) -> u64 {
        let is_cached = !stored.is_archived() && self.is_evictable(stored.key(), stored.len());
        if is_cached { stored.len() as u64 } else { 0 }
    }

    /// Removes a record. Merges at most two pages, so the work is bounded.
    pub(crate) fn remove(&mut self, at: Revision) -> Stored {
        let page = self.page(at).expect("every record has a page");
        let stored = self.pages[page].remove(at).unwrap_or_else(|| panic!("no record {at}"));
        self.cached_bytes -= self.cached_len(&stored);
        if self.pages[page].slots.is_empty() {
            self.pages.remove(page);
        } else if self.pages[page].slots.len() <= PAGE / 4 {
            self.merge(page);
        }
        stored
    }

    /// Returns the position of the page that contains `at`.
    fn page(&self, at: Revision) -> Option<usize> {
        self.pages.partition_point(|page| page.first <= at).checked_sub(1)
    }

    /// Merges a small page with a neighbor if the result is at most half full.
    fn merge(&mut self, page: usize) {
        for lower in [page.checked_sub(1), Some(page)].into_iter().flatten() {
            let Some([first, second]) = self.pages.get(lower..lower + 2) else { continue };
            let newest = second.slots.last().expect("no page is empty").at(second.first);
            let fits = first.slots.len() + second.slots.len() <= PAGE / 2;
            if fits && offset(first.first, newest).is_some() {
                let second = self.pages.remove(lower + 1);
                return self.pages[lower].append(second);
            }
        }
    }

    /// The records at or after a revision, oldest first.
    pub(crate) fn since(
        &self,
        from: Revision,
    ) -> impl Iterator<Item = (Revision, &Stored)> + Clone {
        let after = self.pages.partition_point(|page| page.first <= from);
        let (page, after) = self.pages.split_at(after);
        let page = page.last();
        let first = page.map_or(0, |page| page.search(from).unwrap_or_else(identity));
        let rest = page.into_iter().flat_map(move |page| {
            page.slots[first..].iter().map(|slot| (slot.at(page.first), &slot.stored))
        });
        rest.chain(after.iter().flat_map(Page::iter))
    }

    /// All records, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Revision, &Stored)> {
        self.pages.iter().flat_map(Page::iter)
    }

    pub(crate) fn len(&self) -> usize {
        self.pages.iter().map(|page| page.slots.len()).sum()
    }

    pub(super) fn audit(&self) {
        let revisions = self.iter().map(|(at, _)| at);
        assert!(revisions.is_sorted_by(|one, next| one < next), "revisions must increase");
        for page in &self.pages {
            let oldest = page.slots.first().expect("no page is empty").at(page.first);
            assert!(page.first <= oldest, "the page of {oldest} starts at {}", page.first);
        }
        let cached: u64 = self.iter().map(|(_, stored)| self.cached_len(stored)).sum();
        assert_eq!(self.cached_bytes, cached, "the size of the cached values");
    }
}

impl Page {
    fn remove(&mut self, at: Revision) -> Option<Stored> {
        let position = self.position(at)?;
        let slot = self.slots.remove(position);
        if self.slots.capacity() > 2 * self.slots.len() {
            self.slots.shrink_to_fit();
        }
        Some(slot.stored)
    }

    /// Appends the records of the next page.
    fn append(&mut self, other: Self) {
        let shift = offset(self.first, other.first).expect("`merge` has checked the distance");
        self.slots.reserve_exact(other.slots.len());
        let moved = other.slots.into_iter().map(|slot| Slot { main: slot.main + shift, ..slot });
        self.slots.extend(moved);
    }

    fn iter(&self) -> impl Iterator<Item = (Revision, &Stored)> + Clone {
        self.slots.iter().map(|slot| (slot.at(self.first), &slot.stored))
    }

    fn get(&self, at: Revision) -> Option<&Stored> {
        self.position(at).map(|position| &self.slots[position].stored)
    }

    fn position(&self, at: Revision) -> Option<usize> {
        self.search(at).ok()
    }

    /// A binary search for `at`, which must not precede `first`. Each probe is a likely cache miss,
    /// so it first tries the slot where `at` is if compaction has removed nothing.
    fn search(&self, at: Revision) -> Result<usize, usize> {
        let mut range = 0..self.slots.len();
        let Some(main) = offset(self.first, at) else { return Err(range.end) };
        let mut guess = Some(main as usize);
        while !range.is_empty() {
            let middle = range.start + range.len() / 2;
            let probe = guess.filter(|guess| range.contains(guess)).unwrap_or(middle);
            let slot = &self.slots[probe];
            match (slot.main, slot.sub).cmp(&(main, at.sub)) {
                Ordering::Equal => return Ok(probe),
                Ordering::Less => range.start = probe + 1,
                Ordering::Greater => range.end = probe,
            }
            guess = if slot.main == main {
                probe.saturating_add(at.sub as usize).checked_sub(slot.sub as usize)
            } else {
                None
            };
        }
        Err(range.start)
    }
}

impl Slot {
    fn at(&self, first: Revision) -> Revision {
        Revision { main: first.main + i64::from(self.main), sub: self.sub }
    }
}

/// Returns the distance between two main revisions, if it fits into a slot.
fn offset(first: Revision, at: Revision) -> Option<u32> {
    u32::try_from(at.main - first.main).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    #[test]
    fn lookups_agree_with_a_list_after_any_removals() {
        let stored = Stored::Held(Record::new(&View::tombstone(b"key"), &mut Vec::new()));
        for seed in 0..20 {
            let (mut random, mut records) = (Random::new(seed), Records::default());
            let mut all = Vec::new();
            for main in 1..40 {
                let changes = [1, 1, 3, 100, 300][random.below(5) as usize];
                all.extend((0..changes).map(|sub| Revision { main, sub }));
            }
            all.iter().for_each(|at| records.push(*at, stored.clone()));
            let (removed, kept): (Vec<_>, Vec<_>) =
                all.iter().partition(|_| random.below(20) < seed);
            removed.into_iter().for_each(|at| drop(records.remove(at)));
            let distant = [(0, 0), (7, u32::MAX), (40, 0), (i64::MAX, 0)];
            for at in all.into_iter().chain(distant.map(|(main, sub)| Revision { main, sub })) {
                let next = kept.get(kept.partition_point(|other| *other < at)).copied();
                assert_eq!(records.since(at).next().map(|(at, _)| at), next, "seed {seed}");
                assert_eq!(records.find(at).is_some(), next == Some(at), "seed {seed}: {at}");
            }
        }
    }
}
