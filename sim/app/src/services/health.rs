//! The `grpc.health.v1.Health` service. As in etcd, a ready member serves even without a leader,
//! and the only service name is the empty one.

use std::collections::BTreeMap;
use std::future::pending;

use prost::Message;
use quorate_core::router::Request as RouterRequest;
use tonic::Status;

use super::{Handler, failed};

const SERVING: HealthCheckResponse = HealthCheckResponse { status: 1 };
const SERVICE_UNKNOWN: HealthCheckResponse = HealthCheckResponse { status: 3 };

/// A request, with the name of its service.
#[derive(Debug)]
pub(crate) enum Request {
    Check(String),
    Watch(String),
    List,
}

#[derive(Clone, PartialEq, Message)]
struct HealthCheckResponse {
    #[prost(int32, tag = "1")]
    status: i32,
}

#[derive(Message)]
struct HealthListResponse {
    #[prost(btree_map = "string, message", tag = "1")]
    statuses: BTreeMap<String, HealthCheckResponse>,
}

pub(super) async fn serve(handler: Handler<'_>, request: Request) -> Result<(), Status> {
    let Handler { server, client, .. } = handler;
    // Opening a stream waits until the member is ready, and does nothing else.
    server.call(RouterRequest::Stream, false).await.map_err(failed)?;
    match request {
        Request::Check(service) if service.is_empty() => client.send(SERVING).await,
        Request::Check(_) => return Err(Status::not_found("unknown service")),
        Request::List => {
            client.send(HealthListResponse { statuses: [(String::new(), SERVING)].into() }).await
        }
        Request::Watch(service) => {
            client.send(if service.is_empty() { SERVING } else { SERVICE_UNKNOWN }).await;
            pending().await
        }
    };
    Ok(())
}
