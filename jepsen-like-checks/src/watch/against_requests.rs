//! Checks watch messages against the requests that clients sent. This works even for revisions
//! whose changes are unknown.
//!
//! ```text
//! put a=x    [--------- no response
//! watch a              a=x, revision 2     a matching put must have been sent by now
//! get b                      [----]        must return revision 2 or later
//! ```
//!
//! An indeterminate put creates at most one revision. Events need no matching put if they are in
//! the server's log, or if the history has no puts at all because its clients only watch.

use std::collections::{BTreeSet, HashMap};

use super::messages::{CheckedWatch, EventSummary};
use super::proven_changes::ProvenChanges;
use super::{Evidence, Fault, Guarantee};
use crate::history::{
    EventKind, History, Lease, Micros, OpNumber, Operation, Outcome, Request, Revision, WatchEvent,
    WatchMessage,
};
use crate::suffix_min::SuffixMin;

/// Identifies matching puts: the key, the value and lease unless ignored, and the revision if
/// acknowledged.
type Cause<'h> = (&'h [u8], Option<&'h [u8]>, Option<Option<Lease>>, Option<Revision>);

/// The puts that share a `Cause`.
struct MatchingPuts {
    /// When the first one was sent.
    first: Micros,
    /// How many there are.
    puts: usize,
    /// The revisions that only these puts can have created.
    revisions: BTreeSet<Revision>,
}

/// An index of the history's requests.
pub(super) struct Requests<'h> {
    /// The puts that may have taken effect; none if there are no puts at all.
    causes: Option<HashMap<Cause<'h>, MatchingPuts>>,
    /// By invocation time, the lowest revision that any linearizable request from then on observed.
    observed_revisions: SuffixMin<Micros, (Revision, OpNumber)>,
}

impl<'h> Requests<'h> {
    pub(super) fn new(history: &'h History) -> Self {
        let mut causes = None::<HashMap<Cause<'h>, MatchingPuts>>;
        for operation in history.operations() {
            for put in operation.request.puts() {
                let causes = causes.get_or_insert_default();
                if !matches!(operation.outcome, Outcome::Rejected { .. }) {
                    let value = (!put.ignore_value).then_some(&put.value[..]);
                    let lease = (!put.ignore_lease).then_some(put.lease);
                    let revision = operation.response().map(|response| response.revision());
                    let initial = MatchingPuts {
                        first: operation.invoked,
                        puts: 0,
                        revisions: BTreeSet::new(),
                    };
                    let sent = causes.entry((&put.key, value, lease, revision)).or_insert(initial);
                    (sent.first, sent.puts) = (operation.invoked.min(sent.first), sent.puts + 1);
                }
            }
        }
        let observed_revisions =
            SuffixMin::of(history.operations().iter().filter_map(observed_revision).collect());
        Self { causes, observed_revisions }
    }

    /// Checks that a put sent by time `at` can have caused the event.
    fn explain(&mut self, event: &'h WatchEvent, at: Micros) -> Result<(), &'static str> {
        let Some(causes) = &mut self.causes else { return Ok(()) };
        let (kv, revision) = (&event.kv, event.revision());
        let matching = [Some(&kv.value[..]), None].into_iter().flat_map(|value| {
            let with =
                move |lease| [Some(revision), None].map(|it| (&kv.key[..], value, lease, it));
            [Some(kv.lease), None].into_iter().flat_map(with)
        });
        let mut found = matching.filter(|it| causes.get(it).is_some_and(|sent| sent.first <= at));
        let cause = found.next().ok_or("no matching put had been sent by then")?;
        if found.next().is_none()
            && let Some(sent) = causes.get_mut(&cause)
            && sent.revisions.insert(revision)
            && sent.revisions.len() > sent.puts
        {
            return Err("every matching put already accounts for another revision");
        }
        Ok(())
    }
}

/// Returns the invocation time of a linearizable KV operation, and the revision that it started
/// from.
fn observed_revision(operation: &Operation) -> Option<(Micros, (Revision, OpNumber))> {
    let request = &operation.request;
    let is_kv_request = matches!(
        request,
        Request::Put(_) | Request::Range(_) | Request::DeleteRange(_) | Request::Txn(_)
    );
    let response = operation.response().filter(|_| is_kv_request && !request.is_serializable())?;
    let found = response
        .written_revision()
        .map_or(response.revision(), |made| Revision(made.0.saturating_sub(1)));
    Some((operation.invoked, (found, operation.number)))
}

pub(super) fn check<'h>(
    checked: &CheckedWatch<'h>,
    requests: &mut Requests<'h>,
    proven_changes: &ProvenChanges<'_>,
) -> Result<(), Box<Fault>> {
    let messages = &checked.watch.messages;
    let fault = |message: usize, evidence, what| {
        let (guarantee, watch, at) =
            (Guarantee::Content, checked.watch.number, messages[message].at);
        Err(Box::new(Fault { guarantee, watch, message, at, evidence, what }))
    };
    for (index, event) in checked.events.iter().copied() {
        let proof = proven_changes
            .of_revision(event.revision())
            .and_then(|proven| proven.proof_of_completeness);
        let needs_cause = event.kind == EventKind::Put && !matches!(proof, Some(Evidence::Log(_)));
        if needs_cause && let Err(reason) = requests.explain(event, messages[index].at) {
            let what = format!("{}, but {reason}", EventSummary(event));
            return fault(index, Evidence::Message(index), what);
        }
    }
    // Checking headers is enough, because no event is newer than its header (`messages.rs`). Skip
    // those that a client does not rely on.
    let starts_after_header = checked.watch.request.start_revision.is_none();
    let is_relevant = |it: &WatchMessage| !it.canceled && (!it.created || starts_after_header);
    for (index, message) in messages.iter().enumerate().filter(|(_, message)| is_relevant(message))
    {
        let later = requests.observed_revisions.after(&message.at);
        if let Some((found, op)) = later.filter(|(found, _)| *found < message.revision) {
            let what = format!(
                "revision {}, but operation {} was sent later and returned revision {}",
                message.revision.0, op.0, found.0
            );
            return fault(index, Evidence::Operation(op), what);
        }
    }
    Ok(())
}
