//! The Election service: Campaign, Proclaim, Leader, Observe and Resign.

use std::sync::Arc;

use quorate_common::grpc::stubs::v3electionpb::election_server;
use quorate_core::api::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use quorate_core::lock::{Request as LockCall, Response as LockResponse};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, async_trait};

use super::lock_task::{LockReply, serve, spawn};
use crate::member::Member;

/// The Election service.
pub(crate) struct Election(pub Arc<Member>);

#[async_trait]
impl election_server::Election for Election {
    async fn campaign(
        &self,
        request: Request<CampaignRequest>,
    ) -> Result<Response<CampaignResponse>, Status> {
        match serve(&self.0, request, LockCall::Campaign).await? {
            LockResponse::Campaign(elected) => Ok(Response::new(elected)),
            other => panic!("unexpected response to Campaign: {other:?}"),
        }
    }

    async fn proclaim(
        &self,
        request: Request<ProclaimRequest>,
    ) -> Result<Response<ProclaimResponse>, Status> {
        match serve(&self.0, request, LockCall::Proclaim).await? {
            LockResponse::Proclaim(proclaimed) => Ok(Response::new(proclaimed)),
            other => panic!("unexpected response to Proclaim: {other:?}"),
        }
    }

    async fn leader(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<LeaderResponse>, Status> {
        serve(&self.0, request, LockCall::Leader).await.map(leader).map(Response::new)
    }

    async fn observe(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<BoxStream<LeaderResponse>>, Status> {
        let reply = ReceiverStream::new(spawn(&self.0, request, LockCall::Observe));
        Ok(Response::new(Box::pin(reply.map(|reply: LockReply| reply.accept().map(leader)))))
    }

    async fn resign(
        &self,
        request: Request<ResignRequest>,
    ) -> Result<Response<ResignResponse>, Status> {
        match serve(&self.0, request, LockCall::Resign).await? {
            LockResponse::Resign(resigned) => Ok(Response::new(resigned)),
            other => panic!("unexpected response to Resign: {other:?}"),
        }
    }
}

fn leader(response: LockResponse) -> LeaderResponse {
    match response {
        LockResponse::Leader(leader) => leader,
        other => panic!("unexpected response to Leader: {other:?}"),
    }
}
