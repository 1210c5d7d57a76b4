//! The options that select a plan, and `quorate-sim plan`, which prints it.

use std::path::{Path, PathBuf};

use clap::Args;
use quorate_sim::base::bug::Bug;
use quorate_sim::plan::generator::Generated;
use quorate_sim::plan::text::Parsed;
use quorate_sim::plan::{Ignored, Plan, Settings};
use quorate_sim::search::origin::Origin;

use crate::{CliError, CliResult, file_error, show, text_file};

/// Why a written plan has no verdict.
pub(crate) const IDLE_FAULTS: &str = "none of the plan's faults had an effect";
/// The number of warnings or errors that are printed for one file.
const MAX_MESSAGES: usize = 20;

#[derive(Args)]
pub(crate) struct Source {
    /// Seed from which the plan is generated.
    #[arg(long, required_unless_present = "plan")]
    seed: Option<u64>,
    /// Read the plan from this file instead of generating one from a seed.
    #[arg(long)]
    plan: Option<PathBuf>,
    #[command(flatten)]
    ignore: IgnoreArg,
}

#[derive(Args)]
pub(crate) struct IgnoreArg {
    /// Skip these checks, and continue to the next violation: commit-rule, leader-completeness, or
    /// both with a comma. This replaces a plan's `ignore` line.
    #[arg(long = "ignore", value_name = "CHECKS")]
    pub checks: Option<Ignored>,
}

/// Says which checks a run has skipped, if any.
pub(crate) fn show_ignored(ignored: Ignored) {
    if !ignored.is_empty() {
        say!("ignored: {ignored}");
    }
}

/// Says which other checks the settings of a plan turn off, if any.
pub(crate) fn show_unchecked(settings: &Settings) {
    let mut omitted = Vec::new();
    if !settings.recovery_check {
        omitted.push("liveness, convergence and leaks, because of `recovery-check off`");
    }
    if !settings.ignore.is_empty() {
        omitted.push("the small worlds, because checks are ignored");
    }
    if !omitted.is_empty() {
        say!("not checked: {}", omitted.join("; "));
    }
}

#[derive(Args)]
pub(crate) struct PlanArgs {
    #[command(flatten)]
    source: Source,
    /// Print the plan that the seed generates for this planted bug.
    #[arg(long)]
    bug: Option<Bug>,
}

pub(crate) fn print_plan(args: &PlanArgs) -> CliResult {
    show(&args.source.read(args.bug)?);
    if let (Some(seed), None) = (args.source.seed, &args.source.plan) {
        say!("# Scenarios: {}", Generated::new(seed, args.bug).scenarios.join(", "));
    }
    Ok(true)
}

impl Source {
    pub(crate) fn read(&self, planted: Option<Bug>) -> Result<Plan, CliError> {
        let mut plan = match &self.plan {
            None => Generated::new(self.seed.unwrap_or_default(), planted).plan,
            Some(file) => {
                let Parsed { plan, warnings, .. } = read_plan(file)?;
                self.warn(&warnings);
                if self.seed.is_some() {
                    eprintln!("warning: --seed is ignored; a plan has its own `seed` line");
                }
                plan
            }
        };
        plan.settings.ignore.replace(self.ignore.checks);
        Ok(plan)
    }

    /// Prints warnings about the plan file.
    pub(crate) fn warn(&self, warnings: &[String]) {
        self.plan.iter().for_each(|file| warn(file, warnings));
    }

    pub(crate) fn origin(&self) -> Origin {
        let seed = Origin::Seed(self.seed.unwrap_or_default());
        self.plan.clone().map_or(seed, Origin::File)
    }
}

pub(crate) fn read_plan(file: &Path) -> Result<Parsed, CliError> {
    parse_plan(file, &read_text(file)?)
}

pub(crate) fn parse_plan(file: &Path, text: &str) -> Result<Parsed, CliError> {
    Parsed::new(text).map_err(|it| file_error(file, &first_messages(&it.to_string())))
}

pub(crate) fn read_text(file: &Path) -> Result<String, CliError> {
    text_file::read(file).map_err(|error| file_error(file, &error))
}

pub(crate) fn warn(file: &Path, warnings: &[String]) {
    for warning in first_messages(&warnings.join("\n")).lines() {
        eprintln!("warning: {}: {warning}", file.display());
    }
}

fn first_messages(all: &str) -> String {
    let first = all.lines().take(MAX_MESSAGES).collect::<Vec<_>>().join("\n");
    match all.lines().skip(MAX_MESSAGES).count() {
        0 => first,
        more => format!("{first}\nand {more} more lines"),
    }
}
