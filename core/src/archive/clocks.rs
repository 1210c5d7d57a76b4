//! Compares the members' dates of entries, so that one slow clock cannot add writes to a time.
//!
//! An entry is left out if a majority of the voters date it after the requested time. Only a
//! generation that began before it is evidence, because a restart gives old entries new dates.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use super::format::Mark;
use super::history::{History, State};
use super::objects::{Read, Source};
use super::outcome::Disagreement;
use super::search::Offer;
use crate::store::Store;
use crate::types::{Index, NodeId};

/// Members normally apply an entry within this time of each other.
const TOLERANCE_MS: u64 = 1000;

/// The entries up to the most advanced offer that a member dates after the requested time.
struct Objection {
    member: NodeId,
    entries: RangeInclusive<Index>,
    /// The member's state at that time.
    mark: Mark,
    /// How much later it dates them.
    difference_ms: u64,
}

#[derive(Default)]
pub(super) struct Dates {
    /// In the order of their first entries.
    objections: Vec<Objection>,
    /// Those of members that began a generation after the time. They can only cause a warning.
    late: Vec<Objection>,
    /// The revision of the most advanced offer.
    latest: i64,
}

impl Dates {
    /// `offers` are in ascending order, and `best` is the most advanced one of its history.
    pub(crate) fn new<'a, S: Source>(
        history: &mut History<'a, S>,
        offers: &[Offer<'a>],
        best: State<'a>,
        unix_ms: u64,
    ) -> Read<Self, S> {
        // A member that applied an entry twice dates it by the first time.
        let mut members = BTreeMap::new();
        for offer in offers.iter().rev() {
            let Some(identity) = offer.state.generation.identity() else { continue };
            if !members.contains_key(&identity.member) && history.precedes(offer.state, best)? {
                members.insert(identity.member, offer.state.mark);
            }
        }
        let (mut objections, mut late) = (Vec::new(), Vec::new());
        let running = offers.iter().filter_map(|it| Some((it.state.generation, it.next?, false)));
        let later = history.generations.iter().filter(|it| it.first().unix_ms > unix_ms);
        for (generation, next, is_late) in running.chain(later.map(|it| (it, it.first(), true))) {
            let Some(identity) = generation.identity() else { continue };
            let Some(&mark) = members.get(&identity.member) else { continue };
            // A base does not date its own entry.
            let first = next.id.index.max(mark.id.index.max(generation.start()).next());
            let last = generation.last().id.index.min(best.mark.id.index);
            if first > last || !history.precedes(State { generation, mark: next }, best)? {
                continue;
            }
            let mut difference_ms = 0;
            for index in [first, last] {
                let late = history.objects.mark_at(generation.all(), index)?.unwrap_or(next);
                let early = history.objects.mark_at(best.generation.all(), index)?;
                let difference = late.unix_ms.saturating_sub(early.unwrap_or(best.mark).unix_ms);
                difference_ms = difference.max(difference_ms);
            }
            let (member, entries) = (identity.member, first..=last);
            let list = if is_late { &mut late } else { &mut objections };
            list.push(Objection { member, entries, mark, difference_ms });
        }
        objections.sort_by_key(|it| *it.entries.start());
        Ok(Self { objections, late, latest: best.mark.revision })
    }

    /// Returns the last index to apply, if the store's voters leave out an entry.
    pub(crate) fn limit(&self, store: &Store) -> Option<Index> {
        let voters = store.configuration();
        let objects = |member, index| {
            self.objections.iter().any(|it| it.member == member && it.entries.contains(&index))
        };
        let mut firsts = self.objections.iter().map(|it| *it.entries.start());
        let first = firsts.find(|index| voters.is_quorum(|member| objects(member, *index)))?;
        (!voters.voters.is_empty()).then(|| Index(first.0 - 1))
    }

    /// Returns the states that the objecting members had at the requested time.
    pub(crate) fn marks(&self) -> impl Iterator<Item = Mark> {
        self.objections.iter().map(|it| it.mark)
    }

    pub(crate) fn disagreement(&self, restored: &Store) -> Option<Disagreement> {
        // A minority that restarted later was just down. A majority cannot have been.
        let all = self.objections.iter().chain(&self.late);
        let objects = |member| all.clone().any(|it| it.member == member);
        let late = if restored.configuration().is_quorum(objects) { &self.late[..] } else { &[] };
        let objection =
            self.objections.iter().chain(late).find(|it| it.difference_ms > TOLERANCE_MS)?;
        Some(Disagreement {
            revisions: (objection.mark.revision, self.latest),
            restored: restored.revision(),
            difference_ms: objection.difference_ms,
        })
    }
}
