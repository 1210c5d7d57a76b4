//! Warns of the faults and operations of a plan that had no effect.

use std::collections::BTreeMap;

use crate::faults::effects::NoEffect;
use crate::plan::{Fault, Plan, Request};
use crate::run::Outcome;

/// Describes the lines of a plan that had no effect in a run that passed.
#[must_use]
pub fn warnings(plan: &Plan, outcome: &Outcome) -> Vec<String> {
    faults(plan, &outcome.unused.faults)
        .chain(unsent(plan, |op| outcome.unused.ops.contains(&op)))
        .collect()
}

/// Counts the runs of one plan in which each warning applied.
#[derive(Debug, Default)]
pub struct WarningCounts(BTreeMap<String, u64>);

impl WarningCounts {
    /// Adds a run, unless it failed.
    pub fn add(&mut self, plan: &Plan, outcome: &Outcome) {
        if outcome.verdict.is_ok() {
            self.add_faults(plan, &outcome.unused.faults);
            if unsent(plan, |op| outcome.unused.ops.contains(&op)).is_some() {
                self.count("the duration ended before all reads and writes were sent".to_owned());
            }
        }
    }

    pub(super) fn add_faults(&mut self, plan: &Plan, reasons: &[Option<NoEffect>]) {
        faults(plan, reasons).for_each(|warning| self.count(warning));
    }

    fn count(&mut self, warning: String) {
        *self.0.entry(warning).or_default() += 1;
    }

    /// Returns each warning, with its share of the `runs`.
    #[must_use]
    pub fn lines(&self, runs: u64) -> Vec<String> {
        self.0.iter().map(|(what, count)| format!("in {count} of {runs} runs, {what}")).collect()
    }
}

fn faults(plan: &Plan, reasons: &[Option<NoEffect>]) -> impl Iterator<Item = String> {
    plan.faults.iter().zip(reasons).filter_map(|(fault, reason)| Some(describe(fault, (*reason)?)))
}

pub(crate) fn describe(fault: &Fault, reason: NoEffect) -> String {
    let reason = match reason {
        NoEffect::NotTriggered => "it was not triggered within the duration",
        NoEffect::NoTarget => "there was no such member at that time",
        NoEffect::Neutral => "its amount or duration changes nothing",
        NoEffect::NotRunning => "the member was not running",
        NoEffect::NoWork => "that thread had no work",
        NoEffect::NoFileOperation => "the member began no file operation",
        NoEffect::NoSync => "the member neither synced its WAL nor read its backend",
        NoEffect::NoNewFile => "the member created no WAL segment or snapshot",
        NoEffect::NotDialed => "no peer dialed the member",
        NoEffect::NoTraffic => "nothing was sent on those links",
        NoEffect::NoMessage => "it hit no Raft message (this rate is in millionths; 1% is 10000)",
        NoEffect::Unrecoverable => "it was skipped, since a cluster could not recover from it",
        NoEffect::NoSnapshot => "there was no received snapshot that the cluster could do without",
        NoEffect::NotRemoved => "the member had not been removed",
        NoEffect::AlreadyDone => "the membership was already as requested",
        NoEffect::NotInFlight => "no such message was in flight",
        NoEffect::NoTimer => "the member was down, a learner or the leader",
        NoEffect::NotApplied => "the change was unsafe, rejected or lost",
    };
    format!("no effect, because {reason}: {fault}")
}

/// Describes the reads and writes that were still unsent when the plan's `duration` had elapsed.
pub(crate) fn unsent(plan: &Plan, is_unsent: impl Fn(u32) -> bool) -> Option<String> {
    let mut unsent = plan.ops.iter().filter(|op| {
        matches!(
            op.request,
            Request::Put(_) | Request::Delete(_) | Request::Range(_) | Request::Txn(_)
        ) && is_unsent(op.number)
    });
    let (first, count) = (unsent.next()?.number, unsent.count() + 1);
    Some(format!("the duration ended before {count} reads or writes were sent, such as op {first}"))
}
