//! Stores records in revision order.
//!
//! ```text
//!   page: up to 256 records, in order
//!   [ 2.0  3.0  4.0  4.1  4.2  5.0 ... ]  [ 255.0  256.0 ... ]  [ ... ] <- new records go here
//! ```
//!
//! A lookup finds the page by binary search. When each transaction has one change, the slot is
//! simply the distance from the page's first revision. The overhead is 24 bytes per record,
//! compared with 60 in an ordered map.
//!
//! Invariants:
//! - R1. Revisions strictly increase. No page is empty, and `first` is at most the revision of its
//!   first record.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use super::Revision;
use super::archive::Archived;
use super::record::{Kind, Record};

const PAGE: usize = 256;

/// The records, oldest first.
#[derive(Clone, Debug, Default)]
pub struct Records {
    pages: Vec<Page>,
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

/// A record or its archived stub.
#[derive(Clone, Debug)]
pub enum Stored {
    /// The record is in memory.
    Held(Record),
    /// The record is only in the backend. Tombstones are never archived.
    Archived(Box<Archived>),
}

#[cfg(target_pointer_width = "64")]
const _: () = assert!(size_of::<Slot>() == 24, "every record pays for it");

impl Records {
    /// Appends the newest record.
    pub fn push(&mut self, at: Revision, record: Record) {
        let stored = Stored::Held(record);
        if let Some(page) = self.pages.last_mut() {
            let newest = page.slots.last().expect("R1: no page is empty").at(page.first);
            assert!(at > newest, "R1: {at} after {newest}");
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
    pub fn get(&self, at: Revision) -> &Stored {
        let stored = self.pages[self.page(at)].get(at);
        stored.unwrap_or_else(|| panic!("R1: there is no record {at}"))
    }

    /// Looks up a key's latest record, which is always in memory.
    pub fn newest(&self, at: Revision) -> &Record {
        match self.get(at) {
            Stored::Held(record) => record,
            Stored::Archived(_) => panic!("X1: {at} was not replaced, and is archived"),
        }
    }

    /// Replaces a record with a stub. `before` is the previous version, whose key the stub can
    /// share.
    pub fn archive(
        &mut self,
        at: Revision,
        before: Option<Revision>,
        hash: impl Fn(Revision, &Record) -> u64,
    ) {
        let shared = before.and_then(|before| match self.get(before) {
            Stored::Held(_) => None,
            Stored::Archived(archived) => Some(Arc::clone(&archived.key)),
        });
        let page = self.page(at);
        let page = &mut self.pages[page];
        let position = page.position(at).unwrap_or_else(|| panic!("R1: there is no record {at}"));
        let stored = &mut page.slots[position].stored;
        if let Stored::Held(record) = stored {
            let key = shared.unwrap_or_else(|| record.key().into());
            let len = record.as_ref().len();
            *stored = Stored::Archived(Box::new(Archived { key, len, hash: hash(at, record) }));
        }
    }

    /// Removes a record. Merges at most two pages, so the work is bounded.
    pub fn remove(&mut self, at: Revision) -> Stored {
        let page = self.page(at);
        let stored = self.pages[page].remove(at).unwrap_or_else(|| panic!("R1: no record {at}"));
        if self.pages[page].slots.is_empty() {
            self.pages.remove(page);
        } else if self.pages[page].slots.len() <= PAGE / 4 {
            self.merge(page);
        }
        stored
    }

    /// Returns the position of the page that contains `at`.
    fn page(&self, at: Revision) -> usize {
        let after = self.pages.partition_point(|page| page.first <= at);
        after.checked_sub(1).expect("R1: every record has a page")
    }

    /// Merges a small page with a neighbor if the result is at most half full.
    fn merge(&mut self, page: usize) {
        for lower in [page.checked_sub(1), Some(page)].into_iter().flatten() {
            let Some([first, second]) = self.pages.get(lower..lower + 2) else { continue };
            let newest = second.slots.last().expect("R1: no page is empty").at(second.first);
            let fits = first.slots.len() + second.slots.len() <= PAGE / 2;
            if fits && offset(first.first, newest).is_some() {
                let second = self.pages.remove(lower + 1);
                return self.pages[lower].append(second);
            }
        }
    }

    /// The records at or after a revision, oldest first.
    pub fn since(&self, from: Revision) -> impl Iterator<Item = (Revision, &Stored)> {
        let after = self.pages.partition_point(|page| page.first <= from);
        let (page, after) = self.pages.split_at(after);
        let page = page.last();
        let first =
            page.map_or(0, |page| page.slots.partition_point(|slot| slot.at(page.first) < from));
        let rest = page.into_iter().flat_map(move |page| page.iter().skip(first));
        rest.chain(after.iter().flat_map(Page::iter))
    }

    /// All records, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (Revision, &Stored)> {
        self.pages.iter().flat_map(Page::iter)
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

    fn iter(&self) -> impl Iterator<Item = (Revision, &Stored)> {
        self.slots.iter().map(|slot| (slot.at(self.first), &slot.stored))
    }

    fn get(&self, at: Revision) -> Option<&Stored> {
        self.position(at).map(|position| &self.slots[position].stored)
    }

    fn position(&self, at: Revision) -> Option<usize> {
        let main = offset(self.first, at)?;
        let wanted = (main, at.sub);
        let position = |slot: &Slot| (slot.main, slot.sub);
        match self.slots.get(main as usize) {
            Some(guess) if position(guess) == wanted => Some(main as usize),
            _ => self.slots.binary_search_by_key(&wanted, position).ok(),
        }
    }
}

impl Stored {
    pub fn key(&self) -> &[u8] {
        match self {
            Self::Held(record) => record.key(),
            Self::Archived(archived) => &archived.key,
        }
    }

    pub fn kind(&self) -> Kind {
        match self {
            Self::Held(record) => record.kind(),
            Self::Archived(_) => Kind::Put,
        }
    }

    /// Returns the encoded length of the record.
    pub fn len(&self) -> usize {
        match self {
            Self::Held(record) => record.as_ref().len(),
            Self::Archived(archived) => archived.len,
        }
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
