//! Reports the result of a round, and saves the files of a failed one.
//!
//! ```text
//! target/torment/seed-17/   schedule.txt   the faults, and how to rerun them
//!                           history.json   the client history, for `quorate-check`
//!                           history.html   its violation, if it has one
//!                           m1.log ...     the members' log output
//!                           m1/ ...        their final data directories
//! ```

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::PathBuf;

use quorate_checks::explain::{explain, page};
use quorate_checks::linearizable::Verdict;

use crate::recorder::Tally;
use crate::round::{Outcome, Round};
use crate::schedule::{Kind, Schedule};

/// A file that exists only for failed rounds.
pub(crate) const SCHEDULE: &str = "schedule.txt";

/// Totals over all rounds so far.
#[derive(Debug, Default)]
pub(crate) struct Total {
    rounds: usize,
    faults: BTreeMap<Kind, usize>,
    tally: Tally,
}

impl Total {
    /// Adds a round.
    pub(crate) fn add(&mut self, round: &Round, outcome: &Outcome) {
        self.rounds += 1;
        for step in &round.schedule.steps[..outcome.steps] {
            let inner = step.overlapping.as_ref().map(|(_, fault, _)| fault.kind());
            for kind in inner.into_iter().chain([step.fault.kind()]) {
                *self.faults.entry(kind).or_default() += 1;
            }
        }
        self.tally.completed += outcome.tally.completed;
        self.tally.unknown += outcome.tally.unknown;
        self.tally.events += outcome.tally.events;
        self.tally.locks += outcome.tally.locks;
    }
}

impl std::fmt::Display for Total {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let faults: Vec<String> =
            self.faults.iter().map(|(kind, times)| format!("{kind} {times}")).collect();
        let Tally { completed, unknown, events, locks } = self.tally;
        let rounds = if self.rounds == 1 { "round" } else { "rounds" };
        write!(
            f,
            "{} {rounds}, faults: {}; {completed} responses, {unknown} unknown outcomes, {events} \
             events, {locks} locks",
            self.rounds,
            faults.join(", "),
        )
    }
}

/// Prints a line, ignoring a closed stdout.
pub(crate) fn print_line(text: &str) {
    writeln!(io::stdout(), "{text}").ok();
}

/// Returns the heading of a round.
pub(crate) fn heading(schedule: &Schedule) -> String {
    let Schedule { seed, members, flags, bootstrap_kill_delay, steps: _ } = schedule;
    let killed = bootstrap_kill_delay
        .map(|after| format!(", killed {} ms into bootstrap", after.as_millis()));
    format!("seed {seed}: members {members}, {}{}", flags.join(" "), killed.unwrap_or_default())
}

/// Formats the schedule, with the number of executed steps.
fn schedule(schedule: &Schedule, done: usize) -> String {
    let mut text = format!("{}\n{done} of these steps were executed:\n", heading(schedule));
    for step in &schedule.steps {
        writeln!(text, "{:5.1} s later  {step}", step.delay.as_secs_f64())
            .expect("writing to a String cannot fail");
    }
    text
}

/// Why a round did not pass.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Failure {
    /// The cluster violated a guarantee.
    Violation,
    /// The checker exhausted its budget, so the history may hide a violation.
    Undecided,
}

impl Failure {
    /// Returns the exit code, which matches that of `quorate-check`.
    pub(crate) fn code(self) -> u8 {
        match self {
            Self::Violation => 1,
            Self::Undecided => 2,
        }
    }

    /// Returns the last line of the output, which begins with the verdict.
    pub(crate) fn summary(self, seed: u64, total: &Total) -> String {
        let verdict = match self {
            Self::Violation => "FOUND a violation",
            Self::Undecided => "UNDECIDED",
        };
        format!("torment: {verdict} with seed {seed}; {total}")
    }
}

/// Returns why a round failed, with an explanation, or `None` if it passed.
pub(crate) fn failure(outcome: &Outcome) -> Option<(Failure, String)> {
    let (failure, explanation) = match outcome.checked.as_ref().map(|all| &all.order) {
        Ok(Verdict::Linearizable(_)) => {
            (None, "The recorded client history passed all checks.".to_owned())
        }
        Ok(Verdict::Unknown(reason)) => (
            Some(Failure::Undecided),
            format!("UNDECIDED whether the history is linearizable: {reason}"),
        ),
        Ok(Verdict::Illegal(rejection)) => (Some(Failure::Violation), rejection.to_string()),
        Err(finding) => (Some(Failure::Violation), explain(&outcome.history, finding).to_string()),
    };
    if outcome.violations.is_empty() {
        return Some((failure?, explanation));
    }
    Some((Failure::Violation, format!("{}\n{explanation}", outcome.violations.join("\n"))))
}

/// Saves the schedule and history of a failed round. Returns the page, if the history has a violation.
///
/// # Errors
/// The directory cannot be written.
pub(crate) fn save(
    round: &Round,
    outcome: &Outcome,
    instructions: &str,
) -> io::Result<Option<PathBuf>> {
    let text = format!("{instructions}\n\n{}", schedule(&round.schedule, outcome.steps));
    std::fs::write(round.directory.join(SCHEDULE), text)?;
    let file = File::create(round.directory.join("history.json"))?;
    outcome.history.write(BufWriter::new(file))?;
    let Err(violation) = &outcome.checked else { return Ok(None) };
    let (history, file) = (&outcome.history, round.directory.join("history.html"));
    let origin = format!("make torment, {}", heading(&round.schedule));
    std::fs::write(&file, page(history, &explain(history, violation), &origin))?;
    Ok(Some(file))
}
