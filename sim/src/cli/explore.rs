//! `quorate-sim explore`: a coverage-guided search for plans that violate an invariant.
//!
//! It stops at the first failing plan, and saves it to a file.

use std::cmp::Reverse;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use clap::Args;
use quorate_sim::base::bug::Bug;
use quorate_sim::report::replay::Replay;
use quorate_sim::run::Engine;
use quorate_sim::search::explore::compare::{Comparison, Cost, Way};
use quorate_sim::search::explore::{FOLDER, Finding, Search};
use quorate_sim::search::origin::Origin;
use quorate_sim::search::shrink::Budget;

use super::bugs::read_seeds;
use super::shrink::runs_bar;
use crate::{CliError, CliResult, check_build, conclude, file_error};

/// The default of `--runs` with `--compare`.
const DEFAULT_MAX_RUNS: u64 = 1000;
/// The header of the comparison table.
const TABLE_HEADER: &str = "bug                                   random     time guided     time";

#[derive(Args)]
pub(crate) struct ExploreArgs {
    /// Time limit for the search, in minutes.
    #[arg(long, default_value_t = 10)]
    minutes: u64,
    /// Maximum number of plans to run (default: unlimited, or 1000 per search with --compare).
    #[arg(long)]
    runs: Option<u64>,
    /// Seed of the search (default: the current time).
    #[arg(long)]
    seed: Option<u64>,
    /// Enable this planted bug (requires a build with planted bugs).
    #[arg(long)]
    bug: Option<Bug>,
    /// Directory in which to save a failing plan.
    #[arg(long, default_value = FOLDER)]
    folder: PathBuf,
    /// Number of parallel runs (default: the number of CPUs).
    #[arg(long)]
    threads: Option<usize>,
    /// Compare guided and random search on this many of the hardest planted bugs.
    #[arg(long)]
    compare: Option<usize>,
    /// Number of candidate bugs for --compare, starting with the highest recorded seed.
    #[arg(long, default_value_t = 30)]
    among: usize,
    /// Number of searches per bug and strategy for --compare, which reports the median.
    #[arg(long, default_value_t = 1)]
    times: u64,
    /// File with the recorded seed of each planted bug, for --compare (default: sim/bugs).
    #[arg(long)]
    seeds: Option<PathBuf>,
}

pub(crate) fn explore(args: &ExploreArgs) -> CliResult {
    check_build(Engine::Raw, args.bug.or(args.compare.and(Bug::all().next())))?;
    let by_clock = || SystemTime::now().duration_since(UNIX_EPOCH).map_or(1, |time| time.as_secs());
    let seed = args.seed.unwrap_or_else(by_clock);
    let threads = args.threads.or_else(|| Some(thread::available_parallelism().ok()?.get()));
    let threads = threads.unwrap_or(1);
    if let Some(count) = args.compare {
        return compare(args, count, seed, threads);
    }
    let mut search = Search::new(seed, args.bug);
    let bar = runs_bar("{spinner} {elapsed} {pos} runs");
    let (start, time) = (Instant::now(), Duration::from_secs(60 * args.minutes));
    let found =
        search.run(Budget { runs: args.runs.unwrap_or(u64::MAX), time }, threads, &|| bar.inc(1));
    bar.finish_and_clear();
    say!(
        "seed {seed}: {} runs in {:.0} s covered {} distinct behaviors",
        search.runs(),
        start.elapsed().as_secs_f64(),
        search.corpus().reached()
    );
    if let Some(found) = &found {
        report(args, found)?;
    }
    conclude(found.as_ref().map(|found| &found.violation))
}

/// Saves a failing plan, and prints its summary.
fn report(args: &ExploreArgs, found: &Finding) -> Result<(), CliError> {
    let saved = found.save(&args.folder, args.bug);
    say!("{}", saved.map_err(|error| file_error(&args.folder, &error))?);
    let origin = Origin::File(found.file(&args.folder));
    let plan = found.plan.clone();
    let replay = Replay { plan, origin, engine: Engine::Raw, planted: args.bug };
    if let Some(summary) = replay.summary() {
        say!("\n{summary}");
    }
    Ok(())
}

/// Searches for the hardest planted bugs with the random and the guided strategy, and prints the
/// costs.
fn compare(args: &ExploreArgs, count: usize, seed: u64, threads: usize) -> CliResult {
    let comparison = Comparison {
        seed,
        times: args.times,
        most: args.runs.unwrap_or(DEFAULT_MAX_RUNS),
        threads,
    };
    let bar = runs_bar("{spinner} {elapsed} {pos} runs");
    let on_run = || bar.inc(1);
    let slowest = comparison.slowest(&candidates(args)?, count, &on_run);
    say!("{TABLE_HEADER}");
    let (mut random, mut guided) = (Vec::new(), Vec::new());
    for bug in slowest {
        let costs =
            [Way::Random, Way::Guided].map(|strategy| comparison.hunt(bug, strategy, &on_run));
        bar.suspend(|| say!("{:<38}{}{}", bug.name(), costs[0], costs[1]));
        random.push(costs[0]);
        guided.push(costs[1]);
    }
    bar.finish_and_clear();
    say!("{:<38}{}{}", "median", Cost::median(&random), Cost::median(&guided));
    say!(
        "seed {seed}; searches per strategy: {}, each with at most {} runs",
        args.times,
        comparison.most
    );
    Ok(true)
}

/// Returns the bugs with the highest recorded seeds.
fn candidates(args: &ExploreArgs) -> Result<Vec<Bug>, CliError> {
    let seeds = read_seeds(args.seeds.as_deref())?;
    let mut all: Vec<Bug> = Bug::all().collect();
    // A bug without a recorded seed ranks as the hardest.
    all.sort_by_key(|bug| Reverse(seeds.get(*bug).unwrap_or(u64::MAX)));
    all.truncate(args.among);
    Ok(all)
}
