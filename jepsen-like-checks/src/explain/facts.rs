//! Describes a violation as two facts and the reason why they contradict each other.

use quorate_timeline::Lane;

use super::{Violation, phrases};
use crate::history::{History, KeyRange, OpNumber, Operation, Outcome, Request, TxnOperation};
use crate::linearizable::{ContentFault, Fault, OrderFault, Witness};
use crate::watch::{self, Evidence, Guarantee};
use crate::{lease, lock};

/// The text of an explanation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Facts {
    pub(super) title: String,
    /// One or two facts, printed as (A) and (B).
    pub(super) facts: Vec<String>,
    pub(super) reason: String,
}

fn facts(title: &str, facts: &[String], reason: &str) -> Facts {
    Facts { title: title.to_owned(), facts: facts.to_vec(), reason: reason.to_owned() }
}

/// Describes a violation. It must have been found in `history`.
pub(super) fn of_violation(history: &History, violation: &Violation) -> Facts {
    match violation {
        Violation::Order(fault) => of_order_violation(history, fault),
        Violation::Watch(fault) => of_watch(history, fault),
        Violation::Lease(fault, _) => of_lease(history, fault),
        Violation::Lock(fault) => of_lock_fault(history, fault),
    }
}

fn of_order_violation(history: &History, fault: &Fault) -> Facts {
    match fault {
        Fault::Order(fault) => of_order(history, fault),
        Fault::Content(fault) => of_content(history, fault),
        Fault::NoPlacement(unseen, closest) => {
            let closest = of_order_violation(history, closest);
            let reason = format!(
                "{}. {unseen} indeterminate writes or lease expirations may have taken effect in \
                 between. Every ordering of them contradicts a response; this is the conflict in \
                 the ordering that got furthest",
                closest.reason,
            );
            Facts { reason, ..closest }
        }
        Fault::NoOrder { required, placed, stuck } => facts(
            "no linearization is consistent with all responses",
            &[describe_witness(history, stuck)],
            &format!(
                "The longest partial linearization has {placed} of {required} operations, and \
                 cannot be extended with this one",
            ),
        ),
    }
}

fn find(history: &History, number: OpNumber) -> Option<&Operation> {
    history.operations().iter().find(|operation| operation.number == number)
}

/// Describes the operation, lock or lease expiration that a witness refers to.
fn describe_witness(history: &History, witness: &Witness) -> String {
    match witness.number.and_then(|number| find(history, number)) {
        Some(operation) => of_operation(history, operation),
        None if let Some(client) = witness.client => of_lock(history.lane(client), witness),
        None => match witness.revision {
            Some(revision) => format!("{} created revision {}", witness.asked, revision.0),
            None => format!("{}, observed at {} us", witness.asked, witness.invoked.0),
        },
    }
}

/// Describes a lock acquisition, whose witness has a client but no operation number.
fn of_lock(client: Lane, witness: &Witness) -> String {
    let Witness { asked, invoked, returned, revision, .. } = witness;
    let returned = returned.map_or(0, |returned| returned.0);
    let revision = revision.map_or(0, |revision| revision.0);
    format!(
        "{client} sent at {} us: {asked}; response at {returned} us: acquired at revision \
         {revision}",
        invoked.0,
    )
}

fn of_operation(history: &History, operation: &Operation) -> String {
    let Operation { number: OpNumber(number), client, invoked, request, outcome, .. } = operation;
    let outcome_text = phrases::format_outcome(outcome);
    let response = match operation.returned() {
        Some(returned) => format!("response at {} us: {outcome_text}", returned.0),
        None => outcome_text,
    };
    let asked = phrases::format_request(request);
    let client = history.lane(*client);
    format!("{client} sent at {} us: {asked}; {response} [operation {number}]", invoked.0)
}

/// Returns the latest acknowledged write to the keys of an incorrect response. It is shown next to
/// that response if the violation names no other operation.
pub(super) fn last_writer(history: &History, fault: &ContentFault) -> Option<OpNumber> {
    let reader = find(history, fault.op.number?)?;
    let read_ranges: Vec<KeyRange<'_>> = reader.request.ranges();
    let writes = history.operations().iter().filter(|operation| {
        let written = written(&operation.request);
        operation.number != reader.number
            && matches!(operation.outcome, Outcome::Ok { .. })
            && written.iter().any(|keys| read_ranges.iter().any(|other| keys.meets(other)))
    });
    let before = writes.filter_map(|operation| {
        let revision = operation.response()?.revision();
        (revision <= fault.at).then_some((revision, operation.number))
    });
    before.max().map(|(_, number)| number)
}

/// Returns the key ranges that a request may modify.
fn written(request: &Request) -> Vec<KeyRange<'_>> {
    match request {
        Request::Put(_) | Request::DeleteRange(_) => request.keys().into_iter().collect(),
        Request::Txn(txn) => {
            let writes = txn.operations().filter(|operation| {
                matches!(operation, TxnOperation::Put(_) | TxnOperation::DeleteRange(_))
            });
            writes.filter_map(TxnOperation::keys).collect()
        }
        Request::Range(_)
        | Request::Compact(_)
        | Request::LeaseGrant(_)
        | Request::LeaseRevoke(_)
        | Request::LeaseKeepAlive(_)
        | Request::LeaseTimeToLive(_)
        | Request::LeaseLeases(_) => Vec::new(),
    }
}

fn of_order(history: &History, fault: &OrderFault) -> Facts {
    let describe = |witness: &Witness| describe_witness(history, witness);
    let monotonic = "Revisions never decrease";
    match fault {
        OrderFault::StaleRead { earlier, read } => facts(
            "a read returned stale data",
            &[describe(earlier), describe(read)],
            &format!(
                "{monotonic}, and (A) completed before (B) started, so (B) must see what (A) saw"
            ),
        ),
        OrderFault::WriteOrder { earlier, later } => facts(
            "a later write has an earlier revision",
            &[describe(earlier), describe(later)],
            &format!(
                "{monotonic}, and (A) completed before (B) started, so (B) must have the higher \
                 revision"
            ),
        ),
        OrderFault::ReadFromFuture { read, write } => facts(
            "a response includes a write that had not started",
            &[describe(read), describe(write)],
            "(A) completed before (B) started, but its revision includes (B)",
        ),
        OrderFault::RevisionWentBack { scope, earlier, later } => facts(
            &format!("the revision decreased {scope}"),
            &[describe(earlier), describe(later)],
            &format!("{monotonic}, and (A) completed before (B) started"),
        ),
        OrderFault::DuplicateRevision(one, other) => facts(
            "two writes have the same revision",
            &[describe(one), describe(other)],
            "Each revision is created by exactly one write",
        ),
        OrderFault::UnjustRejection { earlier, read } => facts(
            "an existing revision was rejected as a future revision",
            &[describe(earlier), describe(read)],
            "(A) had observed that revision before (B) started",
        ),
        OrderFault::MarkWentBack(earlier, later) => facts(
            "a compaction succeeded at an already compacted revision",
            &[describe(earlier), describe(later)],
            "Each compaction must have a higher revision than the previous one",
        ),
        OrderFault::CompactedRead { compaction, read } => facts(
            "a read returned a compacted revision",
            &[describe(compaction), describe(read)],
            "After (A), reads below its compaction revision must fail",
        ),
        OrderFault::RevisionOutOfRange(op, _)
        | OrderFault::MustBeRejected(op, _)
        | OrderFault::NobodyWrote(_, op)
        | OrderFault::WrongShape(op)
        | OrderFault::WrongGrant(op, ..)
        | OrderFault::NoReason(op, _) => facts(
            "a response is invalid in every possible state",
            &[describe(op)],
            &capitalize(&fault.to_string()),
        ),
    }
}

fn of_content(history: &History, fault: &ContentFault) -> Facts {
    let others = fault.witnesses().into_iter().filter(|other| *other != &fault.op);
    let mut list: Vec<String> = others.map(|other| describe_witness(history, other)).collect();
    if list.is_empty() {
        let writer = last_writer(history, fault).and_then(|number| find(history, number));
        list.extend(writer.map(|operation| of_operation(history, operation)));
    }
    list.push(describe_witness(history, &fault.op));
    let letter = if list.len() > 1 { "(B)" } else { "(A)" };
    let reason = format!("{letter} must reflect revision {}, but {}", fault.at.0, fault.flaw);
    facts("a response does not match the state of the keyspace", &list, &reason)
}

fn of_watch(history: &History, fault: &watch::Fault) -> Facts {
    let watch::Fault { guarantee, watch, message, at, evidence, what } = fault;
    let (title, reason) = describe_guarantee(*guarantee);
    let shown = format!("watch {} (response {message}, at {} us) received {what}", watch.0, at.0);
    let other = |number, index: usize| {
        let watch = history.watches().iter().find(|watch| watch.number == number)?;
        let message = watch.messages.get(index)?;
        let text = phrases::format_message(message);
        Some(format!(
            "watch {} (response {index}, at {} us) received: {text}",
            number.0, message.at.0
        ))
    };
    let mut list = vec![shown];
    list.extend(match evidence {
        Evidence::Operation(op) => {
            find(history, *op).map(|operation| of_operation(history, operation))
        }
        Evidence::Watch(number, index) => other(*number, *index),
        Evidence::Log(revision) if revision.0 > 1 => {
            Some(format!("the server's log of revision {} contradicts this", revision.0))
        }
        Evidence::Message(index) if index != message => other(*watch, *index),
        Evidence::Log(_) | Evidence::Message(_) | Evidence::Request | Evidence::Compactions => None,
    });
    facts(title, &list, &format!("Guarantee: {reason}"))
}

/// Returns the title for a violation of `guarantee`, and the guarantee's definition.
fn describe_guarantee(guarantee: Guarantee) -> (&'static str, &'static str) {
    match guarantee {
        Guarantee::Created => (
            "a watch has a missing or duplicate creation response",
            "the first response of a watch, and only the first, has `created` set",
        ),
        Guarantee::Filter => (
            "a watch received an event that it did not request",
            "a watch receives only events that match its key range, start revision and filters",
        ),
        Guarantee::Ordered => (
            "a watch received events out of order",
            "events are ordered by revision, and none is newer than its response header",
        ),
        Guarantee::Unique => {
            ("a watch received a duplicate event", "each event is delivered at most once")
        }
        Guarantee::Atomic => (
            "a watch received a partial revision",
            "all events of a revision arrive in one response, or in its fragments",
        ),
        Guarantee::Bookmarkable => (
            "a watch received an incorrect progress notification",
            "a progress notification means that all events up to its revision have been delivered",
        ),
        Guarantee::Resumable => (
            "a watch started at the wrong revision",
            "a watch receives every event from its start revision onward, and no earlier event",
        ),
        Guarantee::Reliable => {
            ("a watch missed an event", "the sequence of events that a watch receives has no gaps")
        }
        Guarantee::IsCreate => (
            "an event has the wrong version or create revision",
            "a put creates a key only if it did not exist, and each put increments its version",
        ),
        Guarantee::PrevKv => (
            "an event has the wrong prev_kv",
            "prev_kv is the key-value immediately before the event",
        ),
        Guarantee::Content => (
            "an event does not match any write",
            "an event reports a change that was made at its revision",
        ),
        Guarantee::Fragment => (
            "a watch response is fragmented incorrectly",
            "fragments are sent only on request, are consecutive, and have `fragment` set on all \
             but the last",
        ),
        Guarantee::Cancel => (
            "a watch was canceled without a reason, or continued after cancellation",
            "a cancellation is the last response of a watch, and either was requested or has a \
             reason",
        ),
        Guarantee::Compaction => (
            "a watch handled a compaction incorrectly",
            "compaction cancels exactly the watches that need a compacted revision, and reports \
             the compaction revision to them",
        ),
    }
}

fn of_lease(history: &History, fault: &lease::Fault) -> Facts {
    let title = match fault.rule {
        lease::Rule::EndedEarly => "a lease that ended before its time",
        lease::Rule::RenewedDead => "an expired or revoked lease was renewed",
        lease::Rule::Overdue => "a lease did not expire in time",
        lease::Rule::KeyLeft => "a key outlived its lease",
        lease::Rule::KeyTaken => "a key was deleted with a lease that it was not attached to",
    };
    let mut list = vec![describe_witness(history, &fault.earlier)];
    if fault.earlier != fault.later {
        list.push(describe_witness(history, &fault.later));
    }
    facts(title, &list, &format!("Lease {}: {}", fault.lease, fault.what))
}

/// Describes a lock violation. It must have been found in `history`.
fn of_lock_fault(history: &History, fault: &lock::Fault) -> Facts {
    let title = match fault.rule {
        lock::Rule::OneHolder => "a lock was granted to a client that could not hold it",
        lock::Rule::Fenced => "a former lock holder's write succeeded",
    };
    let list = [describe_witness(history, &fault.earlier), describe_witness(history, &fault.later)];
    facts(title, &list, &format!("Conflict: {}", fault.what))
}

fn capitalize(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map_or(String::new(), |first| first.to_uppercase().chain(letters).collect())
}
