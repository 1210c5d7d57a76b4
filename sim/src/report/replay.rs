//! A run that can be repeated: the commands that do so, and the summary of its failure.

use quorate_timeline::{Event, Subject, table};

use super::finding::Finding;
use super::recorder::{Recorder, Recording};
use super::summary::Summary;
use crate::base::bug::{Bug, bug_variable};
use crate::base::time::SECOND;
use crate::base::violation::{Invariant, Violation};
use crate::plan::{Plan, Settings};
use crate::run::small_worlds::WorldFailure;
use crate::run::{Engine, Outcome, simulate_cluster};
use crate::search::origin::Origin;
use crate::search::shrink::Size;
use crate::search::sweep::{Failure, Tally};

/// A plan with more settings than this is worth shrinking, and they are not listed.
const MAX_SETTINGS: usize = 12;
/// So is a plan file with more faults and operations than this.
const MAX_SMALL_PLAN: usize = 20;
/// The number of other members that a line of the history names.
const MAX_REPEATS: usize = 4;

/// A run, and how to repeat it.
#[derive(Clone, Debug)]
pub struct Replay {
    /// The plan, as its origin has it.
    pub plan: Plan,
    /// Where the plan comes from.
    pub origin: Origin,
    /// The engine, which may differ from the plan's.
    pub engine: Engine,
    /// The planted bug.
    pub planted: Option<Bug>,
}

impl Replay {
    /// The command that prints every event of the run.
    #[must_use]
    pub fn command(&self) -> String {
        format!("make sim {}", self.variables())
    }

    /// The variables that select the run in `make sim` and `make shrink`.
    #[must_use]
    pub fn variables(&self) -> String {
        let Self { plan, origin, engine, planted } = self;
        let engine =
            if *engine == plan.engine() { String::new() } else { format!(" ENGINE={engine}") };
        format!("{origin}{engine}{}{}", bug_variable(*planted), plan.settings.ignore.variable())
    }

    /// Returns the plan with a line that names the engine, unless that is the default.
    #[must_use]
    pub fn plan_with_engine(&self) -> Plan {
        let mut plan = self.plan.clone();
        if self.engine != plan.engine() {
            plan.settings.engine = Some(self.engine);
        }
        plan
    }

    /// Repeats the run, and summarizes its failure. Returns `None` if it passes.
    #[must_use]
    pub fn summary(&self) -> Option<Summary> {
        let recorder = Recorder::default();
        let reader = Some(recorder.reader());
        let outcome = simulate_cluster(self.plan.clone(), self.engine, self.planted, reader);
        self.summary_of(&outcome, &recorder.take()).or_else(|| {
            let failure = WorldFailure::of_plan(&self.plan, self.planted)?;
            Some(Summary::of_small_world(&failure, self.plan.settings.seed, self.planted))
        })
    }

    /// Summarizes a run of the cluster that is already recorded. Returns `None` if it passed.
    #[must_use]
    pub fn summary_of(&self, outcome: &Outcome, recording: &Recording) -> Option<Summary> {
        let finding = Finding::of(&self.plan, outcome, &recording.events)?;
        let Finding { violation, explanation, subjects, time, .. } = &finding;
        let actual = explanation.as_ref().map_or(violation.what.clone(), |it| it.conflict());
        let mut summary = Summary::of_violation(violation, &actual, self.next_commands(&finding));
        summary.paragraph("Input:", &recording.input, 2);
        summary.backtrace(&violation.backtrace);
        self.describe_plan(&mut summary);
        if is_about_logs(violation) && !outcome.logs.logs.is_empty() {
            let focus = subjects.iter().find_map(|subject| {
                if let Subject::Entry { index, .. } = subject { Some(*index) } else { None }
            });
            summary.block("Logs:", &table(&outcome.logs.logs, focus));
        }
        let mut lines = Vec::new();
        for line in finding.history(summary.remaining()) {
            let text = line.text.unwrap_or_else(|| line.event.text.clone());
            let event = Event { text, ..line.event.clone() };
            lines.push((event.to_string(), repeats(&line.repeats)));
        }
        let names = Vec::from_iter(subjects.iter().map(Subject::to_string)).join(", ");
        let names = if names.is_empty() { "the cluster" } else { &names };
        let seconds = *time as f64 / SECOND as f64;
        summary.list(&format!("History of {names}, up to the failure at {seconds:.6} s:"), lines);
        Some(summary)
    }

    fn describe_plan(&self, summary: &mut Summary) {
        let settings = &self.plan.settings;
        if !settings.ignore.is_empty() {
            summary.paragraph("Ignored:", &settings.ignore.to_string(), 1);
        }
        let size = Size::from(&self.plan);
        summary.paragraph("Plan:", &format!("{size}, on the {} engine", self.engine), 1);
        let mut changed = settings.differences(&Settings::DEFAULT);
        changed.retain(|it| {
            !["ignore", "engine", "members", "clients", "duration"].contains(&it.field)
        });
        if changed.len() <= MAX_SETTINGS {
            let lines = Vec::from_iter(changed.iter().map(|setting| setting.line(settings)));
            summary.paragraph("Settings:", &lines.join(", "), 2);
        }
    }

    /// Suggests shrinking if that is worthwhile, and a look at the state when the check failed.
    fn next_commands(&self, finding: &Finding<'_>) -> Vec<String> {
        let plan = &self.plan;
        // Only the shrinker writes `expect` lines.
        let is_small = plan.expect != Default::default()
            || plan.faults.len() + plan.ops.len() <= MAX_SMALL_PLAN;
        let mut commands = Vec::new();
        if !is_small || matches!(self.origin, Origin::Seed(_)) {
            commands.push(format!("make shrink {}", self.variables()));
        }
        // The step that loops never ends, so it has no state to show.
        let event = finding.last_event.filter(|_| finding.verdict_event.is_some());
        commands.push(match event {
            Some(event) => format!("{} AT={}", self.command(), event.number),
            None => format!("{} HTML=run.html", self.command()),
        });
        commands
    }
}

impl From<&Failure> for Replay {
    fn from(failure: &Failure) -> Self {
        let Failure { engine, planted, .. } = *failure;
        Self { plan: failure.plan(), origin: failure.origin(), engine, planted }
    }
}

/// Names the members that do the same later, each with the number of its event.
fn repeats(events: &[&Event]) -> String {
    if events.is_empty() {
        return String::new();
    }
    let names = events.iter().take(MAX_REPEATS).map(|it| format!("{} at {}", it.lane, it.number));
    let more = if events.len() > MAX_REPEATS { ", …" } else { "" };
    format!(" [also {}{more}]", Vec::from_iter(names).join(", "))
}

/// Whether a violation concerns Raft's safety. The core's own assertions and checks may find it first.
fn is_about_logs(violation: &Violation) -> bool {
    use Invariant::*;
    let is_in_raft = || {
        let innermost = violation.backtrace.own_frames().into_iter().next();
        innermost.is_none_or(|frame| frame.function.contains("quorate_raft::"))
    };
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
    ) || (violation.invariant == Assertion && is_in_raft())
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
