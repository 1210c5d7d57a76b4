//! Coalesces watches. Clients with the same credentials share a task and one stream to a member.
//!
//! ```text
//!   client a --requests--> inbox --+                       +--> stream to a member
//!   client b --requests--> inbox --+--> Watches (a task) --+
//!   clients  <--messages-- their queues <------------------+<-- messages
//! ```
//! The queues are unbounded, because the core's `Watches` stops sending to a client that does not
//! read.

use std::collections::HashMap;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use http::uri::PathAndQuery;
use prost::Message;
use quorate_common::clock::TICK;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use quorate_core::proxy::{Reopening, WatchInput, WatchLimits, WatchOutput, Watches};
use quorate_core::request::RequestLimits;
use quorate_core::watch::StreamId;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::task::AbortHandle;
use tokio_stream::Stream;
use tonic::codegen::BoxFuture;
use tonic::metadata::MetadataMap;
use tonic::server::StreamingService;
use tonic::{Request, Response, Status, Streaming};

use super::Proxy;
use super::shared_streams::{GroupKey, Groups, MemberStream, StreamEvent, next, retry_after};

static PATH: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");

/// The most bytes that the state machine adds to a client's request: an ID, a revision and flags.
const REQUEST_OVERHEAD: usize = 64;
/// The largest request that every member accepts, regardless of `--max-request-bytes`.
const MAX_REQUEST_BYTES: usize = RequestLimits::OVERHEAD;

/// The shared watch streams.
pub(crate) type WatchGroups = Groups<FromClient>;

/// An event on a client's stream.
pub(crate) enum FromClient {
    Open(StreamId, Queue),
    Request(StreamId, RequestUnion),
    Read(StreamId, usize),
    /// Reading the client's next request failed.
    Fail(StreamId, Status),
    Close(StreamId),
}

/// A response, and its size as the state machine counted it, including the namespace prefix.
type QueuedResponse = Result<(WatchResponse, usize), Status>;
type Queue = UnboundedSender<QueuedResponse>;

/// The handler for `Watch`.
pub(crate) struct Watch(pub Arc<Proxy>);

/// The response stream of one client.
pub(crate) struct Messages {
    stream: StreamId,
    queue: UnboundedReceiver<QueuedResponse>,
    group: UnboundedSender<FromClient>,
    /// The task that reads the client's requests.
    listener: Option<AbortHandle>,
}

impl StreamingService<WatchRequest> for Watch {
    type Response = WatchResponse;
    type ResponseStream = Messages;
    type Future = BoxFuture<Response<Messages>, Status>;

    fn call(&mut self, request: Request<Streaming<WatchRequest>>) -> Self::Future {
        let (metadata, _, requests) = request.into_parts();
        let proxy = Arc::clone(&self.0);
        Box::pin(async move {
            let mut messages = open(&proxy, &GroupKey::admit(&proxy, &metadata).await);
            let listening = listen(messages.stream, requests, messages.group.clone());
            messages.listener = Some(tokio::spawn(listening).abort_handle());
            Ok(Response::new(messages))
        })
    }
}

/// Opens a stream for a client of this group.
fn open(proxy: &Arc<Proxy>, group: &GroupKey) -> Messages {
    static LAST: AtomicU64 = AtomicU64::new(0);
    let stream = StreamId(LAST.fetch_add(1, Ordering::Relaxed));
    let (sender, queue) = mpsc::unbounded_channel();
    let group = proxy.watches.join(group, FromClient::Open(stream, sender), |key, inbox| {
        tokio::spawn(serve(Arc::clone(proxy), key, inbox));
    });
    Messages { stream, queue, group, listener: None }
}

/// Returns whether a request to watch `key` gets a response.
pub(crate) async fn can_watch(proxy: &Arc<Proxy>, key: &'static str) -> bool {
    let mut messages = open(proxy, &GroupKey::default());
    let create = WatchCreateRequest { key: key.into(), ..WatchCreateRequest::default() };
    let request = RequestUnion::CreateRequest(create);
    let sent = messages.group.send(FromClient::Request(messages.stream, request));
    sent.is_ok() && matches!(messages.queue.recv().await, Some(Ok(_)))
}

/// Forwards a client's requests to its group. A client that half-closes its stream still receives
/// events.
async fn listen(
    stream: StreamId,
    mut requests: Streaming<WatchRequest>,
    group: UnboundedSender<FromClient>,
) {
    loop {
        let event = match requests.message().await {
            Ok(Some(WatchRequest { request_union: Some(request) })) => {
                FromClient::Request(stream, request)
            }
            Ok(Some(WatchRequest { request_union: None })) => continue,
            Ok(None) => return,
            // Reading again would return the same error immediately.
            Err(status) => return drop(group.send(FromClient::Fail(stream, status))),
        };
        if group.send(event).is_err() {
            return;
        }
    }
}

impl Stream for Messages {
    type Item = Result<WatchResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let polled = self.queue.poll_recv(context);
        if let Poll::Ready(Some(Ok((_, bytes)))) = &polled {
            // This fails only if the group's task has exited.
            let _ = self.group.send(FromClient::Read(self.stream, *bytes));
        }
        polled.map_ok(|(message, _)| message)
    }
}

impl Drop for Messages {
    fn drop(&mut self) {
        self.listener.iter().for_each(AbortHandle::abort);
        let _ = self.group.send(FromClient::Close(self.stream));
    }
}

/// The state of one group's task.
struct Task {
    proxy: Arc<Proxy>,
    metadata: MetadataMap,
    machine: Watches,
    clients: HashMap<StreamId, Queue>,
    member: Option<MemberStream<WatchResponse>>,
    reopening: Reopening,
    out: Vec<WatchOutput>,
    /// This group's contribution to the gauge of coalesced watchers.
    counted: u64,
}

async fn serve(proxy: Arc<Proxy>, group: GroupKey, mut inbox: UnboundedReceiver<FromClient>) {
    let mut task = Task {
        reopening: Reopening::new(group.needs_leader()),
        metadata: group.metadata(),
        machine: Watches::new(WatchLimits::default()),
        clients: HashMap::new(),
        member: None,
        out: Vec::new(),
        counted: 0,
        proxy: Arc::clone(&proxy),
    };
    let mut stop = pin!(proxy.wait_for_shutdown());
    loop {
        tokio::select! {
            event = inbox.recv() => {
                let Some(event) = event else { return };
                task.on_client_event(event);
                // Drain the inbox before locking the map of groups.
                task.drain_inbox(&mut inbox);
                if task.machine.is_idle() && task.proxy.watches.try_remove(&group, &inbox) {
                    return task.update_metrics();
                }
            }
            event = next(task.member.as_mut()) => task.on_member_event(event),
            status = &mut stop => {
                // Also fail the streams that are still in the inbox.
                inbox.close();
                task.drain_inbox(&mut inbox);
                return task.fail_all(&status);
            }
        }
        task.update_metrics();
    }
}

impl Task {
    fn drain_inbox(&mut self, inbox: &mut UnboundedReceiver<FromClient>) {
        while let Ok(event) = inbox.try_recv() {
            self.on_client_event(event);
        }
    }

    fn on_client_event(&mut self, event: FromClient) {
        let input = match event {
            FromClient::Open(stream, queue) => {
                self.clients.insert(stream, queue);
                WatchInput::Open(stream)
            }
            FromClient::Request(stream, RequestUnion::CreateRequest(create)) => {
                let create = self.proxy.namespace.inside(create);
                // Sending it would break the stream of all clients.
                if let Err(status) = self
                    .proxy
                    .upstream
                    .check_size(create.encoded_len() + REQUEST_OVERHEAD, MAX_REQUEST_BYTES)
                {
                    return self.fail(stream, status);
                }
                WatchInput::Request(stream, RequestUnion::CreateRequest(create))
            }
            FromClient::Request(stream, request) => WatchInput::Request(stream, request),
            FromClient::Read(stream, bytes) => WatchInput::Read(stream, bytes),
            FromClient::Fail(stream, status) => return self.fail(stream, status),
            FromClient::Close(stream) => {
                self.clients.remove(&stream);
                WatchInput::Close(stream)
            }
        };
        self.step(input);
        // Connect lazily, since a member may not respond before the first request.
        if self.member.is_none() && self.machine.counts().watchers > 0 {
            self.connect();
        }
    }

    fn on_member_event(&mut self, event: StreamEvent<WatchResponse>) {
        match event {
            StreamEvent::Message(response) => {
                self.reopening.worked();
                if let Some(header) = response.header {
                    self.proxy.cache().seen(header);
                }
                self.step(WatchInput::Told(response));
            }
            StreamEvent::End(status) => {
                self.member = None;
                self.step(WatchInput::Lost);
                let members = self.proxy.upstream.pool.endpoints().len();
                match retry_after(&mut self.reopening, &status, members) {
                    Some(pause) => {
                        tracing::debug!("lost an upstream watch stream: {status}");
                        let pause = TICK * u32::try_from(pause.0).unwrap_or(u32::MAX);
                        self.connect_after(pause);
                    }
                    None => self.fail_all(&status),
                }
            }
        }
    }

    fn connect(&mut self) {
        self.connect_after(std::time::Duration::ZERO);
    }

    fn connect_after(&mut self, pause: std::time::Duration) {
        let proxy = Arc::clone(&self.proxy);
        self.member = Some(MemberStream::open(proxy, PATH.clone(), self.metadata.clone(), pause));
        self.step(WatchInput::Connected);
    }

    /// Fails all client streams with `status`, leaving retries to the clients.
    fn fail_all(&mut self, status: &Status) {
        let clients: Vec<StreamId> = self.machine.clients().collect();
        clients.into_iter().for_each(|client| self.fail(client, status.clone()));
    }

    fn fail(&mut self, client: StreamId, status: Status) {
        if let Some(queue) = self.clients.remove(&client) {
            let _ = queue.send(Err(status));
        }
        self.step(WatchInput::Close(client));
    }

    fn step(&mut self, input: WatchInput) {
        let mut deliveries: u64 = 0;
        self.machine.step(input, &mut self.out);
        for output in std::mem::take(&mut self.out) {
            match output {
                WatchOutput::Ask(request) => {
                    let member =
                        self.member.as_ref().expect("requests are emitted only while connected");
                    member.send(&request);
                }
                WatchOutput::Tell(client, response) => {
                    let bytes = response.encoded_len();
                    let response = self.proxy.namespace.outside(response);
                    deliveries += u64::from(!response.events.is_empty());
                    if let Some(queue) = self.clients.get(&client) {
                        // If the client has disconnected, a `Close` event follows.
                        let _ = queue.send(Ok((response, bytes)));
                    }
                }
                WatchOutput::End(client, reason) => {
                    if let Some(queue) = self.clients.remove(&client) {
                        let _ = queue.send(Err(Status::unavailable(reason.reason())));
                    }
                }
            }
        }
        self.proxy.metrics.events.inc_by(deliveries.saturating_sub(1));
    }

    fn update_metrics(&mut self) {
        let counts = self.machine.counts();
        let coalesced = (counts.watches.saturating_sub(counts.watchers)) as u64;
        let before = std::mem::replace(&mut self.counted, coalesced);
        self.proxy.metrics.watchers.add(coalesced as i64 - before as i64);
    }
}
