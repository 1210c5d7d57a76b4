//! The changes of each revision, as far as operations and the server's log prove them.
//!
//! ```text
//! acknowledged put                       exactly this change
//! delete of one key, or with prev_kv     exactly these changes
//! range delete without prev_kv           unknown changes
//! acknowledged transaction               all its changes, if each is known
//! key-value in a response                this change, and possibly others
//! the server's log                       exactly these changes, in this order
//! ```

use std::collections::BTreeMap;

use super::Evidence;
use crate::history::{
    ByteString, DeleteRangeRequest, DeleteRangeResponse, EventKind, Exchange, History, KeyRange,
    KeyValue, Lease, OpNumber, Operation, PutRequest, Response, Revision,
};

/// A change to one key, with the evidence for it.
pub(crate) struct Change<'h> {
    pub(crate) key: &'h ByteString,
    pub(crate) kind: EventKind,
    pub(crate) put: Put<'h>,
    pub(crate) by: Evidence,
}

/// What is known about the result of a put.
#[derive(Clone, Copy)]
pub(crate) enum Put<'h> {
    /// The change is a delete, or a put that keeps an unobserved value or lease.
    Unknown,
    /// The value and lease in the request.
    Asked(&'h ByteString, Option<Lease>),
    /// The complete key-value.
    Pair(&'h KeyValue),
}

/// The known changes of one revision.
#[derive(Default)]
pub(crate) struct RevisionChanges<'h> {
    pub(crate) changes: Vec<Change<'h>>,
    /// The evidence that `changes` is complete and in order, or `None` if there may be others.
    pub(crate) whole: Option<Evidence>,
}

/// The known changes of all revisions.
pub(crate) struct ProvenChanges<'h> {
    revisions: BTreeMap<i64, RevisionChanges<'h>>,
    newest: i64,
}

impl<'h> ProvenChanges<'h> {
    pub(crate) fn new(history: &'h History) -> Self {
        let mut proven_changes = Self { revisions: BTreeMap::new(), newest: newest(history) };
        for revealed in history.revealed() {
            let by = Evidence::Log(revealed.revision);
            let proven = proven_changes.revisions.entry(revealed.revision.0).or_default();
            proven.whole = Some(by);
            proven.changes.extend(revealed.events.iter().map(|event| Change {
                key: &event.kv.key,
                kind: event.kind,
                put: match event.kind {
                    EventKind::Put => Put::Pair(&event.kv),
                    EventKind::Delete => Put::Unknown,
                },
                by,
            }));
        }
        history.operations().iter().for_each(|operation| proven_changes.add_write(operation));
        history.operations().iter().for_each(|operation| proven_changes.add_shown_pairs(operation));
        proven_changes
    }

    /// Returns the numbers of completely and incompletely known revisions.
    pub(crate) fn extent(&self) -> (usize, usize) {
        let known = self.revisions.range(2..).filter(|(_, proven)| proven.whole.is_some()).count();
        let all = usize::try_from(self.newest.saturating_sub(1)).unwrap_or(0);
        (known, all.saturating_sub(known))
    }

    pub(crate) fn of_revision(&self, revision: Revision) -> Option<&RevisionChanges<'h>> {
        self.revisions.get(&revision.0)
    }

    /// Returns the known changes of the revisions `from..=to`.
    pub(crate) fn between(
        &self,
        from: Revision,
        to: Revision,
    ) -> impl Iterator<Item = (Revision, &RevisionChanges<'h>)> {
        let range = if from <= to { from.0..to.0.saturating_add(1) } else { 0..0 };
        self.revisions.range(range).map(|(revision, proven)| (Revision(*revision), proven))
    }

    /// Adds the changes of an acknowledged write.
    fn add_write(&mut self, operation: &'h Operation) {
        let mut write = WriteChanges {
            changes: Vec::new(),
            by: Evidence::Operation(operation.number),
            whole: true,
        };
        let Some(revision) = operation.response().map(Response::revision) else { return };
        for part in operation.parts() {
            if let Exchange::Put(asked, _) = part {
                write.put(asked);
            } else if let Exchange::DeleteRange(asked, told) = part {
                write.delete(asked, told);
            }
        }
        if write.changes.is_empty() && write.whole {
            return; // It changed nothing, so another write made the revision.
        }
        let proven = self.revisions.entry(revision.0).or_default();
        if proven.whole.is_some() {
            return; // Known from the log, or a duplicate that the linearizability checker reports.
        }
        proven.whole = write.whole.then_some(write.by);
        proven.changes = write.changes;
    }

    /// Adds the puts that the key-values in a response reveal.
    fn add_shown_pairs(&mut self, operation: &'h Operation) {
        let by = Evidence::Operation(operation.number);
        // A transaction may return its own writes, which the linearizability checker verifies.
        let made = operation.response().and_then(Response::made);
        let is_earlier = |pair: &&KeyValue| Some(pair.mod_revision) != made;
        for part in operation.parts() {
            let pairs = match part {
                Exchange::Range(asked, told) if !asked.keys_only => &told.kvs[..],
                Exchange::Put(_, told) => told.prev_kv.as_slice(),
                Exchange::DeleteRange(_, told) => &told.prev_kvs,
                Exchange::Range(..)
                | Exchange::Txn(..)
                | Exchange::Compact(..)
                | Exchange::LeaseGrant(..)
                | Exchange::LeaseRevoke(..)
                | Exchange::LeaseKeepAlive(..)
                | Exchange::LeaseTimeToLive(..)
                | Exchange::LeaseLeases(..) => &[],
            };
            pairs.iter().filter(is_earlier).for_each(|pair| self.pair(pair, by));
        }
    }

    fn pair(&mut self, pair: &'h KeyValue, by: Evidence) {
        let proven = self.revisions.entry(pair.mod_revision.0).or_default();
        let known = proven.changes.iter_mut().rfind(|change| *change.key == pair.key);
        match known {
            Some(change) if matches!(change.put, Put::Pair(_)) => {}
            Some(change) if change.kind == EventKind::Put => change.put = Put::Pair(pair),
            Some(_) => {} // A contradiction, which the linearizability checker reports.
            None if proven.whole.is_some() => {}
            None => proven.changes.push(Change {
                key: &pair.key,
                kind: EventKind::Put,
                put: Put::Pair(pair),
                by,
            }),
        }
    }
}

/// Returns the highest revision in any response or in the server's log.
fn newest(history: &History) -> i64 {
    let answers = history.operations().iter().filter_map(Operation::response);
    let answers = answers.map(|response| response.revision().0);
    let messages = history.watches().iter().flat_map(|watch| &watch.messages);
    let messages = messages.map(|message| message.revision.0);
    let revealed = history.revealed().iter().map(|revealed| revealed.revision.0);
    answers.chain(messages).chain(revealed).max().unwrap_or(1)
}

/// The changes of one write.
struct WriteChanges<'h> {
    changes: Vec<Change<'h>>,
    by: Evidence,
    whole: bool,
}

impl<'h> WriteChanges<'h> {
    fn put(&mut self, asked: &'h PutRequest) {
        let put = match asked {
            PutRequest { ignore_value: false, ignore_lease: false, value, lease, .. } => {
                Put::Asked(value, *lease)
            }
            PutRequest { .. } => Put::Unknown,
        };
        self.changes.push(Change { key: &asked.key, kind: EventKind::Put, put, by: self.by });
    }

    fn delete(&mut self, asked: &'h DeleteRangeRequest, told: &'h DeleteRangeResponse) {
        if told.deleted == 0 {
            return;
        }
        let gone = |key: &'h ByteString| Change {
            key,
            kind: EventKind::Delete,
            put: Put::Unknown,
            by: self.by,
        };
        if let KeyRange::One(_) = asked.keys() {
            self.changes.push(gone(&asked.key));
        } else if asked.prev_kv {
            self.changes.extend(told.prev_kvs.iter().map(|pair| gone(&pair.key)));
        } else {
            self.whole = false;
        }
    }
}

/// Describes a piece of evidence for a report.
pub(crate) fn source(by: Evidence) -> String {
    match by {
        Evidence::Operation(OpNumber(op)) => format!("operation {op}"),
        Evidence::Log(_) => "the server's log".to_owned(),
        Evidence::Watch(number, message) => format!("response {message} of watch {}", number.0),
        Evidence::Message(message) => format!("response {message}"),
        Evidence::Request => "its request".to_owned(),
        Evidence::Compactions => "the compactions".to_owned(),
    }
}
