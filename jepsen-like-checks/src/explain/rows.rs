//! Selects the rows for the timeline of a violation.
//!
//! The timeline shows the operations and watches of the two facts, and other operations on the same
//! keys or lease. If there are too many, it shows the latest, because the contradiction is at the
//! end.

use std::collections::{BTreeMap, BTreeSet};

use quorate_timeline::{Lane, Subject};

use super::Violation;
use super::table::{Row, Table};
use super::{facts, phrases};
use crate::history::{
    ByteString, ClientId, History, KeyRange, Lease, Micros, OpNumber, Operation, Request,
    WatchNumber,
};
use crate::linearizable::Witness;
use crate::watch::Evidence;

const MAX_OPERATIONS: usize = 16;

/// The records, keys and leases involved in a violation. A `char` is a fact's label, A or B.
#[derive(Default)]
pub(super) struct Topic {
    operations: BTreeMap<OpNumber, char>,
    messages: BTreeMap<(WatchNumber, usize), char>,
    watches: BTreeSet<WatchNumber>,
    keys: Vec<(ByteString, ByteString)>,
    leases: BTreeSet<Lease>,
    lease_end: Option<char>,
    /// Names of locks.
    locks: BTreeSet<Vec<u8>>,
    /// The lock acquisitions among the two facts, by client and invocation time.
    grants: BTreeMap<(ClientId, Micros), char>,
}

/// A column of the timeline.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Column {
    Client(Lane),
    Watch(WatchNumber),
    Store,
}

/// Builds the timeline of the records that are relevant to `topic`.
pub(super) fn table(history: &History, mut topic: Topic) -> Table {
    topic.add_keys_and_leases(history);
    let mut rows: Vec<(Micros, u8, Column, String, Option<char>)> = Vec::new();
    let (shown, hidden) = topic.operations(history);
    for operation in shown {
        let column = Column::Client(history.lane(operation.client));
        let mark = topic.operations.get(&operation.number).copied();
        let request =
            format!("{}: {}", operation.number.0, phrases::format_request(&operation.request));
        rows.push((operation.invoked, 1, column, request, mark));
        if let Some(returned) = operation.returned() {
            let outcome = format!(
                "'- {}: {}",
                operation.number.0,
                phrases::format_outcome(&operation.outcome)
            );
            rows.push((returned, 0, column, outcome, mark));
        }
    }
    for watch in history.watches().iter().filter(|watch| topic.watches.contains(&watch.number)) {
        let column = Column::Watch(watch.number);
        rows.push((watch.invoked, 1, column, phrases::format_watch(watch), None));
        for (index, message) in watch.messages.iter().enumerate() {
            let mark = topic.messages.get(&(watch.number, index)).copied();
            rows.push((message.at, 0, column, phrases::format_message(message), mark));
        }
        let end = watch.end.at().zip(phrases::format_watch_end(&watch.end));
        rows.extend(end.map(|(at, end)| (at, 2, column, end, None)));
    }
    for end in history.lease_ends().iter().filter(|end| topic.leases.contains(&end.lease)) {
        let revision = end
            .revision
            .map_or(String::new(), |revision| format!(", wrote revision {}", revision.0));
        rows.push((
            end.at,
            0,
            Column::Store,
            format!("lease {} removed{revision}", end.lease),
            topic.lease_end,
        ));
    }
    for lock in history.locks().iter().filter(|lock| topic.locks.contains(lock.name())) {
        let column = Column::Client(history.lane(lock.client));
        let mark = topic.grants.get(&(lock.client, lock.invoked)).copied();
        rows.push((lock.invoked, 1, column, format!("lock {}", lock.key), mark));
        let granted = format!("'- acquired, token {}", lock.created.0);
        rows.push((lock.returned, 0, column, granted, mark));
    }
    rows.sort_by_key(|(at, rank, column, ..)| (*at, *rank, *column));
    lay_out(rows, hidden)
}

fn lay_out(rows: Vec<(Micros, u8, Column, String, Option<char>)>, hidden: usize) -> Table {
    let all: BTreeSet<Column> = rows.iter().map(|(_, _, column, ..)| *column).collect();
    let name = |column: &Column| match column {
        Column::Client(lane) => lane.to_string(),
        Column::Watch(WatchNumber(watch)) => format!("watch {watch}"),
        Column::Store => "server".to_owned(),
    };
    let columns = all.iter().map(name).collect();
    let index = |column: Column| all.iter().position(|other| *other == column).unwrap_or(0);
    let rows = rows
        .into_iter()
        .map(|(at, _, column, text, mark)| Row { at, column: index(column), text, mark })
        .collect();
    let footer = match hidden {
        0 => String::new(),
        1 => "1 less relevant operation omitted".to_owned(),
        more => format!("{more} less relevant operations omitted"),
    };
    Table { columns, rows, footer }
}

impl Topic {
    /// Returns the topic of a violation, which must have been found in `history`.
    pub(super) fn of(history: &History, violation: &Violation) -> Self {
        let mut topic = Self::default();
        match violation {
            Violation::Order(fault) => {
                let mut witnesses = fault.witnesses();
                // A content violation lists the incorrect response first, but the facts list it
                // last.
                if fault.content().is_some() {
                    witnesses.reverse();
                }
                topic.mark_witnesses(&witnesses);
                if let (Some(content), 1) = (fault.content(), witnesses.len()) {
                    let writer = facts::last_writer(history, content);
                    if let Some(writer) = writer {
                        topic.operations.values_mut().for_each(|mark| *mark = 'B');
                        topic.operations.insert(writer, 'A');
                    }
                }
            }
            Violation::Lease(fault, _) => {
                topic.mark_witnesses(&[&fault.earlier, &fault.later]);
                topic.leases.insert(fault.lease);
            }
            Violation::Lock(fault) => {
                topic.mark_witnesses(&[&fault.earlier, &fault.later]);
                topic.leases.insert(fault.lock.lease);
                topic.locks.insert(fault.lock.name().to_vec());
            }
            Violation::Watch(fault) => {
                topic.watches.insert(fault.watch);
                topic.messages.insert((fault.watch, fault.message), 'A');
                match fault.evidence {
                    Evidence::Operation(op) => {
                        topic.operations.insert(op, 'B');
                    }
                    Evidence::Watch(watch, message) => {
                        topic.watches.insert(watch);
                        topic.messages.insert((watch, message), 'B');
                    }
                    Evidence::Message(message) if message != fault.message => {
                        topic.messages.insert((fault.watch, message), 'B');
                    }
                    Evidence::Message(_)
                    | Evidence::Log(_)
                    | Evidence::Request
                    | Evidence::Compactions => {}
                }
                let request = history.watches().iter().find(|watch| watch.number == fault.watch);
                topic.keys.extend(
                    request
                        .map(|watch| (watch.request.key.clone(), watch.request.range_end.clone())),
                );
            }
        }
        topic
    }

    /// Returns the operations, watches and leases of the two facts, the last fact first.
    pub(super) fn subjects(&self) -> Vec<Subject> {
        let mut operations = Vec::from_iter(&self.operations);
        operations.sort_by_key(|(_, mark)| std::cmp::Reverse(**mark));
        let mut subjects = Vec::from_iter(self.watches.iter().map(|it| Subject::Watch(it.0)));
        subjects.extend(self.leases.iter().map(|lease| Subject::Lease(lease.id())));
        subjects.extend(operations.iter().map(|(number, _)| Subject::Call(number.0)));
        subjects
    }

    fn mark_witnesses(&mut self, witnesses: &[&Witness]) {
        for (witness, mark) in witnesses.iter().zip(['A', 'B']) {
            match witness.number {
                Some(number) => {
                    self.operations.entry(number).or_insert(mark);
                }
                None => match witness.client {
                    Some(client) => drop(self.grants.insert((client, witness.invoked), mark)),
                    None => self.lease_end = Some(mark),
                },
            }
        }
    }

    /// Adds the keys and leases that the marked operations refer to.
    fn add_keys_and_leases(&mut self, history: &History) {
        let marked: Vec<&Operation> = history
            .operations()
            .iter()
            .filter(|operation| self.operations.contains_key(&operation.number))
            .collect();
        for operation in marked {
            self.keys.extend(operation.request.ranges().into_iter().map(owned));
            self.leases.extend(operation.request.lease());
        }
    }

    /// Returns the operations to show, marked ones first, and the number of omitted ones.
    fn operations<'h>(&self, history: &'h History) -> (Vec<&'h Operation>, usize) {
        let all = history.operations();
        let mut shown: Vec<&Operation> =
            all.iter().filter(|operation| self.is_related(operation)).collect();
        shown.sort_by_key(|operation| {
            let marked = self.operations.contains_key(&operation.number);
            (!marked, std::cmp::Reverse(operation.invoked))
        });
        shown.truncate(MAX_OPERATIONS);
        let hidden = all.len() - shown.len();
        (shown, hidden)
    }

    fn is_related(&self, operation: &Operation) -> bool {
        let request = &operation.request;
        self.operations.contains_key(&operation.number)
            || request.lease().is_some_and(|lease| self.leases.contains(&lease))
            || matches!(request, Request::Compact(_))
            || request
                .ranges()
                .iter()
                .any(|keys| self.keys.iter().any(|(key, end)| keys.meets(&KeyRange::new(key, end))))
    }
}

/// Converts a range to an owned `(key, range_end)`.
fn owned(keys: KeyRange<'_>) -> (ByteString, ByteString) {
    match keys {
        KeyRange::One(key) => (ByteString::from(key), ByteString::default()),
        KeyRange::Span(key, end) => (ByteString::from(key), ByteString::from(end)),
        KeyRange::From(key) => (ByteString::from(key), ByteString::from(&[0][..])),
    }
}
