//! `quorate-sim exhaust`: model-checks a small cluster.

use std::time::Instant;
use std::{env, fs, thread};

use clap::Args;
use quorate_sim::base::bug::{Bug, bug_variable};
use quorate_sim::base::shell::quote;
use quorate_sim::report::summary::Summary;
use quorate_sim::run::Engine;
use quorate_sim::search::model_check::{Bounds, UNSOUND, search};
use quorate_sim::search::parallel::in_order;

use crate::{CliError, CliResult, check_build, no_verdict};

/// What the model leaves out, whatever its bounds.
const OMITTED: &str = "leases, multi-chunk snapshots, a second read round, batched inputs, apply \
                       lag, events during a pre-vote, and slow disks after the last crash";

/// What to try.
#[derive(Args)]
pub(crate) struct ExhaustArgs {
    #[command(flatten)]
    bounds: Bounds,
    /// Run several searches with separate bounds: elections with crashes, alone and combined with
    /// reads, snapshots or membership changes.
    #[arg(long)]
    all: bool,
    /// Enable this planted bug (requires a build with planted bugs).
    #[arg(long = "bug")]
    planted: Option<Bug>,
}

/// Runs the searches, and prints their results and the shortest path to a violation.
pub(crate) fn exhaust(args: &ExhaustArgs) -> CliResult {
    check_build(Engine::Raw, args.planted)?;
    if !args.bounds.are_sound() {
        return Err(CliError(UNSOUND.to_owned()));
    }
    let searches = if args.all { args.bounds.each_alone() } else { vec![args.bounds] };
    let cpus = thread::available_parallelism().map_or(1, usize::from);
    let (mut failure, mut states, start) = (None, 0, Instant::now());
    let mut incomplete = 0;
    let run_search = |bounds: &Bounds| (*bounds, search(bounds, args.planted));
    in_order(&searches, cpus, run_search, |(bounds, report)| {
        say!("{bounds}\n{report}\n");
        incomplete += usize::from(!report.is_exhausted);
        failure = failure.take().or(report.violation);
        states += report.states;
    });
    let elapsed = start.elapsed().as_secs_f64();
    say!("{states} states, {} searches, {elapsed:.1} s{}", searches.len(), peak_memory());
    let Some((violation, path)) = failure else {
        if incomplete > 0 {
            return Err(no_verdict(&format!(
                "{incomplete} of {} searches stopped at a limit; raise --states or --seconds, or \
                 lower the bounds",
                searches.len()
            )));
        }
        say!("not checked: {OMITTED}");
        return Ok(true);
    };
    let bounds = env::args().skip(2).collect::<Vec<_>>().join(" ");
    let bounds = args.planted.map_or(bounds.clone(), |bug| {
        bounds.replace("--bug=", "--bug ").replace(&format!("--bug {bug}"), "")
    });
    let next =
        format!("make exhaust BOUNDS={}{}", quote(bounds.trim()), bug_variable(args.planted));
    say!("\n{}", Summary::of_steps(&violation, &path, next));
    Ok(false)
}

/// Formats the peak memory of this process, or returns an empty string if it is unavailable.
fn peak_memory() -> String {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kilobytes = peak.and_then(|peak| peak.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    kilobytes.map_or(String::new(), |kilobytes| format!(", {} MiB", kilobytes / 1024))
}
