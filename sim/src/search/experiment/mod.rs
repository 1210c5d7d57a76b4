//! Runs a plan over a grid of settings and seeds, and measures each run. `docs/experiments.md` is
//! the guide.
//!
//! ```text
//!   file --vary, case--> variants --each seed--> runs --> Results --> report::experiment
//! ```
//! Every variant gets the same seeds. Results depend on neither the platform nor the number of
//! threads, and no build flag is needed.

mod cluster;
mod leader_crash;
mod text;

use std::num::NonZeroUsize;
use std::ops::Range;
use std::{fmt, thread};

use self::leader_crash::LeaderCrash;
use super::parallel::in_order;
use crate::base::time::Micros;
use crate::base::violation::Violation;
use crate::faults::effects::NoEffect;
use crate::plan::Ignored;

/// The results of all runs stay in memory.
const MAX_RUNS: u64 = 1_000_000;

/// A plan, its variants and their seeds. Parse one from the text of an experiment file.
#[derive(Clone, Debug)]
pub struct Experiment {
    axes: Vec<String>,
    variants: Vec<(Vec<String>, Model)>,
    seeds: Range<u64>,
}

/// What one variant simulates.
#[derive(Clone, Debug)]
enum Model {
    Cluster(cluster::Setup),
    LeaderCrash(LeaderCrash),
}

/// Why an experiment cannot run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExperimentError(String);

impl fmt::Display for ExperimentError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for ExperimentError {}

/// The measurements of an experiment.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Results {
    /// The names of the grid's axes.
    pub axes: Vec<String>,
    /// Every combination of their values. The last axis varies fastest.
    pub variants: Vec<Variant>,
}

/// One point of the grid.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Variant {
    /// Its value on each axis.
    pub values: Vec<String>,
    /// Its runs, in order of seed.
    pub runs: Vec<Run>,
    /// The plan of its first run that failed, or else of its first run, if it simulates a cluster.
    pub(crate) plan: Option<String>,
}

/// What happened during the measured period of one run.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Run {
    /// The seed.
    pub seed: u64,
    /// The time without a leader that a quorum follows and can exchange messages with.
    pub leaderless: Micros,
    /// The number of such a leader at the end of the period.
    pub leader: Option<u64>,
    /// The increase of the highest term.
    pub terms: u64,
    /// The Raft messages that members sent.
    pub messages: u64,
    /// The requests that clients sent.
    pub requests: Vec<Request>,
    /// The invariant that the run violated at any time. Its measurements are then incomplete.
    pub violation: Option<Violation>,
    /// For each fault of the plan, why it had no effect.
    pub(crate) without_effect: Vec<Option<NoEffect>>,
}

/// A client's request.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Request {
    /// The client, counted from 0.
    pub client: u8,
    /// Its kind, such as `put` or `range`.
    pub kind: &'static str,
    /// Whether it may change the store.
    pub is_write: bool,
    /// Whether it got an error that rules out any effect, such as an unknown lease.
    pub is_rejected: bool,
    /// When it was sent.
    pub sent: Micros,
    /// How long it took, if it succeeded within the measured period.
    pub latency: Option<Micros>,
}

impl Experiment {
    /// The name and text of each experiment that comes with Quorate.
    pub const SHIPPED: &[(&str, &str)] = &[
        ("figure-16", include_str!("../../../experiments/figure-16.experiment")),
        ("partial-partitions", include_str!("../../../experiments/partial-partitions.experiment")),
        ("regions", include_str!("../../../experiments/regions.experiment")),
    ];

    /// Replaces the seeds.
    ///
    /// # Errors
    /// The range is empty, or makes more than a million runs.
    pub fn with_seeds(self, seeds: Range<u64>) -> Result<Self, ExperimentError> {
        let experiment = Self { seeds, ..self };
        match experiment.run_count() {
            0 => Err(ExperimentError("no seeds: a range excludes its end".to_owned())),
            1..=MAX_RUNS => Ok(experiment),
            _ => Err(ExperimentError(format!("too many seeds: the limit is {MAX_RUNS} runs"))),
        }
    }

    /// Makes every variant skip these checks. A model of one election has neither.
    #[doc(hidden)]
    pub fn ignore(&mut self, ignored: Ignored) {
        for (_, model) in &mut self.variants {
            if let Model::Cluster(setup) = model {
                setup.ignored = ignored;
            }
        }
    }

    /// Returns what the first variant that skips any check skips.
    #[doc(hidden)]
    #[must_use]
    pub fn ignored(&self) -> Ignored {
        let ignored = self.variants.iter().find_map(|(_, model)| match model {
            Model::Cluster(setup) if !setup.ignored.is_empty() => Some(setup.ignored),
            Model::Cluster(_) | Model::LeaderCrash(_) => None,
        });
        ignored.unwrap_or_default()
    }

    /// Returns what has changed if the file is in an old format, such as a setting that no longer
    /// exists.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for (_, model) in &self.variants {
            let Model::Cluster(setup) = model else { continue };
            for warning in &setup.warnings {
                if !warnings.contains(warning) {
                    warnings.push(warning.clone());
                }
            }
        }
        warnings
    }

    /// The number of variants times the number of seeds.
    #[must_use]
    pub fn run_count(&self) -> u64 {
        self.seeds.end.saturating_sub(self.seeds.start).saturating_mul(self.variants.len() as u64)
    }

    /// Runs every variant with every seed, on all CPUs. Calls `progress` after each run.
    pub fn run(&self, mut progress: impl FnMut()) -> Results {
        let threads = thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let jobs: Vec<(&Model, u64)> = (self.variants.iter())
            .flat_map(|(_, model)| self.seeds.clone().map(move |seed| (model, seed)))
            .collect();
        let measure = |(model, seed): &(&Model, u64)| match model {
            Model::Cluster(setup) => setup.measure(*seed),
            Model::LeaderCrash(setup) => setup.measure(*seed),
        };
        let mut runs = Vec::new();
        in_order(&jobs, threads, measure, |run| {
            runs.push(run);
            progress();
        });
        let mut runs = runs.into_iter();
        let variants = self.variants.iter().map(|(values, model)| {
            let runs: Vec<Run> = runs.by_ref().take(self.seeds.clone().count()).collect();
            let shown = runs.iter().find(|run| run.violation.is_some()).unwrap_or(&runs[0]);
            let plan = match model {
                Model::Cluster(setup) => Some(setup.plan_text(shown.seed)),
                Model::LeaderCrash(_) => None,
            };
            Variant { values: values.clone(), runs, plan }
        });
        Results { axes: self.axes.clone(), variants: variants.collect() }
    }
}

impl Results {
    /// Whether all invariants held in all runs.
    #[must_use]
    pub fn passed(&self) -> bool {
        self.variants.iter().flat_map(|variant| &variant.runs).all(|run| run.violation.is_none())
    }

    /// Whether there are faults, none of which had an effect in any run.
    #[must_use]
    pub fn has_only_idle_faults(&self) -> bool {
        let runs = self.variants.iter().flat_map(|variant| &variant.runs);
        let mut reasons = runs.flat_map(|run| &run.without_effect).peekable();
        reasons.peek().is_some() && reasons.all(Option::is_some)
    }
}

/// Names a variant, as in `members=3, pre-vote=off`.
pub(crate) fn variant_name(axes: &[String], values: &[String]) -> String {
    let pairs: Vec<String> =
        axes.iter().zip(values).map(|(axis, value)| format!("{axis}={value}")).collect();
    if pairs.is_empty() { "the plan".to_owned() } else { pairs.join(", ") }
}
