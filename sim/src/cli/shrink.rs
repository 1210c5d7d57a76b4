//! `quorate-sim shrink`: minimizes a failing plan, saves it with its page, and explains it.

use std::fmt::Write as _;
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use quorate_sim::base::bug::Bug;
use quorate_sim::plan::Plan;
use quorate_sim::report::recorder::Recorder;
use quorate_sim::report::replay::Replay;
use quorate_sim::run::Engine;
use quorate_sim::run::small_worlds::{SmallWorld, WorldFailure};
use quorate_sim::search::origin::Origin;
use quorate_sim::search::shrink::{Budget, Shrunk, Size, Trial, shrink};
use signal_hook::consts::TERM_SIGNALS;
use signal_hook::flag;

use super::source::Source;
use super::worker::Worker;
use super::{run, startup};
use crate::{CliError, CliResult, check_build, file_error, show};

/// Where the results are saved by default.
const DIRECTORY: &str = "target/shrink";
const DEFAULT_SECONDS: u64 = 60;

#[derive(Args)]
pub(crate) struct ShrinkArgs {
    #[command(flatten)]
    source: Source,
    /// Simulation engine: raw or madsim (default: the plan's, or else the one on which it fails).
    #[arg(long)]
    engine: Option<Engine>,
    /// Enable this planted bug (default: the bug that the plan file names, if any).
    #[arg(long)]
    bug: Option<Bug>,
    /// Save the shrunk plan in this file (default: in target/shrink).
    #[arg(long)]
    out: Option<PathBuf>,
    /// Save its page in this file (default: beside the plan).
    #[arg(long)]
    html: Option<PathBuf>,
    /// Time limit for shrinking, in seconds.
    #[arg(long, default_value_t = DEFAULT_SECONDS)]
    seconds: u64,
    /// Maximum number of candidate plans to run.
    #[arg(long, default_value_t = Budget::default().runs)]
    runs: u64,
}

/// A run to shrink.
struct Job {
    replay: Replay,
    budget: Budget,
    out: Option<PathBuf>,
    html: Option<PathBuf>,
}

pub(crate) fn shrink_one(args: &ShrinkArgs) -> CliResult {
    let plan = args.source.read(args.bug)?;
    let planted = args.bug.or_else(|| plan.expect.broken.map(|broken| broken.bug));
    let engine = args.engine.unwrap_or(plan.engine());
    check_build(engine, planted)?;
    let replay = Replay { plan, origin: args.source.origin(), engine, planted };
    let budget = Budget { runs: args.runs, time: Duration::from_secs(args.seconds) };
    Job { replay, budget, out: args.out.clone(), html: args.html.clone() }.run(args.engine)
}

/// Shrinks a failed run of a sweep.
pub(crate) fn shrink_failure(replay: Replay) -> CliResult {
    let budget = Budget { time: Duration::from_secs(DEFAULT_SECONDS), ..Budget::default() };
    let engine = Some(replay.engine);
    Job { replay, budget, out: None, html: None }.run(engine)
}

impl Job {
    fn run(mut self, selected: Option<Engine>) -> CliResult {
        let mut worker = Worker::default();
        let Some((engine, original)) =
            worker.find_failure(&self.replay.plan, selected, self.replay.planted)
        else {
            return self.explain_small_world(selected);
        };
        self.replay.engine = engine;
        let (file, page) = self.files()?;
        let shrunk = self.search(&original, &file, &mut worker)?;
        drop(worker);
        let text = format_plan(&shrunk, self.replay.planted);
        show(&text);
        save(&file, &text)?;
        say!("\nplan: {}", file.display());

        let replay = Replay { plan: shrunk.plan, origin: Origin::File(file), ..self.replay };
        let recorder = Recorder::default();
        let outcome =
            run::record(&replay, shrunk.violation.as_ref(), &recorder, Some(page.clone()), 0);
        run::explain(&replay, &outcome, &recorder.take(), Some(&page))?;
        Ok(true)
    }

    /// Shrinks the plan, and saves each better one. The first Ctrl-C ends the search, and the
    /// second one the program.
    fn search(
        &self,
        original: &Trial,
        file: &Path,
        worker: &mut Worker,
    ) -> Result<Shrunk, CliError> {
        let is_interrupted = Arc::new(AtomicBool::new(false));
        for signal in TERM_SIGNALS {
            flag::register_conditional_default(*signal, Arc::clone(&is_interrupted))
                .and_then(|_| flag::register(*signal, Arc::clone(&is_interrupted)))
                .map_err(|error| CliError(format!("cannot handle signal {signal}: {error}")))?;
        }
        let (plan, planted) = (self.replay.plan_with_engine(), self.replay.planted);
        let mut saved = plan.clone();
        // A file that cannot be written is reported before the search, not after it.
        save(file, &saved.to_string())?;
        let bar = runs_bar("{spinner} {elapsed} {pos} runs, {msg} left");
        let mut each = |runs, best: &Plan| {
            bar.set_position(runs);
            bar.set_message(Size::from(best).to_string());
            if *best != saved && save(file, &best.to_string()).is_ok() {
                saved = best.clone();
            }
            if is_interrupted.load(Ordering::Relaxed) {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        let shrunk = shrink(plan, planted, original, self.budget, worker, &mut each);
        bar.finish_and_clear();
        let shrunk = shrunk.ok_or_else(|| {
            CliError(match planted {
                Some(bug) => {
                    format!("the plan also fails without {bug}; shrink that failure first")
                }
                None => "the plan does not fail in the same way twice".to_owned(),
            })
        })?;
        let end = match (is_interrupted.swap(true, Ordering::Relaxed), shrunk.complete) {
            (true, _) => "interrupted; shrink the result again to continue",
            (false, false) => "stopped at its limit; shrink the result again to continue",
            (false, true) => "no further reduction found",
        };
        eprintln!("{} runs in {:.1} s; {end}", shrunk.runs, shrunk.took.as_secs_f64());
        Ok(shrunk)
    }

    /// Returns the files for the plan and for the page.
    fn files(&self) -> Result<(PathBuf, PathBuf), CliError> {
        let name = match &self.replay.origin {
            Origin::Seed(seed) => format!("seed-{seed}"),
            Origin::File(file) => file.file_stem().unwrap_or_default().display().to_string(),
        };
        let plan = match &self.out {
            Some(file) => file.clone(),
            None => {
                let directory = Path::new(DIRECTORY);
                fs::create_dir_all(directory).map_err(|error| file_error(directory, &error))?;
                directory.join(name + ".plan")
            }
        };
        let page = self.html.clone().unwrap_or_else(|| plan.with_extension("html"));
        if page == plan {
            return Err(file_error(&plan, &"the plan and its page need different files"));
        }
        Ok((plan, page))
    }

    /// The cluster passes. Of the small worlds, only the startup has a plan that can be shrunk.
    fn explain_small_world(&self, selected: Option<Engine>) -> CliResult {
        let Replay { plan, planted, .. } = &self.replay;
        let Some(failure) = WorldFailure::of_plan(plan, *planted) else {
            let engines = selected.or(plan.settings.engine).map(|it| format!("the {it} engine"));
            let (variables, engines) =
                (self.replay.variables(), engines.unwrap_or("both engines".to_owned()));
            return Err(CliError(format!("nothing to shrink: {variables} passes on {engines}")));
        };
        let (file, page) = self.files()?;
        if matches!(failure.world, SmallWorld::Startup) {
            return startup::shrink_seed(plan.settings.seed, *planted, &file).map(|()| true);
        }
        say!(
            "The cluster passes. The small world \"{}\" fails, and has no plan to shrink.",
            failure.world.name()
        );
        run::explain_world(&self.replay, &failure, Some(&page))?;
        Ok(false)
    }
}

fn save(file: &Path, text: &str) -> Result<(), CliError> {
    fs::write(file, text).map_err(|error| file_error(file, &error))
}

/// Formats the shrunk plan, preceded by comments that give its seed and its violation.
fn format_plan(shrunk: &Shrunk, bug: Option<Bug>) -> String {
    let (seed, (length_before, length)) = (shrunk.plan.settings.seed, shrunk.lengths);
    let with = bug.map_or_else(String::new, |bug| format!(" with {bug}"));
    let mut text = format!("# From seed {seed}{with}: {},\n", shrunk.before);
    let percent = (100 * length).div_ceil(length_before.max(1));
    // Writing into a string cannot fail.
    let _ =
        writeln!(text, "# shrunk to {}, and {percent}% of the events.", Size::from(&shrunk.plan));
    let violation = shrunk.violation.as_ref().map(ToString::to_string).unwrap_or_default();
    for line in violation.lines() {
        let _ = writeln!(text, "# {line}");
    }
    text + &shrunk.plan.to_string()
}

/// Creates a spinner for an unknown number of runs.
pub(crate) fn runs_bar(template: &str) -> ProgressBar {
    let bar = ProgressBar::new_spinner();
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar
}
