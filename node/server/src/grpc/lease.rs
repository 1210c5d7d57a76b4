//! LeaseGrant, LeaseRevoke, LeaseTimeToLive, LeaseLeases.
//!
//! Not here: the stream of keep-alives (`keep_alive.rs`).

use std::sync::Arc;

use prost::Message;
use quorate_common::grpc::stubs::etcdserverpb::lease_server;
use quorate_core::api::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use quorate_core::api::{Credentials, Response as Applied};
use quorate_core::router::{Caller, Request as RouterRequest, Response as RouterResponse};
use tonic::body::Body;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming, async_trait};

use super::{LeaderWatch, admit_stream, caller, keep_alive, serve, unary, unexpected};
use crate::member::Member;

/// The service of leases.
pub struct Lease(pub Arc<Member>);

#[async_trait]
impl lease_server::Lease for Lease {
    async fn lease_grant(
        &self,
        request: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        match serve(&self.0, request, RouterRequest::LeaseGrant).await? {
            RouterResponse::Applied(Applied::LeaseGrant(granted)) => Ok(Response::new(granted)),
            other => unexpected("grant", &other),
        }
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        match serve(&self.0, request, RouterRequest::LeaseRevoke).await? {
            RouterResponse::Applied(Applied::LeaseRevoke(revoked)) => Ok(Response::new(revoked)),
            other => unexpected("revoke", &other),
        }
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<BoxStream<LeaseKeepAliveResponse>>, Status> {
        let caller = caller(&self.0, request.metadata(), request.extensions());
        let token = match &caller {
            Caller::Client { credentials: Credentials::Token(token), .. } => Some(*token),
            Caller::Client { .. } | Caller::System | Caller::Health => None,
        };
        let subject = admit_stream(caller, &self.0).await?;
        let client = keep_alive::Client { subject, token };
        let leader = LeaderWatch::new(request.metadata(), &self.0);
        Ok(Response::new(keep_alive::answer(&self.0, request.into_inner(), client, leader)))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        match serve(&self.0, request, RouterRequest::TimeToLive).await? {
            RouterResponse::TimeToLive(left) => reserved(&self.0, left),
            other => unexpected("lease TTL request", &other),
        }
    }

    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        match serve(&self.0, request, |_| RouterRequest::Leases).await? {
            RouterResponse::Leases(leases) => reserved(&self.0, leases),
            other => unexpected("list of leases", &other),
        }
    }
}

/// Reserves memory for a list, which [`hold_reservation`] keeps until the client has read it.
fn reserved<T: Message>(member: &Member, list: T) -> Result<Response<T>, Status> {
    let reservation = unary::reserve(member, list.encoded_len())?;
    let mut response = Response::new(list);
    response.extensions_mut().insert(reservation);
    Ok(response)
}

/// Moves a reservation from the head of a response to its body.
pub fn hold_reservation(mut response: http::Response<Body>) -> http::Response<Body> {
    let reservation = response.extensions_mut().remove();
    unary::hold(response, reservation.flatten())
}
