//! What the shrinker needs to know of a candidate's run, which may happen in another process.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_timeline::{Event, Kind};
use serde::{Deserialize, Serialize};

use crate::base::bug::Bug;
use crate::base::counters::Counter;
use crate::base::time::Micros;
use crate::base::violation::Violation;
use crate::base::watchdog::Limits;
use crate::plan::Plan;
use crate::run::Outcome;

/// Runs the clusters of plans, each on the engine that it names.
pub trait Runner {
    /// Runs a plan. If it exceeds the limits, its violation is one of termination.
    fn run(&mut self, plan: &Plan, planted: Option<Bug>, supervision: Supervision) -> Trial;
}

/// How a run is watched.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Supervision {
    /// When to stop it.
    pub limits: Limits,
    /// Whether to keep its events. That is slower, but a run that is stopped leaves nothing else.
    pub keeps_events: bool,
}

impl Supervision {
    /// For a plan of which nothing is known yet.
    pub const FIRST: Self = Self { limits: Limits::REPLAY, keeps_events: false };
}

/// The result of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Trial {
    /// The first violation, if any.
    pub violation: Option<Violation>,
    /// The CPU time that it took, if that was measured.
    pub cpu_time: Duration,
    /// The number of events.
    pub length: u64,
    /// When it ended.
    pub(super) end: Micros,
    /// When each operation was sent.
    pub(super) send_times: BTreeMap<u32, Micros>,
    /// The names of the counters that are not zero.
    counters: Vec<String>,
}

impl Trial {
    /// The result of a run that was stopped after these events.
    #[must_use]
    pub fn stopped(violation: Violation, events: &[Event]) -> Self {
        let mut send_times = BTreeMap::new();
        for event in events {
            if let Kind::Call { number, .. } = event.kind {
                send_times.extend(u32::try_from(number).map(|number| (number, event.time)));
            }
        }
        Self {
            violation: Some(violation),
            length: events.len() as u64,
            end: events.last().map_or(0, |event| event.time),
            send_times,
            ..Self::default()
        }
    }

    pub(super) fn has_reached(&self, counter: Counter) -> bool {
        self.counters.iter().any(|name| name == counter.name())
    }
}

impl From<Outcome> for Trial {
    fn from(outcome: Outcome) -> Self {
        let mut send_times = BTreeMap::new();
        for op in outcome.history.iter().flat_map(|history| history.operations()) {
            send_times.extend(u32::try_from(op.number.0).map(|number| (number, op.invoked.0)));
        }
        let counters = Counter::ALL.iter().filter(|counter| outcome.counters.get(**counter) > 0);
        Self {
            counters: counters.map(|counter| counter.name().to_owned()).collect(),
            violation: outcome.verdict.err(),
            cpu_time: Duration::ZERO,
            length: outcome.length,
            end: outcome.simulated,
            send_times,
        }
    }
}
