//! A gRPC server that returns fixed responses to puts and reads, and stores nothing.
//!
//! It uses the real server's libraries in their default way, with a task per request. It therefore
//! measures the cost of HTTP/2 and protobuf without `node/common/src/net/executor.rs` and
//! `wire.rs`.

use std::net::SocketAddr;

use bytes::Bytes;
use quorate_common::grpc::stubs::etcdserverpb::kv_server::{Kv, KvServer};
use quorate_core::api::etcdserverpb::{
    PutRequest, PutResponse, RangeRequest, RangeResponse, ResponseHeader,
};
use quorate_core::api::mvccpb::KeyValue;
use tonic::{Request, Response, Status};

struct Echo {
    value: Bytes,
}

/// Serves until the process exits.
pub(crate) async fn serve(listen: SocketAddr, value_size: usize) -> Result<(), String> {
    let echo = Echo { value: vec![b'v'; value_size].into() };
    println!("echo server on {listen}, values of {value_size} bytes");
    tonic::transport::Server::builder()
        .tcp_nodelay(true)
        .max_concurrent_streams(u32::MAX)
        .serve(listen, KvServer::new(echo))
        .await
        .map_err(|error| format!("cannot serve on {listen}: {}", crate::bench::with_causes(&error)))
}

fn header() -> Option<ResponseHeader> {
    Some(ResponseHeader { cluster_id: 1, member_id: 1, revision: 1_000_000, raft_term: 2 })
}

#[tonic::async_trait]
impl Kv for Echo {
    async fn put(&self, _: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        Ok(Response::new(PutResponse { header: header(), prev_kv: None }))
    }

    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        let kv = KeyValue {
            key: request.into_inner().key,
            value: self.value.clone(),
            create_revision: 1_000_000,
            mod_revision: 1_000_000,
            version: 1,
            lease: 0,
        };
        let header = header();
        Ok(Response::new(RangeResponse { header, kvs: vec![kv], more: false, count: 1 }))
    }
}
