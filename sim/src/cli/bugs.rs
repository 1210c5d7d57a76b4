//! `quorate-sim bugs`: finds and shrinks every planted bug, and replays the stored plans that name
//! one.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use clap::Args;
use quorate_sim::base::bug::Bug;
use quorate_sim::plan::Plan;
use quorate_sim::run::Engine;
use quorate_sim::search::bugs::{self, Hunt, Seeds};
use quorate_sim::search::parallel::in_order;
use quorate_sim::search::replay;
use quorate_sim::search::shrink::Budget;
use quorate_sim::search::sweep::Sweep;

use super::shrink::runs_bar;
use super::source::read_plan;
use super::worker::Worker;
use crate::{CliError, CliResult, check_build, file_error, text_file};

#[derive(Args)]
pub(crate) struct BugsArgs {
    /// Maximum number of seeds to try for each bug.
    #[arg(long, default_value_t = 20_000)]
    max_seeds: u64,
    /// Engine that schedules the actors: raw or madsim.
    #[arg(long, default_value_t = Engine::Raw)]
    engine: Engine,
    /// Search only for the bug with this name.
    #[arg(long)]
    bug: Option<Bug>,
    /// Seconds to spend shrinking each failing plan; 0 disables shrinking.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Try each bug's recorded seed first, and search only if that seed no longer finds it.
    #[arg(long)]
    quick: bool,
    /// Record the seeds that find the bugs.
    #[arg(long)]
    record: bool,
    /// File with the recorded seed of each bug (default: the `seed` lines in sim/bugs).
    #[arg(long)]
    seeds: Option<PathBuf>,
    /// Directory of regression plans.
    #[arg(long, default_value = "traces/regressions")]
    regressions: PathBuf,
}

pub(crate) fn hunt_all(args: &BugsArgs) -> CliResult {
    check_build(args.engine, Bug::all().next())?;
    let selected: Vec<Bug> = args.bug.map_or_else(|| Bug::all().collect(), |only| vec![only]);
    say!("{}", bugs::TABLE_HEADER);
    let hunts = hunt_each(&selected, args)?;
    if let Some((faults, ops, seconds)) = bugs::medians(&hunts) {
        say!("median shrunk plan: {faults} faults, {ops} operations, {seconds:.1} s");
    }
    let caught = hunts.iter().filter(|hunt| hunt.found_by_expected_invariant()).count();
    say!("{caught} of {} caught by an expected invariant", hunts.len());
    let outdated = hunts.iter().filter(|hunt| args.quick && !hunt.found_by_recorded_seed()).count();
    if outdated > 0 && !args.record {
        say!("recorded seeds that are missing or out of date: {outdated}; RECORD=1 updates them");
    }
    Ok(replay_all(args)? && caught == hunts.len())
}

/// Searches for several bugs in parallel. Prints the results in order, and records the seeds if
/// requested.
fn hunt_each(selected: &[Bug], args: &BugsArgs) -> Result<Vec<Hunt>, CliError> {
    let known = read_seeds(args.seeds.as_deref())?;
    let mut sweep = Sweep::new(1..args.max_seeds + 1, args.engine);
    let cpus = sweep.threads;
    // Divide the CPUs among the bugs.
    sweep.threads = (cpus / selected.len()).max(1);
    let bar = runs_bar("{spinner} {elapsed} {pos} runs, {msg} done");
    let hunt = |bug: &Bug| {
        let recorded = known.get(*bug).filter(|_| args.quick);
        let mut hunt = bugs::hunt(*bug, recorded, &sweep, &|| bar.inc(1));
        if args.seconds > 0 {
            let time = Duration::from_secs(args.seconds);
            let mut each = |_, _: &Plan| {
                bar.inc(1);
                ControlFlow::Continue(())
            };
            hunt.shrink(Budget { time, ..Budget::default() }, &mut Worker::default(), &mut each);
        }
        hunt
    };
    let (mut hunts, mut seeds, mut written) = (Vec::new(), known.clone(), Ok(()));
    in_order(selected, cpus, hunt, |hunt| {
        bar.suspend(|| say!("{hunt}"));
        if args.record && written.is_ok() {
            seeds.note(&hunt);
            written = record(&seeds, hunt.bug, args.seeds.as_deref());
        }
        hunts.push(hunt);
        bar.set_message(format!("{} of {} bugs", hunts.len(), selected.len()));
    });
    bar.finish_and_clear();
    written.map(|()| hunts)
}

/// Writes the seed of `bug` to a list, or else to the file that defines the bug.
fn record(seeds: &Seeds, bug: Bug, list: Option<&Path>) -> Result<(), CliError> {
    let (file, seed) = (list.unwrap_or(Path::new(bug.file())), seeds.get(bug));
    let text = match list {
        Some(_) => Ok(seeds.to_string()),
        None if seed == bug.seed() => return Ok(()),
        None => text_file::read(file).map(|text| bugs::with_recorded_seed(&text, bug, seed)),
    };
    text.and_then(|text| fs::write(file, text)).map_err(|error| file_error(file, &error))
}

/// Reads the seeds from a list, which need not exist yet, or else from the `.bugs` files.
pub(crate) fn read_seeds(list: Option<&Path>) -> Result<Seeds, CliError> {
    let Some(file) = list else { return Ok(Seeds::recorded()) };
    match text_file::read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Seeds::default()),
        Err(error) => Err(file_error(file, &error)),
        Ok(text) => text.parse().map_err(|error: String| file_error(file, &error)),
    }
}

/// Checks that the stored plans that name a bug still find it.
fn replay_all(args: &BugsArgs) -> CliResult {
    let dir = &args.regressions;
    let mut all_passed = true;
    for file in replay::stored(dir).map_err(|error| file_error(dir, &error))? {
        match replay::replay_planted(&read_plan(&file)?.plan) {
            Ok(None) => {}
            Ok(Some(bug)) => say!("{} still fails with {bug}", file.display()),
            Err(bad) => {
                say!("{} {bad}", file.display());
                all_passed = false;
            }
        }
    }
    Ok(all_passed)
}
