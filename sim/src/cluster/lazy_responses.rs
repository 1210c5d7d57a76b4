//! The responses to ranges and writes that have left values in the store.
//!
//! Other actors run while those are loaded, so a compaction, a snapshot or a crash can come first.

use std::collections::BTreeMap;
use std::task::Poll;

use bytes::Bytes;
use prost::Message as _;
use quorate_core::api::etcdserverpb::{RangeResponse, TxnResponse};
use quorate_core::api::{Response as Applied, Unavailable, short_header};
use quorate_core::router::Response;
use quorate_core::store::{Found, FoundTxn, OmittedPairs, RecordResponse, Values};
use quorate_core::types::RequestId;

use super::body::Body;
use super::event::ReadEvent;
use super::hooks::Hooks;
use super::loader::{self, Purpose, Waiter};
use super::origin::CallOrigin;
use super::{Cluster, Name, backend_reads, responses, router};
use crate::base::violation::{Invariant, Violation};

/// The unfinished responses of one process, by number.
#[derive(Debug, Default)]
pub(crate) struct LazyResponses {
    /// What the results of apply omit, until they reach their calls.
    pub omitted: BTreeMap<RequestId, OmittedPairs>,
    all: BTreeMap<u64, LazyResponse>,
    last: u64,
}

#[derive(Debug)]
struct LazyResponse {
    origin: CallOrigin,
    kind: Kind,
    /// The revision of the store when its read began or its write was applied.
    revision: i64,
    body: Body,
}

#[derive(Debug)]
enum Kind {
    Range,
    Txn,
    /// With the response that lacks the key-values.
    Write(Box<Applied>),
}

impl LazyResponses {
    pub(crate) fn calls(&self) -> impl Iterator<Item = CallOrigin> {
        self.all.values().map(|response| response.origin)
    }
}

impl Kind {
    fn decode(&self, bytes: Bytes) -> Result<Response, prost::DecodeError> {
        Ok(match self {
            Self::Range => Response::Range(Found::from_response(&RangeResponse::decode(bytes)?)),
            Self::Txn => Response::Txn(FoundTxn::from_response(&TxnResponse::decode(bytes)?)),
            Self::Write(partial) => Response::Applied(OmittedPairs::decode(partial, bytes)),
        })
    }
}

/// Sends the response of a call that has succeeded, with the key-values that its entry omitted.
pub(crate) fn begin(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    origin: CallOrigin,
    (response, omitted): (Response, Option<OmittedPairs>),
) {
    if let CallOrigin::Client(client, number) = origin {
        let call = hooks.callers.client_call(client, number);
        cluster.report(hooks.checker.on_client_read(cluster, member, call));
    }
    let (kind, revision, message) = match (response, omitted) {
        (Response::Range(found), _) if !found.is_loaded() => {
            let revision = found.revision();
            (Kind::Range, Some(revision), found.into_message(short_header(revision)))
        }
        (Response::Txn(found), _) if !found.is_loaded() => {
            let revision = found.revision();
            (Kind::Txn, Some(revision), found.into_message(short_header(revision)))
        }
        (Response::Applied(partial), Some(omitted)) => {
            let message = omitted.into_message(&partial);
            (Kind::Write(Box::new(partial)), None, message)
        }
        (whole, _) => return responses::respond(cluster, hooks, member, origin, Ok(whole)),
    };
    let (settings, host) = (&cluster.plan.settings, &mut cluster.hosts[member]);
    let running = host.running().expect("it has a response");
    let (revision, lazy) = (revision.unwrap_or(running.store.revision()), &mut running.responses);
    lazy.last += 1;
    let (number, body) = (lazy.last, Body::new(message, settings));
    lazy.all.insert(number, LazyResponse { origin, kind, revision, body });
    // The check of a JWT compares its response with the permissions of this instant.
    if matches!(origin, CallOrigin::Signed(..)) {
        send(cluster, hooks, member, number, Values::default());
    } else {
        router::schedule(cluster, member, 1, ReadEvent::ResponseBegins(number));
    }
}

/// Continues a response with these values.
pub(crate) fn send(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    number: u64,
    mut values: Values,
) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let response = running.responses.all.get_mut(&number).expect("it is unfinished");
    let (origin, revision) = (response.origin, response.revision);
    let result = match backend_reads::step(|| response.body.send(&running.store, &mut values)) {
        Err(error) => return backend_reads::exit(cluster, hooks, member, error),
        Ok(Poll::Pending) => {
            return loader::push(cluster, hooks, member, Waiter::Response(origin, number), values);
        }
        Ok(Poll::Ready(Ok(bytes))) => Ok(response.kind.decode(bytes).expect("a response is valid")),
        Ok(Poll::Ready(Err(_))) => Err(Unavailable::Timeout.into()),
    };
    running.responses.all.remove(&number);
    if result.is_err() && running.installed_revision < Some(revision) {
        let what = format!(
            "{} lost a value of its response to {} at revision {revision}, without installing a \
             later snapshot; expected its pin to keep it",
            Name(member),
            Purpose(origin)
        );
        cluster.fail(Violation::new(Invariant::RangeResults, what));
    }
    responses::respond(cluster, hooks, member, origin, result);
}
