//! Clients with the same credentials form a group, which shares one task and one stream to a
//! member.
//!
//! ```text
//!   token t1         a group per token, since only members know its permissions
//!   no token         one group for all such clients
//!   require-leader   a separate group, whose streams fail when there is no leader
//! ```

use std::collections::HashMap;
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
use tokio::time::sleep;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use super::Proxy;
use super::kv::decoded;

/// The headers that decide how a member treats a stream.
const HEADERS: [&str; 3] = ["token", "authorization", "hasleader"];
/// The responses from a member that are buffered for the group's task.
const WAITING: usize = 64;

/// The values of `HEADERS`, which identify a group.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Line([Option<HeaderValue>; 3]);

/// The inbox of each group's task.
pub struct Lines<Event>(Mutex<HashMap<Line, UnboundedSender<Event>>>);

/// A stream to a member, which may still be opening.
pub struct Member<M> {
    requests: UnboundedSender<Bytes>,
    said: mpsc::Receiver<Said<M>>,
    task: AbortHandle,
}

/// An event on a stream to a member.
pub enum Said<M> {
    Message(M),
    /// The stream closed. This is the last event.
    End(Status),
}

impl Line {
    fn of(metadata: &MetadataMap) -> Self {
        Self(HEADERS.map(|name| metadata.as_ref().get(name).cloned()))
    }

    /// Returns the metadata to send to the member.
    pub fn metadata(&self) -> MetadataMap {
        let mut headers = HeaderMap::new();
        for (name, value) in HEADERS.into_iter().zip(&self.0) {
            if let Some(value) = value {
                headers.insert(name, value.clone());
            }
        }
        MetadataMap::from_headers(headers)
    }

    /// Returns whether the group's streams fail when there is no leader.
    pub fn needs_leader(&self) -> bool {
        asks_for_leader(&self.metadata())
    }
}

impl<Event> Default for Lines<Event> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<Event> Lines<Event> {
    /// Sends a client's first event to its group, and returns the group's inbox. For a new group,
    /// the callback spawns its task.
    pub fn enter(
        &self,
        metadata: &MetadataMap,
        first: Event,
        begin: impl FnOnce(Line, UnboundedReceiver<Event>),
    ) -> UnboundedSender<Event> {
        let line = Line::of(metadata);
        let mut lines = self.lock();
        let inbox = lines.entry(line.clone()).or_insert_with(|| {
            let (inbox, events) = mpsc::unbounded_channel();
            begin(line, events);
            inbox
        });
        // This cannot fail, because a task removes its entry before it exits.
        let _ = inbox.send(first);
        inbox.clone()
    }

    /// Removes an idle group, unless an event has just arrived. Returns whether its task may exit.
    pub fn end(&self, line: &Line, inbox: &UnboundedReceiver<Event>) -> bool {
        let mut lines = self.lock();
        let may = inbox.is_empty();
        if may {
            lines.remove(line);
        }
        may
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Line, UnboundedSender<Event>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<M: Message + Default + 'static> Member<M> {
    /// Opens a stream after a pause. Requests wait until it is open.
    pub fn open(
        proxy: Arc<Proxy>,
        path: PathAndQuery,
        metadata: MetadataMap,
        pause: Duration,
    ) -> Self {
        let (requests, queue) = mpsc::unbounded_channel();
        let (sender, said) = mpsc::channel(WAITING);
        let task = tokio::spawn(async move {
            sleep(pause).await;
            let end = listen(&proxy, &path, &metadata, queue, &sender).await;
            // This fails only if the group has dropped the stream.
            let _ = sender.send(Said::End(end)).await;
        });
        Self { requests, said, task: task.abort_handle() }
    }

    /// Sends a request.
    pub fn ask(&self, request: &impl Message) {
        // If the stream has closed, the next event reports it.
        let _ = self.requests.send(request.encode_to_vec().into());
    }

    /// Waits for the next event.
    pub async fn next(&mut self) -> Said<M> {
        let lost = || Said::End(Status::unavailable("the stream was closed"));
        self.said.recv().await.unwrap_or_else(lost)
    }
}

impl<M> Drop for Member<M> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn listen<M: Message + Default>(
    proxy: &Proxy,
    path: &PathAndQuery,
    metadata: &MetadataMap,
    requests: UnboundedReceiver<Bytes>,
    line: &mpsc::Sender<Said<M>>,
) -> Status {
    let requests = UnboundedReceiverStream::new(requests);
    let (address, mut messages) = match proxy.upstream.streaming(path, metadata, requests).await {
        Ok(opened) => opened,
        Err(status) => return status,
    };
    let end = loop {
        let message = match messages.message().await {
            Ok(Some(message)) => decoded(message),
            Ok(None) => break Status::unavailable("the member closed the stream"),
            Err(status) => break status,
        };
        match message {
            Ok(message) => drop(line.send(Said::Message(message)).await),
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
pub fn retry_after(reopening: &mut Reopening, status: &Status, members: usize) -> Option<Ticks> {
    match kind(status) {
        StreamEnd::Lost if status.message() != NO_LEADER => Some(reopening.disconnected()),
        end @ (StreamEnd::Lost | StreamEnd::Refused) => reopening.ended(end, members),
    }
}

/// Waits for the next event, or forever if there is no stream.
pub async fn next<M: Message + Default + 'static>(member: Option<&mut Member<M>>) -> Said<M> {
    match member {
        Some(member) => member.next().await,
        None => std::future::pending().await,
    }
}
