//! A client that records every operation. It has one connection, and one request in flight.
//!
//! - A response is recorded as a success.
//! - An etcd error that rules out any effect is recorded as a rejection.
//! - Any other error is indeterminate, so the client continues under a new ID.
//! - A failure to connect is not recorded, because the request was never sent.
//!
//! A client picks another member after an indeterminate result, and occasionally at random.

use std::sync::Arc;
use std::time::Duration;

use quorate_checks::history::{
    ClientId, CompactResponse, Lease, LeaseGrantResponse, LeaseKeepAliveResponse,
    LeaseRevokeResponse, OpNumber, Operation, Outcome, Record, Rejection, Request, Response,
};
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use crate::address::Address;
use crate::random::Random;
use crate::recorder::Recorder;
use crate::wire::api::kv_client::KvClient;
use crate::wire::api::lease_client::LeaseClient;
use crate::wire::{self, api};

/// etcd's own request timeout is about seven seconds.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after a failure.
const BACKOFF: Duration = Duration::from_millis(30);
/// On average, the client reconnects to a random member once in this many requests.
const RECONNECT_ONE_IN: usize = 200;
/// Large enough for the whole keyspace.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

/// The result of a request.
#[derive(Debug)]
pub(crate) enum Reply {
    Ok(Response),
    /// The store rejected the request, which had no effect.
    Rejected,
    /// The outcome is unknown, or the request was not sent.
    Unknown,
}

/// A client of a cluster.
#[derive(Debug)]
pub(crate) struct Client {
    recorder: Arc<Recorder>,
    members: Arc<[Address]>,
    /// The only member that it talks to, if there is one.
    pinned_member: Option<usize>,
    random: Random,
    id: ClientId,
    connected: Option<(usize, Channel)>,
}

impl Client {
    /// Creates a client that may connect to any member.
    pub(crate) fn new(recorder: Arc<Recorder>, members: Arc<[Address]>, random: Random) -> Self {
        let id = recorder.next_client();
        Self { recorder, members, pinned_member: None, random, id, connected: None }
    }

    /// Restricts the client to one member.
    pub(crate) fn pinned_to(mut self, member: usize) -> Self {
        self.pinned_member = Some(member);
        self
    }

    /// Returns the client's ID, which is part of the values that it writes.
    pub(crate) fn id(&self) -> ClientId {
        self.id
    }

    /// Sends a request and records its outcome.
    pub(crate) async fn call(&mut self, request: Request) -> Reply {
        self.call_numbered(request).await.1
    }

    /// Like `call`, but also returns the operation's number, unless it was never sent.
    pub(crate) async fn call_numbered(&mut self, request: Request) -> (Option<OpNumber>, Reply) {
        if self.random.below(RECONNECT_ONE_IN) == 0 {
            self.connected = None;
        }
        let Some((member, channel)) = self.channel().await else {
            sleep(BACKOFF).await;
            return (None, Reply::Unknown);
        };
        let address = &self.members[member];
        let (incarnation, number, invoked) =
            (address.incarnation(), self.recorder.next_operation(), self.recorder.now());
        let result = timeout(REQUEST_TIMEOUT, send(channel, &request)).await;
        let returned = self.recorder.now();
        let endpoint =
            (address.incarnation() == incarnation).then(|| address.endpoint(incarnation));
        let (outcome, reply) = match result {
            Ok(Ok(response)) => {
                (Outcome::Ok { returned, response: response.clone() }, Reply::Ok(response))
            }
            Ok(Err(status)) if is_rejection(&status) => {
                let code = format!("{:?}", status.code());
                let rejection = Rejection { code, message: status.message().to_owned() };
                (Outcome::Rejected { returned, rejection }, Reply::Rejected)
            }
            Ok(Err(status)) => {
                let why = format!("{:?}: {}", status.code(), status.message());
                (Outcome::Unknown { why }, Reply::Unknown)
            }
            Err(_) => (Outcome::Unknown { why: "no answer in time".to_owned() }, Reply::Unknown),
        };
        let client = self.id;
        let operation = Operation { number, client, endpoint, invoked, request, outcome };
        self.recorder.record(Record::Operation(operation));
        if matches!(reply, Reply::Unknown) {
            self.id = self.recorder.next_client();
            self.connected = None;
            sleep(BACKOFF).await;
        }
        (Some(number), reply)
    }

    async fn channel(&mut self) -> Option<(usize, Channel)> {
        if self.connected.is_none() {
            let member =
                self.pinned_member.unwrap_or_else(|| self.random.below(self.members.len()));
            let channel = connect(&self.members[member]).await?;
            self.connected = Some((member, channel));
        }
        self.connected.clone()
    }
}

/// Connects to a member. Returns `None` on failure or timeout.
pub(crate) async fn connect(address: &Address) -> Option<Channel> {
    let endpoint = Endpoint::from_shared(address.url()).ok()?.connect_timeout(CONNECT_TIMEOUT);
    timeout(CONNECT_TIMEOUT, endpoint.connect()).await.ok()?.ok()
}

/// Whether an error guarantees that the request had no effect.
fn is_rejection(status: &Status) -> bool {
    let is_definite = matches!(
        status.code(),
        Code::InvalidArgument
            | Code::NotFound
            | Code::FailedPrecondition
            | Code::OutOfRange
            | Code::AlreadyExists
    );
    // The gRPC library uses the same codes for its own errors.
    is_definite && status.message().starts_with("etcdserver: ")
}

async fn send(channel: Channel, request: &Request) -> Result<Response, Status> {
    let mut kv = KvClient::new(channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
    let mut leases = LeaseClient::new(channel);
    Ok(match request {
        Request::Put(body) => {
            Response::Put(wire::put_response(kv.put(wire::put(body)).await?.into_inner()))
        }
        Request::Range(body) => {
            Response::Range(wire::range_response(kv.range(wire::range(body)).await?.into_inner()))
        }
        Request::DeleteRange(body) => {
            let response = kv.delete_range(wire::delete(body)).await?;
            Response::DeleteRange(wire::delete_response(response.into_inner()))
        }
        Request::Txn(body) => {
            Response::Txn(wire::txn_response(kv.txn(wire::txn(body)).await?.into_inner()))
        }
        Request::Compact(body) => {
            let body =
                api::CompactionRequest { revision: body.revision.0, physical: body.physical };
            let response = kv.compact(body).await?.into_inner();
            Response::Compact(CompactResponse {
                revision: wire::revision(response.header.as_ref()),
            })
        }
        Request::LeaseGrant(body) => {
            let id = body.lease.map_or(0, Lease::id);
            let response = leases.lease_grant(api::LeaseGrantRequest { ttl: body.ttl, id }).await?;
            let response = response.into_inner();
            Response::LeaseGrant(LeaseGrantResponse {
                revision: wire::revision(response.header.as_ref()),
                lease: Lease::new(response.id)
                    .ok_or_else(|| protocol_error("a lease with the id 0"))?,
                ttl: response.ttl,
            })
        }
        Request::LeaseRevoke(body) => {
            let body = api::LeaseRevokeRequest { id: body.lease.id() };
            let response = leases.lease_revoke(body).await?.into_inner();
            let revision = wire::revision(response.header.as_ref());
            Response::LeaseRevoke(LeaseRevokeResponse { revision })
        }
        Request::LeaseKeepAlive(body) => {
            let body = api::LeaseKeepAliveRequest { id: body.lease.id() };
            let mut response =
                leases.lease_keep_alive(tokio_stream::once(body)).await?.into_inner();
            let response = response
                .message()
                .await?
                .ok_or_else(|| protocol_error("no answer to a keep-alive"))?;
            let revision = wire::revision(response.header.as_ref());
            Response::LeaseKeepAlive(LeaseKeepAliveResponse { revision, ttl: response.ttl })
        }
        Request::LeaseTimeToLive(body) => {
            let body = api::LeaseTimeToLiveRequest { id: body.lease.id(), keys: body.keys };
            let response = leases.lease_time_to_live(body).await?;
            Response::LeaseTimeToLive(wire::time_to_live(response.into_inner()))
        }
        Request::LeaseLeases(_) => return Err(protocol_error("nobody asks for all leases here")),
    })
}

fn protocol_error(message: &str) -> Status {
    Status::unknown(message)
}

#[cfg(test)]
mod tests;
