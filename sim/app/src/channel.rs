//! The client's side of a call: a tower service that behaves like tonic's transport channel.

use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use quorate_core::api::read_timeout;
use quorate_sim::base::keyed_rng::KeyedRng;
use quorate_timeline::{CallOutcome, Category, Event, Kind};
use tokio::sync::Semaphore;
use tonic::body::Body;
use tonic::{Code, Status, TimeoutExpired};
use tower::{BoxError, Service};

use crate::cluster::{MEMBERS, lock};
use crate::connection::Connection;
use crate::drop_order::Ordered;
use crate::faults::index_of;
use crate::journal::shown;
use crate::live::observed_call::ObservedCall;
use crate::network::{
    Call, Downstream, MIN_MESSAGE_BYTES, Receiver, Sender, Upstream, WINDOW, expiry,
};
use crate::services::{Method, check_size};
use crate::{ClientId, Result, Sim, runtime};

/// A gRPC message starts with a compression flag and its length.
const PREFIX_BYTES: usize = 5;

/// A client's connection to the simulated cluster, as a tower service for any tonic client.
///
/// Like a balanced tonic channel, it sends each call to a random member, even to one that is down,
/// and never retries. With the `etcd-client` feature, it converts into that crate's `Channel`.
#[derive(Clone, Debug)]
pub struct Channel {
    sim: Sim,
    client: ClientId,
    member: Option<usize>,
    timeout: Option<Duration>,
    /// Set if the calls arrive on a real connection.
    connection: Option<Arc<Connection>>,
}

impl Channel {
    pub(crate) fn new(sim: Sim, client: ClientId) -> Self {
        Self { sim, client, member: None, timeout: None, connection: None }
    }

    pub(crate) fn for_connection(connection: Arc<Connection>) -> Self {
        let channel = Self::new(connection.sim.clone(), connection.client);
        Self { member: Some(connection.member), connection: Some(connection), ..channel }
    }

    /// Returns a URL on 127.0.0.1 for any gRPC client. The calling process serves it, with the
    /// faults of this channel. Each connection goes to one member, and has no timeout.
    ///
    /// This uses real TCP, so a replay can differ.
    ///
    /// # Errors
    /// If no port is free, or the test does not run [`on_tokio`](crate::Test::on_tokio).
    #[cfg(feature = "tokio-bridge")]
    pub fn url(&self) -> std::io::Result<String> {
        crate::bridge::listen(self.sim.clone(), self.client, self.member)
    }

    /// Sends all calls to one member.
    ///
    /// # Panics
    /// Unless `number` is 1, 2 or 3.
    #[must_use]
    #[track_caller]
    pub fn with_member(self, number: u8) -> Self {
        Self { member: Some(index_of(number)), ..self }
    }

    /// Fails a call with `Cancelled` if its response does not begin in time. This replaces
    /// `ConnectOptions::with_timeout`, which `etcd-client` does not apply to a given channel.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    pub(crate) async fn send(self, request: Request<Body>) -> Result<Response<Body>> {
        let Self { sim, client, member, timeout: limit, connection } = self;
        let (head, body) = request.into_parts();
        let number = sim.next_call();
        let any = KeyedRng::new(sim.seed(), "endpoint").of(number).below(MEMBERS as u64) as usize;
        let timeout = head.headers.get("grpc-timeout").and_then(|it| read_timeout(it.as_bytes()));
        let timeout = timeout.map(Duration::from_millis);
        let needs_leader = head.headers.get("hasleader").is_some_and(|value| value == "true");
        let (member, method) = (member.unwrap_or(any), Method::new(&head));
        let deadline = timeout.into_iter().chain(limit).min();
        // A real client has its own timer.
        let limit = deadline.filter(|_| connection.is_none());
        let call = Call {
            sim,
            number,
            client,
            member,
            method,
            needs_leader,
            timeout,
            deadline,
            connection,
        };

        let (requests, frames) = call.open();
        let requests = Arc::new(requests);
        let sender = Ordered::new((number, "requests"), Arc::clone(&requests));
        let observed = ObservedCall::begin(&call);
        runtime::spawn(send_requests(call.clone(), body, sender, observed.clone()));
        let responses = Responses { call, requests, frames, observed, stage: Stage::Waiting };
        let mut responses = Ordered::new((number, "responses"), responses);
        let first = tokio::select! {
            biased;
            first = responses.next() => first?,
            () = expiry(limit) => {
                return Err(TimeoutExpired(()).into());
            }
        };
        let mut response = Response::builder().header(CONTENT_TYPE, "application/grpc");
        if let Some(trailers) = first.trailers_ref() {
            response.headers_mut().into_iter().for_each(|it| it.extend(trailers.clone()));
            return Ok(response.body(Body::empty())?);
        }
        let rest = stream::unfold(responses, |mut responses| async {
            if responses.stage == Stage::Ended {
                return None;
            }
            Some((responses.next().await, responses))
        });
        // A caller may poll a stream again after its end.
        let frames = stream::iter([Ok(first)]).chain(rest).fuse();
        Ok(response.body(Body::new(StreamBody::new(frames)))?)
    }
}

impl Service<Request<Body>> for Channel {
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Response<Body>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(self.clone().send(request))
    }
}

#[cfg(feature = "etcd-client")]
impl From<Channel> for etcd_client::Channel {
    fn from(channel: Channel) -> Self {
        Self::Custom(tower::util::BoxCloneSyncService::new(channel))
    }
}

/// Splits a request body into messages, and sends them.
async fn send_requests(
    call: Call,
    mut body: Body,
    requests: Ordered<Arc<Sender<Upstream>>>,
    observed: Option<Arc<ObservedCall>>,
) {
    let Call { number, client, member, method, .. } = &call;
    let window = Arc::new(Semaphore::new(WINDOW));
    let (mut buffer, mut is_first) = (BytesMut::new(), true);
    loop {
        let frame = tokio::select! {
            biased;
            () = requests.closed() => return,
            frame = body.frame() => frame,
        };
        match frame {
            Some(Ok(frame)) => buffer.extend_from_slice(&frame.into_data().unwrap_or_default()),
            Some(Err(status)) if call.connection.is_some() && is_of_gateway(&status) => {
                return requests.send(Upstream::Rejected(status));
            }
            Some(Err(_)) => return requests.send(Upstream::Reset),
            None => return requests.send(Upstream::HalfClose),
        }
        while let Some(message) = take_message(&mut buffer) {
            let message = match message {
                Ok(message) => message,
                Err(status) => return requests.send(Upstream::Rejected(status)),
            };
            let text = fmt::from_fn(|f| match method.decode(message.clone()) {
                Ok(request) => write!(f, "{}", shown(request.fields())),
                Err(status) => f.write_str(status.message()),
            });
            call.record(&message, || {
                if !is_first {
                    let text = format!("streams to n{} #{number} {text}", member + 1);
                    return Event::new(client.lane(), Kind::Other(Category::Clients), text);
                }
                Event::call(client.lane(), *number, *member, text.to_string())
            });
            observed.iter().for_each(|observed| observed.on_request(&message));
            let size = message.len().clamp(MIN_MESSAGE_BYTES, WINDOW) as u32;
            let Ok(share) = Arc::clone(&window).acquire_many_owned(size).await else { return };
            requests.send(Upstream::Message((message, share)));
            is_first = false;
        }
    }
}

/// Whether the JSON gateway has rejected a request body, which otherwise was reset.
fn is_of_gateway(status: &Status) -> bool {
    matches!(status.code(), Code::InvalidArgument | Code::ResourceExhausted)
}

fn take_message(buffer: &mut BytesMut) -> Option<Result<Bytes, Status>> {
    let size = buffer.get(1..PREFIX_BYTES)?.get_u32() as usize;
    if let Err(status) = check_size(size) {
        return Some(Err(status));
    }
    let end = PREFIX_BYTES + size;
    (end <= buffer.len()).then(|| Ok(buffer.split_to(end).freeze().slice(PREFIX_BYTES..)))
}

/// A response in progress.
///
/// Dropping it before it has begun cancels the call. Later, as with hyper, the call stays open
/// until its request body has ended too: a client can renew leases without reading the responses.
struct Responses {
    call: Call,
    requests: Arc<Sender<Upstream>>,
    frames: Receiver<Downstream>,
    /// If this is set, it records the end of the call.
    observed: Option<Arc<ObservedCall>>,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Waiting,
    Streaming,
    Ended,
}

impl Responses {
    async fn next(&mut self) -> Result<Frame<Bytes>, Status> {
        let frame = self.frames.recv().await;
        let before = std::mem::replace(&mut self.stage, Stage::Streaming);
        match frame {
            Some(Downstream::Headers) => Ok(Frame::data(Bytes::new())),
            Some(Downstream::Message(bytes, message, _share)) => {
                let event =
                    || self.call.returned(CallOutcome::Ok, format!("ok {}", shown(&message)));
                self.call.record(&bytes, event);
                self.observed.iter().for_each(|observed| observed.on_response(&bytes));
                let length = (bytes.len() as u32).to_be_bytes();
                Ok(Frame::data([&[0][..], &length, &bytes].concat().into()))
            }
            Some(Downstream::End(status)) => {
                let mut trailers = HeaderMap::new();
                self.end(status).add_header(&mut trailers)?;
                Ok(Frame::trailers(trailers))
            }
            None if let Some(observed) = &self.observed => {
                self.stage = Stage::Ended;
                observed.on_broken();
                Err(Status::unknown("transport error"))
            }
            // These are tonic's errors for a broken connection.
            None if before == Stage::Waiting => Err(self.end(Status::unknown("transport error"))),
            None => {
                let message = "h2 protocol error: error reading a body from connection";
                Err(self.end(Status::unknown(message)))
            }
        }
    }

    fn end(&mut self, status: Status) -> Status {
        self.stage = Stage::Ended;
        if let Some(observed) = &self.observed {
            observed.on_status(&status);
            return status;
        }
        let (code, message) = (status.code(), status.message());
        let (outcome, word) = match code {
            Code::Ok => return status,
            Code::Unknown | Code::Unavailable | Code::DeadlineExceeded => {
                (CallOutcome::Unknown, "unknown")
            }
            _ => (CallOutcome::Rejected, "refused"),
        };
        self.log(code as u64, outcome, format_args!("{word}: {message} ({code:?})"));
        self.record_error(message);
        status
    }

    fn record_error(&self, message: &str) {
        let Call { sim, client, method, .. } = &self.call;
        let (path, time) = (method.path(), sim.0.cluster.elapsed().as_secs_f64());
        *lock(&sim.0.last_error) = Some(format!("{path} of {client} at {time:.3} s: {message}"));
    }

    fn log(&self, digest: u64, outcome: CallOutcome, text: fmt::Arguments<'_>) {
        self.call.sim.record_call(digest, false, || self.call.returned(outcome, text.to_string()));
    }
}

impl Drop for Responses {
    fn drop(&mut self) {
        if self.stage == Stage::Waiting {
            if self.observed.is_none() {
                self.log(
                    0,
                    CallOutcome::Unknown,
                    format_args!("unknown: the client stopped waiting"),
                );
                self.record_error("the client stopped waiting");
            }
            self.requests.send(Upstream::Reset);
        }
    }
}
