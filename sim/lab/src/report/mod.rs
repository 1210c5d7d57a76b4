//! Presents a failure: as a summary in the terminal, and as a timeline page.

mod page;
mod paragraphs;
mod story;

use quorate_timeline::{Log, table};

pub(crate) use self::page::page;
use crate::checks::{Description, Property, Violation};
use crate::protocol::Millis;
use crate::run::{Finding, Outcome};

/// Returns the summary, without its first and last lines.
pub(crate) fn summary(outcome: &Outcome, failure: &Finding) -> String {
    let mut text = format!("What happened, in ms:\n{}", story::tell(outcome, failure));
    if let Some(cause) = &failure.cause {
        text += &describe("First, a rule was broken", cause, outcome);
    }
    let title = if failure.violation.property.is_rule() { "Broken rule" } else { "Violated" };
    text + &describe(title, failure, outcome)
}

fn describe(title: &str, finding: &Finding, outcome: &Outcome) -> String {
    let Description { name, source, expected } = finding.violation.property.describe();
    let what = &finding.violation.what;
    let mut text =
        format!("\n{title}: {name} ({source})\nExpected:  {expected}\nActual:    {what}\n");
    let is_about_raft = !matches!(
        finding.violation.property,
        Property::Hang | Property::Resources | Property::Protocol
    );
    if is_about_raft && finding.at > 0 {
        let Violation { index, stuck, .. } = &finding.violation;
        let nodes_at = |at: Millis, records: usize| {
            let logs = outcome.trace.logs(outcome.machines, records);
            // A log that lags far behind would be out of view.
            let shortest = logs.iter().map(Log::last_index).min();
            format!(
                "Nodes at {at} ms:\n{}",
                table(&logs, if stuck.is_some() { shortest } else { *index })
            )
        };
        if let Some(stuck) = stuck {
            text += &nodes_at(stuck.since, outcome.trace.position(stuck.since + 1));
        }
        text += &nodes_at(finding.at, finding.records);
    }
    text
}
