//! Replays all revisions in order, and checks each response when the replay reaches its state.
//!
//! ```text
//! revision    2         3         4            5         6
//! write       known     known     gap: b or c  known     known
//! responses   ok ok     ok        ok           ok        mismatch: back to 4, try c
//! ```
//!
//! Without gaps, one pass is enough. At a gap, the replay chooses the most likely candidate and
//! continues. On a mismatch, it backtracks to the last choice that may have caused it, and tries
//! the next candidate.
//!
//! Each mismatch has a conflict set of keys and leases. Choices that cannot change any of them are
//! skipped. If the chosen write touched none of them, only candidates that do are tried. An
//! exhausted choice passes on the union of its conflicts and of the reasons that excluded further
//! candidates (conflict-directed backjumping).
//!
//! Invariants:
//! - `placed`, `chosen` and `candidates` agree: each class has as many used writes as placed ones.
//! - The search is complete: it reports a mismatch only if no placement exists.

use super::super::Fault;
use super::candidate_writes::{Candidate, CandidateWrites};
use super::conflict::Conflict;
use super::diagnose::MismatchContext;
use super::gaps::{Gap, Gaps};
use super::index::{Change, HistoryIndex, LeaseChange, Source};
use super::keys::Span;
use super::lease_states::LeaseStates;
use super::order::Order;
use super::responses::{self, Mismatch, StoredEntry};
use super::state_dependent;
use super::store_state::StoreState;
use super::watched::Watched;
use crate::history::{KeyValue, Lease, Micros, Operation};
use crate::linearizable::known_leases;

pub(super) enum SearchResult {
    /// All responses match. `took_effect` counts the indeterminate writes and unrecorded
    /// expirations that were placed.
    Agreed {
        took_effect: usize,
        steps: u64,
    },
    /// Every way to fill the gaps contradicts a response. `tried` is true if the search
    /// backtracked.
    Disagreed {
        closest: Box<Fault>,
        tried: bool,
    },
    BudgetExhausted,
}

/// A backtracking point: a gap that several writes may have filled.
struct Choice {
    gap: usize,
    options: Vec<Candidate>,
    /// The number of options tried so far. The last of them is currently applied.
    taken: usize,
    /// The union of the conflicts that refuted those options.
    refuted_by: Conflict,
    /// The conflicts that the refuted option did not touch. Any other option that does not touch
    /// them would hit the same mismatch.
    untouched: Vec<Conflict>,
}

pub(super) struct Search<'c, 'h> {
    index: &'c HistoryIndex<'h>,
    gaps: &'c Gaps<'h>,
    order: &'c Order,
    candidates: CandidateWrites<'c, 'h>,
    watched: Watched<'h>,
    state: StoreState<'h>,
    lease_states: LeaseStates,
    /// The revision that has been replayed.
    revision: i64,
    /// The first gap above it.
    next_gap: usize,
    /// The first observation that is not checked yet.
    next_observation: usize,
    /// The first grant or revoke that is not checked yet.
    next_lease_change: usize,
    choices: Vec<Choice>,
    /// The revision and source of each gap filled so far. `chosen` has the corresponding
    /// candidates.
    placed: Vec<(i64, Source)>,
    chosen: Vec<Candidate>,
    closest: Option<(i64, Box<Fault>)>,
    tried: bool,
    steps: u64,
}

impl<'c, 'h> Search<'c, 'h> {
    pub(super) fn new(
        index: &'c HistoryIndex<'h>,
        gaps: &'c Gaps<'h>,
        order: &'c Order,
        watched: Watched<'h>,
    ) -> Self {
        let lease_states = LeaseStates::new(index, order);
        Self {
            index,
            gaps,
            order,
            candidates: CandidateWrites::new(index, gaps, &lease_states),
            watched,
            state: StoreState::new(index),
            lease_states,
            revision: 1,
            next_gap: 0,
            next_observation: 0,
            next_lease_change: 0,
            choices: Vec::new(),
            placed: Vec::new(),
            chosen: Vec::new(),
            closest: None,
            tried: false,
            steps: 0,
        }
    }

    pub(super) fn run(mut self, budget: u64) -> SearchResult {
        let mut outcome = self.check_observations();
        while self.steps <= budget {
            match outcome {
                Ok(()) if self.revision == self.index.newest => return self.agreed(),
                Ok(()) => outcome = self.next_revision().and_then(|()| self.check_observations()),
                Err(conflict) => {
                    let Some(placed) = self.backtrack(conflict) else { return self.disagreed() };
                    outcome = placed.and_then(|()| self.check_observations());
                }
            }
        }
        SearchResult::BudgetExhausted
    }

    fn agreed(self) -> SearchResult {
        let is_unacknowledged =
            |candidate: &&Candidate| !matches!(candidate, Candidate::Revoke { .. });
        let took_effect = self.chosen.iter().filter(is_unacknowledged).count();
        SearchResult::Agreed { took_effect, steps: self.steps }
    }

    fn disagreed(self) -> SearchResult {
        let (_, closest) = self.closest.expect("a search that fails has recorded a mismatch");
        SearchResult::Disagreed { closest, tried: self.tried }
    }

    /// Checks the responses that show the current revision.
    fn check_observations(&mut self) -> Result<(), Conflict> {
        while let Some(observation) = self
            .index
            .observations
            .get(self.next_observation)
            .filter(|next| next.at == self.revision)
        {
            self.steps += 1;
            let by = Source::Operation(observation.op);
            responses::check_observation(self.index, &mut self.state, observation).map_err(
                |mismatch| self.record_mismatch(by, self.revision, observation.span, mismatch),
            )?;
            self.next_observation += 1;
        }
        self.check_lease_changes()
    }

    /// Checks the grants and revocations at the current revision, lease by lease. Skips a
    /// revocation that created the revision.
    fn check_lease_changes(&mut self) -> Result<(), Conflict> {
        let index = self.index;
        while let Some(first) = index
            .lease_changes
            .get(self.next_lease_change)
            .filter(|change| change.at == self.revision)
        {
            self.steps += 1;
            let is_same_lease =
                |change: &&LeaseChange| change.at == self.revision && change.lease == first.lease;
            let filler = self.placed.last().filter(|(revision, _)| *revision == self.revision);
            let all =
                index.lease_changes[self.next_lease_change..].iter().take_while(is_same_lease);
            self.next_lease_change += all.clone().count();
            let changes: Vec<_> = all
                .filter(|change| filler.is_none_or(|(_, by)| *by != Source::Operation(change.op)))
                .map(|change| (*change, self.invoked(change.op), self.returned(change.op)))
                .collect();
            let without_keys = self.state.attached(first.lease).is_none();
            let result = self.lease_states.apply_changes(self.revision, &changes, without_keys);
            let by = Source::Operation(changes.first().map_or(first.op, |(change, ..)| change.op));
            result
                .map_err(|mismatch| self.record_mismatch(by, self.revision, Span::ALL, mismatch))?;
        }
        Ok(())
    }

    fn invoked(&self, op: usize) -> Micros {
        self.index.operations[op].invoked
    }

    fn returned(&self, op: usize) -> Micros {
        self.index.operations[op].returned().unwrap_or(Micros(u64::MAX))
    }

    /// Replays the next revision.
    fn next_revision(&mut self) -> Result<(), Conflict> {
        self.steps += 1;
        self.revision += 1;
        if self.gaps.gaps.get(self.next_gap).is_some_and(|gap| gap.revision == self.revision) {
            self.next_gap += 1;
            return self.fill_gap(self.next_gap - 1);
        }
        // Each revision from 2 on is a gap or a write, so this is the number of writes before it.
        let before = usize::try_from(self.revision - 2).unwrap_or(usize::MAX) - self.next_gap;
        let write = &self.index.writes[before];
        assert_eq!(write.revision, self.revision, "each revision has a write or is a gap");
        let operation = match write.source {
            Source::Operation(op) => Some(&self.index.operations[op]),
            Source::RecordedEnd(_) | Source::AssumedEnd(_) => None,
        };
        self.use_leases(write.change, operation).map_err(|mismatch| {
            self.record_mismatch(write.source, self.revision - 1, write.span, mismatch)
        })?;
        responses::check_write(self.index, &mut self.state, write).map_err(|mismatch| {
            self.record_mismatch(write.source, self.revision - 1, write.span, mismatch)
        })
    }

    /// Checks that the leases that a write needs can exist, and narrows their possible states.
    fn use_leases(
        &mut self,
        change: Change<'h>,
        operation: Option<&'h Operation>,
    ) -> Result<(), Mismatch<'h>> {
        let by = operation.and_then(Operation::returned).unwrap_or(Micros(u64::MAX));
        let use_lease = |lease| self.lease_states.use_lease(self.revision, by, lease);
        match change {
            Change::Put { lease, .. } => lease.map_or(Ok(()), use_lease),
            Change::PartialPut(put) => put.lease.map_or(Ok(()), use_lease),
            Change::RemoveLease(lease) => self.lease_states.end_lease(self.revision, lease),
            Change::Txn(txn) => {
                let leases = operation.and_then(Operation::response);
                let leases = leases
                    .map_or_else(Vec::new, |response| known_leases::used_by_txn(txn, response));
                leases.into_iter().try_for_each(use_lease)
            }
            Change::Delete(_) => Ok(()),
        }
    }

    /// Fills a gap with the likeliest candidate.
    fn fill_gap(&mut self, number: usize) -> Result<(), Conflict> {
        let gap = &self.gaps.gaps[number];
        self.candidates.prepare(gap);
        let mut options =
            self.candidates.options(&mut self.state, &self.lease_states, self.order, gap);
        // The sort is stable, so the likelihood decides wherever the events do not.
        options.sort_by_cached_key(|candidate| {
            let change = match *candidate {
                Candidate::Write(class) => self.candidates.change(class),
                Candidate::Revoke { lease, .. } | Candidate::Expiry(lease) => {
                    Change::RemoveLease(lease)
                }
            };
            self.watched.distance(self.index, &mut self.state, gap, change)
        });
        self.steps += self.gaps.classes.len() as u64;
        let Some(first) = options.first().copied() else {
            self.record_mismatch(
                Source::Operation(0),
                self.revision,
                Span::NONE,
                Mismatch::NoWriter,
            );
            let before = (&mut self.state, &self.lease_states);
            return Err(self.candidates.exclusion_conflict(before, gap, &[], None));
        };
        if !gap.determined {
            let (refuted_by, untouched) = (Conflict::default(), Vec::new());
            self.choices.push(Choice { gap: number, options, taken: 1, refuted_by, untouched });
        }
        self.place(first)
    }

    fn place(&mut self, candidate: Candidate) -> Result<(), Conflict> {
        let (by, change) = match candidate {
            Candidate::Write(class) => {
                (Source::Operation(self.candidates.take(class)), self.candidates.change(class))
            }
            Candidate::Revoke { op, lease } => (Source::Operation(op), Change::RemoveLease(lease)),
            Candidate::Expiry(lease) => (Source::AssumedEnd(lease), Change::RemoveLease(lease)),
        };
        self.placed.push((self.revision, by));
        self.chosen.push(candidate);
        self.apply_candidate(change).map_err(|mismatch| {
            self.record_mismatch(by, self.revision - 1, Span::ALL, mismatch);
            Conflict::Everything
        })
    }

    /// Applies the change that fills a gap. There is no response to compare it with.
    fn apply_candidate(&mut self, change: Change<'h>) -> Result<(), Mismatch<'h>> {
        match change {
            Change::Txn(txn) => {
                let leases =
                    state_dependent::apply_txn(self.index, &mut self.state, self.revision, txn);
                let leases: Vec<Lease> = leases.ok_or(Mismatch::NoWriter)?;
                if !self.state.has_changed(self.revision) {
                    return Err(Mismatch::NoWriter);
                }
                let no_deadline = Micros(u64::MAX);
                leases.into_iter().try_for_each(|lease| {
                    self.lease_states.use_lease(self.revision, no_deadline, lease)
                })
            }
            Change::PartialPut(put) => {
                self.use_leases(change, None)?;
                let key = self.index.keys.id(&put.key).ok_or(Mismatch::NoWriter)?;
                let change = state_dependent::resolve_put(key, self.state.get(key), put);
                self.state.apply(self.revision, change.ok_or(Mismatch::KeyNotFound(key))?);
                Ok(())
            }
            Change::Put { .. } | Change::Delete(_) | Change::RemoveLease(_) => {
                self.use_leases(change, None)?;
                let touched = self.state.apply(self.revision, change);
                assert!(touched > 0, "a write that changes nothing makes no revision");
                Ok(())
            }
        }
    }

    /// Backtracks to the last choice that may have caused `conflict`, and applies its next option.
    /// Returns `None` if there is no such choice.
    fn backtrack(&mut self, mut conflict: Conflict) -> Option<Result<(), Conflict>> {
        while let Some(mut choice) = self.choices.pop() {
            self.steps += self.gaps.pools.len() as u64;
            let gap = &self.gaps.gaps[choice.gap];
            self.state.rewind(gap.revision + 1);
            self.lease_states.rewind(gap.revision + 1);
            let changed = self.state.changes(gap.revision).map(|(key, _)| key);
            let touched = conflict.depends_on_any(gap.revision, changed)
                || self
                    .lease_states
                    .changes(gap.revision)
                    .any(|lease| conflict.depends_on_lease(lease));
            self.state.rewind(gap.revision);
            self.lease_states.rewind(gap.revision);
            if !self.candidates.could_touch((&self.state, &self.lease_states), gap, &conflict) {
                continue;
            }
            self.rewind(choice.gap);
            choice.refuted_by.append(conflict.clone());
            if !touched {
                choice.untouched.push(conflict);
            }
            if let Some(option) = self.next_option(&mut choice) {
                self.choices.push(choice);
                self.tried = true;
                return Some(self.place(option));
            }
            conflict = self.exhausted(gap, choice);
        }
        None
    }

    /// Returns the next option that touches every conflict in `choice.untouched`.
    fn next_option(&mut self, choice: &mut Choice) -> Option<Candidate> {
        let gap = &self.gaps.gaps[choice.gap];
        while let Some(option) = choice.options.get(choice.taken).copied() {
            self.steps += 1;
            choice.taken += 1;
            let touches = |conflict| self.candidates.touches(&self.state, gap, option, conflict);
            if choice.untouched.iter().all(touches) {
                return Some(option);
            }
        }
        None
    }

    /// Returns the conflict set of a choice that has no options left.
    fn exhausted(&mut self, gap: &Gap<'h>, choice: Choice) -> Conflict {
        let Choice { options, mut refuted_by, untouched, .. } = choice;
        // Without an untouched conflict, a further option of any kind might have helped.
        let within = (!untouched.is_empty()).then_some(&refuted_by);
        let before = (&mut self.state, &self.lease_states);
        let conflict = self.candidates.exclusion_conflict(before, gap, &options, within);
        refuted_by.append(conflict);
        refuted_by
    }

    /// Rewinds to the state just before a gap is filled.
    fn rewind(&mut self, number: usize) {
        self.revision = self.gaps.gaps[number].revision;
        self.next_gap = number + 1;
        self.next_observation =
            self.index.observations.partition_point(|other| other.at < self.revision);
        self.next_lease_change =
            self.index.lease_changes.partition_point(|change| change.at < self.revision);
        self.state.rewind(self.revision);
        self.lease_states.rewind(self.revision);
        while self.placed.pop_if(|(revision, _)| *revision >= self.revision).is_some() {
            match self.chosen.pop().expect("each placed write was chosen") {
                Candidate::Write(class) => self.candidates.release(class),
                Candidate::Revoke { .. } | Candidate::Expiry(_) => {}
            }
        }
    }

    /// Records the mismatch if it is the furthest so far, and returns its conflict set.
    fn record_mismatch(
        &mut self,
        source: Source,
        at: i64,
        span: Span,
        mismatch: Mismatch<'h>,
    ) -> Conflict {
        if self.closest.as_ref().is_none_or(|(furthest, _)| *furthest < self.revision) {
            let Self { index, ref state, ref placed, .. } = *self;
            let context = MismatchContext { index, state, source, at, placed };
            self.closest = Some((self.revision, context.fault(mismatch)));
        }
        let keys = match mismatch {
            Mismatch::Kv(stored, seen) | Mismatch::PrevKv(stored, seen) => {
                self.key_of(stored, seen)
            }
            Mismatch::Count(..)
            | Mismatch::More(_)
            | Mismatch::Deleted(..)
            | Mismatch::Branch(_)
            | Mismatch::Header(..)
            | Mismatch::KeyNotFound(_)
            | Mismatch::NoWriter => span,
            Mismatch::NothingAttached(lease) if self.state.attached(lease).is_none() => {
                return Conflict::Everything;
            }
            Mismatch::LeaseNotFound(lease)
            | Mismatch::LeaseExists(lease)
            | Mismatch::NothingAttached(lease) => {
                return self.lease_conflict(lease, at);
            }
        };
        self.candidates.key_conflict(keys, at)
    }

    /// Returns the conflict set for whether `lease` exists, including an attached key that proves
    /// it. Responses about revision `at` are not checked yet, so a choice there may have attached
    /// the key.
    fn lease_conflict(&self, lease: Lease, at: i64) -> Conflict {
        let mut conflict = Conflict::on_lease(lease);
        if let Some(key) = self.state.attached(lease).and_then(|keys| keys.first()) {
            conflict.append(self.candidates.key_conflict(Span::one(*key), at));
        }
        conflict
    }

    /// Returns the key of a missing or unexpected key-value, or an empty span if no request puts
    /// it.
    fn key_of(&self, stored: StoredEntry<'h>, seen: Option<&'h KeyValue>) -> Span {
        let number = match (stored, seen) {
            (Some((key, _)), _) => Some(key),
            (None, Some(seen)) => self.index.keys.id(&seen.key),
            (None, None) => None,
        };
        number.map_or(Span::NONE, Span::one)
    }
}
