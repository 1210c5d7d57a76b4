//! `quorate-sim sweep` and `quorate-sim hash`: run a range of seeds.

use std::num::NonZeroUsize;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use quorate_sim::base::bug::Bug;
use quorate_sim::base::time::SECOND;
use quorate_sim::report::replay::Replay;
use quorate_sim::run::Engine;
use quorate_sim::search::sweep::{Sweep, Tally};

use super::counters::is_terminal;
use super::plan_sweep::PlanSweep;
use super::shrink::shrink_failure;
use super::source::{IgnoreArg, show_ignored};
use crate::{CliResult, check_build, conclude, progress, show};

#[derive(Args)]
pub(crate) struct SweepArgs {
    /// A seed, or a range such as 1..1000 (the end is exclusive).
    #[arg(long, value_parser = quorate_seeds::parse_seeds, default_value = "1..1001")]
    seeds: Range<u64>,
    /// Run this plan file with each seed, and save the failing plans in target/sweep.
    #[arg(long)]
    plan: Option<PathBuf>,
    /// Simulation engine: raw (an event queue) or madsim (async tasks). Default: the plan's, or raw.
    #[arg(long)]
    engine: Option<Engine>,
    /// Enable this planted bug (requires a build with planted bugs).
    #[arg(long = "bug")]
    planted: Option<Bug>,
    /// Shrink the plan of the first seed whose cluster fails.
    #[arg(long)]
    shrink: bool,
    /// Print the counters even on a terminal, or if a seed fails.
    #[arg(long)]
    counters: bool,
    #[command(flatten)]
    ignore: IgnoreArg,
    /// Number of parallel runs (default: the number of CPUs).
    #[arg(long)]
    threads: Option<usize>,
    /// Stop after this many failed seeds.
    #[arg(long, default_value = "10")]
    failures: NonZeroUsize,
}

pub(crate) fn run_many(args: &SweepArgs) -> CliResult {
    let read = |file| PlanSweep::read(file, args.ignore.checks, args.engine);
    let file = args.plan.as_deref().map(read).transpose()?;
    let engine = file.as_ref().map_or(args.engine.unwrap_or(Engine::Raw), |file| file.engine);
    check_build(engine, args.planted)?;
    let mut sweep = Sweep::new(args.seeds.clone(), engine);
    (sweep.planted, sweep.enough) = (args.planted, args.failures.get());
    sweep.threads = args.threads.unwrap_or(sweep.threads);
    sweep.ignored = file.as_ref().map_or(args.ignore.checks.unwrap_or_default(), |it| it.ignored);
    let bar = progress(args.seeds.end.saturating_sub(args.seeds.start), "seeds");
    let start = Instant::now();
    let tally = match &file {
        Some(file) => file.run(&sweep, &bar),
        None => sweep.run(|| bar.inc(1)),
    };
    bar.finish_and_clear();
    if args.counters || (tally.failures.is_empty() && !is_terminal()) {
        show(&tally.counters);
        show(tally.counters.overlaps());
    }
    for failure in &tally.failures {
        match &file {
            Some(file) => file.report(failure),
            None => say!("{failure}"),
        }
    }
    say!("{}", totals(&tally, start.elapsed()));
    say!("hash: {:016x}", tally.hash);
    show_ignored(sweep.ignored);
    let replay = |first| file.as_ref().map_or_else(|| Replay::from(first), |it| it.replay(first));
    if args.shrink && !tally.failures.is_empty() {
        match tally.failures.iter().find(|failure| failure.violation.is_shrinkable()) {
            Some(first) => return shrink_failure(replay(first)).map(|_| false),
            None => say!("nothing to shrink: only small worlds failed"),
        }
    }
    if let Some(summary) = tally.failures.first().and_then(|first| replay(first).summary()) {
        say!("\n{summary}");
    }
    match &file {
        Some(file) if tally.failures.is_empty() => file.conclude(),
        _ => conclude(tally.failures.iter().map(|failure| &failure.violation)),
    }
}

pub(crate) fn print_hashes(seeds: &Range<u64>, only: Option<Engine>) -> CliResult {
    let is_selected = |engine: &Engine| only.is_none_or(|only| only == *engine);
    for engine in Engine::ALL.into_iter().filter(is_selected) {
        check_build(engine, None)?;
        let sweep = Sweep::new(seeds.clone(), engine);
        let tally = sweep.run(|| {});
        say!("{engine} {}..{} {:016x}", seeds.start, seeds.end, tally.hash);
    }
    Ok(true)
}

fn totals(tally: &Tally, took: Duration) -> String {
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
