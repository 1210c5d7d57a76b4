//! Selects the few lines of a trace that concern a failure.
//!
//! A verdict names members (`n2`), keys (`"k03"`) and operations (`operation 28`). The selection has
//! the lines of those operations, the last writes of those keys, and the last events of those members.

use std::collections::BTreeSet;

use quorate_timeline::numbers;

use crate::base::time::{Micros, SECOND};

/// The verbs of file operations, and of other routine work. Any other line changes a member's state.
const FILE_OPERATIONS: [&str; 7] =
    ["create", "write", "sync", "sync-dir", "rename", "remove", "preallocates:"];
const ROUTINE: [&str; 14] = [
    "send", "receive", "request", "answers", "persist", "durable", "apply", "applied", "stores",
    "stored", "hub:", "tells", "speaks", "removes",
];

/// What an idle or a disconnected member keeps repeating. One line of each kind is enough.
const IDLE: [&str; 3] = ["Heartbeat", "removes 0 rows", "suspects that"];
/// Other lines may occur twice, which can be the failure.
const MAX_REPEATS: usize = 2;

/// A line of a trace.
#[derive(Clone, Copy)]
pub(crate) struct Event<'a> {
    pub line: &'a str,
    pub at: Micros,
    /// What follows the time.
    pub text: &'a str,
}

/// What a failure involves.
#[derive(Default)]
pub(crate) struct Subjects {
    members: BTreeSet<u64>,
    keys: BTreeSet<u64>,
    actors: Vec<&'static str>,
    operations: BTreeSet<u64>,
    has_watch: bool,
}

impl<'a> Event<'a> {
    pub(crate) fn parse(line: &'a str) -> Option<Self> {
        let (time, text) = line.trim_start().split_once(' ')?;
        let (seconds, micros) = time.split_once('.')?;
        let at = seconds.parse::<u64>().ok()? * SECOND + micros.parse::<u64>().ok()?;
        Some(Self { line, at, text })
    }

    /// The member whose event this is.
    fn member(&self) -> Option<u64> {
        self.text.strip_prefix('n')?.split(' ').next()?.parse().ok()
    }

    fn verb(&self) -> &str {
        self.text.split(' ').nth(1).unwrap_or_default()
    }

    /// Whether it would add nothing to the `others`.
    fn repeats<'b>(&self, mut others: impl Iterator<Item = &'b Event<'b>>) -> bool {
        match IDLE.iter().find(|kind| self.text.contains(*kind)) {
            Some(kind) => others.any(|other| other.text.contains(kind)),
            None => others.filter(|other| other.text == self.text).count() >= MAX_REPEATS,
        }
    }

    fn names(&self, prefix: &str, wanted: &BTreeSet<u64>) -> bool {
        numbers(self.text, prefix).any(|number| wanted.contains(&number))
    }
}

impl Subjects {
    pub(crate) fn of(verdict: &str, events: &[Event<'_>]) -> Self {
        let mut subjects = Self {
            members: numbers(verdict, "n").collect(),
            actors: ["lock ", "observer "]
                .into_iter()
                .filter(|it| verdict.split_inclusive(' ').any(|word| word == *it))
                .collect(),
            keys: numbers(verdict, "k").take(4).collect(),
            operations: numbers(verdict, "operation ").chain(numbers(verdict, "#")).collect(),
            has_watch: verdict.contains("watch"),
        };
        for request in events.iter().filter(|event| event.names("#", &subjects.operations)) {
            subjects.members.extend(numbers(request.text, "n"));
        }
        // A failed assertion names nothing, but happens in the member that was running.
        if subjects.members.is_empty() {
            subjects.members.extend(events.iter().rev().find_map(Event::member));
        }
        subjects
    }

    /// Names the members and keys.
    pub(crate) fn names(&self) -> String {
        let members = self.members.iter().map(|member| format!("n{member}"));
        let keys = self.keys.iter().map(|key| format!("k{key}"));
        members.chain(keys).collect::<Vec<_>>().join(", ")
    }

    /// Returns at most `count` lines, in their original order.
    pub(crate) fn select<'a>(&self, events: &[Event<'a>], count: usize) -> Vec<&'a str> {
        let is_write = |it: &&Event<'_>| it.text.contains("put ") || it.text.contains("delete ");
        let writes = events.iter().filter(is_write).filter(|it| it.names("k", &self.keys));
        let writes: BTreeSet<u64> = writes.flat_map(|it| numbers(it.text, "#")).collect();
        let is_involved = |it: &Event<'_>| it.member().is_some_and(|it| self.members.contains(&it));
        let mut chosen = BTreeSet::<usize>::new();
        let mut add_last = |mut quota: usize, is_wanted: &dyn Fn(&Event<'_>) -> bool| {
            for (index, event) in events.iter().enumerate().rev().filter(|it| is_wanted(it.1)) {
                if quota == 0 || chosen.len() == count {
                    break;
                }
                let others = chosen.iter().map(|index| &events[*index]);
                if chosen.contains(&index) || !event.repeats(others) {
                    chosen.insert(index);
                    quota -= 1;
                }
            }
        };
        add_last(3, &is_involved);
        let is_involved = |it: &Event<'_>| is_involved(it) && !FILE_OPERATIONS.contains(&it.verb());
        add_last(4, &|it| it.names("#", &self.operations));
        // Lock clients and observers have no operations in the plan.
        add_last(4, &|it| self.actors.iter().any(|actor| it.text.starts_with(actor)));
        add_last(4, &|it| self.has_watch && is_involved(it) && it.text.contains(" tells s"));
        add_last(1, &|it| it.verb() == "leads");
        add_last(4, &|it| it.names("#", &writes));
        add_last(2, &|it| is_involved(it) && it.names("k", &self.keys));
        add_last(6, &|it| is_involved(it) && !ROUTINE.contains(&it.verb()));
        add_last(12, &is_involved);
        chosen.into_iter().map(|index| events[index].line).collect()
    }
}
