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
    LeaseRevokeResponse, OpNumber, Operation, Outcome, Record, Refusal, Request, Response,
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
pub const PATIENCE: Duration = Duration::from_secs(4);
const CONNECTING: Duration = Duration::from_secs(1);
/// The pause after a failure.
const REST: Duration = Duration::from_millis(30);
/// On average, the client reconnects to a random member once in this many requests.
const CHANGE: usize = 200;
/// Large enough for the whole keyspace.
const LARGEST: usize = 256 << 20;

/// The result of a request.
#[derive(Debug)]
pub enum Reply {
    Ok(Response),
    /// The store rejected the request, which had no effect.
    Refused,
    /// The outcome is unknown, or the request was not sent.
    Lost,
}

/// A client of a cluster.
#[derive(Debug)]
pub struct Client {
    recorder: Arc<Recorder>,
    members: Arc<[Address]>,
    /// The only member that it talks to, if there is one.
    only: Option<usize>,
    random: Random,
    id: ClientId,
    connected: Option<(usize, Channel)>,
}

impl Client {
    /// Creates a client that may connect to any member.
    pub fn new(recorder: Arc<Recorder>, members: Arc<[Address]>, random: Random) -> Self {
        let id = recorder.client();
        Self { recorder, members, only: None, random, id, connected: None }
    }

    /// Restricts the client to one member.
    pub fn of(mut self, member: usize) -> Self {
        self.only = Some(member);
        self
    }

    /// Returns the client's ID, which is part of the values that it writes.
    pub fn id(&self) -> ClientId {
        self.id
    }

    /// Sends a request and records its outcome.
    pub async fn ask(&mut self, request: Request) -> Reply {
        self.ask_numbered(request).await.1
    }

    /// Like `ask`, but also returns the operation's number, unless it was never sent.
    pub async fn ask_numbered(&mut self, request: Request) -> (Option<OpNumber>, Reply) {
        if self.random.below(CHANGE) == 0 {
            self.connected = None;
        }
        let Some((member, channel)) = self.channel().await else {
            sleep(REST).await;
            return (None, Reply::Lost);
        };
        let address = &self.members[member];
        let (life, number, invoked) =
            (address.life(), self.recorder.operation(), self.recorder.now());
        let answer = timeout(PATIENCE, send(channel, &request)).await;
        let returned = self.recorder.now();
        let endpoint = (address.life() == life).then(|| address.endpoint(life));
        let (outcome, reply) = match answer {
            Ok(Ok(response)) => {
                (Outcome::Ok { returned, response: response.clone() }, Reply::Ok(response))
            }
            Ok(Err(status)) if is_refusal(&status) => {
                let code = format!("{:?}", status.code());
                let refusal = Refusal { code, message: status.message().to_owned() };
                (Outcome::Refused { returned, refusal }, Reply::Refused)
            }
            Ok(Err(status)) => {
                let why = format!("{:?}: {}", status.code(), status.message());
                (Outcome::Unknown { why }, Reply::Lost)
            }
            Err(_) => (Outcome::Unknown { why: "no answer in time".to_owned() }, Reply::Lost),
        };
        let client = self.id;
        let operation = Operation { number, client, endpoint, invoked, request, outcome };
        self.recorder.keep(Record::Operation(operation));
        if matches!(reply, Reply::Lost) {
            self.id = self.recorder.client();
            self.connected = None;
            sleep(REST).await;
        }
        (Some(number), reply)
    }

    async fn channel(&mut self) -> Option<(usize, Channel)> {
        if self.connected.is_none() {
            let member = self.only.unwrap_or_else(|| self.random.below(self.members.len()));
            let channel = connect(&self.members[member]).await?;
            self.connected = Some((member, channel));
        }
        self.connected.clone()
    }
}

/// Connects to a member. Returns `None` on failure or timeout.
pub async fn connect(address: &Address) -> Option<Channel> {
    let endpoint = Endpoint::from_shared(address.url()).ok()?.connect_timeout(CONNECTING);
    timeout(CONNECTING, endpoint.connect()).await.ok()?.ok()
}

/// Whether an error guarantees that the request had no effect.
fn is_refusal(status: &Status) -> bool {
    let refused = matches!(
        status.code(),
        Code::InvalidArgument
            | Code::NotFound
            | Code::FailedPrecondition
            | Code::OutOfRange
            | Code::AlreadyExists
    );
    // The gRPC library uses the same codes for its own errors.
    refused && status.message().starts_with("etcdserver: ")
}

async fn send(channel: Channel, request: &Request) -> Result<Response, Status> {
    let mut kv = KvClient::new(channel.clone()).max_decoding_message_size(LARGEST);
    let mut leases = LeaseClient::new(channel);
    Ok(match request {
        Request::Put(ask) => {
            Response::Put(wire::put_done(kv.put(wire::put(ask)).await?.into_inner()))
        }
        Request::Range(ask) => {
            Response::Range(wire::range_done(kv.range(wire::range(ask)).await?.into_inner()))
        }
        Request::DeleteRange(ask) => {
            let told = kv.delete_range(wire::delete(ask)).await?;
            Response::DeleteRange(wire::delete_done(told.into_inner()))
        }
        Request::Txn(ask) => {
            Response::Txn(wire::txn_done(kv.txn(wire::txn(ask)).await?.into_inner()))
        }
        Request::Compact(ask) => {
            let ask = api::CompactionRequest { revision: ask.revision.0, physical: ask.physical };
            let told = kv.compact(ask).await?.into_inner();
            Response::Compact(CompactResponse { revision: wire::revision(told.header.as_ref()) })
        }
        Request::LeaseGrant(ask) => {
            let id = ask.lease.map_or(0, Lease::id);
            let told = leases.lease_grant(api::LeaseGrantRequest { ttl: ask.ttl, id }).await?;
            let told = told.into_inner();
            Response::LeaseGrant(LeaseGrantResponse {
                revision: wire::revision(told.header.as_ref()),
                lease: Lease::new(told.id).ok_or_else(|| nonsense("a lease with the id 0"))?,
                ttl: told.ttl,
            })
        }
        Request::LeaseRevoke(ask) => {
            let ask = api::LeaseRevokeRequest { id: ask.lease.id() };
            let told = leases.lease_revoke(ask).await?.into_inner();
            let revision = wire::revision(told.header.as_ref());
            Response::LeaseRevoke(LeaseRevokeResponse { revision })
        }
        Request::LeaseKeepAlive(ask) => {
            let ask = api::LeaseKeepAliveRequest { id: ask.lease.id() };
            let mut told = leases.lease_keep_alive(tokio_stream::once(ask)).await?.into_inner();
            let told =
                told.message().await?.ok_or_else(|| nonsense("no answer to a keep-alive"))?;
            let revision = wire::revision(told.header.as_ref());
            Response::LeaseKeepAlive(LeaseKeepAliveResponse { revision, ttl: told.ttl })
        }
        Request::LeaseTimeToLive(ask) => {
            let ask = api::LeaseTimeToLiveRequest { id: ask.lease.id(), keys: ask.keys };
            let told = leases.lease_time_to_live(ask).await?;
            Response::LeaseTimeToLive(wire::time_to_live(told.into_inner()))
        }
        Request::LeaseLeases(_) => return Err(nonsense("nobody asks for all leases here")),
    })
}

fn nonsense(what: &str) -> Status {
    Status::unknown(what)
}

#[cfg(test)]
mod tests;
