//! The command line of the simulator.
//!
//! Exit codes: 0, everything held, or a failure was shrunk; 1, something did not hold; 2, the
//! command could not be run, or its output was closed.

/// Like `println!`, but ends the process if the output is closed.
macro_rules! say {
    ($($text:tt)*) => {
        $crate::show(&format_args!("{}\n", format_args!($($text)*)))
    };
}

mod cli {
    pub mod bugs;
    pub mod coverage;
    pub mod exhaust;
    pub mod explore;
    pub mod run;
    pub mod shrink;
    pub mod speed;
    pub mod startup;
}

use std::fmt::Display;
use std::fs;
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::Path;
use std::process::{self, ExitCode};
use std::time::{Duration, Instant};

use clap::{Args, Parser, Subcommand};
use indicatif::{ProgressBar, ProgressStyle};
use quorate_core::planted::Bug;
use quorate_sim::base::time::SECOND;
use quorate_sim::plan::types::Plan;
use quorate_sim::run::{Engine, engine};
use quorate_sim::search::bugs;
use quorate_sim::search::sweep::{Sweep, Tally};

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
    /// Run a range of seeds, and print the failures and the combined counters.
    Sweep(SweepArgs),
    /// Enable each planted bug in turn, find a seed that detects it, and shrink that seed's plan.
    Bugs(cli::bugs::BugsArgs),
    /// Reduce a failing cluster plan to a minimal plan with the same failure.
    Shrink(cli::shrink::ShrinkArgs),
    /// Model-check a small cluster: visit every reachable state within the given bounds.
    Exhaust(cli::exhaust::ExhaustArgs),
    /// Search for a failing plan, guided by the behaviors that earlier runs covered.
    Explore(cli::explore::ExploreArgs),
    /// Run a range of seeds to measure line coverage (used by `make coverage`).
    Coverage(cli::coverage::CoverageArgs),
    /// Measure simulated seconds per CPU second on a fixed workload.
    Speed(cli::speed::SpeedArgs),
    /// Run startup plans: stale data directories, forced clusters, restores, interrupted startups.
    Startup(cli::startup::StartupArgs),
    /// Print the plan of a seed.
    Plan {
        /// Seed from which the plan is generated.
        #[arg(long)]
        seed: u64,
    },
    /// Print the combined hash of a range of seeds for each engine, to compare builds.
    Hash {
        /// Range of seeds, such as 1..100 (the end is exclusive).
        #[arg(long, value_parser = seeds, default_value = "1..50")]
        seeds: Range<u64>,
        /// Use only this simulation engine: raw or madsim (default: both).
        #[arg(long)]
        engine: Option<Engine>,
    },
}

#[derive(Args)]
struct SweepArgs {
    /// Range of seeds, such as 1..1000 (the end is exclusive).
    #[arg(long, value_parser = seeds, default_value = "1..1001")]
    seeds: Range<u64>,
    /// Simulation engine: raw (an event queue, faster) or madsim (async tasks).
    #[arg(long, default_value_t = Engine::Raw)]
    engine: Engine,
    /// Enable this planted bug (requires a build with planted bugs).
    #[arg(long = "bug", value_parser = bug)]
    planted: Option<Bug>,
    /// Shrink the plan of the first seed whose cluster fails.
    #[arg(long)]
    shrink: bool,
    /// Number of parallel runs (default: the number of CPUs).
    #[arg(long)]
    threads: Option<usize>,
    /// Stop after this many failed seeds.
    #[arg(long, default_value_t = 10)]
    failures: usize,
}

/// Why a command cannot be run.
struct CliError(String);

type Answer = Result<bool, CliError>;

fn main() -> ExitCode {
    let answer = match Cli::parse().command {
        Command::Run(args) => cli::run::run_one(&args),
        Command::Sweep(args) => run_many(&args),
        Command::Bugs(hunts) => cli::bugs::hunt_all(&hunts),
        Command::Shrink(failing) => cli::shrink::shrink_one(&failing),
        Command::Exhaust(args) => cli::exhaust::exhaust(&args),
        Command::Explore(args) => cli::explore::explore(&args),
        Command::Coverage(args) => cli::coverage::coverage(&args),
        Command::Speed(args) => cli::speed::speed(&args),
        Command::Startup(args) => cli::startup::startup(&args),
        Command::Plan { seed } => {
            show(&Plan::draw(seed));
            Ok(true)
        }
        Command::Hash { seeds, engine } => print_hashes(&seeds, engine),
    };
    match answer {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        Err(CliError(why)) => {
            eprintln!("error: {why}");
            ExitCode::from(2)
        }
    }
}

/// Prints, and ends the process if the output is closed.
fn show(text: &dyn Display) {
    if write!(io::stdout(), "{text}").is_err() {
        process::exit(2);
    }
}

fn run_many(args: &SweepArgs) -> Answer {
    check_build(args.engine, args.planted)?;
    let mut sweep = Sweep::new(args.seeds.clone(), args.engine);
    (sweep.planted, sweep.enough) = (args.planted, args.failures);
    sweep.threads = args.threads.unwrap_or(sweep.threads);
    let bar = progress(args.seeds.end.saturating_sub(args.seeds.start), "seeds");
    let start = Instant::now();
    let tally = sweep.run(|| bar.inc(1));
    bar.finish_and_clear();
    show(&tally.counters);
    tally.failures.iter().for_each(|failure| say!("{failure}"));
    say!("{}", summary(&tally, start.elapsed()));
    say!("hash: {:016x}", tally.hash);
    if args.shrink && !tally.failures.is_empty() {
        match tally.failures.iter().find(|failure| failure.violation.is_shrinkable()) {
            Some(first) => cli::shrink::shrink_failure(first)?,
            None => say!("nothing to shrink: only small worlds failed"),
        }
    }
    Ok(tally.failures.is_empty())
}

fn print_hashes(seeds: &Range<u64>, only: Option<Engine>) -> Answer {
    let asked = |engine: &Engine| only.is_none_or(|only| only == *engine);
    for engine in Engine::ALL.into_iter().filter(asked) {
        check_build(engine, None)?;
        let tally = Sweep::new(seeds.clone(), engine).run(|| {});
        say!("{engine} {}..{} {:016x}", seeds.start, seeds.end, tally.hash);
    }
    Ok(true)
}

fn check_build(engine: Engine, planted: Option<Bug>) -> Result<(), CliError> {
    if !engine.is_built() {
        return Err(CliError(engine::NO_MADSIM.to_owned()));
    }
    if planted.is_some() && !bugs::is_planted() {
        return Err(CliError(bugs::NOT_PLANTED.to_owned()));
    }
    Ok(())
}

fn read_plan(file: &Path) -> Result<Plan, CliError> {
    let text = fs::read_to_string(file).map_err(|error| file_error(file, &error))?;
    text.parse().map_err(|error| file_error(file, &error))
}

fn file_error(file: &Path, why: &dyn Display) -> CliError {
    CliError(format!("{}: {why}", file.display()))
}

fn summary(tally: &Tally, took: Duration) -> String {
    let wall = took.as_secs_f64();
    let simulated = tally.simulated as f64 / SECOND as f64;
    format!(
        "{} seeds, {} failed; {simulated:.0} simulated seconds in {wall:.1} s: {:.0} seeds per \
         minute, {:.0} simulated seconds per second",
        tally.runs,
        tally.failures.len(),
        tally.runs as f64 * 60.0 / wall,
        simulated / wall
    )
}

/// A progress bar, which is shown only on a terminal.
fn progress(length: u64, what: &'static str) -> ProgressBar {
    let bar = ProgressBar::new(length).with_message(what);
    let style = "{msg} [{bar:40}] {pos}/{len} {per_sec} {eta} left";
    if let Ok(style) = ProgressStyle::with_template(style) {
        bar.set_style(style);
    }
    bar
}

fn seeds(text: &str) -> Result<Range<u64>, String> {
    let (from, to) = text.split_once("..").ok_or("expected a range such as 1..1000")?;
    let number = |text: &str| text.parse::<u64>().map_err(|error| format!("\"{text}\": {error}"));
    Ok(number(from)?..number(to)?)
}

fn bug(name: &str) -> Result<Bug, String> {
    let names: Vec<&str> = Bug::ALL.iter().map(|bug| bug.name()).collect();
    let found = Bug::ALL.iter().copied().find(|bug| bug.name() == name);
    found.ok_or_else(|| format!("unknown bug {name}; expected one of: {}", names.join(", ")))
}
