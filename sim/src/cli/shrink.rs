//! `quorate-sim shrink`: minimizes a failing plan, and prints it as text that can be saved and run.

use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use quorate_sim::base::bug::{Bug, bug_variable};
use quorate_sim::plan::Plan;
use quorate_sim::report::summary::Replay;
use quorate_sim::run::Engine;
use quorate_sim::run::small_worlds::WorldFailure;
use quorate_sim::search::origin::Origin;
use quorate_sim::search::shrink::{Budget, Shrunk, Size, shrink};
use quorate_sim::search::sweep::Failure;

use super::source::Source;
use crate::{CliError, CliResult, check_build, file_error, show};

#[derive(Args)]
pub(crate) struct ShrinkArgs {
    #[command(flatten)]
    source: Source,
    /// Enable this planted bug (default: the bug that the plan file names, if any).
    #[arg(long)]
    bug: Option<Bug>,
    /// Also write the shrunk plan to this file.
    #[arg(long)]
    out: Option<PathBuf>,
    /// Time limit for shrinking, in seconds.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Maximum number of candidate plans to run.
    #[arg(long, default_value_t = Budget::default().runs)]
    runs: u64,
}

/// A plan to shrink.
struct Job {
    plan: Plan,
    origin: Origin,
    bug: Option<Bug>,
    budget: Budget,
    out: Option<PathBuf>,
}

pub(crate) fn shrink_one(args: &ShrinkArgs) -> CliResult {
    let plan = args.source.read(args.bug)?;
    let bug = args.bug.or_else(|| plan.expect.broken.map(|broken| broken.bug));
    check_build(Engine::Raw, bug)?;
    let budget = Budget { runs: args.runs, time: Duration::from_secs(args.seconds) };
    Job { plan, origin: args.source.origin(), bug, budget, out: args.out.clone() }.run()?;
    Ok(true)
}

/// Shrinks the plan of a failed seed of a sweep.
pub(crate) fn shrink_failure(failure: &Failure) -> Result<(), CliError> {
    shrink_plan(failure.plan(), failure.origin(), failure.planted)
}

/// Shrinks a plan within the default budget.
pub(crate) fn shrink_plan(plan: Plan, origin: Origin, bug: Option<Bug>) -> Result<(), CliError> {
    Job { plan, origin, bug, budget: Budget::default(), out: None }.run()
}

impl Job {
    fn run(self) -> Result<(), CliError> {
        let Self { plan, origin, bug, budget, out } = self;
        let shrunk = with_progress(|each| shrink(plan.clone(), bug, budget, each));
        let shrunk = shrunk.ok_or_else(|| nothing_to_shrink(&plan, bug))?;
        let end = match shrunk.complete {
            true => "no further reduction found",
            false => "stopped at --seconds or --runs; shrink the result again to continue",
        };
        eprintln!("{} runs in {:.1} s; {end}", shrunk.runs, shrunk.took.as_secs_f64());
        let text = format_plan(&shrunk, bug);
        // Even if the file cannot be written, the result is printed.
        let write = |file| fs::write(file, &text).map_err(|error| file_error(file, &error));
        let written = out.as_deref().map_or(Ok(()), write);
        show(&text);
        written?;
        let variables = bug_variable(bug) + &plan.settings.ignore.variable();
        let save = format!("make shrink {origin}{variables} OUT=small.plan");
        let replay =
            Replay::new(shrunk.plan, out.clone().map_or(origin, Origin::File), Engine::Raw, bug);
        let next = if out.is_some() { replay.command() + " HTML=run.html" } else { save };
        if let Some(summary) = replay.summary() {
            show(&summary.with_next(next).as_comments());
        }
        Ok(())
    }
}

/// Explains why a plan could not be shrunk.
fn nothing_to_shrink(plan: &Plan, bug: Option<Bug>) -> CliError {
    let seed = plan.settings.seed;
    CliError(match WorldFailure::of_plan(plan, bug) {
        None => format!(
            "seed {seed}: nothing to shrink: the plan passes on the raw engine{}",
            plan.settings.ignore.variable().replace(' ', " with ")
        ),
        Some(WorldFailure { violation, .. }) => format!(
            "seed {seed}: nothing to shrink: the cluster passes, and the small world that fails \
             does not use the cluster's plan\n  {}\n  replay: make sim SEED={seed}{}",
            violation.what,
            bug_variable(bug)
        ),
    })
}

/// Formats the shrunk plan, preceded by comments that give its seed and its violation.
fn format_plan(shrunk: &Shrunk, bug: Option<Bug>) -> String {
    let seed = shrunk.plan.settings.seed;
    let with = bug.map_or_else(String::new, |bug| format!(" with {bug}"));
    let mut text = format!("# From seed {seed}{with}: {},\n", shrunk.before);
    // Writing into a string cannot fail.
    let _ = writeln!(text, "# shrunk to {}.", Size::from(&shrunk.plan));
    let violation = shrunk.violation.as_ref().map(ToString::to_string).unwrap_or_default();
    for line in violation.lines() {
        let _ = writeln!(text, "# {line}");
    }
    text + &shrunk.plan.to_string()
}

/// Runs `work` with a progress callback that updates a spinner on the terminal.
fn with_progress<T>(work: impl FnOnce(&mut dyn FnMut(u64, Size)) -> T) -> T {
    let bar = runs_bar("{spinner} {elapsed} {pos} runs, {msg} left");
    let done = work(&mut |runs, size| {
        bar.set_position(runs);
        bar.set_message(size.to_string());
    });
    bar.finish_and_clear();
    done
}

/// Creates a spinner for an unknown number of runs.
pub(crate) fn runs_bar(template: &str) -> ProgressBar {
    let bar = ProgressBar::new_spinner();
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar
}
