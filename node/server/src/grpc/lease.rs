//! The Lease service. Keepalive streams are served by `keep_alive.rs`.

use std::sync::Arc;

use quorate_common::grpc::protocol::status;
use quorate_common::grpc::stubs::etcdserverpb::lease_server;
use quorate_core::api::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use quorate_core::api::{Credentials, Response as Applied};
use quorate_core::router::{Call, Caller, Request as RouterRequest, Response as RouterResponse};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming, async_trait};

use super::{LeaderWatch, admit_stream, caller, keep_alive, serve, unexpected};
use crate::member::Member;
use crate::member::delivery::Delivery;
use crate::responses::Supervision;

/// The Lease service.
pub(crate) struct Lease(pub Arc<Member>);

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
        Ok(Response::new(keep_alive::spawn(&self.0, request.into_inner(), client, leader)))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let response = serve_list(&self.0, request, RouterRequest::TimeToLive).await?;
        Ok(response.map(|response| match response {
            RouterResponse::TimeToLive(left) => left,
            other => unexpected("lease TTL request", &other),
        }))
    }

    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        let response = serve_list(&self.0, request, |_| RouterRequest::Leases).await?;
        Ok(response.map(|response| match response {
            RouterResponse::Leases(leases) => leases,
            other => unexpected("list of leases", &other),
        }))
    }
}

/// Serves a request whose response may be large, and keeps its memory until the client has read it.
async fn serve_list<T>(
    member: &Member,
    request: Request<T>,
    translate: impl FnOnce(T) -> RouterRequest,
) -> Result<Response<RouterResponse>, Status> {
    let caller = caller(member, request.metadata(), request.extensions());
    let mut delivery = Delivery::new(request.extensions().get().cloned());
    let call = Call { caller, request: translate(request.into_inner()) };
    let mut response =
        Response::new(member.calls().call_streaming(call, &mut delivery).await.map_err(status)?);
    if let Some(ticket) = delivery.reservation.ticket().cloned() {
        response.extensions_mut().insert(Supervision { ticket, pins_history: false });
    }
    Ok(response)
}
