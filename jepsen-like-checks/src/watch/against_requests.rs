//! Events against what clients have asked for, and when: this holds where nobody says what a revision changed.
//!
//! ```text
//! put a=x    [--------- no answer
//! watch a              a=x, revision 2     somebody must have sent that put by now
//! get b                      [----]        its answer has revision 2 at least
//! ```
//! A history without any put is taken for that of somebody who only watches, and proves nothing about causes. Nor is
//! a cause needed for what the log reveals.
//!
//! Not here: revisions whose changes are proven (`against_changes.rs`).

use std::collections::HashMap;

use super::messages::{CheckedWatch, Named};
use super::proven_changes::ProvenChanges;
use super::{Evidence, Fault, Guarantee};
use crate::history::{
    EventKind, History, Micros, OpNumber, Operation, Outcome, Request, Revision, WatchEvent,
};
use crate::suffix_min::SuffixMin;

/// A put by its key, its value unless it keeps the old one, and its revision if it was answered.
type Cause<'h> = (&'h [u8], Option<&'h [u8]>, Option<Revision>);

/// What was asked for.
pub(super) struct Requests<'h> {
    /// When each put that may have taken effect was first sent; none if there are no puts at all.
    causes: Option<HashMap<Cause<'h>, Micros>>,
    /// When requests were sent that must be up to date, each with the lowest answer to it and all later ones.
    answers: SuffixMin<Micros, (Revision, OpNumber)>,
}

impl<'h> Requests<'h> {
    pub(super) fn new(history: &'h History) -> Self {
        let mut causes = None::<HashMap<Cause<'h>, Micros>>;
        for operation in history.operations() {
            for put in operation.request.puts() {
                let causes = causes.get_or_insert_default();
                if !matches!(operation.outcome, Outcome::Refused { .. }) {
                    let value = (!put.ignore_value).then_some(&put.value[..]);
                    let revision = operation.response().map(|told| told.revision());
                    let sent =
                        causes.entry((&put.key, value, revision)).or_insert(operation.invoked);
                    *sent = operation.invoked.min(*sent);
                }
            }
        }
        let answers = SuffixMin::of(history.operations().iter().filter_map(up_to_date).collect());
        Self { causes, answers }
    }

    /// Whether a put that was sent by this moment can have made the event.
    fn has_cause(&self, event: &WatchEvent, at: Micros) -> bool {
        let Some(causes) = &self.causes else { return true };
        let is_sent = |value, revision| {
            causes.get(&(&event.kv.key[..], value, revision)).is_some_and(|sent| *sent <= at)
        };
        let values = [Some(&event.kv.value[..]), None];
        values
            .into_iter()
            .any(|value| is_sent(value, Some(event.revision())) || is_sent(value, None))
    }
}

/// When an operation was sent and the revision in its answer, if that cannot be older than the request.
fn up_to_date(operation: &Operation) -> Option<(Micros, (Revision, OpNumber))> {
    let request = &operation.request;
    let is_of_keys = matches!(
        request,
        Request::Put(_) | Request::Range(_) | Request::DeleteRange(_) | Request::Txn(_)
    );
    let told = operation.response().filter(|_| is_of_keys && !request.is_serializable())?;
    Some((operation.invoked, (told.revision(), operation.number)))
}

pub(super) fn check(
    checked: &CheckedWatch<'_>,
    requests: &Requests<'_>,
    proven_changes: &ProvenChanges<'_>,
) -> Result<(), Box<Fault>> {
    for (message, event) in checked.events.iter().copied() {
        let (watch, at) = (checked.watch.number, checked.watch.messages[message].at);
        let fault = |evidence, what: &str| {
            let (guarantee, what) =
                (Guarantee::Content, format!("of {}, but {what}", Named(event)));
            Err(Box::new(Fault { guarantee, watch, message, at, evidence, what }))
        };
        let proof = proven_changes.of_revision(event.revision()).and_then(|proven| proven.whole);
        let needs_cause = event.kind == EventKind::Put && !matches!(proof, Some(Evidence::Log(_)));
        if needs_cause && !requests.has_cause(event, at) {
            return fault(
                Evidence::Message(message),
                "no put that was sent by then can have made that",
            );
        }
        if let Some((lowest, op)) = requests.answers.after(&at).filter(|it| it.0 < event.revision())
        {
            let what = format!(
                "operation {} was sent later, and found the store at revision {}",
                op.0, lowest.0
            );
            return fault(Evidence::Operation(op), &what);
        }
    }
    Ok(())
}
