//! Reads objects, and remembers what they showed, so that no search reads one twice.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use super::catalog::{Generation, Object};
use super::format::{GenerationId, Item, MAX_OBJECT_BYTES, Mark};
use super::interface::Listed;
use super::outcome::{Defect, Flaw};
use crate::store::V2Limits;
use crate::types::Index;

/// Reads objects from the destination.
pub trait Source {
    /// A failure to reach the destination.
    type Error;

    /// Returns an object's content, or `None` if it does not exist.
    fn read(&mut self, object: &Listed) -> Result<Option<Bytes>, Self::Error>;

    /// Announces the next reads, for prefetching and progress. A defect can cancel the rest of
    /// them, or cause other reads in between.
    fn will_replay(&mut self, _objects: &[&Listed]) {}
}

pub(super) type Read<T, S> = Result<T, <S as Source>::Error>;

/// An object's generation, and its position there.
pub(super) type ObjectId = (GenerationId, usize);

/// The results of earlier reads.
#[derive(Default, Debug)]
pub(super) struct Cache {
    marks: BTreeMap<ObjectId, Vec<Mark>>,
    pub defects: BTreeMap<ObjectId, Defect>,
    /// The hash of all keys, by the first generation of a chain and the revision.
    pub keys: BTreeMap<(GenerationId, i64), Option<u64>>,
}

#[derive(Debug)]
pub(super) struct Objects<'a, S> {
    pub source: &'a mut S,
    pub cache: &'a mut Cache,
    pub v2_limits: V2Limits,
}

impl<S: Source> Objects<'_, S> {
    /// Reads and verifies an object. Returns `None` if it is unusable.
    pub(crate) fn read(&mut self, object: &Object) -> Read<Option<Vec<Item>>, S> {
        if self.is_rejected(object) {
            return Ok(None);
        }
        let items = if object.listed.size > MAX_OBJECT_BYTES {
            Err(Flaw::Malformed)
        } else {
            let content = self.source.read(&object.listed)?;
            content.ok_or(Flaw::Missing).and_then(|content| object.name.decode(&content))
        };
        Ok(items.map_err(|flaw| self.reject(object, flaw)).ok())
    }

    pub(crate) fn reject(&mut self, object: &Object, flaw: Flaw) {
        self.cache.defects.entry(object.id()).or_insert_with(|| object.defect(flaw));
    }

    pub(crate) fn is_rejected(&self, object: &Object) -> bool {
        self.cache.defects.contains_key(&object.id())
    }

    /// Returns the states in a segment, or none if it cannot be read.
    pub(crate) fn marks(&mut self, segment: &Object) -> Read<&[Mark], S> {
        if !self.cache.marks.contains_key(&segment.id()) {
            let marks = self.read(segment)?.iter().flatten().map(|(mark, _)| *mark).collect();
            self.cache.marks.insert(segment.id(), marks);
        }
        Ok(&self.cache.marks[&segment.id()])
    }

    /// Returns the state at `index`, if `objects`, which are in order, show it.
    pub(crate) fn mark_at(&mut self, objects: &[Object], index: Index) -> Read<Option<Mark>, S> {
        let position = objects.partition_point(|it| it.last_index() < index);
        let Some(object) = objects.get(position) else { return Ok(None) };
        if object.last_index() == index {
            return Ok(Some(object.name.mark));
        }
        let Some(offset) = index.0.checked_sub(object.start().next().0) else { return Ok(None) };
        Ok(self.marks(object)?.get(offset as usize).copied())
    }

    /// Returns the defects that reads have found in a generation, with their positions.
    fn rejected(&self, generation: &Generation) -> impl Iterator<Item = (usize, &Defect)> {
        let id = generation.id();
        self.cache.defects.range((id, 0)..=(id, usize::MAX)).map(|(id, defect)| (id.1, defect))
    }

    /// Returns the first known defect of a generation.
    pub(crate) fn defect(&self, generation: &Generation) -> Option<Defect> {
        let found = self.rejected(generation).next();
        let found = found.filter(|(position, _)| {
            generation.defect().is_none() || *position < generation.usable().len()
        });
        found.map(|(_, defect)| defect).or(generation.defect()).cloned()
    }

    /// Returns the objects that a generation can replay on its own, as far as is known.
    pub(crate) fn usable<'g>(&self, generation: &'g Generation) -> &'g [Object] {
        let usable = generation.usable();
        match self.rejected(generation).next() {
            Some((position, _)) if position < generation.base().len() => &[],
            Some((position, _)) => usable.get(..position).unwrap_or(usable),
            None => usable,
        }
    }
}
