//! The non-blocking Lock and Election calls: `Unlock`, `Proclaim`, `Leader` and `Resign`. Each
//! translates to a single KV request.
//!
//! Difference from etcd: a `Proclaim` without a lease keeps the key's current lease. etcd grants a
//! new one.

use alloc::boxed::Box;

use super::{Failure, Next, Response, keys};
use crate::api::etcdserverpb::PutRequest;
use crate::api::etcdserverpb::request_op::Request as Op;
use crate::api::v3electionpb::{
    LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest, ProclaimResponse, ResignRequest,
    ResignResponse,
};
use crate::api::v3lockpb::{UnlockRequest, UnlockResponse};
use crate::api::{Failure as CallFailure, Response as Applied};
use crate::router::{self, Request};

/// The progress of one call.
#[derive(Debug)]
pub(crate) enum Once {
    /// The KV request to execute.
    Call(Kind, Box<Request>),
    /// The result to send to the client.
    Respond(Result<Response, Failure>),
    /// Nothing is left to do.
    Done,
}

/// Which call it is.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Unlock,
    Proclaim,
    Leader,
    Resign,
}

impl Once {
    /// Deletes the lock's key. The request has no revision, so the key may belong to another call
    /// by now.
    pub(crate) fn unlock(request: &UnlockRequest) -> Self {
        Self::call(Kind::Unlock, Request::DeleteRange(keys::delete(&request.key)))
    }

    /// Changes the value of a leader, if it still leads.
    pub(crate) fn proclaim(request: ProclaimRequest) -> Self {
        let Some(LeaderKey { key, rev, lease, .. }) = request.leader else {
            return Self::Respond(Err(Failure::NoLeaderKey));
        };
        let is_leader = keys::created_at(&key, rev);
        let ignore_lease = lease == 0;
        let put =
            PutRequest { key, value: request.value, lease, ignore_lease, ..PutRequest::default() };
        Self::call(Kind::Proclaim, keys::only_if(is_leader, Op::RequestPut(put)))
    }

    /// Reads the current leader.
    pub(crate) fn leader(request: &LeaderRequest) -> Self {
        Self::call(Kind::Leader, keys::read([keys::oldest(&request.name)]))
    }

    /// Deletes the key of a leader, if it still leads.
    pub(crate) fn resign(request: ResignRequest) -> Self {
        let Some(LeaderKey { key, rev, .. }) = request.leader else {
            return Self::Respond(Err(Failure::NoLeaderKey));
        };
        let delete = Op::RequestDeleteRange(keys::delete(&key));
        Self::call(Kind::Resign, keys::only_if(keys::created_at(&key, rev), delete))
    }

    fn call(kind: Kind, request: Request) -> Self {
        Self::Call(kind, Box::new(request))
    }

    pub(crate) fn next(&self) -> Next {
        match self {
            Self::Call(_, request) => Next::Call((**request).clone()),
            Self::Respond(result) => Next::Tell(result.clone()),
            Self::Done => Next::Done,
        }
    }

    pub(crate) fn on_response(&mut self, result: Result<router::Response, CallFailure>) {
        let Self::Call(kind, _) = self else { panic!("{self:?} has no request in flight") };
        *self = Self::Respond(result.map_err(Failure::Call).and_then(|it| translate(*kind, it)));
    }

    pub(crate) fn on_sent(&mut self) {
        *self = Self::Done;
    }
}

fn translate(kind: Kind, response: router::Response) -> Result<Response, Failure> {
    if let router::Response::Applied(Applied::DeleteRange(deleted)) = response {
        return Ok(Response::Unlock(UnlockResponse { header: deleted.header }));
    }
    let txn = keys::txn(response);
    let header = txn.header;
    Ok(match kind {
        Kind::Proclaim if !txn.succeeded => return Err(Failure::NotLeader),
        Kind::Proclaim => Response::Proclaim(ProclaimResponse { header }),
        Kind::Resign => Response::Resign(ResignResponse { header }),
        Kind::Leader => {
            let kv = keys::first_kvs(txn.responses).next().flatten().ok_or(Failure::NoLeader)?;
            Response::Leader(LeaderResponse { header, kv: Some(kv) })
        }
        Kind::Unlock => panic!("a delete got the answer of a transaction"),
    })
}
