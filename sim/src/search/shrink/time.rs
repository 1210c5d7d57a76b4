//! Shortens a plan by removing the time after the failure, and idle gaps.
//!
//! ```text
//!   0 ......... fault .... op .. op ............... fault .. failure ....... end
//!   0 .. fault .. op op .. fault .. failure
//! ```

use std::collections::BTreeSet;

use super::Shrinker;
use crate::base::time::{MILLI, Micros};
use crate::plan::{Plan, Trigger};

/// Shorter gaps are left alone.
const MIN_GAP: Micros = 20 * MILLI;
/// The number of bisection steps for the duration.
const HALVINGS: u32 = 6;

impl Shrinker<'_> {
    pub(super) fn shorten(&mut self) {
        self.end_sooner();
        let mut begins: Vec<Micros> = self.start_times().into_iter().collect();
        while let Some(later) = begins.pop() {
            let earlier = begins.last().copied().unwrap_or_default();
            let gap = later - earlier;
            let parts = [gap, gap / 4 * 3, gap / 2, gap / 4];
            for part in parts.into_iter().filter(|part| *part >= MIN_GAP) {
                if self.attempt(self.without_gap(earlier, part)) {
                    break;
                }
            }
        }
    }

    /// Bisects for the shortest duration, assuming that every longer one also fails.
    fn end_sooner(&mut self) {
        let (mut low, mut high) = (0, self.plan.settings.duration);
        for _ in 0..HALVINGS {
            let middle = (low + high) / 2 / MILLI * MILLI;
            let mut candidate = self.plan.clone();
            candidate.settings.duration = middle;
            if self.attempt(candidate) { high = middle } else { low = middle }
        }
    }

    /// Returns the start times of all faults and operations.
    fn start_times(&self) -> BTreeSet<Micros> {
        let faults = self.plan.faults.iter().map(|fault| match fault.when {
            Trigger::At(at) => at,
            Trigger::Nth { after, .. } => after,
        });
        faults.chain(self.trial.send_times.values().copied()).filter(|at| *at > 0).collect()
    }

    /// Returns the plan with everything that starts after `from` moved earlier by `span`.
    fn without_gap(&self, from: Micros, span: Micros) -> Plan {
        let send_times = &self.trial.send_times;
        let mut candidate = self.plan.clone();
        for fault in &mut candidate.faults {
            let (Trigger::At(at) | Trigger::Nth { after: at, .. }) = &mut fault.when;
            *at -= if *at > from { span } else { 0 };
        }
        let mut moved = BTreeSet::new();
        for op in &mut candidate.ops {
            let later = send_times.get(&op.number).is_some_and(|at| *at > from);
            // The client's later operations wait for its response, so they move with it.
            if later && moved.insert(op.client) {
                op.think = op.think.saturating_sub(span);
            }
        }
        let duration = &mut candidate.settings.duration;
        *duration = duration.saturating_sub(span).max(MILLI);
        candidate
    }
}
