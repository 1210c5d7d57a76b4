//! A watch client for tests.

use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use quorate_core::api::mvccpb::Event;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Endpoint;
use tonic::{Status, Streaming};

use super::etcdserverpb::watch_client::WatchClient;
use super::{SOON, request};

/// The client's end of a watch stream.
pub(crate) struct Stream {
    requests: mpsc::UnboundedSender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl Stream {
    pub(crate) async fn open(url: &str) -> Self {
        Self::open_with(url, false).await.unwrap()
    }

    pub(crate) async fn open_with(url: &str, needs_leader: bool) -> Result<Self, Status> {
        Self::open_with_request(url, needs_leader, None).await
    }

    /// Opens a stream with its first request, since etcd sends nothing until it gets one.
    pub(crate) async fn open_with_request(
        url: &str,
        needs_leader: bool,
        first: Option<WatchCreateRequest>,
    ) -> Result<Self, Status> {
        let channel = Endpoint::from_shared(url.to_owned()).unwrap().connect_lazy();
        let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
        let (requests, queue) = mpsc::unbounded_channel();
        if let Some(first) = first {
            let request_union = Some(RequestUnion::CreateRequest(first));
            requests.send(WatchRequest { request_union }).unwrap();
        }
        let request = request(UnboundedReceiverStream::new(queue), needs_leader);
        let responses = client.watch(request).await?.into_inner();
        Ok(Self { requests, responses })
    }

    pub(crate) fn send(&self, request: RequestUnion) {
        self.requests.send(WatchRequest { request_union: Some(request) }).unwrap();
    }

    pub(crate) fn create(&self, create: WatchCreateRequest) {
        self.send(RequestUnion::CreateRequest(create));
    }

    pub(crate) async fn next(&mut self) -> Result<WatchResponse, Status> {
        let next = tokio::time::timeout(SOON, self.responses.message()).await;
        next.expect("no message came").map(|message| message.expect("the stream ended"))
    }

    /// Creates a watcher, and waits for the confirmation.
    pub(crate) async fn watch(&mut self, create: WatchCreateRequest) -> WatchResponse {
        self.create(create);
        let created = self.next().await.unwrap();
        assert!(created.created && !created.canceled, "{created:?}");
        created
    }

    /// Collects exactly `count` events, across any number of messages.
    pub(crate) async fn events(&mut self, count: usize) -> Vec<Event> {
        let mut events = Vec::new();
        while events.len() < count {
            events.extend(self.next().await.unwrap().events);
        }
        assert_eq!(events.len(), count, "too many events");
        events
    }
}

/// Builds a request to watch a prefix.
pub(crate) fn prefix(key: &str) -> WatchCreateRequest {
    let mut end = key.as_bytes().to_vec();
    *end.last_mut().unwrap() += 1;
    WatchCreateRequest { key: key.to_owned().into(), range_end: end.into(), ..Default::default() }
}

/// Builds a request to watch one key.
pub(crate) fn one(key: &str) -> WatchCreateRequest {
    WatchCreateRequest { key: key.to_owned().into(), ..Default::default() }
}

/// Sets a request's start revision.
pub(crate) fn from(start_revision: i64, request: WatchCreateRequest) -> WatchCreateRequest {
    WatchCreateRequest { start_revision, ..request }
}
