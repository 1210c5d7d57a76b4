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

use super::messages::{CheckedWatch, Named};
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
struct Sent {
    /// When the first one was sent.
    first: Micros,
    /// How many there are.
    puts: usize,
    /// The revisions that only these puts can have created.
    made: BTreeSet<Revision>,
}

/// An index of the history's requests.
pub(super) struct Requests<'h> {
    /// The puts that may have taken effect; none if there are no puts at all.
    causes: Option<HashMap<Cause<'h>, Sent>>,
    /// By invocation time, the lowest revision that any linearizable request from then on observed.
    answers: SuffixMin<Micros, (Revision, OpNumber)>,
}

impl<'h> Requests<'h> {
    pub(super) fn new(history: &'h History) -> Self {
        let mut causes = None::<HashMap<Cause<'h>, Sent>>;
        for operation in history.operations() {
            for put in operation.request.puts() {
                let causes = causes.get_or_insert_default();
                if !matches!(operation.outcome, Outcome::Refused { .. }) {
                    let value = (!put.ignore_value).then_some(&put.value[..]);
                    let lease = (!put.ignore_lease).then_some(put.lease);
                    let revision = operation.response().map(|told| told.revision());
                    let none = Sent { first: operation.invoked, puts: 0, made: BTreeSet::new() };
                    let sent = causes.entry((&put.key, value, lease, revision)).or_insert(none);
                    (sent.first, sent.puts) = (operation.invoked.min(sent.first), sent.puts + 1);
                }
            }
        }
        let answers = SuffixMin::of(history.operations().iter().filter_map(up_to_date).collect());
        Self { causes, answers }
    }

    /// Checks that a put sent by time `at` can have caused the event.
    fn explain(&mut self, event: &'h WatchEvent, at: Micros) -> Result<(), &'static str> {
        let Some(causes) = &mut self.causes else { return Ok(()) };
        let (kv, revision) = (&event.kv, event.revision());
        let alike = [Some(&kv.value[..]), None].into_iter().flat_map(|value| {
            let with =
                move |lease| [Some(revision), None].map(|it| (&kv.key[..], value, lease, it));
            [Some(kv.lease), None].into_iter().flat_map(with)
        });
        let mut found = alike.filter(|it| causes.get(it).is_some_and(|sent| sent.first <= at));
        let cause = found.next().ok_or("no matching put had been sent by then")?;
        if found.next().is_none()
            && let Some(sent) = causes.get_mut(&cause)
            && sent.made.insert(revision)
            && sent.made.len() > sent.puts
        {
            return Err("every matching put already accounts for another revision");
        }
        Ok(())
    }
}

/// Returns the invocation time of a linearizable KV operation, and the revision that it started
/// from.
fn up_to_date(operation: &Operation) -> Option<(Micros, (Revision, OpNumber))> {
    let request = &operation.request;
    let is_of_keys = matches!(
        request,
        Request::Put(_) | Request::Range(_) | Request::DeleteRange(_) | Request::Txn(_)
    );
    let told = operation.response().filter(|_| is_of_keys && !request.is_serializable())?;
    let found = told.made().map_or(told.revision(), |made| Revision(made.0.saturating_sub(1)));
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
    for (place, event) in checked.events.iter().copied() {
        let proof = proven_changes.of_revision(event.revision()).and_then(|proven| proven.whole);
        let needs_cause = event.kind == EventKind::Put && !matches!(proof, Some(Evidence::Log(_)));
        if needs_cause && let Err(why) = requests.explain(event, messages[place].at) {
            let what = format!("{}, but {why}", Named(event));
            return fault(place, Evidence::Message(place), what);
        }
    }
    // Checking headers is enough, because no event is newer than its header (`messages.rs`). Skip
    // those that a client does not rely on.
    let starts_behind_header = checked.watch.request.start_revision.is_none();
    let counts = |it: &WatchMessage| !it.canceled && (!it.created || starts_behind_header);
    for (place, message) in messages.iter().enumerate().filter(|(_, message)| counts(message)) {
        let later = requests.answers.after(&message.at);
        if let Some((found, op)) = later.filter(|(found, _)| *found < message.revision) {
            let what = format!(
                "revision {}, but operation {} was sent later and returned revision {}",
                message.revision.0, op.0, found.0
            );
            return fault(place, Evidence::Operation(op), what);
        }
    }
    Ok(())
}
