//! The summary that ends the output of every failure.
//!
//! It has the guarantee, what happened instead, the history of what it concerns, and the next
//! commands. Each part is limited, and the history fills what is left of [`MAX_LINES`].

use std::fmt;

use quorate_testkit::narration::NEW_RUN;

use super::assertions;
use crate::base::backtrace::Backtrace;
use crate::base::bug::{Bug, bug_variable};
use crate::base::shell::quote;
use crate::base::violation::Violation;
use crate::run::small_worlds::{SmallWorld, WorldFailure};
use crate::run::startup::StartupPlan;

/// The maximum length of a summary.
pub const MAX_LINES: usize = 40;
const WIDTH: usize = 118;
/// An event has its number and time before it, and its details at the end.
const ITEM_WIDTH: usize = 160;
const LABEL_WIDTH: usize = 11;
const MAX_FRAMES: usize = 4;

/// The summary of one failure.
#[derive(Clone, Debug)]
pub struct Summary {
    lines: Vec<String>,
    next: Vec<String>,
}

impl Summary {
    fn new((name, expected): (&str, &str), actual: &str, next: Vec<String>) -> Self {
        let mut summary = Self { lines: vec!["=== Failure summary ===".to_owned()], next };
        summary.paragraph("Guarantee:", name, 1);
        summary.paragraph("Expected:", expected, 2);
        summary.paragraph("Actual:", &assertions::plain(actual), 8);
        summary
    }

    pub(super) fn of_violation(violation: &Violation, actual: &str, next: Vec<String>) -> Self {
        Self::new((violation.invariant.name(), violation.invariant.guarantee()), actual, next)
    }

    /// Summarizes the path to a violation that the model checker found.
    #[must_use]
    pub fn of_steps(violation: &Violation, steps: &[String], next: String) -> Self {
        Self::of_violation(violation, &violation.what, vec![next]).with_steps(steps)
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
        let mut summary = Self::new(guarantee, &violation.what, vec![next]);
        summary.backtrace(&violation.backtrace);
        summary.paragraph(
            "Plan:",
            &plan.to_string().lines().skip(1).collect::<Vec<_>>().join(", "),
            5,
        );
        summary.with_steps(trace)
    }

    fn with_steps(mut self, steps: &[String]) -> Self {
        let last = &steps[steps.len().saturating_sub(self.remaining())..];
        let items = last.iter().map(|step| (format!("  {}", step.trim()), String::new()));
        self.list(&format!("Last {} of {} steps:", last.len(), steps.len()), items.collect());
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
        let mut summary = Self::new(guarantee, &failure.actual, vec![next]);
        summary.backtrace(&failure.violation.backtrace);
        let (scenario, steps) = failure.steps.split_at(failure.scenario_steps());
        let separator = if matches!(failure.world, SmallWorld::Startup) { ", " } else { "\n" };
        summary.paragraph("Scenario:", scenario.join(separator).trim_start_matches(NEW_RUN), 10);
        summary.with_steps(steps)
    }

    /// The summary as comments, for output that is a plan.
    #[must_use]
    pub fn as_comments(&self) -> String {
        self.to_string().lines().flat_map(|line| ["# ", line, "\n"]).collect()
    }

    /// The number of lines left for list items, after the list's heading and the next commands.
    pub(super) fn remaining(&self) -> usize {
        MAX_LINES.saturating_sub(self.lines.len() + 1 + self.next.len())
    }

    pub(super) fn paragraph(&mut self, label: &str, text: &str, max_lines: usize) {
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

    /// Adds the innermost functions of a stack, if there is one.
    pub(super) fn backtrace(&mut self, backtrace: &Backtrace) {
        let mut label = "Backtrace:";
        for frame in backtrace.own_frames().iter().take(MAX_FRAMES) {
            let line = format!("{:<LABEL_WIDTH$}{frame}", std::mem::take(&mut label));
            self.lines.push(truncate(&line, ITEM_WIDTH));
        }
    }

    /// Adds lines that are already laid out.
    pub(super) fn block(&mut self, heading: &str, text: &str) {
        self.lines.push(heading.to_owned());
        self.lines.extend(text.lines().map(str::to_owned));
    }

    /// Adds items, each with a suffix that is never cut off.
    pub(super) fn list(&mut self, heading: &str, items: Vec<(String, String)>) {
        self.lines.push(truncate(heading, ITEM_WIDTH));
        for (text, suffix) in items {
            let text = without_padding(&text.replace('\n', " "));
            self.lines.push(truncate(&text, ITEM_WIDTH - suffix.chars().count()) + &suffix);
        }
    }
}

/// Values are padded with dots, which would crowd out what tells them apart.
fn without_padding(line: &str) -> String {
    let mut line = line.to_owned();
    while line.contains("....") {
        line = line.replace("....", "...");
    }
    line
}

fn wrap(line: &str) -> Vec<String> {
    let (width, mut lines) = (WIDTH - LABEL_WIDTH - 1, Vec::<String>::new());
    let line = without_padding(line);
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
        let separator = format!("\n{:LABEL_WIDTH$}", "");
        write!(f, "{:<LABEL_WIDTH$}{}", "Next:", self.next.join(&separator))
    }
}
