//! Draws a history and its violation on the timeline page.
//!
//! A history has no members, so the page has a lane for each client and each watch.

use quorate_timeline::{Category, Event, Kind, Lane, Story, Subject};
use serde_json::json;

use super::{Explanation, Violation, phrases};
use crate::history::{History, Micros, Operation, Outcome, Watch};

/// A browser becomes slow with more. The page has the subjects, and what is closest to the violation.
const MAX_EVENTS: usize = 50_000;
/// The page opens on the subjects, and on this many earlier events of their keys and leases.
const MAX_RELATED_EVENTS: usize = 40;

/// Returns a self-contained HTML page. `origin` says where the history comes from.
#[must_use]
pub fn page(history: &History, explanation: &Explanation, origin: &str) -> String {
    let Explanation { until, subjects, .. } = explanation;
    let is_subject = |event: &Event| subjects.iter().any(|subject| event.concerns(subject));
    let invariant = match explanation.violation {
        Violation::Order(_) => "linearizability",
        Violation::Watch(_) => "a guarantee of watches",
        Violation::Lease(..) => "a guarantee of leases",
        Violation::Lock(_) => "a guarantee of locks",
    };
    let mut events = events(history);
    let verdict = format!("violation of {invariant}: {}", explanation.facts.title);
    events.push(at(*until, Event::new(Lane::Outside, Kind::Violation, verdict)));
    events.sort_by_key(|event| event.time);
    let earlier = events.partition_point(|event| event.time <= until.0);
    let last = events.len().min(earlier + MAX_EVENTS / 10);
    let first = last.saturating_sub(MAX_EVENTS);

    let related = related(&events[..earlier], &is_subject);
    // A recorder's clock may start in 1970, but a page starts at 0.
    let start = if events[0].time > events[last - 1].time / 2 { events[0].time } else { 0 };
    let (mut story, mut shown, mut end) = (Story::new(0), Vec::new(), 0);
    for (position, event) in events.into_iter().enumerate().take(last) {
        let is_shown = related.contains(&position)
            || event.kind == Kind::Violation
            || (position < earlier && is_subject(&event));
        if is_shown || position >= first {
            end = event.time - start;
            let number = story.add_at(end, event);
            shown.extend(is_shown.then_some(number));
        }
    }
    let mut notes = format!("{} operations.", history.operations().len());
    if first > 0 {
        notes += " The page omits most of the earliest ones.";
    }
    if start > 0 {
        notes += &format!(" Its times are relative to {start} us.");
    }
    let (what, time) = (&explanation.facts.title, Some(until.0 - start));
    let about = json!({
        "plan": notes,
        "members": 0,
        "clients": 0,
        "end": end,
        "ops": [],
        "verdict": quorate_timeline::verdict(invariant, what, time, subjects),
        "explanation": explanation.to_string(),
        "subjects": Vec::from_iter(subjects.iter().map(Subject::to_string)),
        "history": shown,
    });
    quorate_timeline::page(origin, [about, story.take_events(end)])
}

/// Returns the positions of the last events that share a key or a lease with a subject.
fn related(events: &[Event], is_subject: &impl Fn(&Event) -> bool) -> Vec<usize> {
    let mut shared = Vec::new();
    for event in events.iter().filter(|event| is_subject(event)) {
        shared.extend(&event.subjects);
    }
    shared.sort_unstable();
    shared.dedup();
    let is_related = |position: &usize| shared.iter().any(|it| events[*position].concerns(it));
    (0..events.len()).rev().filter(is_related).take(MAX_RELATED_EVENTS).collect()
}

fn events(history: &History) -> Vec<Event> {
    let mut events = Vec::new();
    for operation in history.operations() {
        events.extend(of_operation(history.lane(operation.client), operation));
    }
    for watch in history.watches() {
        events.extend(of_watch(watch));
    }
    for end in history.lease_ends() {
        let event = note(Lane::Named("server", None), format!("removes lease {}", end.lease));
        events.push(at(end.at, event.about([Subject::Lease(end.lease.id())])));
    }
    for lock in history.locks() {
        let text = format!("acquires lock {}, with token {}", lock.key, lock.created.0);
        let event = note(history.lane(lock.client), text);
        events.push(at(lock.returned, event.about([Subject::Lease(lock.lease.id())])));
    }
    events
}

/// A history does not say when a client gave up, so such an operation has only its request.
fn of_operation(lane: Lane, operation: &Operation) -> Vec<Event> {
    let Operation { number, invoked, request, outcome, endpoint, .. } = operation;
    let mut subjects = request.subjects();
    subjects.push(Subject::Call(number.0));
    let mut request = phrases::format_request(request);
    if let Some(endpoint) = endpoint {
        request += &format!(" at {endpoint}");
    }
    let result = phrases::format_outcome(outcome);
    if matches!(outcome, Outcome::Unknown { .. }) {
        request += &format!(" ({result})");
    }
    let text = format!("#{} {request}", number.0);
    let call = Event::new(lane, Kind::Call { number: number.0, request }, text);
    let mut events = vec![at(*invoked, call.about(subjects.clone()))];
    if let Some(time) = operation.returned() {
        let event = Event::returned(lane, number.0, outcome.into(), result);
        events.push(at(time, event.about(subjects).about(outcome.subject())));
    }
    events
}

fn of_watch(watch: &Watch) -> Vec<Event> {
    let (lane, subject) =
        (Lane::Named("watch", Some(watch.number.0)), Subject::Watch(watch.number.0));
    let event = |time, text| at(time, note(lane, text).about([subject.clone()]));
    let request = event(watch.invoked, phrases::format_watch(watch));
    let mut events = vec![request.about([watch.request.keys().into()])];
    for message in &watch.messages {
        events.push(event(message.at, phrases::format_message(message)));
    }
    if let Some((time, text)) = watch.end.at().zip(phrases::format_watch_end(&watch.end)) {
        events.push(event(time, text));
    }
    events
}

fn note(lane: Lane, text: String) -> Event {
    Event::new(lane, Kind::Other(Category::Clients), text)
}

fn at(time: Micros, event: Event) -> Event {
    Event { time: time.0, ..event }
}
