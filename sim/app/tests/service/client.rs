//! A minimal gRPC client for the core's message types.

use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use http::uri::PathAndQuery;
use prost::Message;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::*;
use quorate_core::api::v3lockpb::{LockRequest, LockResponse};
use quorate_sim_app::Channel;
use tokio::sync::mpsc;
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

type Result<T> = std::result::Result<T, Status>;
type Duplex<Q, R> = (mpsc::UnboundedSender<Q>, Streaming<R>);

#[derive(Clone)]
pub(crate) struct Client {
    pub channel: Channel,
    pub needs_leader: bool,
    pub deadline: Option<Duration>,
}

impl Client {
    pub(crate) fn new(channel: Channel) -> Self {
        Self { channel, needs_leader: false, deadline: None }
    }

    pub(crate) async fn open<Q, R>(&self, path: &'static str, first: Q) -> Result<Duplex<Q, R>>
    where
        Q: Message + 'static,
        R: Message + Default + 'static,
    {
        let (sender, mut requests) = mpsc::unbounded_channel();
        sender.send(first).expect("the receiver exists");
        let mut request = Request::new(stream::poll_fn(move |it| requests.poll_recv(it)));
        self.deadline.inspect(|deadline| request.set_timeout(*deadline));
        if self.needs_leader {
            request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        }
        let (mut grpc, path) = (Grpc::new(self.channel.clone()), PathAndQuery::from_static(path));
        Ok((sender, grpc.streaming(request, path, ProstCodec::default()).await?.into_inner()))
    }

    pub(crate) async fn call<R: Message + Default + 'static>(
        &self,
        path: &'static str,
        request: impl Message + 'static,
    ) -> Result<R> {
        let (_, mut responses) = self.open(path, request).await?;
        let response = next(&mut responses).await?;
        assert!(responses.message().await?.is_none());
        Ok(response)
    }

    pub(crate) async fn put(&self, key: &str, value: &str, lease: i64) -> Result<PutResponse> {
        let put = PutRequest { key: bytes(key), value: bytes(value), lease, ..Default::default() };
        self.call("/etcdserverpb.KV/Put", put).await
    }

    pub(crate) async fn range(&self, request: RangeRequest) -> Result<RangeResponse> {
        self.call("/etcdserverpb.KV/Range", request).await
    }

    pub(crate) async fn keys(&self) -> Result<Vec<Bytes>> {
        Ok(self.range(everything()).await?.kvs.into_iter().map(|kv| kv.key).collect())
    }

    pub(crate) async fn grant(&self, id: i64, ttl: i64) -> Result<LeaseGrantResponse> {
        self.call("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest { id, ttl }).await
    }

    pub(crate) async fn keep_alive(
        &self,
        id: i64,
    ) -> Result<Duplex<LeaseKeepAliveRequest, LeaseKeepAliveResponse>> {
        self.open("/etcdserverpb.Lease/LeaseKeepAlive", LeaseKeepAliveRequest { id }).await
    }

    pub(crate) async fn lock(&self, lease: i64) -> Result<LockResponse> {
        self.call("/v3lockpb.Lock/Lock", LockRequest { name: "lock".into(), lease }).await
    }

    /// Watches a key on a half-closed stream.
    pub(crate) async fn watch(
        &self,
        key: &str,
        start_revision: i64,
    ) -> Result<Streaming<WatchResponse>> {
        let create = WatchCreateRequest { key: bytes(key), start_revision, ..Default::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let (_, mut responses) = self.open("/etcdserverpb.Watch/Watch", request).await?;
        assert!(next::<WatchResponse>(&mut responses).await?.created);
        Ok(responses)
    }
}

pub(crate) fn everything() -> RangeRequest {
    RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() }
}

pub(crate) async fn next<T>(stream: &mut Streaming<T>) -> Result<T> {
    Ok(stream.message().await?.expect("the stream has another message"))
}

#[track_caller]
pub(crate) fn assert_fails<T>(result: Result<T>, code: Code, message: &str) {
    let status = result.err().expect("the call fails");
    assert!(status.code() == code && status.message().contains(message), "{status:?}");
}

fn bytes(text: &str) -> Bytes {
    text.to_owned().into()
}
