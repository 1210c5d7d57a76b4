//! The summary that ends the output of every failure.
//!
//! It has the guarantee, what happened instead, the faults, the last relevant events and the next
//! command. Each part is limited, and the events fill what is left of [`MAX_LINES`].

use std::fmt;

use quorate_testkit::narration::NEW_RUN;
use quorate_timeline::{numbers, table};

use super::assertions;
use super::events::{Event, Subjects};
use super::names::{watches, with_names};
use super::page::Recorder;
use crate::base::bug::{Bug, bug_variable};
use crate::base::shell::quote;
use crate::base::time::SECOND;
use crate::base::violation::{Invariant, Violation};
use crate::plan::{Plan, Settings};
use crate::run::small_worlds::{SmallWorld, WorldFailure};
use crate::run::startup::StartupPlan;
use crate::run::{Engine, Outcome, simulate_cluster};
use crate::search::origin::Origin;
use crate::search::shrink::Size;
use crate::search::sweep::{Failure, Tally};

/// The maximum length of a summary.
pub const MAX_LINES: usize = 40;
const WIDTH: usize = 118;
const LABEL_WIDTH: usize = 11;
/// A model world describes its setup in its first steps.
const SCENARIO_STEPS: usize = 3;
const MAX_FAULTS: usize = 6;
/// A plan with more settings than this is worth shrinking, and they are not listed.
const MAX_SETTINGS: usize = 12;

/// The summary of one failure.
#[derive(Clone, Debug)]
pub struct Summary {
    lines: Vec<String>,
    next: String,
}

/// A run, and how to repeat it.
#[derive(Clone, Debug)]
pub struct Replay {
    plan: Plan,
    origin: Origin,
    engine: Engine,
    planted: Option<Bug>,
}

impl Replay {
    /// A run of `plan`, which comes from `origin`.
    #[must_use]
    pub fn new(plan: Plan, origin: Origin, engine: Engine, planted: Option<Bug>) -> Self {
        Self { plan, origin, engine, planted }
    }

    /// The command that prints every event of the run.
    #[must_use]
    pub fn command(&self) -> String {
        format!("make sim {} ENGINE={}{}", self.origin, self.engine, self.variables())
    }

    fn variables(&self) -> String {
        bug_variable(self.planted) + &self.plan.settings.ignore.variable()
    }

    /// Repeats the run, and summarizes its failure. Returns `None` if it passes.
    #[must_use]
    pub fn summary(&self) -> Option<Summary> {
        let recorder = Recorder::default();
        let reader = Some(recorder.reader(None));
        let outcome = simulate_cluster(self.plan.clone(), self.engine, self.planted, reader);
        self.summary_of(&outcome, &recorder.take()).or_else(|| {
            let failure = WorldFailure::of_plan(&self.plan, self.planted)?;
            Some(Summary::of_small_world(&failure, self.plan.settings.seed, self.planted))
        })
    }

    /// Summarizes a run of the cluster that is already recorded. Returns `None` if it passed.
    #[must_use]
    pub fn summary_of(&self, outcome: &Outcome, trace: &[String]) -> Option<Summary> {
        let violation = outcome.verdict.as_ref().err()?;
        // A history is checked after the run, but its explanation says when it became illegal.
        let explanation = outcome.explanation(&self.plan);
        let until = explanation.as_ref().map(|it| it.until.0).or(violation.time);
        let until = until.unwrap_or(outcome.simulated);
        let actual = explanation.map_or(violation.what.clone(), |it| conflict(&it.to_string()));
        let actual = with_names(&actual, &self.plan);
        let events = trace.iter().filter_map(|line| Event::parse(line));
        let events: Vec<Event<'_>> = events.take_while(|event| event.at <= until).collect();

        let mut summary = Summary::new(guarantee(violation), &actual, self.next_command());
        summary.paragraph("Watch:", &watches(&actual, &self.plan).join("\n"), 2);
        if !self.plan.settings.ignore.is_empty() {
            summary.paragraph("Ignored:", &self.plan.settings.ignore.to_string(), 1);
        }
        let settings = self.plan.settings.differences(&Settings::DEFAULT);
        let settings = settings.iter().filter(|it| it.field != "ignore");
        let settings: Vec<String> = settings.map(|it| it.line(&self.plan.settings)).collect();
        summary.paragraph("Plan:", &Size::from(&self.plan).to_string(), 1);
        if settings.len() <= MAX_SETTINGS {
            summary.paragraph("Settings:", &settings.join(", "), 3);
        }
        summary.faults(&events);
        if is_about_logs(violation) && !outcome.logs.logs.is_empty() {
            let focus = numbers(&actual, "entry ").chain(numbers(&actual, "index ")).next();
            let table = table(&outcome.logs.logs, focus);
            summary.lines.push("Logs:".to_owned());
            summary.lines.extend(table.lines().map(str::to_owned));
        }
        let subjects = Subjects::of(&actual, &events);
        let selected = subjects.select(&events, summary.remaining());
        let (names, seconds) = (subjects.names(), until as f64 / SECOND as f64);
        summary.list(
            format!("Last events of {names}, up to the failure at {seconds:.6} s:"),
            &selected,
        );
        Some(summary)
    }

    /// Suggests shrinking if that is worthwhile and possible, and otherwise the timeline page.
    fn next_command(&self) -> String {
        let Self { plan, origin, engine, planted } = self;
        // The shrinker records the violated invariant in `expect.broken`.
        let is_shrunk = matches!(origin, Origin::File(_))
            && (plan.expect.broken.is_some() || plan.faults.len() + plan.ops.len() <= 20);
        // The shrinker runs on the plain event queue (`Engine::Raw`), so it needs a failure there.
        let passes_on_raw =
            || simulate_cluster(plan.clone(), Engine::Raw, *planted, None).verdict.is_ok();
        if is_shrunk || (*engine != Engine::Raw && passes_on_raw()) {
            format!("{} HTML=run.html", self.command())
        } else {
            format!("make shrink {origin}{} OUT=small.plan", self.variables())
        }
    }
}

impl From<&Failure> for Replay {
    fn from(failure: &Failure) -> Self {
        Self::new(failure.plan(), failure.origin(), failure.engine, failure.planted)
    }
}

fn guarantee(violation: &Violation) -> (&'static str, &'static str) {
    (violation.invariant.name(), violation.invariant.guarantee())
}

/// Whether a violation concerns Raft's safety. The core's own assertions and checks may find it first.
fn is_about_logs(violation: &Violation) -> bool {
    use Invariant::*;
    let is_in_raft = ["core/raft/", "/src/log.rs", "/src/node", "Raft log"];
    matches!(
        violation.invariant,
        ElectionSafety
            | LeaderAppendOnly
            | LogMatching
            | LeaderCompleteness
            | CommitRule
            | StateMachineSafety
            | NoRegress
            | Durability
            | AppliedIsCommitted
            | AppliedOnce
            | Membership
    ) || (violation.invariant == Assertion
        && is_in_raft.iter().any(|part| violation.what.contains(part)))
}

/// Splits the steps of a small world into its starting scenario and the rest.
fn scenario(failure: &WorldFailure) -> (String, &[String]) {
    let steps = &failure.steps;
    let (length, separator) = match failure.world {
        SmallWorld::Startup => {
            (steps.iter().take_while(|it| Event::parse(it).is_none()).count(), ", ")
        }
        SmallWorld::Model(_) => {
            let first = SCENARIO_STEPS.min(steps.len().div_ceil(2));
            let nodes = steps[first..].iter().take_while(|it| it.contains(" starts: ")).count();
            (first + nodes, "\n")
        }
    };
    let (scenario, rest) = steps.split_at(length);
    (scenario.join(separator).trim_start_matches(NEW_RUN).to_owned(), rest)
}

/// The first two paragraphs of an explanation: the anomaly, and the operations that prove it.
fn conflict(explanation: &str) -> String {
    let paragraphs: Vec<&str> = explanation.split("\n\n").take(2).collect();
    // The history checker starts each explanation with this prefix.
    paragraphs.join("\n").trim_start_matches("Violation: ").to_owned()
}

impl Summary {
    fn new((name, expected): (&str, &str), actual: &str, next: String) -> Self {
        let mut summary = Self { lines: vec!["=== Failure summary ===".to_owned()], next };
        summary.paragraph("Guarantee:", name, 1);
        summary.paragraph("Expected:", expected, 2);
        summary.paragraph("Actual:", &assertions::plain(actual), 10);
        summary
    }

    /// Summarizes the path to a violation that the model checker found.
    #[must_use]
    pub fn of_steps(violation: &Violation, steps: &[String], next: String) -> Self {
        Self::new(guarantee(violation), &violation.what, next).with_steps(steps)
    }

    /// Summarizes the failure of a startup plan, whose steps are its faults.
    #[must_use]
    pub fn of_startup(
        plan: &StartupPlan,
        violation: &Violation,
        trace: &[String],
        next: String,
    ) -> Self {
        let world = SmallWorld::Startup;
        let guarantee = (world.name(), world.guarantee());
        let mut summary = Self::new(guarantee, &violation.what, next);
        summary.paragraph(
            "Plan:",
            &plan.to_string().lines().skip(1).collect::<Vec<_>>().join(", "),
            5,
        );
        summary.with_steps(trace)
    }

    fn with_steps(mut self, steps: &[String]) -> Self {
        let last = &steps[steps.len().saturating_sub(self.remaining())..];
        self.list(format!("Last {} of {} steps:", last.len(), steps.len()), last);
        self
    }

    /// Summarizes the failure of a small world: a randomized test of one component, or of startup.
    #[must_use]
    pub fn of_small_world(failure: &WorldFailure, seed: u64, planted: Option<Bug>) -> Self {
        let (name, bug) = (failure.world.name(), bug_variable(planted));
        let next = match failure.world {
            SmallWorld::Model(_) => format!("make sim SEED={seed} WORLD={}{bug}", quote(name)),
            SmallWorld::Startup => format!("make startup SEED={seed}{bug}"),
        };
        let guarantee = (name, failure.world.guarantee());
        let mut summary = Self::new(guarantee, &failure.actual, next);
        let (scenario, steps) = scenario(failure);
        summary.paragraph("Scenario:", &scenario, 10);
        summary.with_steps(steps)
    }

    /// Replaces the next command.
    #[must_use]
    pub fn with_next(self, next: String) -> Self {
        Self { next, ..self }
    }

    /// The summary as comments, for output that is a plan.
    #[must_use]
    pub fn as_comments(&self) -> String {
        self.to_string().lines().flat_map(|line| ["# ", line, "\n"]).collect()
    }

    /// The number of lines left for list items, after the list's heading and the next command.
    fn remaining(&self) -> usize {
        MAX_LINES.saturating_sub(self.lines.len() + 2)
    }

    fn paragraph(&mut self, label: &str, text: &str, max_lines: usize) {
        let mut lines: Vec<Vec<String>> = text.lines().map(wrap).collect();
        // Shorten the longest line first, so that both sides of a comparison remain.
        while lines.iter().map(Vec::len).sum::<usize>() > max_lines
            && let Some(longest) = lines.iter_mut().max_by_key(|wrapped| wrapped.len())
        {
            // Prefer to keep the last two wrapped lines, which hold the response or expected value.
            let removed = longest.len() - if longest.len() > 3 { 3 } else { 1 };
            longest.remove(removed);
            if let Some(before) = longest[..removed].last_mut().filter(|it| !it.ends_with('…')) {
                before.push('…');
            }
        }
        let labels = std::iter::once(label).chain(std::iter::repeat(""));
        let lines = labels.zip(lines.concat());
        self.lines.extend(lines.map(|(label, line)| format!("{label:<LABEL_WIDTH$}{line}")));
    }

    fn list(&mut self, heading: String, items: &[impl AsRef<str>]) {
        self.lines.push(heading);
        let item = |item: &str| truncate(&format!("  {}", item.trim().replace('\n', " ")), WIDTH);
        self.lines.extend(items.iter().map(|it| item(it.as_ref())));
    }

    /// Lists up to [`MAX_FAULTS`] faults in time order. If there are more, it prefers those that
    /// are active at the failure, and then the latest.
    fn faults(&mut self, events: &[Event<'_>]) {
        let mut faults = Vec::new();
        for event in events {
            let Some(rest) = event.text.strip_prefix("begin fault ") else { continue };
            let end = format!("end fault {}", rest.split(' ').next().unwrap_or_default());
            let is_active = events.iter().all(|other| other.text != end);
            let state = if is_active { "active" } else { "ended " };
            faults.push((is_active, event.at, event.line.replacen("begin", state, 1)));
        }
        let heading = match faults.len() {
            0 => return self.paragraph("Faults:", "none before the failure", 1),
            1..=MAX_FAULTS => "Faults:".to_owned(),
            count => format!("Faults ({MAX_FAULTS} of {count} before the failure):"),
        };
        faults.sort();
        faults.drain(..faults.len().saturating_sub(MAX_FAULTS));
        faults.sort_by_key(|(_, at, _)| *at);
        self.list(heading, &faults.into_iter().map(|(.., line)| line).collect::<Vec<_>>());
    }
}

fn wrap(line: &str) -> Vec<String> {
    let (width, mut lines) = (WIDTH - LABEL_WIDTH - 1, Vec::<String>::new());
    // Values are padded with dots, which would crowd out what tells them apart.
    let mut line = line.to_owned();
    while line.contains("....") {
        line = line.replace("....", "...");
    }
    for word in line.split_whitespace().map(|word| truncate(word, width)) {
        match lines.last_mut() {
            Some(last) if last.len() + word.len() < width => last.extend([" ", &word]),
            _ => lines.push(word),
        }
    }
    lines
}

fn truncate(text: &str, width: usize) -> String {
    match text.char_indices().nth(width - 1) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines.iter().try_for_each(|line| writeln!(f, "{line}"))?;
        write!(f, "{:<LABEL_WIDTH$}{}", "Next:", self.next)
    }
}

/// Fails a test if a run of the sweep failed.
///
/// # Panics
/// With the first failed seeds, and the summary of the lowest.
pub fn assert_all_held(tally: &Tally) {
    let Some(first) = tally.failures.first() else { return };
    let mut parts: Vec<String> = tally.failures.iter().take(5).map(ToString::to_string).collect();
    parts.extend(Replay::from(first).summary().map(|summary| summary.to_string()));
    panic!("{} of {} runs failed:\n{}", tally.failures.len(), tally.runs, parts.join("\n"));
}
