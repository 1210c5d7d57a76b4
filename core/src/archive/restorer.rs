//! The operations that read an archive's objects.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use super::catalog::{Catalog, Generation, has_elapsed};
use super::format::{GenerationId, Mark};
use super::history::{History, State};
use super::objects::{Cache, Objects, Source};
use super::outcome::{Defect, RestoreError, Restored};
use super::prune::prunable;
use super::replay::{Progress, Replay};
use super::search::{Found, find};
use super::walk::Walk;
use crate::store::V2Limits;

/// The state to restore.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// The last archived state.
    Latest,
    /// The last archived state with this revision. Changes to users and leases create none.
    Revision(i64),
    /// The state at this time, in Unix milliseconds.
    Time(u64),
}

impl Target {
    pub(super) fn includes(self, mark: Mark) -> bool {
        match self {
            Self::Latest => true,
            Self::Revision(revision) => mark.revision <= revision,
            Self::Time(unix_ms) => mark.unix_ms <= unix_ms,
        }
    }
}

/// Restores states from an archive.
#[derive(Debug)]
pub struct Restorer<'a, S> {
    catalog: Catalog,
    source: &'a mut S,
    cache: Cache,
    /// The limits that the members had. Only the simulator changes them.
    pub v2_limits: V2Limits,
}

impl<'a, S: Source> Restorer<'a, S> {
    /// Creates a restorer for the objects in `catalog`.
    pub fn new(catalog: Catalog, source: &'a mut S) -> Self {
        Self { catalog, source, cache: Cache::default(), v2_limits: V2Limits::default() }
    }

    /// Rebuilds the store as it was at `target`.
    pub fn restore(&mut self, target: Target) -> Result<Restored, RestoreError<S::Error>> {
        let mut history = self.history().map_err(RestoreError::Source)?;
        let Found { mut replay, warnings, disagreement, .. } =
            find(&mut history, target).map_err(RestoreError::Source)??;
        replay.remove_compacted();
        let Replay { store, generation, mark, .. } = replay;
        Ok(Restored { store, generation, mark, warnings, disagreement })
    }

    /// Restores `revision`, in order to apply the later entries one at a time.
    pub fn walk(&mut self, revision: i64) -> Result<Walk<'_, S>, RestoreError<S::Error>> {
        let mut history = self.history().map_err(RestoreError::Source)?;
        let found = find(&mut history, Target::Revision(revision));
        Walk::new(history, found.map_err(RestoreError::Source)??).map_err(RestoreError::Source)
    }

    /// Returns pairs of generations that have different histories. A generation that differs from
    /// very many others is paired with only some of them.
    pub fn forks(&mut self) -> Result<Vec<(GenerationId, GenerationId)>, S::Error> {
        self.history()?.forks()
    }

    /// Returns the generations that lead to `id` or continue it, or `None` if it does not exist.
    pub fn history_of(mut self, id: GenerationId) -> Result<Option<Catalog>, S::Error> {
        let (mut history, mut kept) = (self.history()?, BTreeSet::new());
        let ends = history.generations.iter().map(State::last_of);
        let Some(own) = ends.clone().find(|it| it.generation.id() == id) else { return Ok(None) };
        for other in ends {
            if history.precedes(own, other)? || history.precedes(other, own)? {
                kept.insert(other.generation.id());
            }
        }
        self.catalog.retain(|generation| kept.contains(&generation.id()));
        Ok(Some(self.catalog))
    }

    /// Replays each generation on its own, and returns the objects at which that fails.
    pub fn replay_all(&mut self) -> Result<Vec<Defect>, S::Error> {
        let (generations, mut objects) = self.objects();
        for generation in generations {
            let until = generation.last().id.index;
            let Some(mut replay) = Replay::load(generation, until, &mut objects)? else { continue };
            while replay.advance(&[], &mut [], &mut objects)? == Progress::Applied {}
        }
        Ok(self.cache.defects.values().cloned().collect())
    }

    /// Returns the generations that no state of the last `window` needs, by both clocks.
    ///
    /// Each has had no upload in the window. If it can restore anything, another generation
    /// continues its history, from a base that is intact and has been complete throughout. This
    /// spares the running generation of an idle member, and the last one of each fork.
    pub fn prunable(
        &mut self,
        window: Duration,
        local_ms: u64,
        destination_ms: u64,
    ) -> Result<Vec<GenerationId>, S::Error> {
        let is_old = |(mark, modified): (Mark, u64)| {
            has_elapsed(window, mark.unix_ms, local_ms)
                && has_elapsed(window, modified, destination_ms)
        };
        let (generations, objects) = self.objects();
        prunable(generations, objects, is_old)
    }

    fn objects(&mut self) -> (&[Generation], Objects<'_, S>) {
        let Self { catalog, source, cache, v2_limits } = self;
        (catalog.generations(), Objects { source, cache, v2_limits: *v2_limits })
    }

    fn history(&mut self) -> Result<History<'_, S>, S::Error> {
        let (generations, objects) = self.objects();
        History::new(generations, objects)
    }
}
