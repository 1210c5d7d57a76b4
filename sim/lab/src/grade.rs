//! Grades stages, for a student in the terminal or for a class as JSON.

use std::fs;
use std::num::NonZeroUsize;
use std::time::Instant;

use serde_json::{Value, json};

use crate::args::Args;
use crate::checks::Property;
use crate::checks::calm::budget;
use crate::plan::{Keep, Plan};
use crate::process::{Abort, Program};
use crate::run::{Finding, Outcome, run};
use crate::search::Search;
use crate::stage::Stage;
use crate::{report, say};

/// After a broken rule, this many more seeds may show real damage instead.
const DAMAGE_SEEDS: usize = 10;
/// The failures that the JSON describes, per stage.
const MAX_LISTED: usize = 20;

pub(crate) struct Grader<'a> {
    args: &'a Args,
    search: Search<'a>,
}

impl<'a> Grader<'a> {
    pub(crate) fn new(args: &'a Args, program: &'a Program) -> Self {
        let jobs =
            args.jobs.or(std::thread::available_parallelism().ok()).map_or(1, NonZeroUsize::get);
        Self { args, search: Search { program, jobs } }
    }

    /// Returns whether all stages pass.
    pub(crate) fn grade(&self) -> Result<bool, Abort> {
        let stages = if self.args.stage.is_empty() { &Stage::ALL[..] } else { &self.args.stage };
        if self.args.keep.is_some() && (stages.len() > 1 || self.seeds() > 1) {
            return Err(Abort::Error(
                "a shrunk run needs its one stage and its one seed".to_owned(),
            ));
        }
        if self.args.json {
            let grades = stages
                .iter()
                .map(|stage| self.grade_json(*stage))
                .collect::<Result<Vec<_>, _>>()?;
            let has_passed = grades.iter().all(|grade| grade["passed"] == true);
            let version = env!("CARGO_PKG_VERSION");
            say(json!({ "version": version, "passed": has_passed, "stages": grades }));
            return Ok(has_passed);
        }
        for stage in stages {
            let has_passed =
                if self.seeds() == 1 { self.replay(*stage)? } else { self.sweep(*stage)? };
            if !has_passed {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn seeds(&self) -> usize {
        usize::try_from(self.args.seeds.end - self.args.seeds.start).unwrap_or(usize::MAX)
    }

    fn plan(&self, stage: Stage, position: usize) -> Plan {
        Plan::generate(stage, self.args.seeds.start + position as u64)
    }

    fn run(&self, plan: &Plan) -> Result<Outcome, Abort> {
        run(plan, self.search.program)
    }

    /// Runs a plan twice, and warns if the runs differ.
    fn run_twice(&self, plan: &Plan) -> Result<(Outcome, Option<String>), Abort> {
        let first = self.run(plan)?;
        if first.failure.as_ref().is_some_and(|it| it.violation.property == Property::Hang) {
            return Ok((first, None));
        }
        let second = self.run(plan)?;
        let warning = first.trace.first_difference(&second.trace).map(|difference| {
            format!(
                "your program is not deterministic, so a failure may not repeat. With seed {}, \
                 {difference}. Use the lab's timers and `seed`, and no clock, threads or order of a hash map",
                plan.seed
            )
        });
        Ok((if first.failure.is_some() { first } else { second }, warning))
    }

    /// A calm run has too few elections to show a random timeout.
    fn check_determinism(&self, stage: Stage) -> Result<Option<String>, Abort> {
        let position = usize::from(self.plan(stage, 0).is_calm && self.seeds() > 1);
        Ok(self.run_twice(&self.plan(stage, position))?.1)
    }

    fn grade_json(&self, stage: Stage) -> Result<Value, Abort> {
        // Each hang takes seconds, so the seeds after one count as failed.
        let is_hang = |it: &Finding| it.violation.property == Property::Hang;
        let limit =
            |position: usize, it: &Finding| if is_hang(it) { position + 1 } else { usize::MAX };
        let failures =
            self.search.failures(self.seeds(), |position| self.plan(stage, position), limit)?;
        let hang = failures.iter().find(|(_, it)| is_hang(it)).map(|(position, _)| position + 1);
        let listed = failures.iter().take(MAX_LISTED).map(|(position, Finding { violation, .. })| {
            let (seed, description) = (self.args.seeds.start + *position as u64, violation.property.describe());
            json!({ "seed": seed, "property": description.name, "source": description.source, "message": violation.what })
        });
        Ok(json!({
            "stage": stage.number(),
            "name": stage.name(),
            "passed": failures.is_empty(),
            "seeds": self.seeds(),
            "seeds_passed": hang.unwrap_or(self.seeds()) - failures.len(),
            "failures": Vec::from_iter(listed),
            "warnings": Vec::from_iter(self.check_determinism(stage)?),
        }))
    }

    fn sweep(&self, stage: Stage) -> Result<bool, Abort> {
        let (started, seeds) = (Instant::now(), &self.args.seeds);
        say(format_args!("{stage}: running seeds {} to {}", seeds.start, seeds.end - 1));
        let is_rule = |it: &Finding| it.violation.property.is_rule();
        let limit = |position: usize, it: &Finding| {
            position + 1 + if is_rule(it) { DAMAGE_SEEDS } else { 0 }
        };
        let failures =
            self.search.failures(self.seeds(), |position| self.plan(stage, position), limit)?;
        if let Some((position, failure)) = failures.iter().min_by_key(|(_, it)| is_rule(it)) {
            return self.explain(&self.plan(stage, *position), failure);
        }
        self.check_determinism(stage)?.inspect(|warning| say(format_args!("Warning: {warning}.")));
        say(format_args!("{stage}: passed {} seeds in {:.0?}", self.seeds(), started.elapsed()));
        self.remove_outdated_page();
        Ok(true)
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

    fn replay(&self, stage: Stage) -> Result<bool, Abort> {
        let (plan, keep) = (self.plan(stage, 0), self.args.keep.as_ref());
        let parts = plan.parts_until(u64::MAX);
        if keep.is_some_and(|keep| keep.parts.iter().any(|part| !parts.contains(part))) {
            let error = "that seed has no such fault or request; use the stage and seed of the replay command";
            return Err(Abort::Error(error.to_owned()));
        }
        if keep.is_none()
            && !self.args.no_shrink
            && let Some(failure) = self.run(&plan)?.failure
        {
            return self.explain(&plan, &failure);
        }
        self.show(&plan, keep)
    }

    fn explain(&self, plan: &Plan, failure: &Finding) -> Result<bool, Abort> {
        let name = failure.violation.property.describe().name;
        say(format_args!(
            "{}: seed {} fails ({name}), with {}",
            plan.stage,
            plan.seed,
            plan.size()
        ));
        let keep = if self.args.no_shrink || failure.at == 0 {
            None
        } else {
            say("Shrinking it, for up to half a minute");
            Some(self.search.shrink(plan, failure)?)
        };
        if self.show(plan, keep.as_ref())? {
            say(format_args!(
                "That seed has failed once, but does not repeat it: {}",
                failure.violation.what
            ));
        }
        Ok(false)
    }

    /// Runs one plan, prints its result, and writes its timeline. Returns whether it has passed.
    fn show(&self, whole: &Plan, keep: Option<&Keep>) -> Result<bool, Abort> {
        let plan = keep.map_or_else(|| whole.clone(), |keep| whole.reduced(keep));
        let (outcome, warning) = self.run_twice(&plan)?;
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
        Ok(outcome.failure.is_none())
    }
}
