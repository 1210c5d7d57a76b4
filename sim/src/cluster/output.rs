//! What a run produces: events for the engine, the trace, statistics and the verdict.

use std::cell::RefCell;

use quorate_core::raft::Entry;
use quorate_timeline::Subject;

use super::checker::Check;
use super::event::{ProcessChange, Step};
use super::fields::Fields;
use super::labels::Labels;
use super::symptoms::Symptoms;
use crate::base::counters::{Counter, Counters};
use crate::base::time::Micros;
use crate::base::trace::Trace;

/// The output so far.
pub(crate) struct Output {
    pub scheduled: Vec<(Micros, Step)>,
    pub changes: Vec<ProcessChange>,
    pub trace: Trace,
    pub counters: Counters,
    /// The statistics of checkers, which are added to `counters` when the run ends.
    pub tallies: RefCell<Counters>,
    pub fields: Fields,
    pub symptoms: Symptoms,
    pub verdict: Option<Check>,
    /// What the step concerned in which a check failed. Empty unless the trace has a reader.
    pub context: Vec<Subject>,
    /// The number of the last event before that.
    pub last_event: Option<u64>,
    /// Empty unless the trace has a reader.
    pub labels: Labels,
}

impl Output {
    pub(crate) fn new(trace: Trace) -> Self {
        Self {
            scheduled: Vec::new(),
            changes: Vec::new(),
            trace,
            counters: Counters::default(),
            tallies: RefCell::default(),
            fields: Fields::default(),
            symptoms: Symptoms::default(),
            verdict: None,
            context: Vec::new(),
            last_event: None,
            labels: Labels::default(),
        }
    }

    pub(crate) fn label_entries(&mut self, entries: &[Entry]) {
        if self.trace.has_reader() {
            entries.iter().for_each(|entry| self.labels.add(entry));
        }
    }

    pub(crate) fn count(&mut self, counter: Counter) {
        self.counters.count(counter);
    }

    pub(crate) fn add(&mut self, counter: Counter, times: u64) {
        self.counters.add(counter, times);
    }

    /// Counts on behalf of a checker. Nothing reads these counts during a run.
    pub(crate) fn tally(&self, counter: Counter, times: u64) {
        self.tallies.borrow_mut().add(counter, times);
    }
}
