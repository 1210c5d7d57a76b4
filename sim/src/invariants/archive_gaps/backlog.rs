//! What one process must archive: the entries that it has applied, and how far the destination has
//! acknowledged each of its generations.

use std::collections::BTreeMap;

use crate::base::time::Micros;
use crate::env::bucket::{generation_of, last_index};

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// The applied entries, by index. A snapshot leaves a hole.
    entries: BTreeMap<u64, AppliedEntry>,
    /// The generations that are neither abandoned nor finished, oldest first.
    generations: Vec<Generation>,
}

#[derive(Debug)]
pub(crate) struct AppliedEntry {
    pub at: Micros,
    /// The store's revision after the entry.
    pub revision: i64,
    pub creates_revision: bool,
    /// Its size in the archiver's buffer.
    pub bytes: usize,
}

#[derive(Debug)]
pub(crate) struct Generation {
    pub id: String,
    pub started: Micros,
    /// When it started, or a part of its base was last acknowledged.
    pub last_progress: Micros,
    base_revision: i64,
    /// The index of its base, once that is complete.
    base_index: Option<u64>,
    /// The last revision that it must hold, once it is closed.
    last_revision: Option<i64>,
    /// The last index that the destination has acknowledged.
    acknowledged: u64,
    /// The value of `acknowledged` at the last poll, which freed the entries up to it.
    released: u64,
}

impl Generation {
    pub(crate) fn is_open(&self) -> bool {
        self.last_revision.is_none()
    }

    fn ends_before(&self, revision: i64) -> bool {
        self.last_revision.is_some_and(|last| last < revision)
    }

    fn can_restore(&self, index: u64) -> bool {
        self.base_index.is_some_and(|base| (base..=self.acknowledged).contains(&index))
    }

    fn close(&mut self, revision: i64) {
        if self.last_revision.is_none() {
            self.last_revision = Some(revision);
        }
    }
}

impl Backlog {
    pub(crate) fn add_entry(&mut self, index: u64, entry: AppliedEntry) {
        self.entries.insert(index, entry);
    }

    pub(crate) fn start_generation(&mut self, id: String, base_revision: i64, started: Micros) {
        self.generations.push(Generation {
            id,
            started,
            last_progress: started,
            base_revision,
            base_index: None,
            last_revision: None,
            acknowledged: 0,
            released: 0,
        });
    }

    /// Records that the destination has stored the object with this name.
    pub(crate) fn acknowledge(&mut self, name: &str, now: Micros) {
        let Some(index) = last_index(name) else { return };
        let Some(generation) = self.generations.iter_mut().find(|it| generation_of(name) == it.id)
        else {
            return;
        };
        generation.acknowledged = generation.acknowledged.max(index);
        if name.ends_with(".last") {
            generation.base_index = Some(index);
        } else if name.ends_with(".part") {
            generation.last_progress = now;
        }
    }

    pub(crate) fn release_acknowledged(&mut self) {
        for generation in &mut self.generations {
            generation.released = generation.acknowledged;
        }
    }

    /// Ends each open generation with `revision`.
    pub(crate) fn close_all(&mut self, revision: i64) {
        for generation in &mut self.generations {
            generation.close(revision);
        }
    }

    /// Ends each open generation with `revision`, except the newest, which takes over.
    pub(crate) fn close_all_but_newest(&mut self, revision: i64) {
        let (_, older) = self.generations.split_last_mut().expect("a generation has started");
        for generation in older {
            generation.close(revision);
        }
    }

    /// Ends a generation with `revision`, even if it was closed with a later one.
    pub(crate) fn truncate_generation(&mut self, id: &str, revision: i64) {
        for generation in &mut self.generations {
            if generation.id == id {
                generation.last_revision = Some(revision);
            }
        }
    }

    pub(crate) fn remove_generation(&mut self, id: &str) {
        self.generations.retain(|generation| generation.id != id);
    }

    pub(crate) fn remove_newest_generation(&mut self) -> Generation {
        self.generations.pop().expect("a generation has started")
    }

    /// Removes the oldest generations, up to the first that still has something to archive.
    pub(crate) fn remove_finished_generations(&mut self) {
        let finished = self.generations.iter().take_while(|it| self.is_finished(it)).count();
        self.generations.drain(..finished);
    }

    fn is_finished(&self, generation: &Generation) -> bool {
        generation.base_index.is_some()
            && generation.last_revision.is_some()
            && self.first_missing_entry(generation).is_none()
    }

    pub(crate) fn has_open_generation(&self) -> bool {
        self.generations.iter().any(Generation::is_open)
    }

    pub(crate) fn generation_count(&self) -> usize {
        self.generations.len()
    }

    /// Returns the generations whose base is complete.
    pub(crate) fn restorable_generations(&self) -> impl Iterator<Item = &Generation> {
        self.generations.iter().filter(|generation| generation.base_index.is_some())
    }

    /// Returns the first entry whose revision `generation` must hold, and that no generation can
    /// restore.
    pub(crate) fn first_missing_entry(&self, generation: &Generation) -> Option<&AppliedEntry> {
        let mut index = generation.acknowledged + 1;
        // A generation cannot continue past a hole.
        while let Some(entry) = self.entries.get(&index) {
            if generation.ends_before(entry.revision) {
                break;
            }
            if entry.creates_revision && !self.generations.iter().any(|it| it.can_restore(index)) {
                return Some(entry);
            }
            index += 1;
        }
        None
    }

    /// Returns the size of the buffered entries. Each generation has its own copy of an entry.
    pub(crate) fn unacknowledged_bytes(&self) -> usize {
        let mut bytes = 0;
        for generation in &self.generations {
            for (_, entry) in self.entries.range(generation.released + 1..) {
                if entry.revision >= generation.base_revision
                    && !generation.ends_before(entry.revision)
                {
                    bytes += entry.bytes;
                }
            }
        }
        bytes
    }

    pub(crate) fn bytes_applied_since(&self, start: Micros) -> usize {
        let recent = self.entries.values().rev().take_while(|entry| entry.at >= start);
        recent.map(|entry| entry.bytes).sum()
    }

    /// Returns the size of the largest entry.
    pub(crate) fn largest_entry(&self) -> usize {
        self.entries.values().map(|entry| entry.bytes).max().unwrap_or(0)
    }
}
