//! The command line of the simulator.
//!
//! Exit codes: 0 if all invariants held or a failure was shrunk; 1 on a violation; 2 if the command
//! could not run, reached no verdict, or found stdout closed.

/// Like `println!`, but exits if stdout is closed.
macro_rules! say {
    ($($text:tt)*) => {
        $crate::show(&format_args!("{}\n", format_args!($($text)*)))
    };
}

mod cli {
    pub(crate) mod bugs;
    pub(crate) mod counters;
    pub(crate) mod coverage;
    pub(crate) mod exhaust;
    pub(crate) mod experiment;
    pub(crate) mod explore;
    pub(crate) mod inspect;
    pub(crate) mod plan_sweep;
    pub(crate) mod run;
    pub(crate) mod shrink;
    pub(crate) mod source;
    pub(crate) mod speed;
    pub(crate) mod startup;
    pub(crate) mod sweep;
    pub(crate) mod track_record;
    pub(crate) mod worker;
}
#[path = "../bugs/src/text_file.rs"]
mod text_file;

use std::fmt::Display;
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::Path;
use std::process::{self, ExitCode};

use clap::{Parser, Subcommand};
use indicatif::{ProgressBar, ProgressStyle};
use quorate_sim::base::bug::Bug;
use quorate_sim::base::violation::{Invariant, Violation};
use quorate_sim::run::{Engine, engine};
use quorate_sim::search::bugs;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulate a Quorate cluster in one process, with faults generated from a seed.
#[derive(Parser)]
#[command(version, arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run one seed or plan, and print its events and verdict.
    Run(cli::run::RunArgs),
    /// Run a range of seeds, or one plan with each of them, and print the failures.
    Sweep(cli::sweep::SweepArgs),
    /// Enable each planted bug in turn, find a seed that detects it, and shrink that seed's plan.
    Bugs(cli::bugs::BugsArgs),
    /// Measure the planted bugs that re-create public ones, and write docs/track-record.md.
    TrackRecord(cli::track_record::TrackRecordArgs),
    /// Reduce a failing plan to a minimal one, save it with its page, and explain it.
    Shrink(cli::shrink::ShrinkArgs),
    /// Model-check a small cluster: visit every reachable state within the given bounds.
    Exhaust(cli::exhaust::ExhaustArgs),
    /// Search for a failing plan, guided by the behaviors that earlier runs covered.
    Explore(cli::explore::ExploreArgs),
    /// Run a plan over a grid of settings and seeds, and write CSV files and SVG plots.
    Experiment(cli::experiment::ExperimentArgs),
    /// Run a range of seeds to measure line coverage (used by `make coverage`).
    Coverage(cli::coverage::CoverageArgs),
    /// Measure simulated seconds per CPU second on a fixed workload.
    Speed(cli::speed::SpeedArgs),
    /// Run startup plans: stale data directories, forced clusters, restores, interrupted startups.
    Startup(cli::startup::StartupArgs),
    /// Print the plan of a seed, or a plan file in the current format.
    Plan(cli::source::PlanArgs),
    /// Print the combined hash of a range of seeds for each engine, to compare builds.
    Hash {
        /// A seed, or a range such as 1..100 (the end is exclusive).
        #[arg(long, value_parser = quorate_seeds::parse_seeds, default_value = "1..50")]
        seeds: Range<u64>,
        /// Use only this simulation engine: raw or madsim (default: both).
        #[arg(long)]
        engine: Option<Engine>,
    },
    /// Run plans for another `quorate-sim`.
    #[command(hide = true)]
    Worker,
}

/// Why a command cannot be run.
struct CliError(String);

/// Whether the command passed, or why it could not run.
type CliResult = Result<bool, CliError>;

fn main() -> ExitCode {
    let result = match Cli::parse().command {
        Command::Run(args) => cli::run::run_one(&args),
        Command::Sweep(args) => cli::sweep::run_many(&args),
        Command::Bugs(hunts) => cli::bugs::hunt_all(&hunts),
        Command::TrackRecord(args) => cli::track_record::write_page(&args),
        Command::Shrink(failing) => cli::shrink::shrink_one(&failing),
        Command::Exhaust(args) => cli::exhaust::exhaust(&args),
        Command::Explore(args) => cli::explore::explore(&args),
        Command::Experiment(args) => cli::experiment::experiment(&args),
        Command::Coverage(args) => cli::coverage::coverage(&args),
        Command::Speed(args) => cli::speed::speed(&args),
        Command::Startup(args) => cli::startup::startup(&args),
        Command::Plan(args) => cli::source::print_plan(&args),
        Command::Hash { seeds, engine } => cli::sweep::print_hashes(&seeds, engine),
        Command::Worker => cli::worker::serve(),
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        Err(CliError(reason)) => {
            eprintln!("error: {reason}");
            ExitCode::from(2)
        }
    }
}

/// Prints `text`, and exits if stdout is closed.
fn show(text: &dyn Display) {
    if write!(io::stdout(), "{text}").is_err() {
        process::exit(2);
    }
}

fn check_build(engine: Engine, planted: Option<Bug>) -> Result<(), CliError> {
    if !engine.is_built() {
        return Err(CliError(engine::NO_MADSIM.to_owned()));
    }
    if planted.is_some() && !bugs::has_planted_bugs() {
        return Err(CliError(bugs::NOT_PLANTED.to_owned()));
    }
    Ok(())
}

/// The result of a command that has neither found a violation nor shown that there is none.
fn no_verdict(reason: &str) -> CliError {
    CliError(format!("no verdict: {reason}"))
}

/// Passes if there are no violations. An undecided check alone is not a failure.
fn conclude<'a>(violations: impl IntoIterator<Item = &'a Violation>) -> CliResult {
    let mut result = Ok(true);
    for violation in violations {
        if violation.invariant != Invariant::Undecided {
            return Ok(false);
        }
        result = Err(no_verdict(&violation.what));
    }
    result
}

fn file_error(file: &Path, reason: &dyn Display) -> CliError {
    CliError(format!("{}: {reason}", file.display()))
}

/// Returns a progress bar, which is shown only on a terminal.
fn progress(length: u64, label: &'static str) -> ProgressBar {
    let bar = ProgressBar::new(length).with_message(label);
    let style = "{msg} [{bar:40}] {pos}/{len} {per_sec} {eta} left";
    if let Ok(style) = ProgressStyle::with_template(style) {
        bar.set_style(style);
    }
    bar
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_undecided_history_is_neither_a_pass_nor_hides_a_violation() {
        let undecided = Violation::new(Invariant::Undecided, "the reason".to_owned());
        let violation = Violation::new(Invariant::Liveness, String::new());
        assert!(matches!(conclude([]), Ok(true)));
        assert!(matches!(conclude([&undecided]), Err(CliError(it)) if it.ends_with("the reason")));
        assert!(matches!(conclude([&undecided, &violation]), Ok(false)));
    }
}
