//! The result of a run.

use std::fmt;

use quorate_checks::explain::Explanation;
use quorate_checks::history::History;

use crate::base::counters::Counters;
use crate::base::time::Micros;
use crate::base::violation::Violation;
use crate::cluster::fields::Fields;
use crate::faults::effects::NoEffect;
use crate::invariants::history;
use crate::plan::Plan;
use crate::run::world::LogHistory;

impl Outcome {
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
    /// How many events were recorded.
    pub lines: u64,
    /// How long the run was in virtual time.
    pub simulated: Micros,
    /// The API request fields that the run has set.
    pub fields: Fields,
    #[cfg_attr(target_family = "wasm", allow(dead_code, reason = "the playground does not warn"))]
    pub(crate) unused: Unused,
    /// Empty unless the run had a reader.
    pub(crate) logs: LogHistory,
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

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.counters)?;
        match &self.verdict {
            Ok(()) => writeln!(f, "verdict: everything held")?,
            Err(violation) => writeln!(f, "verdict: VIOLATION of {violation}")?,
        }
        write!(f, "hash: {:016x}", self.hash)
    }
}
