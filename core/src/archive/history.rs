//! Tells whether one archived state leads to another, and rebuilds a state from any copies.
//!
//! Where generations overlap, the state hash decides. No hash spans a gap, so its sides are one
//! history unless there is evidence of a fork.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Reverse;

use prost::Message;

use super::catalog::Generation;
use super::chain::{Chain, chains, goes_backward};
use super::format::{GenerationId, Mark};
use super::objects::{Objects, Read, Source};
use super::outcome::Defect;
use super::replay::{Progress, Replay};
use crate::api::etcdserverpb::RangeRequest;
use crate::digest::Digest;
use crate::store::{Step, Store};
use crate::types::Index;

/// The number of less advanced generations that one is reported to differ from. The number of all
/// such pairs is quadratic.
const MAX_FORKS: usize = 16;

/// A state, and a generation that has it.
#[derive(Clone, Copy, Debug)]
pub(super) struct State<'a> {
    pub generation: &'a Generation,
    pub mark: Mark,
}

impl<'a> State<'a> {
    pub(crate) fn last_of(generation: &'a Generation) -> Self {
        Self { generation, mark: generation.last() }
    }
}

#[derive(Debug)]
pub(super) struct History<'a, S> {
    pub generations: &'a [Generation],
    pub objects: Objects<'a, S>,
    pub chains: Vec<Chain<'a>>,
    positions: BTreeMap<GenerationId, usize>,
}

impl<'a, S: Source> History<'a, S> {
    pub(crate) fn new(generations: &'a [Generation], mut objects: Objects<'a, S>) -> Read<Self, S> {
        let (chains, mut positions) = (chains(generations, &mut objects)?, BTreeMap::new());
        for (position, chain) in chains.iter().enumerate() {
            positions.extend(chain.generations.iter().map(|it| (it.id(), position)));
        }
        Ok(Self { generations, objects, chains, positions })
    }

    pub(crate) fn chain_of(&self, state: State<'_>) -> usize {
        self.positions[&state.generation.id()]
    }

    /// Returns the chains that lead to `goal`, from its own back to the last gap.
    pub(crate) fn route(&self, goal: State<'_>) -> Vec<(usize, Index)> {
        let own = (self.chain_of(goal), goal.mark.id.index);
        let parent = |(chain, _): &(usize, _)| {
            Some((self.chains[*chain].parent?, self.chains[*chain].start()))
        };
        core::iter::successors(Some(own), parent).collect()
    }

    /// Whether `low` lies on the history that leads to `high`.
    pub(crate) fn precedes(&mut self, low: State<'a>, high: State<'a>) -> Read<bool, S> {
        if goes_backward(low.mark, high.mark) || low.generation.is_foreign_to(high.generation) {
            return Ok(false);
        }
        if low.mark.id.index == high.mark.id.index {
            return Ok(low.mark.is_same_state(high.mark));
        }
        let mut chain = self.chain_of(high);
        while low.mark.id.index < self.chains[chain].start() {
            match self.chains[chain].parent {
                Some(parent) => chain = parent,
                None => return Ok(!self.is_fork_across_gap(low, chain, high)?),
            }
        }
        Ok(chain == self.chain_of(low)
            || self.chains[chain].contains(low.mark, &mut self.objects)? == Some(true))
    }

    /// Looks for evidence that `low` does not lead to the chain `after`, which leads to `high`.
    fn is_fork_across_gap(
        &mut self,
        low: State<'a>,
        after: usize,
        high: State<'a>,
    ) -> Read<bool, S> {
        let (chain, revision) = (&self.chains[after], low.mark.revision);
        let first = chain.first();
        // After a wipe or a restore, the lower state is the newer one. So is that of a lagging
        // member, but that member has never been further.
        let is_newer = low.mark.unix_ms > high.generation.last().unix_ms;
        let was_further = chain.was_written_before(low.generation, low.mark);
        if goes_backward(low.mark, first) || (is_newer && was_further) {
            return Ok(true);
        }
        if revision < first.revision && !is_newer {
            return Ok(false);
        }
        let Some(theirs) = self.keys(after, revision, None)? else { return Ok(false) };
        let ours = self.keys(self.chain_of(low), revision, Some(low))?;
        Ok(ours.is_some_and(|ours| ours != theirs))
    }

    /// Hashes the keys at `revision`, as of `state` or else the chain's first revision. Returns
    /// `None` if they are compacted or out of reach.
    fn keys(
        &mut self,
        chain: usize,
        revision: i64,
        state: Option<State<'a>>,
    ) -> Read<Option<u64>, S> {
        let chain = &self.chains[chain];
        let (generation, first) = (chain.generations[0], chain.first());
        if let Some(hash) = self.objects.cache.keys.get(&(generation.id(), revision)) {
            return Ok(*hash);
        }
        let goal = state.unwrap_or_else(|| {
            let same = chain.named.values().take_while(|it| it.revision == first.revision);
            State { generation, mark: *same.last().unwrap_or(&first) }
        });
        let enough = |it: &Store| (it.revision() >= revision).then(|| it.applied().index);
        let hash = self.reach(goal, enough)?.and_then(|it| hash_keys(&it.store, revision));
        self.objects.cache.keys.insert((generation.id(), revision), hash);
        Ok(hash)
    }

    /// Returns pairs of restorable generations that have different histories.
    pub(crate) fn forks(&mut self) -> Read<Vec<(GenerationId, GenerationId)>, S> {
        let restorable = self.generations.iter().filter(|it| it.range().is_some());
        let mut ends = Vec::from_iter(restorable.map(State::last_of));
        ends.sort_by_key(|it| (it.mark.progress(), it.generation.start()));
        // In each branch, every state precedes the next. The last to grow comes last.
        let (mut branches, mut forks) = (Vec::<Vec<State<'a>>>::new(), Vec::new());
        for high in ends {
            let (mut own, limit) = (None, forks.len() + MAX_FORKS);
            for (position, branch) in branches.iter().enumerate().rev().take(MAX_FORKS) {
                for (depth, low) in branch.iter().rev().enumerate() {
                    if self.precedes(*low, high)? {
                        own = own.or((depth == 0).then_some(position));
                        break;
                    }
                    if depth > 0 && forks.len() >= limit {
                        break;
                    }
                    forks.push((low.generation.id(), high.generation.id()));
                }
            }
            let mut branch = own.map(|position| branches.remove(position)).unwrap_or_default();
            branch.push(high);
            branches.push(branch);
        }
        forks.reverse();
        Ok(forks)
    }

    /// Replays as far toward `goal` as the usable objects allow, or up to the index that `limit`
    /// returns for the current state. Returns `None` without a usable base.
    pub(crate) fn reach(
        &mut self,
        goal: State<'a>,
        limit: impl Fn(&Store) -> Option<Index>,
    ) -> Read<Option<Replay<'a>>, S> {
        let (route, mut bases) = (self.route(goal), Vec::new());
        for &(chain, until) in &route {
            let earlier = self.chains[chain].generations.iter().filter(|it| it.start() <= until);
            bases.extend(earlier.map(|generation| (*generation, until)));
        }
        bases.sort_by_key(|(it, _)| Reverse((it.id() == goal.generation.id(), it.start())));
        let end = |replay: &Replay<'_>| limit(&replay.store).unwrap_or(goal.mark.id.index);
        let mut furthest: Option<Replay<'a>> = None;
        for (generation, until) in bases {
            // An earlier base would stop at the same lost entry.
            if furthest.as_ref().is_some_and(|it| generation.start() <= it.mark.id.index) {
                continue;
            }
            while let Some(mut replay) = Replay::load(generation, until, &mut self.objects)? {
                if replay.mark.id.index > end(&replay) {
                    break;
                }
                let mut progress = Progress::Applied;
                while progress == Progress::Applied && replay.mark.id.index < end(&replay) {
                    progress = replay.advance(&route, &mut self.chains, &mut self.objects)?;
                }
                match progress {
                    Progress::Applied => return Ok(Some(replay)),
                    Progress::Ended => {
                        furthest = Some(replay);
                        break;
                    }
                    Progress::Failed => {}
                }
            }
        }
        Ok(furthest)
    }

    /// Returns a defect that ends a replay toward `goal` at `reached`.
    pub(crate) fn obstacle(&self, goal: State<'a>, reached: Option<Mark>) -> Option<Defect> {
        let chains = self.route(goal).into_iter().map(|(chain, _)| &self.chains[chain]);
        let mut spanning = chains.flat_map(|chain| &chain.generations).filter(|it| {
            reached.is_some_and(|at| (it.start()..it.last().id.index).contains(&at.id.index))
        });
        let defect = spanning.find_map(|generation| self.objects.defect(generation));
        defect.or_else(|| self.objects.defect(goal.generation))
    }
}

/// Hashes all keys, values and their revisions. Unlike HashKV, it does not depend on compactions.
fn hash_keys(store: &Store, revision: i64) -> Option<u64> {
    let (key, range_end) = (vec![0].into(), vec![0].into());
    let request = RangeRequest { key, range_end, revision, ..RangeRequest::default() };
    let Ok(Step::Done(response)) = store.range(&request, None, usize::MAX) else { return None };
    let mut digest = Digest::new(0);
    response.kvs.iter().for_each(|pair| digest.bytes(&pair.encode_to_vec()));
    Some(digest.finish())
}
