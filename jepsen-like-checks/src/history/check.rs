//! Validates the structure of records against the invariants in `history.rs` and
//! `history/watch.rs`. A well-formed record may still contain an incorrect response.

use std::fmt;

use super::message::{RangeRequest, Request, Response, Revision};
use super::record::{Record, Revealed};
use super::txn::TxnOperation;
use super::watch::{Watch, WatchNumber};
use super::{Micros, OpNumber, Operation};

/// The reason why a record is structurally invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Malformed {
    /// Two operations have this number.
    NumberUsedTwice(OpNumber),
    /// An operation returned before it was invoked. Holds the invocation and return times.
    ReturnedBeforeInvoked(OpNumber, Micros, Micros),
    /// The response does not match the request. Holds the kinds of the request and the response.
    WrongResponse(OpNumber, &'static str, &'static str),
    /// A range at revision 0 or below.
    NoSuchRevision(OpNumber, Revision),
    /// Two watches have this number.
    WatchUsedTwice(WatchNumber),
    /// A watch's timestamps are out of order. Holds the offending timestamp and the preceding one.
    WatchOutOfTime(WatchNumber, Micros, Micros),
    /// A healthy interval ends before it starts.
    EndsBeforeItBegins(Micros, Micros),
    /// This revision has two `Revealed` records.
    RevealedTwice(Revision),
    /// The `Revealed` record of the first revision contains an event of the second.
    RevealsAnother(Revision, Revision),
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NumberUsedTwice(OpNumber(op)) => {
                write!(f, "duplicate operation {op}; operation numbers must be unique")
            }
            Self::ReturnedBeforeInvoked(OpNumber(op), Micros(invoked), Micros(returned)) => write!(
                f,
                "operation {op} returned at {returned}, before its invocation at {invoked}; \
                 `returned` must be at least {invoked}",
            ),
            Self::WrongResponse(OpNumber(op), request, response) => write!(
                f,
                "operation {op} is a {request} with the response of a {response}; \
                 the outcome must be {{\"ok\":{{\"{request}\":...}}}}",
            ),
            Self::NoSuchRevision(OpNumber(op), Revision(revision)) => write!(
                f,
                "operation {op} reads at revision {revision}; it must be at least 1, or omitted \
                 for the current revision",
            ),
            Self::WatchUsedTwice(WatchNumber(watch)) => {
                write!(f, "duplicate watch {watch}; watch numbers must be unique")
            }
            Self::WatchOutOfTime(WatchNumber(watch), Micros(at), Micros(previous)) => write!(
                f,
                "watch {watch} has timestamp {at} after timestamp {previous}; its request, messages \
                 and end must be in chronological order",
            ),
            Self::EndsBeforeItBegins(Micros(from), Micros(until)) => {
                write!(
                    f,
                    "an interval starts at {from} and ends at {until}; `until` must be at least \
                     {from}"
                )
            }
            Self::RevealedTwice(Revision(revision)) => {
                write!(
                    f,
                    "duplicate record for revision {revision}; all its events must be in one \
                     record"
                )
            }
            Self::RevealsAnother(Revision(revision), Revision(other)) => write!(
                f,
                "the record for revision {revision} has an event of revision {other}; \
                 `mod_revision` must be {revision}",
            ),
        }
    }
}

impl std::error::Error for Malformed {}

/// Checks the invariants that involve only one record.
pub(super) fn record(record: &Record) -> Result<(), Malformed> {
    match record {
        Record::Operation(operation) => self::operation(operation),
        Record::Watch(watch) => self::watch(watch),
        Record::LeaseEnd(_) | Record::Lock(_) => Ok(()),
        Record::Healthy(span) if span.until < span.from => {
            Err(Malformed::EndsBeforeItBegins(span.from, span.until))
        }
        Record::Healthy(_) => Ok(()),
        Record::Revealed(Revealed { revision, events }) => {
            match events.iter().find(|event| event.revision() != *revision) {
                Some(event) => Err(Malformed::RevealsAnother(*revision, event.revision())),
                None => Ok(()),
            }
        }
    }
}

pub(super) fn operation(operation: &Operation) -> Result<(), Malformed> {
    let Operation { number, invoked, .. } = *operation;
    if let Some(returned) = operation.returned().filter(|returned| *returned < invoked) {
        return Err(Malformed::ReturnedBeforeInvoked(number, invoked, returned));
    }
    let request_kind = operation.request.kind();
    if let Some(response_kind) =
        operation.response().map(Response::kind).filter(|kind| *kind != request_kind)
    {
        return Err(Malformed::WrongResponse(number, request_kind, response_kind));
    }
    match invalid_revision(&operation.request) {
        Some(revision) => Err(Malformed::NoSuchRevision(number, revision)),
        None => Ok(()),
    }
}

/// Returns a read revision below 1, which a history must record as `None`.
fn invalid_revision(request: &Request) -> Option<Revision> {
    let check_range = |range: &RangeRequest| range.revision.filter(|revision| revision.0 < 1);
    match request {
        Request::Range(range) => check_range(range),
        Request::Txn(txn) => txn.operations().find_map(|operation| match operation {
            TxnOperation::Range(range) => check_range(range),
            TxnOperation::Put(_) | TxnOperation::DeleteRange(_) | TxnOperation::Txn(_) => None,
        }),
        Request::Put(_)
        | Request::DeleteRange(_)
        | Request::Compact(_)
        | Request::LeaseGrant(_)
        | Request::LeaseRevoke(_)
        | Request::LeaseKeepAlive(_)
        | Request::LeaseTimeToLive(_)
        | Request::LeaseLeases(_) => None,
    }
}

fn watch(watch: &Watch) -> Result<(), Malformed> {
    let mut times = watch.messages.iter().map(|message| message.at).chain(watch.end.at());
    times
        .try_fold(watch.invoked, |before, at| {
            if at < before {
                Err(Malformed::WatchOutOfTime(watch.number, at, before))
            } else {
                Ok(at)
            }
        })
        .map(|_| ())
}
