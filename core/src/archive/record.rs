//! The record of the generations that a data directory created, which are all that it may remove.
//!
//! ```text
//!   owner (8) | generation (8), has a base (1), since (8) | ..      sealed like an object
//! ```
//! Cluster and member IDs repeat after a wipe or a copy, so they cannot show ownership.

use alloc::vec::Vec;

use bytes::{Buf, BufMut, Bytes};

use super::format::{GenerationId, seal, unseal};

const NAME: &str = "record";
const ROW_BYTES: usize = 17;
/// Bounds the record if the destination never permits a removal. The oldest are left to `prune`.
const MAX_GENERATIONS: usize = 10_000;
/// The time that the file stores for a defective generation.
const DEFECTIVE: u64 = u64::MAX;

/// One of the member's own generations.
#[derive(Clone, Copy, Debug)]
pub(super) struct Owned {
    pub id: GenerationId,
    /// When the member learned that the base is complete, by its wall clock.
    pub completed: Option<u64>,
}

/// The member's own generations, oldest first.
#[derive(Debug, Default)]
pub(super) struct Record {
    generations: Vec<Owned>,
    /// Whether it has changes that no request is saving.
    pub is_dirty: bool,
}

impl Record {
    /// Returns `None` if the file is corrupted or has another owner.
    pub(crate) fn decode(owner: u64, file: &[u8]) -> Option<Self> {
        let rows = unseal(NAME, file).ok()?.strip_prefix(&owner.to_be_bytes())?;
        let generations = rows.as_chunks::<ROW_BYTES>().0.iter().map(|row| {
            let mut row = &row[..];
            let (id, has_base, since) = (row.get_u64(), row.get_u8() != 0, row.get_u64());
            Owned { id: GenerationId(id), completed: has_base.then_some(since) }
        });
        Some(Self { generations: generations.collect(), is_dirty: false })
    }

    pub(crate) fn encode(&self, owner: u64) -> Bytes {
        seal(NAME, size_of_val(&owner) + ROW_BYTES * self.generations.len(), |out| {
            out.put_u64(owner);
            for Owned { id, completed } in &self.generations {
                out.put_u64(id.0);
                out.put_u8(completed.is_some().into());
                out.put_u64(completed.unwrap_or_default());
            }
        })
    }

    pub(crate) fn generations(&self) -> &[Owned] {
        &self.generations
    }

    /// Returns the newest complete generation and when it became so, unless it is defective.
    pub(crate) fn last_complete(&self) -> Option<(GenerationId, u64)> {
        let last = self.generations.iter().rev().find_map(|it| Some((it.id, it.completed?)));
        last.filter(|(_, completed)| *completed != DEFECTIVE)
    }

    /// Returns the complete generations that are not defective, and when they became so.
    pub(crate) fn usable(&self) -> impl Iterator<Item = (GenerationId, u64)> + Clone {
        let complete = self.generations.iter().filter_map(|it| Some((it.id, it.completed?)));
        complete.filter(|(_, completed)| *completed != DEFECTIVE)
    }

    pub(crate) fn add(&mut self, id: GenerationId) {
        if self.generations.len() >= MAX_GENERATIONS {
            self.generations.remove(0);
        }
        self.generations.push(Owned { id, completed: None });
        self.is_dirty = true;
    }

    pub(crate) fn set_completed(&mut self, id: GenerationId, unix_ms: Option<u64>) {
        if let Some(owned) = self.generations.iter_mut().find(|owned| owned.id == id) {
            owned.completed = unix_ms;
            self.is_dirty = true;
        }
    }

    /// Keeps a generation from replacing earlier ones, by dating its base after any window.
    pub(crate) fn set_defective(&mut self, id: GenerationId) {
        self.set_completed(id, Some(DEFECTIVE));
    }

    pub(crate) fn remove(&mut self, id: GenerationId) {
        self.generations.retain(|owned| owned.id != id);
        self.is_dirty = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generation_that_is_no_longer_recorded_does_not_return() {
        let mut record = Record::default();
        record.set_defective(GenerationId(1));
        assert!(record.generations().is_empty() && !record.is_dirty);
    }
}
