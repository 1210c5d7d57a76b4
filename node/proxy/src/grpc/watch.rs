//! Watches: a task for all clients with the same rights, and one stream to a member.
//!
//! ```text
//!   client a --requests--> inbox --+                       +--> stream to a member
//!   client b --requests--> inbox --+--> Watches (a task) --+
//!   clients  <--messages-- their queues <------------------+<-- messages
//! ```
//! A queue has no limit of its own: the machine stops telling a client that does not read.
//!
//! Not here: who is told what, and which watches are joined (core's `Watches`); when a lost stream is
//! opened again (core's `Reopening`).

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
use super::shared_streams::{Line, Lines, Member, Said, next, retry_after};

static PATH: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");

/// The most that the machine adds to a client's request: an id, a revision and flags.
const ADDED: usize = 64;
/// The largest request that every member takes, whatever its `--max-request-bytes` is.
const LARGEST: usize = RequestLimits::OVERHEAD;

/// The streams of watches, by the rights of their clients.
pub type WatchLines = Lines<FromClient>;

/// Something that a client does.
pub enum FromClient {
    Open(StreamId, Queue),
    Request(StreamId, RequestUnion),
    Read(StreamId, usize),
    /// It has sent what cannot be read.
    Fail(StreamId, Status),
    Close(StreamId),
}

/// A message, and its bytes as the machine has counted them: with the prefix of the namespace.
type Told = Result<(WatchResponse, usize), Status>;
type Queue = UnboundedSender<Told>;

/// The service.
pub struct Watch(pub Arc<Proxy>);

/// The messages for a client.
pub struct Messages {
    stream: StreamId,
    queue: UnboundedReceiver<Told>,
    line: UnboundedSender<FromClient>,
    /// The task that hears the client's requests.
    listener: Option<AbortHandle>,
}

impl StreamingService<WatchRequest> for Watch {
    type Response = WatchResponse;
    type ResponseStream = Messages;
    type Future = BoxFuture<Response<Messages>, Status>;

    fn call(&mut self, request: Request<Streaming<WatchRequest>>) -> Self::Future {
        let (metadata, _, requests) = request.into_parts();
        let mut messages = open(&self.0, &metadata);
        let listening = listen(messages.stream, requests, messages.line.clone());
        messages.listener = Some(tokio::spawn(listening).abort_handle());
        Box::pin(async move { Ok(Response::new(messages)) })
    }
}

/// Opens a stream for a client with this metadata.
fn open(proxy: &Arc<Proxy>, metadata: &MetadataMap) -> Messages {
    static LAST: AtomicU64 = AtomicU64::new(0);
    let stream = StreamId(LAST.fetch_add(1, Ordering::Relaxed));
    let (told, queue) = mpsc::unbounded_channel();
    let line = proxy.watches.enter(metadata, FromClient::Open(stream, told), |key, inbox| {
        tokio::spawn(serve(Arc::clone(proxy), key, inbox));
    });
    Messages { stream, queue, line, listener: None }
}

/// Whether a watch of this key can be made.
pub async fn can_watch(proxy: &Arc<Proxy>, key: &'static str) -> bool {
    let mut messages = open(proxy, &MetadataMap::new());
    let create = WatchCreateRequest { key: key.into(), ..WatchCreateRequest::default() };
    let request = RequestUnion::CreateRequest(create);
    let asked = messages.line.send(FromClient::Request(messages.stream, request));
    asked.is_ok() && matches!(messages.queue.recv().await, Some(Ok(_)))
}

/// Hands on a client's requests. One that has ended only its own side still gets events.
async fn listen(
    stream: StreamId,
    mut requests: Streaming<WatchRequest>,
    line: UnboundedSender<FromClient>,
) {
    loop {
        let event = match requests.message().await {
            Ok(Some(WatchRequest { request_union: Some(request) })) => {
                FromClient::Request(stream, request)
            }
            Ok(Some(WatchRequest { request_union: None })) => continue,
            Ok(None) => return,
            // The library would give the same error again at once.
            Err(status) => return drop(line.send(FromClient::Fail(stream, status))),
        };
        if line.send(event).is_err() {
            return;
        }
    }
}

impl Stream for Messages {
    type Item = Result<WatchResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let polled = self.queue.poll_recv(context);
        if let Poll::Ready(Some(Ok((_, bytes)))) = &polled {
            // An error: the line has ended, with all its streams.
            let _ = self.line.send(FromClient::Read(self.stream, *bytes));
        }
        polled.map_ok(|(message, _)| message)
    }
}

impl Drop for Messages {
    fn drop(&mut self) {
        self.listener.iter().for_each(AbortHandle::abort);
        let _ = self.line.send(FromClient::Close(self.stream));
    }
}

/// One line: its machine, its clients, and its stream to a member.
struct Task {
    proxy: Arc<Proxy>,
    metadata: MetadataMap,
    machine: Watches,
    clients: HashMap<StreamId, Queue>,
    member: Option<Member<WatchResponse>>,
    reopening: Reopening,
    out: Vec<WatchOutput>,
    /// How many watches share a watcher with others, as the metrics have it.
    counted: u64,
}

async fn serve(proxy: Arc<Proxy>, line: Line, mut inbox: UnboundedReceiver<FromClient>) {
    let mut task = Task {
        reopening: Reopening::new(line.needs_leader()),
        metadata: line.metadata(),
        machine: Watches::new(WatchLimits::default()),
        clients: HashMap::new(),
        member: None,
        out: Vec::new(),
        counted: 0,
        proxy: Arc::clone(&proxy),
    };
    let mut stop = pin!(proxy.stop());
    loop {
        tokio::select! {
            event = inbox.recv() => {
                let Some(event) = event else { return };
                task.hear(event);
                // All that has come, before anything is looked up in the map of lines.
                task.hear_all(&mut inbox);
                if task.machine.is_idle() && task.proxy.watches.end(&line, &inbox) {
                    return task.count();
                }
            }
            said = next(task.member.as_mut()) => task.hear_member(said),
            status = &mut stop => {
                // Streams that were only just opened are told, too.
                inbox.close();
                task.hear_all(&mut inbox);
                return task.end_all(&status);
            }
        }
        task.count();
    }
}

impl Task {
    fn hear_all(&mut self, inbox: &mut UnboundedReceiver<FromClient>) {
        while let Ok(event) = inbox.try_recv() {
            self.hear(event);
        }
    }

    fn hear(&mut self, event: FromClient) {
        let input = match event {
            FromClient::Open(stream, queue) => {
                self.clients.insert(stream, queue);
                WatchInput::Open(stream)
            }
            FromClient::Request(stream, RequestUnion::CreateRequest(create)) => {
                let create = self.proxy.namespace.inside(create);
                // Sending it would break the stream of all clients.
                if let Err(status) =
                    self.proxy.upstream.check_size(create.encoded_len() + ADDED, LARGEST)
                {
                    return self.end(stream, status);
                }
                WatchInput::Request(stream, RequestUnion::CreateRequest(create))
            }
            FromClient::Request(stream, request) => WatchInput::Request(stream, request),
            FromClient::Read(stream, bytes) => WatchInput::Read(stream, bytes),
            FromClient::Fail(stream, status) => return self.end(stream, status),
            FromClient::Close(stream) => {
                self.clients.remove(&stream);
                WatchInput::Close(stream)
            }
        };
        self.step(input);
        // A member need not answer at all before the first request.
        if self.member.is_none() && self.machine.counts().watchers > 0 {
            self.connect();
        }
    }

    fn hear_member(&mut self, said: Said<WatchResponse>) {
        match said {
            Said::Message(response) => {
                self.reopening.worked();
                if let Some(header) = response.header {
                    self.proxy.cache().seen(header);
                }
                self.step(WatchInput::Told(response));
            }
            Said::End(status) => {
                self.member = None;
                self.step(WatchInput::Lost);
                let members = self.proxy.upstream.endpoints().len();
                match retry_after(&mut self.reopening, &status, members) {
                    Some(pause) => {
                        tracing::debug!("lost an upstream watch stream: {status}");
                        let pause = TICK * u32::try_from(pause.0).unwrap_or(u32::MAX);
                        self.connect_after(pause);
                    }
                    None => self.end_all(&status),
                }
            }
        }
    }

    fn connect(&mut self) {
        self.connect_after(std::time::Duration::ZERO);
    }

    fn connect_after(&mut self, pause: std::time::Duration) {
        let proxy = Arc::clone(&self.proxy);
        self.member = Some(Member::open(proxy, PATH.clone(), self.metadata.clone(), pause));
        self.step(WatchInput::Connected);
    }

    /// Clients are told why, and their libraries decide what to do.
    fn end_all(&mut self, status: &Status) {
        let clients: Vec<StreamId> = self.machine.clients().collect();
        clients.into_iter().for_each(|client| self.end(client, status.clone()));
    }

    fn end(&mut self, client: StreamId, status: Status) {
        if let Some(queue) = self.clients.remove(&client) {
            let _ = queue.send(Err(status));
        }
        self.step(WatchInput::Close(client));
    }

    fn step(&mut self, input: WatchInput) {
        let mut told: u64 = 0;
        self.machine.step(input, &mut self.out);
        for output in std::mem::take(&mut self.out) {
            match output {
                WatchOutput::Ask(request) => {
                    let member = self.member.as_ref().expect("it asks only over a stream");
                    member.ask(&request);
                }
                WatchOutput::Tell(client, response) => {
                    let bytes = response.encoded_len();
                    let response = self.proxy.namespace.outside(response);
                    told += u64::from(!response.events.is_empty());
                    if let Some(queue) = self.clients.get(&client) {
                        // An error: the client has gone, and its stream will say so.
                        let _ = queue.send(Ok((response, bytes)));
                    }
                }
                WatchOutput::End(client, why) => {
                    if let Some(queue) = self.clients.remove(&client) {
                        let _ = queue.send(Err(Status::unavailable(why.reason())));
                    }
                }
            }
        }
        self.proxy.metrics.events.add(told.saturating_sub(1));
    }

    fn count(&mut self) {
        let counts = self.machine.counts();
        let joined = (counts.watches.saturating_sub(counts.watchers)) as u64;
        let before = std::mem::replace(&mut self.counted, joined);
        self.proxy.metrics.watchers.add(joined);
        self.proxy.metrics.watchers.sub(before);
    }
}
