//! Selects the rows for the timeline of a violation.
//!
//! The timeline shows the operations and watches of the two facts, and other operations on the same
//! keys or lease. If there are too many, it shows the latest, because the contradiction is at the
//! end.

use std::collections::{BTreeMap, BTreeSet};

use super::Finding;
use super::table::{Row, Table};
use super::{facts, phrases};
use crate::history::{
    ByteString, ClientId, History, KeyRange, Lease, Micros, OpNumber, Operation, Request,
    WatchNumber,
};
use crate::linearizable::Witness;
use crate::lock;
use crate::watch::Evidence;

const MOST: usize = 16;

/// The records, keys and leases involved in a violation. A `char` is a fact's label, A or B.
#[derive(Default)]
pub(super) struct Topic {
    operations: BTreeMap<OpNumber, char>,
    messages: BTreeMap<(WatchNumber, usize), char>,
    watches: BTreeSet<WatchNumber>,
    keys: Vec<(ByteString, ByteString)>,
    leases: BTreeSet<Lease>,
    end: Option<char>,
    /// Names of locks.
    locks: BTreeSet<Vec<u8>>,
    /// The lock acquisitions among the two facts, by client and invocation time.
    grants: BTreeMap<(ClientId, Micros), char>,
}

/// A column of the timeline.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Who {
    Client(ClientId),
    Watch(WatchNumber),
    Store,
}

/// Builds the timeline of the records that are relevant to `topic`.
pub(super) fn table(history: &History, mut topic: Topic) -> Table {
    topic.learn(history);
    let mut rows: Vec<(Micros, u8, Who, String, Option<char>)> = Vec::new();
    let (shown, hidden) = topic.operations(history);
    for operation in shown {
        let who = Who::Client(operation.client);
        let mark = topic.operations.get(&operation.number).copied();
        let asked = format!("{}: {}", operation.number.0, phrases::asked(&operation.request));
        rows.push((operation.invoked, 1, who, asked, mark));
        if let Some(returned) = operation.returned() {
            let came = format!("'- {}: {}", operation.number.0, phrases::came(&operation.outcome));
            rows.push((returned, 0, who, came, mark));
        }
    }
    for watch in history.watches().iter().filter(|watch| topic.watches.contains(&watch.number)) {
        let who = Who::Watch(watch.number);
        rows.push((watch.invoked, 1, who, phrases::watched(watch), None));
        for (place, message) in watch.messages.iter().enumerate() {
            let mark = topic.messages.get(&(watch.number, place)).copied();
            rows.push((message.at, 0, who, phrases::message(message), mark));
        }
        let end = watch.end.at().zip(phrases::ended(&watch.end));
        rows.extend(end.map(|(at, end)| (at, 2, who, end, None)));
    }
    for end in history.lease_ends().iter().filter(|end| topic.leases.contains(&end.lease)) {
        let made =
            end.revision.map_or(String::new(), |made| format!(", wrote revision {}", made.0));
        rows.push((end.at, 0, Who::Store, format!("lease {} removed{made}", end.lease), topic.end));
    }
    for lock in history.locks().iter().filter(|lock| topic.locks.contains(lock.name())) {
        let who = Who::Client(lock.client);
        let mark = topic.grants.get(&(lock.client, lock.invoked)).copied();
        rows.push((lock.invoked, 1, who, format!("lock {}", lock.key), mark));
        let granted = format!("'- acquired, token {}", lock.created.0);
        rows.push((lock.returned, 0, who, granted, mark));
    }
    rows.sort_by_key(|(at, turn, who, ..)| (*at, *turn, *who));
    draw(rows, hidden)
}

fn draw(rows: Vec<(Micros, u8, Who, String, Option<char>)>, hidden: usize) -> Table {
    let all: BTreeSet<Who> = rows.iter().map(|(_, _, who, ..)| *who).collect();
    let name = |who: &Who| match who {
        Who::Client(ClientId(client)) => format!("client {client}"),
        Who::Watch(WatchNumber(watch)) => format!("watch {watch}"),
        Who::Store => "server".to_owned(),
    };
    let columns = all.iter().map(name).collect();
    let place = |who: Who| all.iter().position(|other| *other == who).unwrap_or(0);
    let rows = rows
        .into_iter()
        .map(|(at, _, who, text, mark)| Row { at, column: place(who), text, mark })
        .collect();
    let left_out = match hidden {
        0 => String::new(),
        1 => "1 less relevant operation omitted".to_owned(),
        more => format!("{more} less relevant operations omitted"),
    };
    Table { columns, rows, left_out }
}

impl Topic {
    /// Returns the topic of a violation, which must have been found in `history`.
    pub(super) fn of(history: &History, finding: &Finding) -> Self {
        let mut topic = Self::default();
        match finding {
            Finding::Order(rejection) => {
                let mut witnesses = rejection.witnesses();
                // A content violation lists the incorrect response first, but the facts list it
                // last.
                if rejection.content().is_some() {
                    witnesses.reverse();
                }
                topic.marked(&witnesses);
                if let (Some(fault), 1) = (rejection.content(), witnesses.len()) {
                    let writer = facts::last_writer(history, fault);
                    if let Some(writer) = writer {
                        topic.operations.values_mut().for_each(|mark| *mark = 'B');
                        topic.operations.insert(writer, 'A');
                    }
                }
            }
            Finding::Lease(fault, _) => {
                topic.marked(&[&fault.earlier, &fault.later]);
                topic.leases.insert(fault.lease);
            }
            Finding::Watch(fault) => {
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

    /// Returns the topic of a lock violation.
    pub(super) fn of_lock(fault: &lock::Fault) -> Self {
        let mut topic = Self::default();
        topic.marked(&[&fault.earlier, &fault.later]);
        topic.leases.insert(fault.lock.lease);
        topic.locks.insert(fault.lock.name().to_vec());
        topic
    }

    fn marked(&mut self, witnesses: &[&Witness]) {
        for (witness, mark) in witnesses.iter().zip(['A', 'B']) {
            match witness.number {
                Some(number) => {
                    self.operations.entry(number).or_insert(mark);
                }
                None => match witness.client {
                    Some(client) => drop(self.grants.insert((client, witness.invoked), mark)),
                    None => self.end = Some(mark),
                },
            }
        }
    }

    /// Adds the keys and leases that the marked operations refer to.
    fn learn(&mut self, history: &History) {
        let marked: Vec<&Operation> = history
            .operations()
            .iter()
            .filter(|operation| self.operations.contains_key(&operation.number))
            .collect();
        for operation in marked {
            self.keys.extend(facts::ranges(&operation.request).into_iter().map(owned));
            self.leases.extend(lease(&operation.request));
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
        shown.truncate(MOST);
        let hidden = all.len() - shown.len();
        (shown, hidden)
    }

    fn is_related(&self, operation: &Operation) -> bool {
        let request = &operation.request;
        self.operations.contains_key(&operation.number)
            || lease(request).is_some_and(|lease| self.leases.contains(&lease))
            || matches!(request, Request::Compact(_))
            || facts::ranges(request)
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

fn lease(request: &Request) -> Option<Lease> {
    match request {
        Request::Put(put) => put.lease,
        Request::LeaseGrant(grant) => grant.lease,
        Request::LeaseRevoke(revoke) => Some(revoke.lease),
        Request::LeaseKeepAlive(keep) => Some(keep.lease),
        Request::LeaseTimeToLive(left) => Some(left.lease),
        Request::Range(_)
        | Request::DeleteRange(_)
        | Request::Txn(_)
        | Request::Compact(_)
        | Request::LeaseLeases(_) => None,
    }
}
