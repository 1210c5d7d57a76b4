//! Chooses the entry that a revision or a time refers to, and restores it.
//!
//! Each generation offers its last state at or before the target. The most advanced one is
//! restored, provided that the others lie on its history. States after a defect are offered too,
//! so a lost object leads to another copy or an error, and not to an older state.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::catalog::Generation;
use super::clocks::Dates;
use super::format::Mark;
use super::history::{History, State};
use super::objects::{Read, Source};
use super::outcome::{Defect, Disagreement, RestoreError, Warning};
use super::replay::Replay;
use super::restorer::Target;

type Outcome<T, S> = Read<Result<T, RestoreError<<S as Source>::Error>>, S>;

/// A generation's last known state up to the target.
#[derive(Clone, Copy)]
pub(super) struct Offer<'a> {
    pub state: State<'a>,
    /// Its first known state after the target.
    pub next: Option<Mark>,
}

impl Offer<'_> {
    /// Whether the following entry is known to be after the target.
    fn is_exact(self) -> bool {
        self.next.is_some_and(|next| next.id.index == self.state.mark.id.index.next())
    }
}

pub(super) struct Found<'a> {
    pub replay: Replay<'a>,
    /// The offer that the replay followed.
    pub goal: State<'a>,
    pub warnings: Vec<Warning>,
    pub disagreement: Option<Disagreement>,
}

pub(super) fn find<'a, S: Source>(
    history: &mut History<'a, S>,
    target: Target,
) -> Outcome<Found<'a>, S> {
    let generations = history.generations;
    let mut search = Search { history, target, offers: Vec::new(), hiding: Vec::new() };
    for generation in generations.iter().filter(|it| !it.is_unfinished()) {
        search.add_offer(generation)?;
    }
    search.offers.sort_by_key(|offer| {
        let State { generation, mark } = offer.state;
        (mark.progress(), offer.is_exact(), generation.defect().is_none(), generation.start())
    });
    match search.choose()? {
        Ok(best) => search.restore(best),
        Err(error) => Ok(Err(error)),
    }
}

struct Search<'h, 'a, S> {
    history: &'h mut History<'a, S>,
    target: Target,
    /// The last is the most advanced, and the quickest of those to replay.
    offers: Vec<Offer<'a>>,
    /// The generations that may have had the target in a lost object.
    hiding: Vec<&'a Generation>,
}

impl<'a, S: Source> Search<'_, 'a, S> {
    /// Reads at most one segment.
    fn add_offer(&mut self, generation: &'a Generation) -> Read<(), S> {
        let (objects, target) = (generation.all(), self.target);
        let (before, after) =
            objects.split_at(objects.partition_point(|it| target.includes(it.name.mark)));
        // If the whole base is missing, the generation may have begun at any point.
        if before.is_empty() && generation.identity().is_some() {
            return Ok(());
        }
        let marks = after.first().map(|it| self.history.objects.marks(it)).transpose()?;
        let marks = marks.unwrap_or_default();
        let (included, later) = marks.split_at(marks.partition_point(|it| target.includes(*it)));
        let mark = included.last().or(before.last().map(|it| &it.name.mark)).copied();
        let next = later.first().or(after.first().map(|it| &it.name.mark)).copied();
        let offer = mark.map(|mark| Offer { state: State { generation, mark }, next });
        let has_revision = mark.is_some_and(|it| target == Target::Revision(it.revision));
        if next.is_some() && !has_revision && !offer.is_some_and(Offer::is_exact) {
            self.hiding.push(generation);
        }
        self.offers.extend(offer);
        Ok(())
    }

    fn choose(&mut self) -> Outcome<Offer<'a>, S> {
        let rivals = self.rivals();
        let Some(mut best) = rivals.last().copied() else {
            let defect = self.hiding.last().and_then(|it| self.history.objects.defect(it));
            return self.fail_at(self.offers.last().copied(), defect);
        };
        for rival in &rivals {
            if !self.history.precedes(rival.state, best.state)? {
                return Ok(Err(self.ambiguous(&rivals, *rival)));
            }
        }
        // A member that restarted or lagged applies entries that others archived earlier.
        for offer in self.offers.iter().rev() {
            if offer.state.mark.progress() > best.state.mark.progress()
                && self.history.precedes(best.state, offer.state)?
            {
                best = *offer;
            }
        }
        let is_exact = matches!(self.target, Target::Revision(_)) || best.is_exact();
        for defective in self.hiding.clone() {
            if !self.substitutes(best.state, is_exact, defective)? {
                return match self.history.objects.defect(defective) {
                    Some(defect) if is_exact => {
                        Ok(Err(RestoreError::OnlyFork(defect.into(), best.state.generation.id())))
                    }
                    defect => self.fail_at(Some(best), defect),
                };
            }
        }
        Ok(Ok(best))
    }

    /// Returns the offers that have a claim to the target, and must therefore agree.
    fn rivals(&self) -> Vec<Offer<'a>> {
        let newest = self.offers.iter().map(|it| it.state).max_by_key(|it| it.mark.unix_ms);
        let Some(newest) = newest else { return Vec::new() };
        let is_rival = |offer: &&Offer<'a>| {
            let State { generation, mark } = offer.state;
            let is_concurrent = generation.last().unix_ms >= newest.generation.first().unix_ms;
            match self.target {
                Target::Revision(revision) => mark.revision == revision,
                Target::Time(_) => is_concurrent,
                // An empty cluster that started after a disaster must not hide the lost one.
                Target::Latest => is_concurrent || mark.revision >= newest.mark.revision,
            }
        };
        self.offers.iter().filter(is_rival).copied().collect()
    }

    /// Whether `best` is as good as what `defective` might have had for the target.
    fn substitutes(
        &mut self,
        best: State<'a>,
        is_exact: bool,
        defective: &'a Generation,
    ) -> Read<bool, S> {
        // An exact state only has to be of the same history. Any other may lack the lost entries.
        let end = if is_exact { State::last_of(best.generation) } else { best };
        let last = defective.marks().rfind(|it| !is_exact || it.id.index <= end.mark.id.index);
        let Some(last) = last else {
            return Ok(defective.first().revision >= best.mark.revision);
        };
        let is_outdated = last.unix_ms < best.generation.first().unix_ms
            && last.progress() < best.mark.progress();
        Ok((is_outdated && !matches!(self.target, Target::Revision(_)))
            || self.history.precedes(State { generation: defective, mark: last }, end)?)
    }

    fn restore(&mut self, best: Offer<'a>) -> Outcome<Found<'a>, S> {
        let (target, best) = (self.target, best.state);
        let dates = match target {
            Target::Time(at) => Dates::new(self.history, &self.offers, best, at)?,
            Target::Latest | Target::Revision(_) => Dates::default(),
        };
        let is_target =
            |it: Mark| it.is_same_state(best.mark) || target == Target::Revision(it.revision);
        let others = self.offers.iter().rev().map(|it| it.state).filter(|it| is_target(it.mark));
        let (mut tried, mut reached) = (BTreeSet::new(), None);
        for goal in Vec::from_iter([best].into_iter().chain(others)) {
            if !tried.insert(self.history.chain_of(goal)) {
                continue;
            }
            let limit = |store: &_| dates.limit(store);
            let Some(mut replay) = self.history.reach(goal, limit)? else { continue };
            let index = replay.mark.id.index;
            let limit = dates.limit(&replay.store).filter(|it| *it <= index);
            let is_other = index == goal.mark.id.index && !replay.mark.is_same_state(goal.mark);
            if is_other || (limit.is_none() && !is_target(replay.mark)) {
                reached = reached.or(Some(replay.mark));
                continue;
            }
            // The copy that was replayed may have another member's time.
            let offered = dates.marks().chain([goal.mark]).find(|it| it.is_same_state(replay.mark));
            replay.mark = offered.unwrap_or(replay.mark);
            let (mut warnings, end) = (self.warnings(replay.mark), best.generation.last());
            if limit.is_none() && matches!(target, Target::Time(at) if at > end.unix_ms) {
                if self.has_gap_after(end) {
                    return Ok(Err(self.out_of_reach(Some(end), None)));
                }
                warnings.push(Warning::AfterEnd(end.revision));
            }
            let disagreement = dates.disagreement(&replay.store);
            return Ok(Ok(Found { replay, goal, warnings, disagreement }));
        }
        Ok(Err(self.out_of_reach(reached, self.history.obstacle(best, reached))))
    }

    /// Whether entries after `end` are lost, which may have been applied before the target.
    /// Otherwise the member was idle.
    fn has_gap_after(&self, end: Mark) -> bool {
        let later = self.history.generations.iter().filter(|it| {
            let last = it.last();
            !it.is_unfinished() && !self.target.includes(last) && last.progress() >= end.progress()
        });
        later.map(|it| it.first().progress()).min().is_some_and(|next| next > end.progress())
    }

    /// Returns the last state up to an offer that its generation can restore on its own.
    fn within_reach(&self, offer: &Offer<'a>) -> Option<Mark> {
        let end = self.history.objects.usable(offer.state.generation).last()?.name.mark;
        Some(core::cmp::min_by_key(offer.state.mark, end, |it| it.id.index))
    }

    /// `outlier` is a rival that does not lead to the most advanced one.
    fn ambiguous(&self, rivals: &[Offer<'a>], outlier: Offer<'a>) -> RestoreError<S::Error> {
        let (intact, defective): (Vec<&Offer<'a>>, Vec<_>) =
            rivals.iter().partition(|it| self.within_reach(it) == Some(it.state.mark));
        // A defective copy of an intact state is not the other history.
        let differs = |it: &&&Offer<'a>| {
            !intact.iter().any(|other| other.state.mark.is_same_state(it.state.mark))
        };
        let is_outlier =
            |it: &&&Offer<'a>| it.state.generation.id() == outlier.state.generation.id();
        let mut others = defective.iter().filter(differs);
        let other = others.clone().find(is_outlier).or_else(|| others.next_back());
        let defect = other.and_then(|it| self.history.objects.defect(it.state.generation));
        match (defect, &intact[..]) {
            (Some(defect), [only]) => {
                RestoreError::OnlyFork(defect.into(), only.state.generation.id())
            }
            _ => RestoreError::Ambiguous(
                rivals.iter().map(|it| (it.state.generation.id(), it.state.mark)).collect(),
            ),
        }
    }

    /// Fails with the state closest to `offer`. After a defect, only a replay can find that.
    fn fail_at<T>(&mut self, offer: Option<Offer<'a>>, defect: Option<Defect>) -> Outcome<T, S> {
        let reached = match offer {
            Some(offer) if self.within_reach(&offer) != Some(offer.state.mark) => {
                self.history.reach(offer.state, |_| None)?.map(|it| it.mark)
            }
            offer => offer.map(|it| it.state.mark),
        };
        Ok(Err(self.out_of_reach(reached, defect)))
    }

    fn out_of_reach(
        &self,
        reached: Option<Mark>,
        defect: Option<Defect>,
    ) -> RestoreError<S::Error> {
        let (target, history) = (self.target, &*self.history);
        let others = self.offers.iter().filter_map(|it| self.within_reach(it));
        let before = reached.map(|it| it.revision).or_else(|| others.map(|it| it.revision).max());
        let bases = history.generations.iter().filter_map(|it| history.objects.usable(it).first());
        let later = bases.map(|it| it.name.mark).filter(|base| !target.includes(*base));
        let after = later.map(|it| it.revision).filter(|it| Some(*it) > before).min();
        RestoreError::OutOfReach { target, defect: defect.map(Box::new), before, after }
    }

    fn warnings(&self, restored: Mark) -> Vec<Warning> {
        let warning = |generation: &Generation| {
            if let Some(defect) = self.history.objects.defect(generation) {
                return Some(Warning::Defect(defect));
            }
            let last = generation.marks().rfind(|mark| self.target.includes(*mark))?;
            let is_ahead = generation.is_unfinished() && last.revision > restored.revision;
            is_ahead.then_some(Warning::Unfinished(generation.id(), last.revision))
        };
        self.history.generations.iter().filter_map(warning).collect()
    }
}
