//! Clients with the same credentials form a group, which shares one task and one stream to a
//! member.
//!
//! ```text
//!   token t1         a group per token, since only members know its permissions
//!   no token         one group for all such clients
//!   require-leader   a separate group, whose streams fail when there is no leader
//! ```
//! A member checks a token's expiry only when a stream opens. So a new client stream joins its
//! token's group only if a member has just accepted the token. Otherwise it gets a group of its
//! own, and the member responds as it would without a proxy.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue};
use prost::Message;
use quorate_client::status::is_of_learner;
use quorate_common::grpc::protocol::{NO_LEADER, asks_for_leader};
use quorate_core::proxy::{Reopening, StreamEnd};
use quorate_core::types::Ticks;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use super::Proxy;
use super::kv::{decoded, has_token};

/// The headers that decide how a member treats a stream.
const HEADERS: [&str; 3] = ["token", "authorization", "hasleader"];
/// The responses from a member that are buffered for the group's task.
const RESPONSE_BUFFER: usize = 64;

/// An empty transaction checks a token, but needs no permission.
static TXN: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.KV/Txn");
/// How long a new client stream waits for the check of its token.
const TOKEN_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Identifies a group. The default is that of clients without a token.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct GroupKey {
    /// The values of `HEADERS`.
    headers: [Option<HeaderValue>; 3],
    /// A unique number, if no other client stream may join.
    private: Option<u64>,
}

/// The inbox of each group's task.
pub(crate) struct Groups<Event>(Mutex<HashMap<GroupKey, UnboundedSender<Event>>>);

/// A stream to a member, which may still be opening.
pub(crate) struct MemberStream<M> {
    requests: UnboundedSender<Bytes>,
    events: mpsc::Receiver<StreamEvent<M>>,
    task: AbortHandle,
}

/// An event on a stream to a member.
pub(crate) enum StreamEvent<M> {
    Message(M),
    /// The stream closed. This is the last event.
    End(Status),
}

impl GroupKey {
    /// Returns the group for a new client stream.
    pub(crate) async fn admit(proxy: &Proxy, metadata: &MetadataMap) -> Self {
        static LAST: AtomicU64 = AtomicU64::new(0);
        let headers = HEADERS.map(|name| metadata.as_ref().get(name).cloned());
        let mut group = Self { headers, private: None };
        if has_token(metadata) {
            let metadata = group.metadata();
            let check = proxy.upstream.unary(&TXN, &metadata, Bytes::new(), true);
            if !matches!(timeout(TOKEN_CHECK_TIMEOUT, check).await, Ok(Ok(_))) {
                group.private = Some(LAST.fetch_add(1, Ordering::Relaxed));
            }
        }
        group
    }

    /// Returns the metadata to send to the member.
    pub(crate) fn metadata(&self) -> MetadataMap {
        let mut headers = HeaderMap::new();
        for (name, value) in HEADERS.into_iter().zip(&self.headers) {
            if let Some(value) = value {
                headers.insert(name, value.clone());
            }
        }
        MetadataMap::from_headers(headers)
    }

    /// Returns whether the group's streams fail when there is no leader.
    pub(crate) fn needs_leader(&self) -> bool {
        asks_for_leader(&self.metadata())
    }
}

impl<Event> Default for Groups<Event> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<Event> Groups<Event> {
    /// Sends a client's first event to its group, and returns the group's inbox. For a new group,
    /// the callback spawns its task.
    pub(crate) fn join(
        &self,
        group: &GroupKey,
        first: Event,
        spawn: impl FnOnce(GroupKey, UnboundedReceiver<Event>),
    ) -> UnboundedSender<Event> {
        let mut groups = self.lock();
        let inbox = groups.entry(group.clone()).or_insert_with(|| {
            let (inbox, events) = mpsc::unbounded_channel();
            spawn(group.clone(), events);
            inbox
        });
        // This cannot fail, because a task removes its entry before it exits.
        let _ = inbox.send(first);
        inbox.clone()
    }

    /// Removes an idle group, unless an event has just arrived. Returns whether its task may exit.
    pub(crate) fn try_remove(&self, group: &GroupKey, inbox: &UnboundedReceiver<Event>) -> bool {
        let mut groups = self.lock();
        let is_idle = inbox.is_empty();
        if is_idle {
            groups.remove(group);
        }
        is_idle
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<GroupKey, UnboundedSender<Event>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<M: Message + Default + 'static> MemberStream<M> {
    /// Opens a stream after a pause. Requests wait until it is open.
    pub(crate) fn open(
        proxy: Arc<Proxy>,
        path: PathAndQuery,
        metadata: MetadataMap,
        pause: Duration,
    ) -> Self {
        let (requests, queue) = mpsc::unbounded_channel();
        let (sender, events) = mpsc::channel(RESPONSE_BUFFER);
        let task = tokio::spawn(async move {
            sleep(pause).await;
            let end = listen(&proxy, &path, &metadata, queue, &sender).await;
            // This fails only if the group has dropped the stream.
            let _ = sender.send(StreamEvent::End(end)).await;
        });
        Self { requests, events, task: task.abort_handle() }
    }

    /// Sends a request.
    pub(crate) fn send(&self, request: &impl Message) {
        // If the stream has closed, the next event reports it.
        let _ = self.requests.send(request.encode_to_vec().into());
    }

    /// Waits for the next event.
    pub(crate) async fn next(&mut self) -> StreamEvent<M> {
        let lost = || StreamEvent::End(Status::unavailable("the stream was closed"));
        self.events.recv().await.unwrap_or_else(lost)
    }
}

impl<M> Drop for MemberStream<M> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn listen<M: Message + Default>(
    proxy: &Proxy,
    path: &PathAndQuery,
    metadata: &MetadataMap,
    requests: UnboundedReceiver<Bytes>,
    group: &mpsc::Sender<StreamEvent<M>>,
) -> Status {
    let requests = UnboundedReceiverStream::new(requests);
    let (address, mut messages) = match proxy.upstream.streaming(path, metadata, requests).await {
        Ok(opened) => opened,
        Err(status) => return status,
    };
    let mut left = pin!(proxy.upstream.left(&address));
    let mut cut_off = pin!(proxy.upstream.waiting.until_cut_off(&address));
    let end = loop {
        let received = tokio::select! {
            received = messages.message() => received,
            () = &mut left => return Status::unavailable("the proxy has left this member"),
            status = &mut cut_off => return status,
        };
        let message = match received {
            Ok(Some(message)) => decoded(message),
            Ok(None) => break Status::unavailable("the member closed the stream"),
            Err(status) => break status,
        };
        match message {
            Ok(message) => drop(group.send(StreamEvent::Message(message)).await),
            Err(status) => break status,
        }
    };
    proxy.upstream.stream_ended(&address, &end);
    end
}

/// Classifies the status of a closed stream.
fn kind(status: &Status) -> StreamEnd {
    match status.code() {
        Code::FailedPrecondition if is_of_learner(status) => StreamEnd::Lost,
        Code::Unauthenticated
        | Code::PermissionDenied
        | Code::InvalidArgument
        | Code::FailedPrecondition
        | Code::ResourceExhausted
        | Code::Unimplemented => StreamEnd::Refused,
        _ => StreamEnd::Lost,
    }
}

/// Reports the end of a stream to `reopening`. Returns the pause until the next attempt, or none
/// if the clients' streams fail with `status`.
pub(crate) fn retry_after(
    reopening: &mut Reopening,
    status: &Status,
    members: usize,
) -> Option<Ticks> {
    match kind(status) {
        StreamEnd::Lost if status.message() != NO_LEADER => Some(reopening.disconnected()),
        end @ (StreamEnd::Lost | StreamEnd::Refused) => reopening.ended(end, members),
    }
}

/// Waits for the next event, or forever if there is no stream.
pub(crate) async fn next<M: Message + Default + 'static>(
    member: Option<&mut MemberStream<M>>,
) -> StreamEvent<M> {
    match member {
        Some(member) => member.next().await,
        None => std::future::pending().await,
    }
}
