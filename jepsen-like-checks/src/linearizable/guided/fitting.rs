//! Caches, for each gap, the classes of indeterminate writes that may fill it in some state.
//!
//! The search revisits a gap many times, and timestamps and responses rule out most writes
//! regardless of the state:
//!
//! ```text
//! gap 6            put a             put b    put c          delete d..f
//! possible from    2                 5        8: too late    3
//! next response    a is older: no    ok                      ok
//! cached                             put b                   delete d..f
//! ```
//!
//! The cache is filled for a block of adjacent gaps, class by class, so that the facts about a
//! class and its keys are looked up together.
//!
//! Invariant: a class that is missing from a gap's cached list cannot fill it in any state.

use super::gaps::ClassId;

/// For each gap that the search has reached, the classes that may fill it.
pub(super) struct FittingClasses {
    classes: usize,
    cached: Vec<Option<Vec<ClassId>>>,
    /// Once this reaches 0, further gaps try all classes, which is slower but still correct.
    remaining_capacity: usize,
}

/// The limit on cached class IDs (8 bytes each), summed over all gaps.
const CAPACITY: usize = 4 << 20;

/// The number of adjacent gaps that are cached at once.
pub(super) const BLOCK: usize = 128;

impl FittingClasses {
    pub(super) fn new(gaps: usize, classes: usize) -> Self {
        Self { classes, cached: vec![None; gaps], remaining_capacity: CAPACITY }
    }

    /// Whether a gap is not cached yet, and capacity remains.
    pub(super) fn should_cache(&self, gap: usize) -> bool {
        self.cached[gap].is_none() && self.remaining_capacity > 0
    }

    pub(super) fn is_cached(&self, gap: usize) -> bool {
        self.cached[gap].is_some()
    }

    /// Caches the classes of consecutive gaps, starting at `first`.
    pub(super) fn insert(&mut self, first: usize, found: Vec<Vec<ClassId>>) {
        for (cached, found) in self.cached[first..].iter_mut().zip(found) {
            self.remaining_capacity = self.remaining_capacity.saturating_sub(found.len());
            *cached = Some(found);
        }
    }

    /// Returns the classes to try at a gap, in order, or all classes if the gap is not cached.
    pub(super) fn of(&self, gap: usize) -> impl Iterator<Item = ClassId> {
        let cached = self.cached[gap].as_deref();
        let all = if cached.is_some() { 0..0 } else { 0..self.classes };
        cached.into_iter().flatten().copied().chain(all)
    }
}
