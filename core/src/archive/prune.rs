//! Finds the generations that an operator can remove.
//!
//! A removal is final, so the absence of a fork is not enough. Only intact ranges link generations,
//! and across a gap the revision must increase and the time must not decrease.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::catalog::Generation;
use super::format::{GenerationId, Mark};
use super::objects::{Objects, Read, Source};

/// `is_old` takes a state, and the time of its upload by the destination's clock.
pub(super) fn prunable<'a, S: Source>(
    generations: &'a [Generation],
    objects: Objects<'a, S>,
    is_old: impl Fn((Mark, u64)) -> bool,
) -> Read<Vec<GenerationId>, S> {
    let mut pruner = Pruner { generations, objects, predecessors: BTreeMap::new() };
    loop {
        let defects = pruner.objects.cache.defects.len();
        let prunable = pruner.attempt(&is_old)?;
        if pruner.objects.cache.defects.len() == defects {
            return Ok(prunable);
        }
        pruner.predecessors.clear();
    }
}

struct Pruner<'a, S> {
    generations: &'a [Generation],
    objects: Objects<'a, S>,
    predecessors: BTreeMap<GenerationId, Option<&'a Generation>>,
}

impl<'a, S: Source> Pruner<'a, S> {
    fn attempt(&mut self, is_old: impl Fn((Mark, u64)) -> bool) -> Read<Vec<GenerationId>, S> {
        let generations = self.generations.iter();
        let mut successors: Vec<_> = generations
            .filter(|it| it.completed().is_some_and(|at| is_old((it.first(), at))))
            .filter_map(|it| Some((it, self.objects.usable(it).last()?.name.mark)))
            .collect();
        successors.sort_by_key(|(it, end)| (end.progress(), it.start()));
        let (mut prunable, mut needed) = (Vec::new(), BTreeMap::new());
        for old in self.generations {
            if !old.modified().is_some_and(|at| is_old((old.last(), at))) {
                continue;
            }
            // An object that cannot be read now must not make its generation look useless.
            if old.range().is_some() {
                let Some(next) = self.successor(old, &successors)? else { continue };
                needed.insert(next.id(), next);
            }
            prunable.push(old.id());
        }
        for part in needed.into_values().flat_map(Generation::base) {
            self.objects.read(part)?;
        }
        Ok(prunable)
    }

    /// Returns the most advanced of `candidates` that began after `old`, and continues it.
    fn successor(
        &mut self,
        old: &Generation,
        candidates: &[(&'a Generation, Mark)],
    ) -> Read<Option<&'a Generation>, S> {
        let last = old.last();
        for &(next, end) in candidates.iter().rev() {
            if next.completed() > old.completed()
                && end.progress() > last.progress()
                && end.id.index >= last.id.index
                && !old.is_foreign_to(next)
                && self.continues(next, end, last)?
            {
                return Ok(Some(next));
            }
        }
        Ok(None)
    }

    fn continues(&mut self, mut next: &'a Generation, end: Mark, last: Mark) -> Read<bool, S> {
        while last.id.index < next.start() {
            let Some(earlier) = self.predecessor(next)? else {
                let base = next.first();
                let is_lower = last.id.term <= base.id.term && last.revision < base.revision;
                // An unreadable object can make a fork look like a gap.
                let is_gap = self.objects.cache.defects.is_empty();
                return Ok(is_gap && is_lower && last.unix_ms <= end.unix_ms);
            };
            next = earlier;
        }
        self.contains(next, last)
    }

    /// Returns a generation whose entries lead to the base of `next`.
    fn predecessor(&mut self, next: &Generation) -> Read<Option<&'a Generation>, S> {
        if let Some(known) = self.predecessors.get(&next.id()) {
            return Ok(*known);
        }
        let mut found = None;
        for earlier in self.generations.iter().filter(|it| it.start() < next.start()) {
            if !self.objects.usable(earlier).is_empty() && self.contains(earlier, next.first())? {
                found = Some(earlier);
                break;
            }
        }
        self.predecessors.insert(next.id(), found);
        Ok(found)
    }

    fn contains(&mut self, generation: &Generation, mark: Mark) -> Read<bool, S> {
        if generation.marks().any(|named| named.is_same_state(mark)) {
            return Ok(true);
        }
        let found = self.objects.mark_at(self.objects.usable(generation), mark.id.index)?;
        Ok(found.is_some_and(|found| found.is_same_state(mark)))
    }
}
