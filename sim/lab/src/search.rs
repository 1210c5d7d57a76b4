//! Runs many plans at once: the seeds of a stage, and the candidates of a shrink.
//!
//! Results depend only on the order of the plans, and not on which thread finishes first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::plan::{Keep, Part, Plan};
use crate::process::{Abort, Program};
use crate::run::{Finding, run};
use crate::tally::Tally;

/// The replay command names the result, so it need not be the same on a slower machine.
const SHRINK_TIMEOUT: Duration = Duration::from_secs(25);

#[derive(Clone, Copy)]
pub(crate) struct Search<'a> {
    pub program: &'a Arc<Program>,
    pub jobs: usize,
}

#[derive(Default)]
pub(crate) struct Results {
    /// By the position of the plan.
    pub failures: BTreeMap<usize, Finding>,
    pub tally: Tally,
}

impl Search<'_> {
    /// Runs `plan(0)`, `plan(1)` and so on. `limit` is called with each failure,
    /// and returns how many plans are still of interest.
    pub(crate) fn run_all(
        &self,
        count: usize,
        plan: impl Fn(usize) -> Plan + Sync,
        limit: impl Fn(usize, &Finding) -> usize + Sync,
    ) -> Result<Results, Abort> {
        let (next, end, results) =
            (AtomicUsize::new(0), AtomicUsize::new(count), Mutex::new(Results::default()));
        let work = || loop {
            let position = next.fetch_add(1, Ordering::Relaxed);
            if position >= end.load(Ordering::Relaxed) {
                return Ok(());
            }
            let outcome = run(&plan(position), self.program)
                .inspect_err(|_| end.store(0, Ordering::Relaxed))?;
            let mut results = results.lock().unwrap_or_else(PoisonError::into_inner);
            results.tally += outcome.tally;
            if let Some(failure) = outcome.failure {
                end.fetch_min(limit(position, &failure), Ordering::Relaxed);
                results.failures.insert(position, failure);
            }
        };
        thread::scope(|scope| {
            let threads = Vec::from_iter((0..self.jobs.min(count)).map(|_| scope.spawn(work)));
            threads.into_iter().try_for_each(|it| {
                it.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            })
        })?;
        let mut results = results.into_inner().unwrap_or_else(PoisonError::into_inner);
        results.failures.split_off(&end.into_inner());
        Ok(results)
    }

    /// Removes nodes, faults and requests for as long as the symptom stays (delta debugging).
    pub(crate) fn shrink(&self, plan: &Plan, failure: &Finding) -> Result<Keep, Abort> {
        let started = Instant::now();
        let mut keep =
            Keep { nodes: plan.nodes, parts: plan.parts_until(u64::MAX).into_iter().collect() };
        let attempt = |candidates: Vec<Keep>| -> Result<Option<Keep>, Abort> {
            let is_same = |it: &Finding| it.has_symptom_of(failure);
            let limit =
                |position: usize, it: &Finding| if is_same(it) { position + 1 } else { usize::MAX };
            // Small batches let the timeout take effect.
            for batch in
                candidates.chunks(2 * self.jobs).take_while(|_| started.elapsed() < SHRINK_TIMEOUT)
            {
                let found = self
                    .run_all(batch.len(), |position| plan.reduced(&batch[position]), limit)?
                    .failures;
                if let Some((position, it)) = found.iter().find(|(_, it)| is_same(it)) {
                    return self.without_unused(plan, batch[*position].clone(), it).map(Some);
                }
            }
            Ok(None)
        };
        keep = self.without_unused(plan, keep, failure)?;
        if failure.violation.property.is_costly() {
            return Ok(keep); // Each attempt would take seconds.
        }
        let mut size = keep.parts.len();
        while size > 0 {
            match attempt(candidates(&keep, size))? {
                Some(smaller) => keep = smaller,
                None => size /= 2,
            }
            size = size.min(keep.parts.len());
        }
        if keep.nodes > 3 {
            keep = attempt(vec![Keep { nodes: 3, ..keep.clone() }])?.unwrap_or(keep);
        }
        Ok(keep)
    }

    /// Drops the parts that were due only after the failure, unless that changes the failure.
    fn without_unused(&self, plan: &Plan, keep: Keep, failure: &Finding) -> Result<Keep, Abort> {
        let parts = BTreeSet::from_iter(plan.reduced(&keep).parts_until(failure.at));
        if parts.len() == keep.parts.len() {
            return Ok(keep);
        }
        let smaller = Keep { parts, ..keep };
        let found = run(&plan.reduced(&smaller), self.program)?.failure;
        let is_same = found.is_some_and(|it| it.has_symptom_of(failure));
        Ok(if is_same { smaller } else { keep })
    }
}

/// Returns `keep` without all its requests, with three nodes, and without each run of `size` parts.
fn candidates(keep: &Keep, size: usize) -> Vec<Keep> {
    let parts = Vec::from_iter(keep.parts.iter().copied());
    let without = |removed: &[Part]| {
        let parts = parts.iter().copied().filter(|part| !removed.contains(part));
        Keep { nodes: keep.nodes, parts: parts.collect() }
    };
    let mut candidates = Vec::from_iter(parts.rchunks(size).map(without));
    if size == parts.len() {
        let requests = &parts[parts.partition_point(|part| matches!(part, Part::Fault(_)))..];
        candidates
            .extend((!requests.is_empty() && requests.len() < size).then(|| without(requests)));
        candidates.extend((keep.nodes > 3).then(|| Keep { nodes: 3, ..keep.clone() }));
    }
    candidates
}
