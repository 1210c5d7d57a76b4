//! The gRPC services, a file each. A service turns a request into a `Call`, which the member
//! carries out (`member/mod.rs`), and the result into a response.
//!
//! Not here: what a request does (core).

pub mod auth;
mod backup;
pub mod cluster;
mod contention;
pub mod election;
pub mod health;
mod keep_alive;
pub mod kv;
pub mod lease;
pub mod lock;
pub mod maintenance;
pub mod range_stream;
pub mod tracking;
pub mod unary;
pub mod usage;
pub mod watch;

use std::future::pending;
use std::time::Duration;

use http::Extensions;
use quorate_common::grpc::protocol::{NO_LEADER, asks_for_leader, status};
use quorate_core::api::Subject;
use quorate_core::router::{Call, Caller, Request as RouterRequest, Response as RouterResponse};
use quorate_core::types::NodeId;
use tokio::sync::watch::Receiver;
use tokio::time::timeout;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};

use crate::member::Member;

/// Carries out a client's request, which `translate` makes one for the router.
pub async fn serve<T>(
    member: &Member,
    request: Request<T>,
    translate: impl FnOnce(T) -> RouterRequest,
) -> Result<RouterResponse, Status> {
    let caller = caller(member, request.metadata(), request.extensions());
    let call = Call { caller, request: translate(request.into_inner()) };
    member.calls().call(call).await.map_err(status)
}

/// Waits until a client may open a stream. Returns who it is.
pub async fn admit_stream(caller: Caller, member: &Member) -> Result<Subject, Status> {
    let call = Call { caller, request: RouterRequest::Stream };
    match member.calls().call(call).await.map_err(status)? {
        RouterResponse::Stream(client) => Ok(client),
        other => unexpected("stream", &other),
    }
}

/// Panics: the router has answered a request with the response to another kind.
pub fn unexpected(request: &str, response: &RouterResponse) -> ! {
    panic!("a {request} got the answer of another call: {response:?}")
}

/// Who makes a call, and whether it is to be refused while there is no leader (NL-2).
pub fn caller(member: &Member, metadata: &MetadataMap, extensions: &Extensions) -> Caller {
    let credentials = member.auth.credentials(metadata.as_ref(), extensions);
    Caller::Client { needs_leader: asks_for_leader(metadata), credentials }
}

/// Ends a stream when there is no leader, if its client has asked for that.
pub struct LeaderWatch {
    /// None if it has not.
    leader: Option<Receiver<Option<NodeId>>>,
    timeout: Duration,
}

impl LeaderWatch {
    /// Reads what the client wants (NL-2).
    pub fn new(metadata: &MetadataMap, member: &Member) -> Self {
        let leader = asks_for_leader(metadata).then(|| member.status.leader());
        Self { leader, timeout: member.leader_timeout }
    }

    /// Waits until there has been no leader for too long; for ever, if the client has not asked.
    pub async fn lost(self) -> Status {
        let Some(mut leader) = self.leader else { return pending().await };
        loop {
            let gone = leader.wait_for(Option::is_none).await.is_err();
            let back = timeout(self.timeout, leader.wait_for(Option::is_some)).await;
            // `gone`: there is no sender any more, for the member has stopped.
            if gone || back.is_err() {
                return Status::unavailable(NO_LEADER);
            }
        }
    }
}
