//! The `grpc.health.v1.Health` service, which reports whether clients should use this member.
//!
//! ```text
//!   not ready yet                                   waits, like any other request
//!   ready                                           SERVING, with or without a leader
//!   defragmenting, with StopGRPCServiceOnDefrag     NOT_SERVING
//!   appends are paused for lack of disk space       NOT_SERVING
//! ```
//!
//! As in etcd, the only service name is the empty one, for the whole server. `/readyz` and
//! `/health` report whether the cluster can write (`http/mod.rs`).
//!
//! No authentication is required, because load balancers have no token.

use std::sync::Arc;

use quorate_common::grpc::protocol::status;
use quorate_common::grpc::stubs::health::health_check_response::ServingStatus;
use quorate_common::grpc::stubs::health::{
    HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse, health_server,
};
use quorate_core::api::Unavailable;
use tokio::sync::mpsc::{Sender, channel};
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, async_trait};

use crate::member::Member;

/// The name of the server as a whole.
const ALL: &str = "";

/// The Health service.
pub(crate) struct Health(pub Arc<Member>);

#[async_trait]
impl health_server::Health for Health {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        self.0.waiters.ready().await.map_err(status)?;
        if request.get_ref().service != ALL {
            return Err(Status::not_found("unknown service"));
        }
        Ok(Response::new(response(serving_status(&self.0))))
    }

    async fn list(
        &self,
        _: Request<HealthListRequest>,
    ) -> Result<Response<HealthListResponse>, Status> {
        self.0.waiters.ready().await.map_err(status)?;
        let statuses = [(ALL.to_owned(), response(serving_status(&self.0)))].into();
        Ok(Response::new(HealthListResponse { statuses }))
    }

    type WatchStream = BoxStream<HealthCheckResponse>;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        self.0.waiters.ready().await.map_err(status)?;
        let is_known = request.get_ref().service == ALL;
        let (responses, stream) = channel(1);
        let member = Arc::clone(&self.0);
        tokio::spawn(async move { send_updates(&member, is_known, &responses).await });
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }
}

/// Sends the status and each change of it, until the client disconnects or the member stops.
async fn send_updates(
    member: &Member,
    is_known: bool,
    responses: &Sender<Result<HealthCheckResponse, Status>>,
) {
    let mut defragmenting = member.space.defragmenting.subscribe();
    let (mut space, mut last_sent) = (member.space.watch_state(), None);
    let mut is_hung = member.is_disk_hung.subscribe();
    loop {
        defragmenting.mark_unchanged();
        space.mark_unchanged();
        let current = if is_known { serving_status(member) } else { ServingStatus::ServiceUnknown };
        if last_sent.replace(current) != Some(current)
            && responses.send(Ok(response(current))).await.is_err()
        {
            return;
        }
        tokio::select! {
            // This cannot fail, because `member` owns the sender.
            _ = defragmenting.changed() => {}
            _ = space.changed() => {}
            _ = is_hung.changed() => {}
            () = responses.closed() => return,
            () = member.waiters.stopped() => {
                let _ = responses.send(Err(status(Unavailable::Stopped))).await;
                return;
            }
        }
    }
}

fn serving_status(member: &Member) -> ServingStatus {
    if member.space.should_divert_clients() || *member.is_disk_hung.borrow() {
        ServingStatus::NotServing
    } else {
        ServingStatus::Serving
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}
