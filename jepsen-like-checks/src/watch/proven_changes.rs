//! What each revision changed, as far as operations, reads and the log prove it.
//!
//! ```text
//! put, answered                    this change and no other
//! delete of one key, or with       these changes and no others
//!   the pairs it removed
//! delete of a range, without       something, but nobody says what
//! transaction, answered            all its changes, if each of them is known
//! read that shows a pair           this change, and maybe others
//! revealed by the log              these changes and no others, in this order
//! ```
//!
//! Not here: what other watches were told (`against_others.rs`).

use std::collections::BTreeMap;

use super::Evidence;
use crate::history::{
    ByteString, DeleteRangeRequest, DeleteRangeResponse, EventKind, Exchange, History, KeyRange,
    KeyValue, Lease, OpNumber, Operation, PutRequest, Response, Revision,
};

/// A change that is proven.
pub(crate) struct Change<'h> {
    pub(crate) key: &'h ByteString,
    pub(crate) kind: EventKind,
    /// What is known of the pair that was put.
    pub(crate) put: Put<'h>,
    pub(crate) by: Evidence,
}

/// What is known of a pair that was put.
#[derive(Clone, Copy)]
pub(crate) enum Put<'h> {
    /// Nothing: the change is a delete, or a put that keeps an old value which nobody shows.
    Unknown,
    /// The value and the lease that were asked for.
    Asked(&'h ByteString, Option<Lease>),
    /// The whole pair.
    Pair(&'h KeyValue),
}

/// What is proven of one revision.
#[derive(Default)]
pub(crate) struct RevisionChanges<'h> {
    pub(crate) changes: Vec<Change<'h>>,
    /// What proves that these are all changes, in this order; none if there may be others.
    pub(crate) whole: Option<Evidence>,
}

/// What is proven of each revision.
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

    /// Of how many revisions all changes are known, and of how many they are not.
    pub(crate) fn extent(&self) -> (usize, usize) {
        let known = self.revisions.range(2..).filter(|(_, proven)| proven.whole.is_some()).count();
        let all = usize::try_from(self.newest.saturating_sub(1)).unwrap_or(0);
        (known, all.saturating_sub(known))
    }

    pub(crate) fn of_revision(&self, revision: Revision) -> Option<&RevisionChanges<'h>> {
        self.revisions.get(&revision.0)
    }

    /// What is proven of the revisions from one to another, both included.
    pub(crate) fn between(
        &self,
        from: Revision,
        to: Revision,
    ) -> impl Iterator<Item = (Revision, &RevisionChanges<'h>)> {
        let range = if from <= to { from.0..to.0.saturating_add(1) } else { 0..0 };
        self.revisions.range(range).map(|(revision, proven)| (Revision(*revision), proven))
    }

    /// Adds what an answered write says that it changed.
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
            return; // By the log, or by another operation: then the judge of order objects.
        }
        proven.whole = write.whole.then_some(write.by);
        proven.changes = write.changes;
    }

    /// Adds what the pairs in an answer say of the revisions that put them.
    fn add_shown_pairs(&mut self, operation: &'h Operation) {
        let by = Evidence::Operation(operation.number);
        // A transaction may show pairs that it wrote itself. The judge of order checks these.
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
            Some(_) => {} // It contradicts a write: the judge of order objects.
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

/// The highest revision that any client was shown, or the log reveals.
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

/// The source of a proof, in a few words.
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
