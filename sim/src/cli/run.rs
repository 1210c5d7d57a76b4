//! `quorate-sim run`: replays a seed or a plan, and shows the simulation that failed.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use quorate_core::planted::Bug;
use quorate_sim::base::trace::Reader;
use quorate_sim::plan::types::Plan;
use quorate_sim::report::page::Recorder;
use quorate_sim::run::simulate_cluster;
use quorate_sim::run::small_worlds::{SmallWorld, WorldFailure};
use quorate_sim::run::{Engine, Outcome};

use crate::{Answer, CliError, bug, check_build, file_error, read_plan, show};

#[derive(Args)]
pub struct RunArgs {
    /// Seed from which the plan is generated.
    #[arg(long, required_unless_present = "plan")]
    seed: Option<u64>,
    /// Simulation engine: raw (an event queue, faster) or madsim (async tasks).
    #[arg(long, default_value_t = Engine::Raw)]
    engine: Engine,
    /// Run the plan in this file instead of generating one from a seed.
    #[arg(long)]
    plan: Option<PathBuf>,
    /// Enable this planted bug (requires a build with planted bugs).
    #[arg(long = "bug", value_parser = bug)]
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
    #[arg(long, value_parser = world, conflicts_with_all = ["planted", "html", "history"])]
    world: Option<SmallWorld>,
}

pub fn run_one(args: &RunArgs) -> Answer {
    check_build(args.engine, args.planted)?;
    let plan = match &args.plan {
        Some(file) => read_plan(file)?,
        None => Plan::of(args.seed.unwrap_or_default(), args.planted),
    };
    if let Some(world) = args.world {
        let verdict = world.run(plan.settings.seed, args.printer());
        match &verdict {
            Ok(()) => say!("verdict: everything held"),
            Err(violation) => say!("verdict: VIOLATION of {violation}"),
        }
        return Ok(verdict.is_ok());
    }
    // As in a sweep, a failure of the cluster takes precedence over that of a small world.
    let world_failure = WorldFailure::of_plan(&plan, args.planted)
        .map(|failure| (failure, simulate_cluster(plan.clone(), args.engine, args.planted, None)))
        .filter(|(_, cluster)| cluster.verdict.is_ok());
    let outcome = match world_failure {
        Some((failure, cluster)) => show_world(args, failure, cluster)?,
        None => show_cluster(args, &plan)?,
    };
    if let Some(file) = &args.history {
        write_history(&outcome, file)?;
    }
    Ok(outcome.verdict.is_ok())
}

fn show_world(
    args: &RunArgs,
    failure: WorldFailure,
    cluster: Outcome,
) -> Result<Outcome, CliError> {
    if !args.quiet {
        say!("# The cluster passes. Steps of the small world \"{}\":", failure.world.name());
        failure.steps.iter().for_each(|step| say!("{step}"));
    }
    say!("verdict: VIOLATION of {}\nhash: {:016x}", failure.violation, cluster.hash);
    args.write_page(|command| failure.page(command))?;
    Ok(Outcome { verdict: Err(failure.violation), ..cluster })
}

fn show_cluster(args: &RunArgs, plan: &Plan) -> Result<Outcome, CliError> {
    if !args.quiet {
        show(plan);
    }
    let (recorder, mut reader) = (Recorder::default(), args.printer());
    if args.html.is_some() {
        reader = Some(recorder.reader(reader));
    }
    let outcome = simulate_cluster(plan.clone(), args.engine, args.planted, reader);
    say!("{outcome}");
    if let Some(explanation) = outcome.explanation(plan) {
        say!("\n{explanation}\n");
    }
    args.write_page(|command| recorder.page(plan, command, &outcome))?;
    if outcome.verdict.is_err() {
        say!("shrink: make shrink {}", args.make_variables());
    }
    Ok(outcome)
}

impl RunArgs {
    fn printer(&self) -> Option<Reader> {
        if self.quiet { None } else { Some(Box::new(|line| say!("{line}"))) }
    }

    /// The variables that select this run in `make sim` and `make shrink`.
    fn make_variables(&self) -> String {
        let bug = self.planted.map_or_else(String::new, |bug| format!(" BUG={bug}"));
        match &self.plan {
            Some(file) => format!("PLAN={}{bug}", file.display()),
            None => format!("SEED={}{bug}", self.seed.unwrap_or_default()),
        }
    }

    /// Writes the page, if requested. `render` receives the command that repeats this run.
    fn write_page(&self, render: impl FnOnce(&str) -> String) -> Result<(), CliError> {
        let Some(file) = &self.html else { return Ok(()) };
        let page = render(&format!("make sim {} ENGINE={}", self.make_variables(), self.engine));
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
