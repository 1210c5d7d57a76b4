//! Selects the events that explain a failure.
//!
//! Most steps are heartbeats that change nothing. The story keeps the faults, the steps that changed
//! a node's report or replied to a client, and the last step, whatever it did. Near the failure, it
//! also keeps the steps behind their messages, because a wrong vote changes no report.

use std::collections::BTreeSet;

use super::paragraphs::{Importance, Paragraph, paragraphs};
use crate::checks::{Property, Stuck};
use crate::run::{Finding, Outcome};

/// The most steps that are shown before the failure, and before an earlier broken rule.
const MAX_STEPS: usize = 25;
/// The steps of a run that is stuck, which show what it keeps doing.
const STUCK_STEPS: usize = 12;
/// The last steps whose causes are shown too.
const TRACED_STEPS: usize = 10;

/// Returns all paragraphs. Those of the story are `Importance::Always`.
fn select(outcome: &Outcome, failure: &Finding) -> Vec<Paragraph> {
    let mut paragraphs = paragraphs(&outcome.trace);
    for finding in failure.cause.as_deref().into_iter().chain([failure]) {
        let end = paragraphs.partition_point(|it| it.position < finding.records);
        if let Some(stuck) = &finding.violation.stuck {
            select_stuck(&mut paragraphs, stuck);
            continue;
        }
        let is_endless =
            matches!(finding.violation.property, Property::StableLeader | Property::MessageBudget);
        // A node may get several inputs at once, after a pause or from a link that was held back.
        let steps = paragraphs[..end].iter().rev().filter(|it| !it.nodes.is_empty());
        let node = steps.clone().next().map(|it| it.nodes[0]);
        let burst = steps.take_while(|it| it.at == finding.at && Some(it.nodes[0]) == node);
        let last = if is_endless { STUCK_STEPS } else { burst.count().clamp(1, MAX_STEPS) };
        select_last(&mut paragraphs[..end], last);
        let shown = (0..end).rev().filter(|it| paragraphs[*it].importance == Importance::Always);
        let mut traced = Vec::from_iter(shown.take(TRACED_STEPS));
        // A vote that does not decide an election changes no report.
        if let Some(term) = finding.violation.term {
            let votes = (0..end).rev().filter(|it| paragraphs[*it].candidacy == Some(term));
            traced.extend(votes.take(MAX_STEPS));
        }
        for step in traced {
            for position in [vec![step], paragraphs[step].causes.clone()].concat() {
                paragraphs[position].importance = Importance::Always;
            }
        }
    }
    paragraphs
}

/// Selects the last changes, and the last `steps` of any kind.
fn select_last(paragraphs: &mut [Paragraph], steps: usize) {
    let mut changes = 0;
    let optional = paragraphs.iter_mut().rev().filter(|it| it.importance != Importance::Always);
    for (count, paragraph) in optional.enumerate() {
        let is_change = paragraph.importance == Importance::Change && changes < MAX_STEPS;
        if is_change || count < steps {
            paragraph.importance = Importance::Always;
            changes += usize::from(is_change);
        }
    }
}

/// Selects what led to the last progress, and the first steps after it. The rest only repeats those.
fn select_stuck(paragraphs: &mut [Paragraph], stuck: &Stuck) {
    let (before, after) =
        paragraphs.split_at_mut(paragraphs.partition_point(|it| it.at <= stuck.since));
    select_last(before, 0);
    let is_relevant = |it: &&mut Paragraph| it.nodes.iter().any(|node| stuck.nodes.contains(node));
    for paragraph in after.iter_mut().filter(is_relevant).take(STUCK_STEPS) {
        paragraph.importance = Importance::Always;
    }
}

/// Returns the positions of the records that the story shows.
pub(super) fn records(outcome: &Outcome, failure: &Finding) -> BTreeSet<usize> {
    let shown =
        select(outcome, failure).into_iter().filter(|it| it.importance == Importance::Always);
    shown.flat_map(|paragraph| paragraph.records).collect()
}

pub(crate) fn tell(outcome: &Outcome, failure: &Finding) -> String {
    let (mut text, mut omitted, mut stuck) = (String::new(), 0, failure.violation.stuck.as_ref());
    for Paragraph { at, lines, importance, .. } in select(outcome, failure) {
        if let Some(Stuck { since, nodes }) = stuck.take_if(|stuck| at > stuck.since) {
            let subject =
                if let [node] = nodes[..] { format!("n{node}") } else { "the cluster".to_owned() };
            text += &format!("{since:>7}  !! {subject} is stuck from here on\n");
        }
        omitted += usize::from(importance == Importance::Change);
        if importance != Importance::Always {
            continue;
        } else if omitted > 0 {
            text += &format!(
                "         ({} more steps are in the timeline)\n",
                std::mem::take(&mut omitted)
            );
        }
        text += &format!("{at:>7}  {}\n", lines.join("\n              "));
    }
    text
}
