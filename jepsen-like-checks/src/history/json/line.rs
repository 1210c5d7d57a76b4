//! The JSON representation of each kind of record.
//!
//! One field identifies the kind: `op`, `watch`, `lease_end`, `healthy`, `revealed` or `lock`. The
//! writer puts it first, but the reader accepts any order.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::super::lock::HeldLock;
use super::super::record::{Healthy, LeaseEnd, Record, Revealed};
use super::super::watch::{StreamId, Watch, WatchEnd, WatchMessage, WatchNumber, WatchRequest};
use super::super::{ClientId, Micros, OpNumber, Operation, Outcome, Rejection, Request, Response};
use super::problem::Problem;
use super::without_line;

/// The kind of record on a line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// An operation.
    Operation,
    /// A watch.
    Watch,
    /// A lease expiration.
    LeaseEnd,
    /// An interval in which the cluster was healthy.
    Healthy,
    /// What a revision changed.
    Revealed,
    /// A lock.
    Lock,
}

impl Kind {
    /// Returns a valid line of this kind, for error messages.
    pub(super) fn example(self) -> &'static str {
        match self {
            Self::Operation => {
                r#"{"op":1,"client":0,"endpoint":"n1","invoked":10,"returned":25,"request":{"put":{"key":"a","value":"x"}},"outcome":{"ok":{"put":{"revision":2}}}}, all on one line"#
            }
            Self::Watch => {
                r#"{"watch":1,"client":0,"stream":0,"endpoint":"n1","invoked":10,"request":{"key":"a"},"messages":[{"at":25,"revision":2,"watch_id":0,"created":true}],"end":"running"}, all on one line"#
            }
            Self::LeaseEnd => r#"{"lease_end":{"lease":7,"at":25,"revision":3}}"#,
            Self::Healthy => r#"{"healthy":{"from":10,"until":25}}"#,
            Self::Revealed => {
                r#"{"revealed":{"revision":2,"events":[{"kind":"put","kv":{"key":"a","value":"x","create_revision":2,"mod_revision":2,"version":1}}]}}, all on one line"#
            }
            Self::Lock => {
                r#"{"lock":{"client":0,"key":"jobs/1f","lease":31,"created":5,"revision":5,"invoked":10,"returned":25,"operations":[7]}}, all on one line"#
            }
        }
    }

    /// Detects the kind from the identifying field. Defaults to an operation.
    fn detect(bytes: &[u8]) -> Self {
        // Nearly all lines start like this, and the fast path avoids parsing them twice.
        if bytes.starts_with(br#"{"op":"#) {
            return Self::Operation;
        }
        // This also recognizes a truncated line, which cannot be parsed.
        if bytes.starts_with(br#"{"watch":"#) {
            return Self::Watch;
        }
        match serde_json::from_slice(bytes) {
            Ok(KindFields { watch: Some(_), .. }) => Self::Watch,
            Ok(KindFields { lease_end: Some(_), .. }) => Self::LeaseEnd,
            Ok(KindFields { healthy: Some(_), .. }) => Self::Healthy,
            Ok(KindFields { revealed: Some(_), .. }) => Self::Revealed,
            Ok(KindFields { lock: Some(_), .. }) => Self::Lock,
            Ok(KindFields {
                watch: None,
                lease_end: None,
                healthy: None,
                revealed: None,
                lock: None,
            })
            | Err(_) => Self::Operation,
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Operation => "an operation",
            Self::Watch => "a watch",
            Self::LeaseEnd => "a lease removal",
            Self::Healthy => "a healthy interval",
            Self::Revealed => "a revision record",
            Self::Lock => "a lock",
        })
    }
}

/// The fields that tell the kinds apart.
#[derive(Deserialize)]
struct KindFields {
    watch: Option<IgnoredAny>,
    lease_end: Option<IgnoredAny>,
    healthy: Option<IgnoredAny>,
    revealed: Option<IgnoredAny>,
    lock: Option<IgnoredAny>,
}

/// Parses a line.
pub(super) fn read(bytes: &[u8]) -> Result<Record, Problem> {
    let kind = Kind::detect(bytes);
    let parse_error = |error: serde_json::Error| Problem::NoRecord(kind, without_line(&error));
    Ok(match kind {
        Kind::Operation => {
            let line: Line<'_> = serde_json::from_slice(bytes).map_err(parse_error)?;
            Record::Operation(line.into_operation()?)
        }
        Kind::Watch => {
            let line: WatchLine<'_> = serde_json::from_slice(bytes).map_err(parse_error)?;
            Record::Watch(line.into_watch())
        }
        Kind::LeaseEnd | Kind::Healthy | Kind::Revealed | Kind::Lock => {
            match serde_json::from_slice(bytes).map_err(parse_error)? {
                Fact::LeaseEnd(end) => Record::LeaseEnd(end.into_owned()),
                Fact::Healthy(healthy) => Record::Healthy(healthy.into_owned()),
                Fact::Revealed(revealed) => Record::Revealed(revealed.into_owned()),
                Fact::Lock(lock) => Record::Lock(lock.into_owned()),
            }
        }
    })
}

/// A record that is serialized as an object with a single field.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Fact<'a> {
    LeaseEnd(Cow<'a, LeaseEnd>),
    Healthy(Cow<'a, Healthy>),
    Revealed(Cow<'a, Revealed>),
    Lock(Cow<'a, HeldLock>),
}

/// The serialized form of a watch.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WatchLine<'a> {
    watch: WatchNumber,
    client: ClientId,
    stream: StreamId,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    endpoint: Option<Cow<'a, str>>,
    invoked: Micros,
    request: Cow<'a, WatchRequest>,
    messages: Cow<'a, [WatchMessage]>,
    end: Cow<'a, WatchEnd>,
}

impl<'a> From<&'a Watch> for WatchLine<'a> {
    fn from(watch: &'a Watch) -> Self {
        Self {
            watch: watch.number,
            client: watch.client,
            stream: watch.stream,
            endpoint: watch.endpoint.as_deref().map(Cow::Borrowed),
            invoked: watch.invoked,
            request: Cow::Borrowed(&watch.request),
            messages: Cow::Borrowed(&watch.messages),
            end: Cow::Borrowed(&watch.end),
        }
    }
}

impl WatchLine<'_> {
    fn into_watch(self) -> Watch {
        Watch {
            number: self.watch,
            client: self.client,
            stream: self.stream,
            endpoint: self.endpoint.map(Arc::from),
            invoked: self.invoked,
            request: self.request.into_owned(),
            messages: self.messages.into_owned(),
            end: self.end.into_owned(),
        }
    }
}

/// The serialized form of an operation.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Line<'a> {
    op: OpNumber,
    client: ClientId,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    endpoint: Option<Cow<'a, str>>,
    invoked: Micros,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    returned: Option<Micros>,
    request: Cow<'a, Request>,
    outcome: Ending<'a>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Ending<'a> {
    Ok(Cow<'a, Response>),
    Refused(Cow<'a, Rejection>),
    Unknown(Cow<'a, str>),
}

impl<'a> From<&'a Operation> for Line<'a> {
    fn from(operation: &'a Operation) -> Self {
        Self {
            op: operation.number,
            client: operation.client,
            endpoint: operation.endpoint.as_deref().map(Cow::Borrowed),
            invoked: operation.invoked,
            returned: operation.returned(),
            request: Cow::Borrowed(&operation.request),
            outcome: match &operation.outcome {
                Outcome::Ok { response, .. } => Ending::Ok(Cow::Borrowed(response)),
                Outcome::Rejected { rejection, .. } => Ending::Refused(Cow::Borrowed(rejection)),
                Outcome::Unknown { why } => Ending::Unknown(Cow::Borrowed(why)),
            },
        }
    }
}

impl Line<'_> {
    fn into_operation(self) -> Result<Operation, Problem> {
        let outcome = match (self.outcome, self.returned) {
            (Ending::Ok(response), Some(returned)) => {
                Outcome::Ok { returned, response: response.into_owned() }
            }
            (Ending::Refused(rejection), Some(returned)) => {
                Outcome::Rejected { returned, rejection: rejection.into_owned() }
            }
            (Ending::Unknown(why), None) => Outcome::Unknown { why: why.into_owned() },
            (Ending::Ok(_) | Ending::Refused(_), None) => return Err(Problem::NoReturn),
            (Ending::Unknown(_), Some(_)) => return Err(Problem::ReturnOfUnknown),
        };
        Ok(Operation {
            number: self.op,
            client: self.client,
            endpoint: self.endpoint.map(Arc::from),
            invoked: self.invoked,
            request: self.request.into_owned(),
            outcome,
        })
    }
}
