//! grpc.health.v1.Health: whether clients should send their calls here.
//!
//! ```text
//!   not ready yet                                     no answer, as to any other call
//!   ready                                             SERVING, with or without a leader
//!   defragmenting, and the flags say to stop for it   NOT_SERVING
//!   appends are paused for lack of disk space         NOT_SERVING
//! ```
//! As in etcd, there is one service, the whole server, and its name is empty. Whether the cluster can
//! write is another question, which `/readyz` and `/health` answer (`http/mod.rs`).
//!
//! Nobody is asked for a token: a load balancer has none.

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

/// The service.
pub struct Health(pub Arc<Member>);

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
        Ok(Response::new(response(present(&self.0))))
    }

    async fn list(
        &self,
        _: Request<HealthListRequest>,
    ) -> Result<Response<HealthListResponse>, Status> {
        self.0.waiters.ready().await.map_err(status)?;
        let statuses = [(ALL.to_owned(), response(present(&self.0)))].into();
        Ok(Response::new(HealthListResponse { statuses }))
    }

    type WatchStream = BoxStream<HealthCheckResponse>;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        self.0.waiters.ready().await.map_err(status)?;
        let is_known = request.get_ref().service == ALL;
        let (answers, stream) = channel(1);
        let member = Arc::clone(&self.0);
        tokio::spawn(async move { tell_changes(&member, is_known, &answers).await });
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }
}

/// Tells a client the state, and each change of it, until it goes or the member stops.
async fn tell_changes(
    member: &Member,
    is_known: bool,
    answers: &Sender<Result<HealthCheckResponse, Status>>,
) {
    let mut defragmenting = member.space.defragmenting.subscribe();
    let (mut space, mut told) = (member.space.watch_state(), None);
    loop {
        defragmenting.mark_unchanged();
        space.mark_unchanged();
        let now = if is_known { present(member) } else { ServingStatus::ServiceUnknown };
        if told.replace(now) != Some(now) && answers.send(Ok(response(now))).await.is_err() {
            return;
        }
        tokio::select! {
            // It cannot fail: the member, which is held here, has the sender.
            _ = defragmenting.changed() => {}
            _ = space.changed() => {}
            () = answers.closed() => return,
            () = member.waiters.stopped() => {
                let _ = answers.send(Err(status(Unavailable::Stopped))).await;
                return;
            }
        }
    }
}

fn present(member: &Member) -> ServingStatus {
    if member.space.keeps_clients_away() {
        ServingStatus::NotServing
    } else {
        ServingStatus::Serving
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}
