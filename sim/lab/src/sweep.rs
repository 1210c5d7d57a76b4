//! The seeds of one stage, at the pace of the program.

use std::ops::Range;

use crate::plan::{Pace, Plan};
use crate::process::Abort;
use crate::protocol::Options;
use crate::run::{Finding, Outcome, run};
use crate::search::{Results, Search};
use crate::stage::Stage;
use crate::tally::Tally;

pub(crate) struct Sweep<'a> {
    pub search: Search<'a>,
    pub stage: Stage,
    pub seeds: Range<u64>,
    options: Options,
    pace: Pace,
}

impl<'a> Sweep<'a> {
    /// Measures the pace. If that run fails, so will the seeds.
    pub(crate) fn new(
        search: Search<'a>,
        stage: Stage,
        seeds: Range<u64>,
        options: Options,
    ) -> Result<Self, Abort> {
        let elections = run(&Plan::failovers(stage, options), search.program)?.elections;
        Ok(Self { search, stage, seeds, options, pace: Pace::of_elections(&elections) })
    }

    pub(crate) fn len(&self) -> usize {
        usize::try_from(self.seeds.end - self.seeds.start).unwrap_or(usize::MAX)
    }

    pub(crate) fn plan(&self, position: usize) -> Plan {
        Plan::generate(self.stage, self.seeds.start + position as u64, self.options, self.pace)
    }

    /// `limit` is called with each failure, and returns how many seeds are still of interest.
    pub(crate) fn run_all(
        &self,
        limit: impl Fn(usize, &Finding) -> usize + Sync,
    ) -> Result<Results, Abort> {
        self.search.run_all(self.len(), |position| self.plan(position), limit)
    }

    /// Describes why a sweep without failures is still no pass.
    pub(crate) fn shortfall(&self, tally: Tally) -> Option<String> {
        tally.shortfall(self.stage, self.seeds.end - self.seeds.start)
    }

    /// Runs a plan twice, and describes how the runs differ.
    pub(crate) fn run_twice(&self, plan: &Plan) -> Result<(Outcome, Option<String>), Abort> {
        let is_costly =
            |it: &Outcome| it.failure.iter().any(|it| it.violation.property.is_costly());
        let first = run(plan, self.search.program)?;
        if is_costly(&first) {
            return Ok((first, None));
        }
        let second = run(plan, self.search.program)?;
        let warning = first.trace.first_difference(&second.trace).map(|difference| {
            format!(
                "your program is not deterministic, so a failure may not repeat. With seed {}, \
                 {difference}. Use the lab's timers and `seed`, and no clock, threads or order of a hash map",
                plan.seed
            )
        });
        Ok((if first.failure.is_some() { first } else { second }, warning))
    }

    /// Runs up to `count` seeds twice. Returns the first whose runs differ, and how they do.
    pub(crate) fn find_nondeterminism(&self, count: usize) -> Result<Option<(u64, String)>, Abort> {
        // A calm run has too few elections to show a random timeout.
        let plans = (0..self.len()).map(|position| self.plan(position));
        for plan in plans.filter(|plan| !plan.is_calm || self.len() == 1).take(count) {
            if let (_, Some(warning)) = self.run_twice(&plan)? {
                return Ok(Some((plan.seed, warning)));
            }
        }
        Ok(None)
    }
}
