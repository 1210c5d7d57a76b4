//! Groups generations into chains: overlapping generations of one history.
//!
//! The state hash covers every earlier entry, so one comparison at the last common index adds a
//! generation to a chain. A gap or a fork starts another chain. A lost object does not, because
//! one process wrote the objects on both sides of it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::slice;

use super::catalog::{Generation, Object};
use super::format::Mark;
use super::objects::{ObjectId, Objects, Read, Source};
use super::outcome::Flaw;
use crate::types::{ClusterId, Index, NodeId};

/// The number of states of each chain to try, if lost objects prevent a comparison.
const MAX_PROBES: usize = 8;
/// The number of overlapping chains that a generation is compared with. Repeated wipes leave many.
const MAX_CANDIDATES: usize = 32;
/// If an object's two times differ by more, it may have been copied, in any order.
const MAX_SKEW_MS: u64 = 10 * 60 * 1000;

#[derive(Debug)]
pub(super) struct Chain<'a> {
    /// In the order of their first indexes.
    pub generations: Vec<&'a Generation>,
    /// The position of the chain that this one branches from.
    pub parent: Option<usize>,
    /// The time of each member's last state, by its own clock and by the destination's.
    pub written: BTreeMap<NodeId, (u64, u64)>,
    /// The states that the names show.
    pub named: BTreeMap<Index, Mark>,
    cluster: Option<ClusterId>,
    /// Keyed by the logarithm of the length, and then the last index. So the segments that have an
    /// entry lie in one short range for each length.
    segments: BTreeMap<(u32, Index), BTreeMap<ObjectId, Segment<'a>>>,
}

type Segment<'a> = (&'a Generation, &'a Object);

/// Returns the chains, in the order of their first indexes.
pub(super) fn chains<'a, S: Source>(
    generations: &'a [Generation],
    objects: &mut Objects<'_, S>,
) -> Read<Vec<Chain<'a>>, S> {
    let mut sorted = Vec::from_iter(generations);
    sorted.sort_by_key(|generation| generation.start());
    let (mut chains, mut ends) = (Vec::<Chain<'a>>::new(), BTreeSet::<(Index, usize)>::new());
    for generation in sorted {
        let (mut new, mut same) = (Chain::of(generation), None);
        for &(_, position) in ends.range((new.start(), 0)..).rev().take(MAX_CANDIDATES) {
            let chain = &mut chains[position];
            if chain.cluster.zip(new.cluster).is_some_and(|(one, other)| one != other) {
                continue;
            }
            match chain.agrees_with(&mut new, objects)? {
                Some(true) => {
                    same = Some(position);
                    break;
                }
                // A replay still verifies the hash of each entry.
                None => same = same.or(Some(position)),
                Some(false) if new.parent.is_none() && chain.start() < new.start() => {
                    let is_parent = chain.contains(new.first(), objects)? == Some(true);
                    new.parent = is_parent.then_some(position);
                }
                Some(false) => {}
            }
        }
        if let Some(position) = same {
            ends.remove(&(chains[position].last().id.index, position));
            chains[position].add(generation);
            ends.insert((chains[position].last().id.index, position));
        } else {
            ends.insert((new.last().id.index, chains.len()));
            chains.push(new);
        }
    }
    Ok(chains)
}

impl<'a> Chain<'a> {
    pub(crate) fn of(generation: &'a Generation) -> Self {
        let mut chain = Self {
            generations: Vec::new(),
            parent: None,
            written: BTreeMap::new(),
            named: BTreeMap::new(),
            cluster: None,
            segments: BTreeMap::new(),
        };
        chain.add(generation);
        chain
    }

    fn add(&mut self, generation: &'a Generation) {
        self.generations.push(generation);
        if let Some(identity) = generation.identity() {
            self.cluster = Some(identity.cluster);
            let (applied, stored) = self.written.entry(identity.member).or_default();
            *applied = generation.last().unix_ms.max(*applied);
            *stored = generation.modified().unwrap_or_default().max(*stored);
        }
        for object in generation.objects() {
            let last = object.last_index();
            self.named.insert(last, object.name.mark);
            if let Some(class) = (last.0 - object.start().0).checked_ilog2() {
                let copies = self.segments.entry((class, last)).or_default();
                copies.insert(object.id(), (generation, object));
            }
        }
    }

    pub(crate) fn start(&self) -> Index {
        self.generations[0].start()
    }

    pub(crate) fn first(&self) -> Mark {
        *self.named.first_key_value().expect("a chain has an object").1
    }

    pub(crate) fn last(&self) -> Mark {
        *self.named.last_key_value().expect("a chain has an object").1
    }

    /// Whether the member of `generation` had written its part of this chain before `mark`. The
    /// destination's clock can refute that, because the member's may have been set back.
    pub(crate) fn was_written_before(&self, generation: &Generation, mark: Mark) -> bool {
        let Some(identity) = generation.identity() else { return true };
        let Some(&(applied, stored)) = self.written.get(&identity.member) else { return false };
        // The upload of an abandoned base can arrive after the next generation's.
        let began = generation.objects().map(|it| it.listed.modified).min().unwrap_or_default();
        applied < mark.unix_ms && (stored < began || stored.abs_diff(applied) > MAX_SKEW_MS)
    }

    /// Returns a segment that has the entry at `index`, and is not known to be unusable.
    pub(crate) fn segment_with<S: Source>(
        &mut self,
        index: Index,
        objects: &Objects<'_, S>,
    ) -> Option<Segment<'a>> {
        loop {
            let (&(longest, _), _) = self.segments.last_key_value()?;
            let nearby = (0..=longest).rev().flat_map(|class| {
                let end = Index(index.0.saturating_add(2_u64.saturating_pow(class + 1)));
                self.segments.range((class, index)..=(class, end))
            });
            let (key, (generation, segment)) = nearby
                .flat_map(|(key, copies)| copies.values().map(|copy| (*key, *copy)))
                .find(|(_, (_, segment))| segment.start() < index)?;
            if !objects.is_rejected(segment) {
                return Some((generation, segment));
            }
            let copies = self.segments.get_mut(&key)?;
            copies.remove(&segment.id());
            if copies.is_empty() {
                self.segments.remove(&key);
            }
        }
    }

    /// Whether `mark` is one of its states. Returns `None` if no readable object shows that.
    pub(crate) fn contains<S: Source>(
        &mut self,
        mark: Mark,
        objects: &mut Objects<'_, S>,
    ) -> Read<Option<bool>, S> {
        let index = mark.id.index;
        if let Some(named) = self.named.get(&index) {
            return Ok(Some(named.is_same_state(mark)));
        }
        let (before, after) =
            (self.named.range(..index).next_back(), self.named.range(index..).next());
        if before.is_some_and(|(_, before)| goes_backward(*before, mark))
            || after.is_some_and(|(_, after)| goes_backward(mark, *after))
        {
            return Ok(Some(false));
        }
        while let Some((_, segment)) = self.segment_with(index, objects) {
            if let Some(found) = objects.mark_at(slice::from_ref(segment), index)? {
                return Ok(Some(found.is_same_state(mark)));
            }
            objects.reject(segment, Flaw::Malformed);
        }
        Ok(None)
    }

    /// Compares the last state that both show. `later` must start within this chain.
    fn agrees_with<S: Source>(
        &mut self,
        later: &mut Self,
        objects: &mut Objects<'_, S>,
    ) -> Read<Option<bool>, S> {
        let common = later.start()..=self.last().id.index.min(later.last().id.index);
        let mut probes = Vec::new();
        for (chain, is_ours) in [(&*self, true), (&*later, false)] {
            let marks = chain.named.range(common.clone()).rev().take(MAX_PROBES);
            probes.extend(marks.map(|(_, mark)| (*mark, is_ours)));
        }
        probes.sort_by_key(|(mark, _)| Reverse(mark.id.index));
        for (mark, is_ours) in probes {
            let other = if is_ours { &mut *later } else { &mut *self };
            if let Some(agrees) = other.contains(mark, objects)? {
                return Ok(Some(agrees));
            }
        }
        Ok(None)
    }
}

/// Whether the revision, the index or the term decreases, which it never does in one history.
pub(super) fn goes_backward(from: Mark, to: Mark) -> bool {
    to.revision < from.revision || to.id.index < from.id.index || to.id.term < from.id.term
}
