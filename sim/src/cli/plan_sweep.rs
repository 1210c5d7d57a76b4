//! `quorate-sim sweep --plan`: runs one plan file with each seed of a range.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use indicatif::ProgressBar;
use quorate_sim::plan::text::Parsed;
use quorate_sim::plan::{Ignored, Plan};
use quorate_sim::report::replay::Replay;
use quorate_sim::report::skipped::WarningCounts;
use quorate_sim::run::Engine;
use quorate_sim::search::origin::Origin;
use quorate_sim::search::sweep::{Failure, Sweep, Tally};

use super::source::{IDLE_FAULTS, parse_plan, read_text, show_unchecked, warn};
use crate::{CliError, CliResult, no_verdict};

/// Where the plans of failed seeds are saved.
const DIRECTORY: &str = "target/sweep";

/// A valid plan file.
pub(crate) struct PlanSweep<'a> {
    file: &'a Path,
    /// The plan stays text, because `workload` expands differently for each seed.
    text: String,
    pub ignored: Ignored,
    pub engine: Engine,
    /// Whether a run had no faults, or one with an effect.
    has_tested: AtomicBool,
}

impl<'a> PlanSweep<'a> {
    /// Fails if the plan is invalid.
    pub(crate) fn read(
        file: &'a Path,
        ignored: Option<Ignored>,
        engine: Option<Engine>,
    ) -> Result<Self, CliError> {
        let text = read_text(file)?;
        let Parsed { mut plan, warnings, .. } = parse_plan(file, &text)?;
        plan.settings.ignore.replace(ignored);
        warn(file, &warnings);
        let engine = engine.unwrap_or(plan.engine());
        Ok(Self { file, text, ignored: plan.settings.ignore, engine, has_tested: false.into() })
    }

    fn plan(&self, seed: u64) -> Plan {
        let text = format!("{}\nseed {seed}", self.text);
        let mut plan = Parsed::lenient(&text).expect("a valid plan can run with any seed").plan;
        plan.settings.ignore = self.ignored;
        // A replay tries the raw engine first.
        plan.settings.engine = (self.engine != Engine::Raw).then_some(self.engine);
        plan
    }

    /// Runs the seeds, and warns of the lines that had no effect.
    pub(crate) fn run(&self, sweep: &Sweep, bar: &ProgressBar) -> Tally {
        let counts = Mutex::new(WarningCounts::default());
        let counts = || counts.lock().unwrap_or_else(PoisonError::into_inner);
        let tally = sweep.run_plans(
            |seed| self.plan(seed),
            |plan, outcome| {
                counts().add(plan, outcome);
                self.has_tested.fetch_or(!outcome.has_only_idle_faults(), Ordering::Relaxed);
                bar.inc(1);
            },
        );
        bar.suspend(|| warn(self.file, &counts().lines(tally.runs)));
        tally
    }

    /// Qualifies a sweep without failures.
    pub(crate) fn conclude(&self) -> CliResult {
        show_unchecked(&self.plan(0).settings);
        if self.has_tested.load(Ordering::Relaxed) {
            Ok(true)
        } else {
            Err(no_verdict(IDLE_FAULTS))
        }
    }

    /// Prints a failure, and saves its plan for a replay.
    pub(crate) fn report(&self, failure: &Failure) {
        let Failure { seed, engine, violation, .. } = failure;
        say!("seed {seed}, engine {engine}: {violation}");
        let path = self.saved(*seed);
        let write = |()| fs::write(&path, self.plan(*seed).to_string());
        match fs::create_dir_all(DIRECTORY).and_then(write) {
            Ok(()) => say!("  replay: {}", self.replay(failure).command()),
            Err(error) => warn(&path, &[format!("cannot save the plan: {error}")]),
        }
    }

    pub(crate) fn replay(&self, failure: &Failure) -> Replay {
        let Failure { seed, engine, planted, .. } = *failure;
        Replay { plan: self.plan(seed), origin: Origin::File(self.saved(seed)), engine, planted }
    }

    fn saved(&self, seed: u64) -> PathBuf {
        let name = self.file.file_stem().unwrap_or_default().display();
        Path::new(DIRECTORY).join(format!("{name}-{seed}.plan"))
    }
}
