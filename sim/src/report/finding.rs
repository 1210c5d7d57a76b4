//! Locates a violation in the events of its run.

use quorate_checks::explain::Explanation;
use quorate_timeline::{Event, Kind, Lane, Subject};

use super::history::{self, Line};
use crate::base::time::Micros;
use crate::base::violation::Violation;
use crate::plan::Plan;
use crate::run::Outcome;

/// More subjects would each get too few lines.
const MAX_MEMBERS: usize = 3;
const MAX_OTHER_SUBJECTS: usize = 4;

/// A violation, what it concerns, and what happened before it.
pub(super) struct Finding<'a> {
    pub violation: &'a Violation,
    /// The history checker's account, if it has found the violation.
    pub explanation: Option<Explanation>,
    /// When the run first went wrong. A check at its end can report an earlier time.
    pub time: Micros,
    /// The events up to that time.
    pub events: &'a [Event],
    /// The event that reports it. A run that was stopped in a loop has none.
    pub verdict_event: Option<&'a Event>,
    /// The last event before the check failed.
    pub last_event: Option<&'a Event>,
    /// The members come last.
    pub subjects: Vec<Subject>,
}

impl<'a> Finding<'a> {
    /// Returns `None` if the run has passed.
    pub(super) fn of(plan: &Plan, outcome: &'a Outcome, all: &'a [Event]) -> Option<Self> {
        let violation = outcome.verdict.as_ref().err()?;
        let explanation = outcome.explanation(plan);
        let earlier_time = explanation.as_ref().map(|it| it.until.0).or(violation.time);
        let time = earlier_time.unwrap_or(outcome.simulated);
        let verdict_event = all.last().filter(|event| event.kind == Kind::Violation);
        let events = &all[..all.len() - usize::from(verdict_event.is_some())];
        let events = &events[..events.partition_point(|event| event.time <= time)];

        let mut subjects = match (&explanation, verdict_event) {
            (Some(explanation), _) => explanation.subjects.clone(),
            (None, Some(event)) => event.subjects.clone(),
            (None, None) if !violation.subjects.is_empty() => violation.subjects.clone(),
            (None, None) => events.last().map(|event| event.subjects.clone()).unwrap_or_default(),
        };
        let last_event = match verdict_event.and_then(|event| event.cause) {
            _ if earlier_time.is_some() => {
                subjects.first().map_or(events.last(), |subject| last_of(subject, events))
            }
            Some(number) => history::find(events, number),
            None => events.last(),
        };
        if subjects.iter().all(|subject| subject.member().is_none()) {
            let members = serving_members(events, &subjects);
            subjects.extend(members.into_iter().map(Subject::Member));
        }
        if subjects.iter().all(|subject| subject.member().is_none())
            && let Some(Event { lane: Lane::Member(member), .. }) = last_event
        {
            subjects.push(Subject::Member(*member));
        }
        let subjects = most_important(subjects);
        Some(Self { violation, explanation, time, events, verdict_event, last_event, subjects })
    }

    /// Selects at most `count` events, in their order.
    pub(super) fn history(&self, count: usize) -> Vec<Line<'a>> {
        history::select(self.events, &self.subjects, self.last_event, count)
    }
}

/// Returns the last event of a subject. Those of a watch include those of its watcher.
fn last_of<'a>(subject: &Subject, events: &'a [Event]) -> Option<&'a Event> {
    let own = events.iter().filter(|event| event.concerns(subject));
    let is_watcher = |it: &&Subject| matches!(it, Subject::Watcher { id: Some(_), .. });
    let watcher = own.flat_map(|event| &event.subjects).find(is_watcher);
    events.iter().rfind(|it| it.concerns(subject) || watcher.is_some_and(|own| it.concerns(own)))
}

/// Returns the members to which clients have sent the calls and watches among the subjects.
fn serving_members(events: &[Event], subjects: &[Subject]) -> Vec<usize> {
    let mut members = Vec::new();
    for subject in subjects.iter().filter(|it| matches!(it, Subject::Call(_) | Subject::Watch(_))) {
        let request = events.iter().find(|event| event.concerns(subject));
        members.extend(request.into_iter().flat_map(Event::members));
    }
    members
}

fn most_important(subjects: Vec<Subject>) -> Vec<Subject> {
    let (mut members, mut others) = (Vec::new(), Vec::new());
    for subject in subjects {
        let list = if subject.member().is_some() { &mut members } else { &mut others };
        if !list.iter().any(|known: &Subject| known.overlaps(&subject)) {
            list.push(subject);
        }
    }
    others.truncate(MAX_OTHER_SUBJECTS);
    others.extend(members.into_iter().take(MAX_MEMBERS));
    others
}
