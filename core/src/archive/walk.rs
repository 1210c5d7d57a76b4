//! Follows the archived history from a revision, one entry at a time.
//!
//! The state hash proves each step, so a walk never crosses a gap, not even one without revisions.

use alloc::vec::Vec;
use core::cmp::Reverse;
use core::fmt;

use super::format::GenerationId;
use super::history::{History, State};
use super::objects::{Read, Source};
use super::outcome::Defect;
use super::replay::{Progress, Replay};
use super::search::Found;
use crate::store::Store;
use crate::types::Index;

/// A restored store, and the archived entries after it.
#[derive(Debug)]
pub struct Walk<'a, S> {
    history: History<'a, S>,
    replay: Replay<'a>,
    goal: State<'a>,
    route: Vec<(usize, Index)>,
}

/// The reason why a walk has no next entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WalkEnd {
    /// The archive has no later state.
    Archive,
    /// Entries were not archived. Holds the first revision after them.
    Gap(i64),
    /// The entry has no usable copy.
    Defect(Defect),
    /// This generation has later states, but of another history.
    Fork(GenerationId),
}

impl<'a, S: Source> Walk<'a, S> {
    /// If the history branches after `found`, follows the branch that was written last.
    pub(super) fn new(mut history: History<'a, S>, found: Found<'a>) -> Read<Self, S> {
        let (replay, mut goal) = (found.replay, found.goal);
        let start = State { mark: replay.mark, ..goal };
        let mut chains = Vec::from_iter(&history.chains);
        chains.sort_by_key(|chain| Reverse(chain.written.values().max().copied()));
        let ends = chains.iter().filter_map(|chain| {
            chain.generations.iter().map(|it| State::last_of(it)).max_by_key(|it| it.mark.id.index)
        });
        for end in Vec::from_iter(ends) {
            let has_start = |it: &(usize, _)| history.chains[it.0].start() <= start.mark.id.index;
            if history.route(end).iter().any(has_start) && history.precedes(start, end)? {
                goal = end;
                break;
            }
        }
        Ok(Self { route: history.route(goal), history, replay, goal })
    }

    /// Returns the state after the last applied entry.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.replay.store
    }

    /// Applies the next entry.
    pub fn advance(&mut self) -> Result<Result<(), WalkEnd>, S::Error> {
        let current = self.replay.mark;
        loop {
            let History { chains, objects, .. } = &mut self.history;
            match self.replay.advance(&self.route, chains, objects)? {
                Progress::Applied => return Ok(Ok(())),
                Progress::Ended => break,
                Progress::Failed => {}
            }
            match self.history.reach(self.goal, |_| Some(current.id.index))? {
                Some(replay) if replay.mark.is_same_state(current) => self.replay = replay,
                _ => {
                    self.replay.store = Store::new();
                    break;
                }
            }
        }
        self.end().map(Err)
    }

    fn end(&mut self) -> Read<WalkEnd, S> {
        let mark = self.replay.mark;
        if mark.id.index < self.goal.mark.id.index {
            let defect = self.history.obstacle(self.goal, Some(mark));
            return Ok(defect.map_or(WalkEnd::Gap(self.goal.mark.revision), WalkEnd::Defect));
        }
        let generations = self.history.generations.iter();
        let later = generations.filter(|it| it.last().progress() > mark.progress());
        let Some(next) = later.min_by_key(|it| it.first().progress()) else {
            return Ok(WalkEnd::Archive);
        };
        Ok(if self.history.precedes(self.goal, State::last_of(next))? {
            WalkEnd::Gap(next.first().revision)
        } else {
            WalkEnd::Fork(next.id())
        })
    }
}

impl fmt::Display for WalkEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Archive => f.write_str("the archive has no later entries"),
            Self::Gap(next) => write!(f, "the archive has a gap, and continues at revision {next}"),
            Self::Defect(defect) => defect.fmt(f),
            Self::Fork(id) => write!(f, "generation {id} continues with a different history"),
        }
    }
}
