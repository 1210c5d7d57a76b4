//! Translates requests and responses from the messages of the API into the client history.

mod request;
mod response;
mod watch;

use std::fmt;
use std::sync::Arc;

use history::{ByteString, ClientId, OpNumber, Outcome, Request, Response};
use quorate_checks::history;

use crate::base::time::Micros;

pub(crate) use request::request;
pub(crate) use response::{outcome, pair};
pub(crate) use watch::{watch_message, watch_request};

/// A call that has no outcome yet.
#[derive(Debug)]
pub(crate) struct OpenCall {
    /// The number of the operation.
    pub number: u32,
    /// The session of the client.
    pub session: u64,
    /// When it was sent.
    pub invoked: Micros,
    /// The request, or `None` if the history does not record its kind.
    pub request: Option<Request>,
}

impl OpenCall {
    /// Completes the operation with its outcome. `endpoint` is the member and its boot number.
    #[must_use]
    pub(crate) fn into_record(
        self,
        outcome: Outcome,
        endpoint: Option<(usize, u64)>,
    ) -> Option<history::Operation> {
        Some(history::Operation {
            number: OpNumber(u64::from(self.number)),
            client: ClientId(self.session),
            endpoint: endpoint.map(|(at, boot)| self::endpoint(at, boot)),
            invoked: history::Micros(self.invoked),
            request: self.request?,
            outcome,
        })
    }
}

/// Removes the responses to sorted ranges, which the history does not model. They come last in a
/// lock's transactions, whose requests are recorded without them.
#[must_use]
pub(crate) fn without_sorted(mut operation: history::Operation) -> history::Operation {
    if let (Request::Txn(txn), Outcome::Ok { response: Response::Txn(response), .. }) =
        (&operation.request, &mut operation.outcome)
    {
        response.responses.truncate(txn.branch(response.succeeded).len());
    }
    operation
}

/// Returns the name of one boot of a member, such as `n1.2`.
#[must_use]
pub(crate) fn endpoint(at: usize, boot: u64) -> Arc<str> {
    Arc::from(format!("n{}.{boot}", at + 1))
}

fn bytes(bytes: &[u8]) -> ByteString {
    ByteString::from(bytes)
}

/// Displays a short summary of an outcome for the trace.
pub(crate) struct Shown<'a>(pub Option<&'a Outcome>);

impl fmt::Display for Shown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            None => f.write_str("done"),
            Some(Outcome::Ok { response: Response::Range(range), .. }) => {
                write!(f, "ok at revision {} with {} pairs", range.revision.0, range.kvs.len())
            }
            Some(Outcome::Ok { response, .. }) => {
                write!(f, "ok at revision {}", response.revision().0)
            }
            Some(Outcome::Rejected { rejection, .. }) => {
                write!(f, "refused: {}", rejection.message)
            }
            Some(Outcome::Unknown { why }) => write!(f, "unknown: {why}"),
        }
    }
}
