//! `quorate-sim run`: replays a seed or a plan, and shows the simulation that failed.

use std::path::{Path, PathBuf};
use std::{env, fs, process};

use clap::Args;
use quorate_sim::base::bug::Bug;
use quorate_sim::base::violation::{Invariant, Violation};
use quorate_sim::base::watchdog::{self, Limits};
use quorate_sim::report::page::page;
use quorate_sim::report::recorder::{Recorder, Recording};
use quorate_sim::report::replay::Replay;
use quorate_sim::report::skipped::warnings;
use quorate_sim::report::summary::Summary;
use quorate_sim::run::small_worlds::{SmallWorld, WorldFailure};
use quorate_sim::run::{Engine, Narrator, Outcome, simulate_cluster};
use quorate_sim::search::origin::Origin;

use super::counters::show_outcome;
use super::inspect;
use super::source::{IDLE_FAULTS, Source, show_ignored, show_unchecked};
use super::worker::Worker;
use crate::{CliError, CliResult, check_build, conclude, file_error, no_verdict, show};

/// A run that is known to loop is stopped after this fraction of the usual time.
const KNOWN_LOOP_DIVISOR: u32 = 5;

#[derive(Args)]
pub(crate) struct RunArgs {
    #[command(flatten)]
    source: Source,
    /// Simulation engine: raw or madsim (default: the plan's, or else the one on which it fails).
    #[arg(long)]
    engine: Option<Engine>,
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
    /// Stop at the event with this number, and print each member's state.
    #[arg(long, value_name = "EVENT", value_parser = clap::value_parser!(u64).range(1..))]
    #[arg(conflicts_with_all = ["html", "history", "world"])]
    at: Option<u64>,
}

pub(crate) fn run_one(args: &RunArgs) -> CliResult {
    let plan = args.source.read(args.planted)?;
    let selected = args.engine.or(plan.settings.engine);
    check_build(selected.unwrap_or(Engine::Raw), args.planted)?;
    if let Some(world) = args.world {
        return Ok(run_world(args, world, plan.settings.seed));
    }
    let failing = match selected {
        Some(_) => None,
        None => Worker::default().find_failure(&plan, None, args.planted),
    };
    let engine = selected.or(failing.as_ref().map(|(engine, _)| *engine)).unwrap_or(Engine::Raw);
    let replay = Replay { plan, origin: args.source.origin(), engine, planted: args.planted };
    if let Some(number) = args.at {
        return inspect::show_state(&replay, number);
    }
    // As in a sweep, a failure of the cluster takes precedence over that of a small world.
    if failing.is_none()
        && let Some(failure) = WorldFailure::of_plan(&replay.plan, args.planted)
        && let cluster = simulate_cluster(replay.plan.clone(), engine, args.planted, None)
        && cluster.verdict.is_ok()
    {
        args.write_history(&cluster)?;
        show_world(args, &replay, &failure, cluster.hash)?;
        return Ok(false);
    }
    show_cluster(args, &replay, failing.and_then(|(_, trial)| trial.violation).as_ref())
}

fn run_world(args: &RunArgs, world: SmallWorld, seed: u64) -> bool {
    Bug::activate(args.planted);
    let printer: Narrator = Box::new(|line| say!("{line}"));
    let Err(violation) = world.run(seed, (!args.quiet).then_some(printer)) else {
        say!("verdict: everything held");
        return true;
    };
    say!("verdict: VIOLATION of {violation}");
    show_backtrace(&violation);
    if let Some(failure) = WorldFailure::find([world], seed) {
        say!("\n{}", Summary::of_small_world(&failure, seed, args.planted));
    }
    false
}

fn show_world(
    args: &RunArgs,
    replay: &Replay,
    failure: &WorldFailure,
    hash: u64,
) -> Result<(), CliError> {
    if !args.quiet {
        say!("# The cluster passes. Steps of the small world \"{}\":", failure.world.name());
        failure.steps.iter().for_each(|step| say!("{step}"));
    }
    say!("verdict: VIOLATION of {}\nhash: {hash:016x}", failure.violation);
    explain_world(replay, failure, args.html.as_deref())
}

/// Writes the page of a small world's failure, if requested, and prints its summary.
pub(crate) fn explain_world(
    replay: &Replay,
    failure: &WorldFailure,
    html: Option<&Path>,
) -> Result<(), CliError> {
    show_backtrace(&failure.violation);
    let written = html.map_or(Ok(()), |file| write_page(file, &failure.page(&replay.command())));
    say!("\n{}", Summary::of_small_world(failure, replay.plan.settings.seed, replay.planted));
    written
}

fn show_cluster(args: &RunArgs, replay: &Replay, expected: Option<&Violation>) -> CliResult {
    let Replay { plan, origin, engine, .. } = replay;
    let mut recorder = Recorder::default();
    if !args.quiet {
        show(plan);
        recorder = Recorder::with_echo(|event| say!("{event}"));
    }
    let outcome = record(replay, expected, &recorder, args.html.clone(), 1);
    let is_written = matches!(origin, Origin::File(_));
    let is_idle = is_written && outcome.has_only_idle_faults();
    show_outcome(&outcome, is_idle.then_some(IDLE_FAULTS));
    say!("engine: {engine}");
    show_ignored(plan.settings.ignore);
    if outcome.verdict.is_ok() {
        show_unchecked(&plan.settings);
    }
    if let Some(explanation) = outcome.explanation(plan) {
        say!("\n{explanation}");
    }
    if outcome.verdict.is_ok() && is_written {
        args.source.warn(&warnings(plan, &outcome));
    }
    let written = args.write_history(&outcome);
    explain(replay, &outcome, &recorder.take(), args.html.as_deref())?;
    written?;
    if is_idle { Err(no_verdict(IDLE_FAULTS)) } else { conclude(outcome.verdict.as_ref().err()) }
}

/// Runs a cluster. If it loops, this explains it as far as it got, and exits with `exit_code`.
pub(crate) fn record(
    replay: &Replay,
    expected: Option<&Violation>,
    recorder: &Recorder,
    html: Option<PathBuf>,
    exit_code: i32,
) -> Outcome {
    let (stuck, shared) = (replay.clone(), recorder.clone());
    let mut limits = Limits::REPLAY;
    if expected.is_some_and(|violation| violation.invariant == Invariant::Termination) {
        limits.step /= KNOWN_LOOP_DIVISOR;
    }
    let _guard = watchdog::watch(limits, move |violation| {
        let recording = shared.take();
        say!("verdict: VIOLATION of {violation}");
        let outcome = Outcome::stuck(violation, recording.events.last().map_or(0, |it| it.time));
        if let Err(CliError(reason)) = explain(&stuck, &outcome, &recording, html.as_deref()) {
            eprintln!("error: {reason}");
            process::exit(2);
        }
        process::exit(exit_code)
    });
    simulate_cluster(replay.plan.clone(), replay.engine, replay.planted, Some(recorder.reader()))
}

/// Writes the page of a run, if requested, and prints the summary of its failure, if it has one.
pub(crate) fn explain(
    replay: &Replay,
    outcome: &Outcome,
    recording: &Recording,
    html: Option<&Path>,
) -> Result<(), CliError> {
    if let Err(violation) = &outcome.verdict {
        show_backtrace(violation);
    }
    let render = || page(&replay.plan, &replay.command(), outcome, &recording.events);
    let written = html.map_or(Ok(()), |file| write_page(file, &render()));
    if let Some(summary) = replay.summary_of(outcome, recording) {
        say!("\n{summary}");
    }
    written
}

/// Prints Quorate's own functions, or all of them if `RUST_BACKTRACE` asks for a backtrace.
fn show_backtrace(Violation { backtrace, .. }: &Violation) {
    let is_requested = env::var_os("RUST_BACKTRACE").is_some_and(|value| value != "0");
    let frames = if is_requested { backtrace.frames() } else { backtrace.own_frames() };
    if !frames.is_empty() {
        say!("backtrace:");
        frames.iter().for_each(|frame| say!("  in {frame}"));
    }
}

fn write_page(file: &Path, page: &str) -> Result<(), CliError> {
    fs::write(file, page).map_err(|error| file_error(file, &error))?;
    say!("page: {}", file.display());
    Ok(())
}

impl RunArgs {
    fn write_history(&self, outcome: &Outcome) -> Result<(), CliError> {
        let (Some(file), Some(history)) = (&self.history, &outcome.history) else { return Ok(()) };
        let out = fs::File::create(file).map_err(|error| file_error(file, &error))?;
        history.write(out).map(drop).map_err(|error| file_error(file, &error))
    }
}

fn world(name: &str) -> Result<SmallWorld, String> {
    SmallWorld::all().find(|world| world.name().eq_ignore_ascii_case(name)).ok_or_else(|| {
        let names: Vec<_> = SmallWorld::all().map(SmallWorld::name).collect();
        format!("unknown world {name}; expected one of: {}", names.join(", "))
    })
}
