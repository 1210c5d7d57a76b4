//! The gRPC services. Each converts a request into a `Call`, has the member execute it
//! (`member/calls.rs`), and converts the result into a response.

pub(crate) mod auth;
mod backup;
pub(crate) mod cluster;
pub(crate) mod election;
pub(crate) mod health;
mod keep_alive;
pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod lock;
mod lock_task;
pub(crate) mod maintenance;
pub(crate) mod range_stream;
pub(crate) mod tracking;
pub(crate) mod unary;
pub(crate) mod usage;
pub(crate) mod view;
pub(crate) mod watch;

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

/// Executes a client request, which `translate` converts for the router.
pub(crate) async fn serve<T>(
    member: &Member,
    request: Request<T>,
    translate: impl FnOnce(T) -> RouterRequest,
) -> Result<RouterResponse, Status> {
    let caller = caller(member, request.metadata(), request.extensions());
    let call = Call { caller, request: translate(request.into_inner()) };
    member.calls().call(call).await.map_err(status)
}

/// Waits until a client may open a stream, and returns its identity.
pub(crate) async fn admit_stream(caller: Caller, member: &Member) -> Result<Subject, Status> {
    let call = Call { caller, request: RouterRequest::Stream };
    match member.calls().call(call).await.map_err(status)? {
        RouterResponse::Stream(client) => Ok(client),
        other => unexpected("stream", &other),
    }
}

/// Panics because the router returned the wrong kind of response.
pub(crate) fn unexpected(request: &str, response: &RouterResponse) -> ! {
    panic!("a {request} got an unexpected response: {response:?}")
}

/// Extracts the client's credentials, and whether it requires a leader (NL-2).
pub(crate) fn caller(member: &Member, metadata: &MetadataMap, extensions: &Extensions) -> Caller {
    let credentials = member.auth.credentials(metadata.as_ref(), extensions);
    Caller::Client { needs_leader: asks_for_leader(metadata), credentials }
}

/// Detects a prolonged loss of the leader, for a stream that requires one.
pub(crate) struct LeaderWatch {
    /// `None` if the client does not require a leader.
    leader: Option<Receiver<Option<NodeId>>>,
    timeout: Duration,
}

impl LeaderWatch {
    /// Reads the client's leader requirement from the metadata (NL-2).
    pub(crate) fn new(metadata: &MetadataMap, member: &Member) -> Self {
        let leader = asks_for_leader(metadata).then(|| member.status.leader());
        Self { leader, timeout: member.leader_timeout }
    }

    /// Waits until there has been no leader for too long. Never completes unless the client
    /// requires one.
    pub(crate) async fn lost(self) -> Status {
        let Some(mut leader) = self.leader else { return pending().await };
        loop {
            let is_stopped = leader.wait_for(Option::is_none).await.is_err();
            let regained = timeout(self.timeout, leader.wait_for(Option::is_some)).await;
            // The sender is dropped when the member stops.
            if is_stopped || regained.is_err() {
                return Status::unavailable(NO_LEADER);
            }
        }
    }
}
