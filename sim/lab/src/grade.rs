//! Grades a stage for a student in the terminal: stops at a failure, shrinks it and explains it.

use std::fs;
use std::time::Instant;

use crate::args::Args;
use crate::checks::Property;
use crate::checks::calm::budget;
use crate::plan::{Keep, Plan};
use crate::process::Abort;
use crate::run::{Finding, run};
use crate::search::Results;
use crate::stage::Stage;
use crate::sweep::Sweep;
use crate::{Verdict, report, say};

/// After a broken rule, this many more seeds may show real damage instead.
const DAMAGE_SEEDS: usize = 10;

pub(crate) struct Grader<'a> {
    pub args: &'a Args,
    pub sweep: Sweep<'a>,
}

impl Grader<'_> {
    pub(crate) fn grade(&self) -> Result<Verdict, Abort> {
        if self.sweep.len() == 1 { self.replay() } else { self.run_seeds() }
    }

    fn run_seeds(&self) -> Result<Verdict, Abort> {
        let (started, Sweep { stage, seeds, .. }) = (Instant::now(), &self.sweep);
        say(format_args!("{stage}: running seeds {} to {}", seeds.start, seeds.end - 1));
        let is_rule = |it: &Finding| it.violation.property.is_rule();
        let limit = |position: usize, it: &Finding| {
            position + 1 + if is_rule(it) { DAMAGE_SEEDS } else { 0 }
        };
        let Results { failures, tally } = self.sweep.run_all(limit)?;
        if let Some((position, failure)) = failures.iter().min_by_key(|(_, it)| is_rule(it)) {
            return self.explain(&self.sweep.plan(*position), failure);
        }
        if let Some((_, warning)) = self.sweep.find_nondeterminism(1)? {
            say(format_args!("Warning: {warning}."));
        }
        self.remove_outdated_page();
        if let Some(shortfall) = self.sweep.shortfall(tally) {
            say(format_args!("{stage}: inconclusive, although no seed has failed: {shortfall}"));
            return Ok(Verdict::Inconclusive);
        }
        say(format_args!(
            "{stage}: passed {} seeds in {:.0?}",
            self.sweep.len(),
            started.elapsed()
        ));
        Ok(Verdict::Passed)
    }

    /// Removes the page of an earlier failure, but no other file of that name.
    fn remove_outdated_page(&self) {
        let file = &self.args.html;
        let is_page = file.is_file()
            && fs::read_to_string(file)
                .is_ok_and(|text| text.contains(quorate_timeline::SIGNATURE));
        if is_page && let Err(error) = fs::remove_file(file) {
            say(format_args!("Warning: cannot remove the outdated {}: {error}.", file.display()));
        }
    }

    fn replay(&self) -> Result<Verdict, Abort> {
        let (plan, keep) = (self.sweep.plan(0), self.args.keep.as_ref());
        let parts = plan.parts_until(u64::MAX);
        if keep.is_some_and(|keep| keep.parts.iter().any(|part| !parts.contains(part))) {
            let error = "that seed has no such fault or request; use the stage and seed of the replay command";
            return Err(Abort::Error(error.to_owned()));
        }
        if keep.is_none()
            && !self.args.no_shrink
            && let Some(failure) = run(&plan, self.sweep.search.program)?.failure
        {
            return self.explain(&plan, &failure);
        }
        self.show(&plan, keep)
    }

    fn explain(&self, plan: &Plan, failure: &Finding) -> Result<Verdict, Abort> {
        let name = failure.violation.property.describe().name;
        say(format_args!(
            "{}: seed {} fails ({name}), with {}",
            plan.stage,
            plan.seed,
            plan.size()
        ));
        let keep = if self.args.no_shrink
            || failure.at == 0
            || failure.violation.property == Property::Resources
        {
            None
        } else {
            say("Shrinking it, for up to half a minute");
            Some(self.sweep.search.shrink(plan, failure)?)
        };
        if self.show(plan, keep.as_ref())? == Verdict::Passed {
            say(format_args!(
                "That seed has failed once, but does not repeat it: {}",
                failure.violation.what
            ));
        }
        Ok(Verdict::Failed)
    }

    /// Runs one plan, prints its result, and writes its timeline.
    fn show(&self, whole: &Plan, keep: Option<&Keep>) -> Result<Verdict, Abort> {
        let plan = keep.map_or_else(|| whole.clone(), |keep| whole.reduced(keep));
        let (outcome, warning) = self.sweep.run_twice(&plan)?;
        let replay = self.args.replay_command(plan.stage, plan.seed, keep);
        let title = format!("{}, seed {}, with {}", plan.stage, plan.seed, plan.size());
        match &outcome.failure {
            Some(failure) => {
                say(format_args!("\n=== {title} ===\n{}", report::summary(&outcome, failure)));
            }
            None if plan.is_calm && plan.stage >= Stage::Replication => {
                say(format_args!(
                    "{title}: passed, with {} messages of a budget of {}",
                    outcome.calm_messages,
                    budget(&plan)
                ));
            }
            None => say(format_args!("{title}: passed")),
        }
        warning.inspect(|warning| say(format_args!("Warning: {warning}.")));
        let path = self.args.html.display();
        match fs::write(&self.args.html, report::page(&plan, &outcome, &replay)) {
            Ok(()) => say(format_args!("Timeline:  {path}")),
            Err(error) => say(format_args!(
                "Cannot write the timeline to {path}: {error}; choose a file with --html"
            )),
        }
        if outcome.failure.is_some() {
            say(format_args!("Replay:    {replay}"));
        }
        Ok(if outcome.failure.is_some() { Verdict::Failed } else { Verdict::Passed })
    }
}
