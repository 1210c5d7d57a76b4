//! `quorate-sim shrink`: prints what is left of a failing plan, as text that can be stored and run.

use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use quorate_core::planted::Bug;
use quorate_sim::plan::types::Plan;
use quorate_sim::run::Engine;
use quorate_sim::run::small_worlds::WorldFailure;
use quorate_sim::search::shrink::{Budget, Shrunk, Size, shrink};
use quorate_sim::search::sweep::Failure;

use crate::{Answer, CliError, check_build, file_error, read_plan, show};

#[derive(Args)]
pub struct ShrinkArgs {
    /// Seed from which the plan is generated.
    #[arg(long, required_unless_present = "plan")]
    seed: Option<u64>,
    /// Shrink the plan in this file instead of generating one from a seed.
    #[arg(long)]
    plan: Option<PathBuf>,
    /// Enable this planted bug (default: the bug that the plan file names, if any).
    #[arg(long, value_parser = crate::bug)]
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

pub fn shrink_one(args: &ShrinkArgs) -> Answer {
    let plan = match &args.plan {
        Some(file) => read_plan(file)?,
        None => Plan::of(args.seed.unwrap_or_default(), args.bug),
    };
    let bug = args.bug.or_else(|| plan.expect.broken.map(|broken| broken.bug));
    check_build(Engine::Raw, bug)?;
    let budget = Budget { runs: args.runs, time: Duration::from_secs(args.seconds) };
    let text = shrink_plan(&plan, bug, budget)?;
    if let Some(file) = &args.out {
        fs::write(file, &text).map_err(|error| file_error(file, &error))?;
    }
    show(&text);
    Ok(true)
}

/// Shrinks the plan of a failed seed of a sweep.
pub fn shrink_failure(failure: &Failure) -> Result<(), CliError> {
    let plan = Plan::of(failure.seed, failure.planted);
    show(&shrink_plan(&plan, failure.planted, Budget::default())?);
    Ok(())
}

/// Explains why a plan could not be shrunk.
fn nothing_to_shrink(plan: &Plan, bug: Option<Bug>) -> CliError {
    let seed = plan.settings.seed;
    CliError(match WorldFailure::of_plan(plan, bug) {
        None => format!("seed {seed}: nothing to shrink: the plan passes on the raw engine"),
        Some(WorldFailure { violation, .. }) => format!(
            "seed {seed}: nothing to shrink: the cluster passes, and the small world that fails \
             does not use the cluster's plan\n  {}\n  replay: make sim SEED={seed}",
            violation.what
        ),
    })
}

fn shrink_plan(plan: &Plan, bug: Option<Bug>, budget: Budget) -> Result<String, CliError> {
    let seed = plan.settings.seed;
    let shrunk = with_progress(|each| shrink(plan.clone(), bug, budget, each));
    let shrunk = shrunk.ok_or_else(|| nothing_to_shrink(plan, bug))?;
    eprintln!(
        "{} runs in {:.1} s; {}",
        shrunk.runs,
        shrunk.took.as_secs_f64(),
        if shrunk.complete {
            "no further reduction found"
        } else {
            "stopped at --seconds or --runs"
        }
    );
    Ok(text(&shrunk, seed, bug))
}

/// The plan, with remarks above it about where it comes from and what it breaks.
fn text(shrunk: &Shrunk, seed: u64, bug: Option<Bug>) -> String {
    let with = bug.map_or_else(String::new, |bug| format!(" with {bug}"));
    let mut text = format!("# From seed {seed}{with}: {},\n", shrunk.before);
    // Writing into a string cannot fail.
    let _ = writeln!(text, "# shrunk to {}.", Size::of(&shrunk.plan));
    let violation = shrunk.violation.as_ref().map(ToString::to_string).unwrap_or_default();
    for line in violation.lines() {
        let _ = writeln!(text, "# {line}");
    }
    text + &shrunk.plan.to_string()
}

/// Shrinks something, and shows the progress on a terminal.
fn with_progress<T>(work: impl FnOnce(&mut dyn FnMut(u64, Size)) -> T) -> T {
    let bar = runs_bar("{spinner} {elapsed} {pos} runs, {msg} left");
    let done = work(&mut |runs, size| {
        bar.set_position(runs);
        bar.set_message(size.to_string());
    });
    bar.finish_and_clear();
    done
}

/// Counts runs of which nobody knows how many there will be, on a terminal.
pub fn runs_bar(template: &str) -> ProgressBar {
    let bar = ProgressBar::new_spinner();
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar
}
