//! Converts events to the data of a page.

use serde_json::{Value, json};

use crate::roles::Roles;
use crate::{CallOutcome, Change, Event, Fault, Faults, Kind, Lane, Log, Micros};

/// The page numbers its lanes: first the members, then the clients, and from here the others.
const FIRST_NAMED_LANE: usize = 1 << 30;

/// The events of a run, for a page that may be updated while the run continues.
#[derive(Debug)]
pub struct Story {
    members: usize,
    /// Whether the clients are an application under test, whose events have a filter of their own.
    has_application: bool,
    /// The events that [`Self::take_events`] has not returned yet.
    rows: Vec<Value>,
    count: u64,
    /// The name of each filter, and whether it is a type of message.
    filters: Vec<(String, bool)>,
    named_lanes: Vec<Lane>,
    roles: Roles,
    faults: Faults,
    logs: Vec<Log>,
    /// For `logs.js`: the number of earlier events, the lane, and a [`Change`].
    changes: Vec<Value>,
}

impl Story {
    /// Starts an empty story of this many members.
    #[must_use]
    pub fn new(members: usize) -> Self {
        Self {
            members,
            has_application: false,
            rows: Vec::new(),
            count: 0,
            filters: Vec::new(),
            named_lanes: Vec::new(),
            roles: Roles::new(members),
            faults: Faults::default(),
            logs: vec![Log::default(); members],
            changes: Vec::new(),
        }
    }

    /// Gives the clients' events a filter of their own, because they are an application under test.
    pub fn set_application(&mut self, is_application: bool) {
        self.has_application = is_application;
    }

    /// Adds an event that has a number.
    pub fn add(&mut self, event: &Event) {
        self.roles.add(event);
        self.faults.add(event);
        let (lane, filter) = (self.lane(event.lane), self.filter(event));
        let Event { time, text, number, cause, .. } = event;
        self.rows.push(json!([time, lane, filter, text, number, cause, details(event)]));
        self.count += 1;
    }

    /// Adds an event at a time, and returns the number that it gets.
    pub fn add_at(&mut self, time: Micros, event: Event) -> u64 {
        self.add(&Event { number: self.count + 1, time, ..event });
        self.count
    }

    /// Records a member's log as of the last event. Members are counted from 0.
    pub fn set_log(&mut self, member: usize, log: &Log) {
        self.change_log(member, &log.change_from(&self.logs[member]));
    }

    /// The same, for a caller that knows what has changed.
    pub fn change_log(&mut self, member: usize, change: &Change) {
        self.logs[member].apply(change);
        let Change { first, log: Log { role, term, commit, base, entries } } = change;
        self.changes.push(json!([self.count, member, role, term, commit, base, first, entries]));
    }

    /// Returns the part of a page's data that shows the logs.
    #[must_use]
    pub fn logs(&self) -> Value {
        json!({ "logs": self.changes })
    }

    /// Returns the events since the last call, and all role spans and faults up to `now`.
    pub fn take_events(&mut self, now: Micros) -> Value {
        let mut faults = Vec::new();
        for fault in &self.faults.list {
            let (to, text) = (fault.to.unwrap_or(now), fault.to_string());
            let Fault { id, from, label, hits, event, is_skipped, .. } = fault;
            faults.push(json!([id, from, to, label, hits, { "event": event, "text": text, "isSkipped": is_skipped }]));
        }
        json!({
            "kinds": self.filters,
            "events": std::mem::take(&mut self.rows),
            "spans": self.roles.spans(now),
            "faults": faults,
        })
    }

    /// Returns the page's number for a lane. A named lane also has its name.
    fn lane(&mut self, lane: Lane) -> Value {
        match lane {
            Lane::Member(index) => index.into(),
            Lane::Client(number) => (self.members + number).into(),
            Lane::Named(..) => {
                let position = position_of(&mut self.named_lanes, lane);
                json!([FIRST_NAMED_LANE + position, lane.to_string()])
            }
            Lane::Outside => Value::Null,
        }
    }

    fn filter(&mut self, event: &Event) -> usize {
        let (name, is_message) =
            if let Kind::Send { message, .. } | Kind::Receive { message } = &event.kind {
                (message.as_str(), true)
            } else if self.has_application && matches!(event.lane, Lane::Client(_)) {
                ("Application", false)
            } else {
                (event.kind.category().name(), false)
            };
        position_of(&mut self.filters, (name.to_owned(), is_message))
    }
}

/// Finds an item in a list, or appends it.
fn position_of<T: PartialEq>(list: &mut Vec<T>, item: T) -> usize {
    if let Some(position) = list.iter().rposition(|other| *other == item) {
        return position;
    }
    list.push(item);
    list.len() - 1
}

/// Returns the fields of an event's kind that the page uses.
fn details(event: &Event) -> Value {
    match &event.kind {
        Kind::Send { to, .. } => json!({ "to": to }),
        Kind::Call { number, request } => {
            json!({ "call": number, "member": event.members().next(), "request": request })
        }
        Kind::Return { number, outcome, result } => {
            let outcome = match outcome {
                CallOutcome::Ok => "ok",
                CallOutcome::Rejected => "refused",
                CallOutcome::Unknown => "unknown",
            };
            json!({ "returns": number, "outcome": outcome, "result": result })
        }
        Kind::Violation => json!({ "isViolation": true }),
        Kind::Clue => json!({ "isClue": true }),
        Kind::Receive { .. }
        | Kind::Role { .. }
        | Kind::Voters
        | Kind::Progress
        | Kind::Entry(_)
        | Kind::Waits
        | Kind::FaultBegins { .. }
        | Kind::FaultSkipped(_)
        | Kind::FaultEnds(_)
        | Kind::Other(_) => Value::Null,
    }
}
