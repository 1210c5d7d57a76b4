//! `quorate-sim run`: replays a seed or a plan, and shows the simulation that failed.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use quorate_sim::base::bug::{Bug, bug_variable};
use quorate_sim::base::trace::Reader;
use quorate_sim::plan::{Ignored, Plan};
use quorate_sim::report::page::Recorder;
use quorate_sim::report::skipped::warnings;
use quorate_sim::report::summary::{Replay, Summary};
use quorate_sim::run::simulate_cluster;
use quorate_sim::run::small_worlds::{SmallWorld, WorldFailure};
use quorate_sim::run::{Engine, Outcome};
use quorate_sim::search::origin::Origin;

use super::counters::show_outcome;
use super::source::{Source, show_ignored};
use crate::{CliError, CliResult, check_build, file_error, show};

#[derive(Args)]
pub(crate) struct RunArgs {
    #[command(flatten)]
    source: Source,
    /// Simulation engine: raw (an event queue, faster) or madsim (async tasks).
    #[arg(long, default_value_t = Engine::Raw)]
    engine: Engine,
    /// Enable this planted bug (requires a build with planted bugs).
    #[arg(long = "bug")]
    planted: Option<Bug>,
    /// Do not print the plan and the events.
    #[arg(long)]
    quiet: bool,
    /// Write an HTML page to this file: the cluster's timeline, or the steps of a failed small world.
    #[arg(long)]
    html: Option<PathBuf>,
    /// Write the history of the cluster's clients to this file, as JSON lines for the checkers.
    #[arg(long)]
    history: Option<PathBuf>,
    /// Run only this small world, such as "Raft" or "leases", instead of the cluster.
    #[arg(long, value_parser = world, conflicts_with_all = ["html", "history"])]
    world: Option<SmallWorld>,
}

pub(crate) fn run_one(args: &RunArgs) -> CliResult {
    check_build(args.engine, args.planted)?;
    let plan = args.source.read(args.planted)?;
    if let Some(world) = args.world {
        return Ok(run_world(args, world, plan.settings.seed));
    }
    // As in a sweep, a failure of the cluster takes precedence over that of a small world.
    let world_failure = WorldFailure::of_plan(&plan, args.planted)
        .map(|failure| (failure, simulate_cluster(plan.clone(), args.engine, args.planted, None)))
        .filter(|(_, cluster)| cluster.verdict.is_ok());
    let (outcome, summary) = match world_failure {
        Some((failure, cluster)) => {
            let summary = Summary::of_small_world(&failure, plan.settings.seed, args.planted);
            (show_world(args, failure, cluster)?, Some(summary))
        }
        None => {
            let (outcome, trace) = show_cluster(args, &plan)?;
            let replay = Replay::new(plan, args.source.origin(), args.engine, args.planted);
            let summary = replay.summary_of(&outcome, &trace);
            (outcome, summary)
        }
    };
    if let Some(file) = &args.history {
        write_history(&outcome, file)?;
    }
    if let Some(summary) = summary {
        say!("\n{summary}");
    }
    Ok(outcome.verdict.is_ok())
}

fn run_world(args: &RunArgs, world: SmallWorld, seed: u64) -> bool {
    Bug::activate(args.planted);
    let Err(violation) = world.run(seed, args.printer()) else {
        say!("verdict: everything held");
        return true;
    };
    say!("verdict: VIOLATION of {violation}");
    if let Some(failure) = WorldFailure::find([world], seed) {
        say!("\n{}", Summary::of_small_world(&failure, seed, args.planted));
    }
    false
}

fn show_world(
    args: &RunArgs,
    failure: WorldFailure,
    mut cluster: Outcome,
) -> Result<Outcome, CliError> {
    if !args.quiet {
        say!("# The cluster passes. Steps of the small world \"{}\":", failure.world.name());
        failure.steps.iter().for_each(|step| say!("{step}"));
    }
    say!("verdict: VIOLATION of {}\nhash: {:016x}", failure.violation, cluster.hash);
    args.write_page(Ignored::default(), |command| failure.page(command))?;
    cluster.verdict = Err(failure.violation);
    Ok(cluster)
}

/// Runs the cluster, and returns its outcome and trace.
fn show_cluster(args: &RunArgs, plan: &Plan) -> Result<(Outcome, Vec<String>), CliError> {
    if !args.quiet {
        show(plan);
    }
    let recorder = Recorder::default();
    let reader = Some(recorder.reader(args.printer()));
    let outcome = simulate_cluster(plan.clone(), args.engine, args.planted, reader);
    show_outcome(&outcome);
    show_ignored(plan.settings.ignore);
    if let Some(explanation) = outcome.explanation(plan) {
        say!("\n{explanation}\n");
    }
    args.write_page(plan.settings.ignore, |command| recorder.page(plan, command, &outcome))?;
    let trace = recorder.take();
    if outcome.verdict.is_err() {
        say!("shrink: make shrink {}", args.make_variables(plan.settings.ignore));
    } else if matches!(args.source.origin(), Origin::File(_)) {
        args.source.warn(&warnings(plan, &outcome));
    }
    Ok((outcome, trace))
}

impl RunArgs {
    fn printer(&self) -> Option<Reader> {
        if self.quiet { None } else { Some(Box::new(|line| say!("{line}"))) }
    }

    /// Returns the variables that select this run in `make sim` and `make shrink`.
    fn make_variables(&self, ignored: Ignored) -> String {
        format!("{}{}{}", self.source.origin(), bug_variable(self.planted), ignored.variable())
    }

    /// Writes the page, if requested. `render` receives the command that repeats this run.
    fn write_page(
        &self,
        ignored: Ignored,
        render: impl FnOnce(&str) -> String,
    ) -> Result<(), CliError> {
        let Some(file) = &self.html else { return Ok(()) };
        let page =
            render(&format!("make sim {} ENGINE={}", self.make_variables(ignored), self.engine));
        fs::write(file, page).map_err(|error| file_error(file, &error))?;
        say!("page: {}", file.display());
        Ok(())
    }
}

fn world(name: &str) -> Result<SmallWorld, String> {
    SmallWorld::all().find(|world| world.name().eq_ignore_ascii_case(name)).ok_or_else(|| {
        let names: Vec<_> = SmallWorld::all().map(SmallWorld::name).collect();
        format!("unknown world {name}; expected one of: {}", names.join(", "))
    })
}

fn write_history(outcome: &Outcome, file: &Path) -> Result<(), CliError> {
    let Some(history) = &outcome.history else { return Ok(()) };
    let out = fs::File::create(file).map_err(|error| file_error(file, &error))?;
    history.write(out).map(drop).map_err(|error| file_error(file, &error))
}
