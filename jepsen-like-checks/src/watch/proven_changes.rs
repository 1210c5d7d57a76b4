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
    pub(crate) put: PutDetail<'h>,
    pub(crate) evidence: Evidence,
}

/// What is known about the result of a put.
#[derive(Clone, Copy)]
pub(crate) enum PutDetail<'h> {
    /// The change is a delete, or a put that keeps an unobserved value or lease.
    Unknown,
    /// The value and lease in the request.
    Requested(&'h ByteString, Option<Lease>),
    /// The complete key-value.
    Complete(&'h KeyValue),
}

/// The known changes of one revision.
#[derive(Default)]
pub(crate) struct RevisionChanges<'h> {
    pub(crate) changes: Vec<Change<'h>>,
    /// The evidence that `changes` is complete and in order, or `None` if there may be others.
    pub(crate) proof_of_completeness: Option<Evidence>,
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
            let evidence = Evidence::Log(revealed.revision);
            let proven = proven_changes.revisions.entry(revealed.revision.0).or_default();
            proven.proof_of_completeness = Some(evidence);
            proven.changes.extend(revealed.events.iter().map(|event| Change {
                key: &event.kv.key,
                kind: event.kind,
                put: match event.kind {
                    EventKind::Put => PutDetail::Complete(&event.kv),
                    EventKind::Delete => PutDetail::Unknown,
                },
                evidence,
            }));
        }
        history.operations().iter().for_each(|operation| proven_changes.add_write(operation));
        history
            .operations()
            .iter()
            .for_each(|operation| proven_changes.add_returned_kvs(operation));
        proven_changes
    }

    /// Returns the numbers of completely and incompletely known revisions.
    pub(crate) fn coverage(&self) -> (usize, usize) {
        let known = self
            .revisions
            .range(2..)
            .filter(|(_, proven)| proven.proof_of_completeness.is_some())
            .count();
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
            evidence: Evidence::Operation(operation.number),
            is_complete: true,
        };
        let Some(revision) = operation.response().map(Response::revision) else { return };
        for part in operation.parts() {
            if let Exchange::Put(request, _) = part {
                write.put(request);
            } else if let Exchange::DeleteRange(request, response) = part {
                write.delete(request, response);
            }
        }
        if write.changes.is_empty() && write.is_complete {
            return; // It changed nothing, so another write made the revision.
        }
        let proven = self.revisions.entry(revision.0).or_default();
        if proven.proof_of_completeness.is_some() {
            return; // Known from the log, or a duplicate that the linearizability checker reports.
        }
        proven.proof_of_completeness = write.is_complete.then_some(write.evidence);
        proven.changes = write.changes;
    }

    /// Adds the puts that the key-values in a response reveal.
    fn add_returned_kvs(&mut self, operation: &'h Operation) {
        let evidence = Evidence::Operation(operation.number);
        // A transaction may return its own writes, which the linearizability checker verifies.
        let written = operation.response().and_then(Response::written_revision);
        let is_earlier = |kv: &&KeyValue| Some(kv.mod_revision) != written;
        for part in operation.parts() {
            let kvs = match part {
                Exchange::Range(request, response) if !request.keys_only => &response.kvs[..],
                Exchange::Put(_, response) => response.prev_kv.as_slice(),
                Exchange::DeleteRange(_, response) => &response.prev_kvs,
                Exchange::Range(..)
                | Exchange::Txn(..)
                | Exchange::Compact(..)
                | Exchange::LeaseGrant(..)
                | Exchange::LeaseRevoke(..)
                | Exchange::LeaseKeepAlive(..)
                | Exchange::LeaseTimeToLive(..)
                | Exchange::LeaseLeases(..) => &[],
            };
            kvs.iter().filter(is_earlier).for_each(|kv| self.add_kv(kv, evidence));
        }
    }

    fn add_kv(&mut self, kv: &'h KeyValue, evidence: Evidence) {
        let proven = self.revisions.entry(kv.mod_revision.0).or_default();
        let known = proven.changes.iter_mut().rfind(|change| *change.key == kv.key);
        match known {
            Some(change) if matches!(change.put, PutDetail::Complete(_)) => {}
            Some(change) if change.kind == EventKind::Put => {
                change.put = PutDetail::Complete(kv);
            }
            Some(_) => {} // A contradiction, which the linearizability checker reports.
            None if proven.proof_of_completeness.is_some() => {}
            None => proven.changes.push(Change {
                key: &kv.key,
                kind: EventKind::Put,
                put: PutDetail::Complete(kv),
                evidence,
            }),
        }
    }
}

/// Returns the highest revision in any response or in the server's log.
fn newest(history: &History) -> i64 {
    let responses = history.operations().iter().filter_map(Operation::response);
    let responses = responses.map(|response| response.revision().0);
    let messages = history.watches().iter().flat_map(|watch| &watch.messages);
    let messages = messages.map(|message| message.revision.0);
    let revealed = history.revealed().iter().map(|revealed| revealed.revision.0);
    responses.chain(messages).chain(revealed).max().unwrap_or(1)
}

/// The changes of one write.
struct WriteChanges<'h> {
    changes: Vec<Change<'h>>,
    evidence: Evidence,
    is_complete: bool,
}

impl<'h> WriteChanges<'h> {
    fn put(&mut self, request: &'h PutRequest) {
        let put = match request {
            PutRequest { ignore_value: false, ignore_lease: false, value, lease, .. } => {
                PutDetail::Requested(value, *lease)
            }
            PutRequest { .. } => PutDetail::Unknown,
        };
        self.changes.push(Change {
            key: &request.key,
            kind: EventKind::Put,
            put,
            evidence: self.evidence,
        });
    }

    fn delete(&mut self, request: &'h DeleteRangeRequest, response: &'h DeleteRangeResponse) {
        if response.deleted == 0 {
            return;
        }
        let deletion = |key: &'h ByteString| Change {
            key,
            kind: EventKind::Delete,
            put: PutDetail::Unknown,
            evidence: self.evidence,
        };
        if let KeyRange::One(_) = request.keys() {
            self.changes.push(deletion(&request.key));
        } else if request.prev_kv {
            self.changes.extend(response.prev_kvs.iter().map(|kv| deletion(&kv.key)));
        } else {
            self.is_complete = false;
        }
    }
}

/// Describes a piece of evidence for a report.
pub(crate) fn source(evidence: Evidence) -> String {
    match evidence {
        Evidence::Operation(OpNumber(op)) => format!("operation {op}"),
        Evidence::Log(_) => "the server's log".to_owned(),
        Evidence::Watch(number, message) => format!("response {message} of watch {}", number.0),
        Evidence::Message(message) => format!("response {message}"),
        Evidence::Request => "its request".to_owned(),
        Evidence::Compactions => "the compactions".to_owned(),
    }
}
