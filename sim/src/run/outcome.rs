//! The result of a run.

use quorate_checks::explain::Explanation;
use quorate_checks::history::History;
use quorate_timeline::InFlight;

use crate::base::counters::Counters;
use crate::base::time::Micros;
use crate::base::violation::Violation;
use crate::cluster::fields::Fields;
use crate::faults::effects::NoEffect;
use crate::invariants::history;
use crate::plan::Plan;
use crate::run::world::LogHistory;

impl Outcome {
    /// The outcome of a run that the watchdog has stopped at a time. Nothing else is known of it.
    #[must_use]
    pub fn stuck(violation: Violation, simulated: Micros) -> Self {
        Self {
            verdict: Err(violation),
            history: None,
            counters: Counters::default(),
            hash: 0,
            length: 0,
            simulated,
            fields: Fields::default(),
            unused: Unused::default(),
            logs: LogHistory::default(),
            in_flight: Vec::new(),
        }
    }

    /// Whether the plan has faults, none of which had an effect in a run without a violation.
    #[must_use]
    pub fn has_only_idle_faults(&self) -> bool {
        let reasons = &self.unused.faults;
        self.verdict.is_ok() && !reasons.is_empty() && reasons.iter().all(Option::is_some)
    }

    /// Explains the violation, if what the clients saw shows it.
    #[must_use]
    pub fn explanation(&self, plan: &Plan) -> Option<Explanation> {
        let violated = self.verdict.as_ref().err()?.invariant;
        history::explain(self.history.as_ref()?, plan, violated)
    }
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The first violation, if any.
    pub verdict: Result<(), Violation>,
    /// What the clients saw.
    pub history: Option<History>,
    /// The event counters.
    pub counters: Counters,
    /// A hash of all events of the run.
    pub hash: u64,
    /// The number of hashed events, which measures how long the run takes to read.
    pub length: u64,
    /// How long the run was in virtual time.
    pub simulated: Micros,
    /// The API request fields that the run has set.
    pub fields: Fields,
    #[cfg_attr(target_family = "wasm", allow(dead_code, reason = "the playground does not warn"))]
    pub(crate) unused: Unused,
    /// Empty unless the run had a reader.
    pub(crate) logs: LogHistory,
    /// The messages in transit at the end. Empty unless the run had a reader.
    #[cfg_attr(target_family = "wasm", allow(dead_code, reason = "the playground writes no page"))]
    pub(crate) in_flight: Vec<InFlight>,
}

/// The lines of a plan that had no effect. Complete only if the run passed.
#[derive(Clone, Debug, Default)]
#[cfg_attr(target_family = "wasm", allow(dead_code, reason = "the playground does not warn"))]
pub(crate) struct Unused {
    /// For each fault, why it had no effect.
    pub faults: Vec<Option<NoEffect>>,
    /// The numbers of the operations that were not sent.
    pub ops: Vec<u32>,
}
