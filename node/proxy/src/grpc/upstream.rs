//! The proxy's client of the cluster. All calls go to one member until it fails.
//!
//! ```text
//!   call --> Endpoints::stay --> connected? --> call --> response, or fail over
//!                                   | no
//!                                   +--> dial, one at a time: thousands may wait for it
//! ```

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use quorate_client::client::{endpoint, place};
use quorate_client::connector::{Connector, Trouble as Reason, Watched};
use quorate_client::failure::Failure;
use quorate_client::settings::Settings;
use quorate_client::status::{is_of_learner, is_unprocessed};
use quorate_common::causes::cause_of;
use quorate_core::proxy::{Endpoint, Endpoints, Trouble};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_stream::Stream;
use tonic::client::Grpc;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Code, ConnectError, Extensions, Request, Response, Status, Streaming, TimeoutExpired};

use super::bytes::Whole;
use crate::clock::{Clock, ticks};

/// Headers that describe the client's connection, and are not forwarded.
const OF_CONNECTION: [&str; 7] = [
    "te",
    "host",
    "connection",
    "content-type",
    "content-length",
    "grpc-encoding",
    "grpc-accept-encoding",
];

/// The maximum that HTTP/2 allows. All clients share the connection, and each that stops reading
/// uses up one stream window.
const CONNECTION_WINDOW: u32 = (1 << 31) - 1;

/// The members, and the connections to them.
pub struct Upstream {
    endpoints: Mutex<Endpoints>,
    channels: Mutex<BTreeMap<Arc<str>, Channel>>,
    /// Held by the caller that is waiting for a dial.
    dialling: tokio::sync::Mutex<Dials>,
    settings: Settings,
    limits: MessageLimits,
    clock: Clock,
}

/// Message size limits, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct MessageLimits {
    /// To a member.
    pub send: usize,
    /// From a member.
    pub receive: usize,
}

#[derive(Default)]
struct Dials {
    /// When a dial to each member last failed.
    in_vain: BTreeMap<Arc<str>, Instant>,
    /// The current dial. It outlives its caller: otherwise an unresponsive member would never be
    /// marked as failed if all clients time out first.
    under_way: Option<(Arc<str>, Dial)>,
}

type Dial = JoinHandle<(Dialled, Instant)>;
type Dialled = Result<Channel, String>;

struct Reached {
    address: Arc<str>,
    channel: Channel,
}

impl Upstream {
    /// Creates a client for the endpoints in `settings`. A failed member becomes eligible again
    /// after `pause`.
    pub fn new(
        settings: Settings,
        limits: MessageLimits,
        pause: Duration,
        clock: Clock,
    ) -> Result<Self, String> {
        for address in &settings.endpoints {
            place(address, &settings, b"h2")
                .map_err(|why| format!("--endpoints: {}", why.into_text()))?;
        }
        let endpoints = settings.endpoints.iter().map(|address| Endpoint::new(address)).collect();
        let endpoints = Endpoints::new(endpoints, ticks(pause), u64::from(std::process::id()));
        Ok(Self {
            endpoints: Mutex::new(endpoints),
            channels: Mutex::default(),
            dialling: tokio::sync::Mutex::default(),
            settings,
            limits,
            clock,
        })
    }

    /// Returns the endpoints in list order.
    pub fn endpoints(&self) -> Vec<Endpoint> {
        lock(&self.endpoints).iter().cloned().collect()
    }

    /// Opens an HTTP/1 connection to the current member, failing over if necessary.
    pub async fn connect_for_page(&self) -> Result<(Arc<str>, TokioIo<Watched>), String> {
        let (mut tried, mut why) = (Vec::new(), "no endpoints available".to_owned());
        loop {
            let Some(address) = lock(&self.endpoints).stay(&tried) else { return Err(why) };
            let place = place(&address, &self.settings, b"http/1.1").map_err(Failure::into_text)?;
            let connector = Connector::new(place, Reason::default());
            why = match timeout(self.settings.dial_timeout, connector.connect()).await {
                Ok(Ok(stream)) => return Ok((address, stream)),
                Ok(Err(error)) => error.to_string(),
                Err(late) => late.to_string(),
            };
            self.note(&address, Some(Trouble::Unsent));
            tried.push(address);
        }
    }

    /// Replaces the endpoints. Connections to removed ones close after their last call.
    pub fn follow(&self, endpoints: Vec<Endpoint>) {
        let known = self.endpoints();
        for new in endpoints.iter().filter(|new| known.iter().all(|it| it.address != new.address)) {
            tracing::info!(address = &*new.address, "added an endpoint from the member list");
        }
        lock(&self.channels).retain(|address, _| endpoints.iter().any(|it| it.address == *address));
        lock(&self.endpoints).replace(endpoints);
    }

    /// Rejects a message that exceeds the given maximum or the send limit, with the error text of
    /// etcd's client.
    pub fn check_size(&self, bytes: usize, most: usize) -> Result<(), Status> {
        let most = most.min(self.limits.send);
        let why = || format!("trying to send message larger than max ({bytes} vs. {most})");
        if bytes > most { Err(Status::resource_exhausted(why())) } else { Ok(()) }
    }

    /// Makes a unary call. Only a read-only call is retried when its outcome is unknown.
    pub async fn unary(
        &self,
        path: &PathAndQuery,
        metadata: &MetadataMap,
        message: Bytes,
        is_harmless: bool,
    ) -> Result<Response<Bytes>, Status> {
        self.check_size(message.len(), usize::MAX)?;
        self.call((path, metadata, message), is_harmless, |mut member, request, path| async move {
            member.unary(request, path, Whole).await
        })
        .await
    }

    /// Makes a server-streaming call.
    pub async fn server_streaming(
        &self,
        path: &PathAndQuery,
        metadata: &MetadataMap,
        message: Bytes,
    ) -> Result<Response<Streaming<Bytes>>, Status> {
        self.call((path, metadata, message), true, |mut member, request, path| async move {
            member.server_streaming(request, path, Whole).await
        })
        .await
    }

    /// Opens a bidirectional stream to one member. After a failure, the caller retries to reach the
    /// next one.
    pub async fn streaming(
        &self,
        path: &PathAndQuery,
        metadata: &MetadataMap,
        messages: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<(Arc<str>, Streaming<Bytes>), Status> {
        let reached = self.reach(&mut Vec::new()).await.ok_or_else(unreachable)?;
        let mut member = self.client(reached.channel.clone());
        let opened = async {
            ready(&mut member).await?;
            member.streaming(request(metadata, messages), path.clone(), Whole).await
        };
        match opened.await {
            Ok(response) => Ok((reached.address, response.into_inner())),
            Err(status) => {
                self.note(&reached.address, trouble(&status));
                Err(status)
            }
        }
    }

    /// Records why a stream closed, so that the next one can avoid a failed member.
    pub fn stream_ended(&self, address: &Arc<str>, status: &Status) {
        self.note(address, trouble(status));
    }

    /// Sends a message to the members in turn, until one responds.
    async fn call<Answer, Waiting>(
        &self,
        (path, metadata, message): (&PathAndQuery, &MetadataMap, Bytes),
        is_harmless: bool,
        ask: impl Fn(Grpc<Channel>, Request<Bytes>, PathAndQuery) -> Waiting,
    ) -> Result<Answer, Status>
    where
        Waiting: Future<Output = Result<Answer, Status>>,
    {
        let attempt = async |channel| {
            let mut member = self.client(channel);
            ready(&mut member).await?;
            ask(member, request(metadata, message.clone()), path.clone()).await
        };
        self.attempt(is_harmless, attempt).await
    }

    async fn attempt<Answer, Waiting>(
        &self,
        is_harmless: bool,
        call: impl Fn(Channel) -> Waiting,
    ) -> Result<Answer, Status>
    where
        Waiting: Future<Output = Result<Answer, Status>>,
    {
        let (mut tried, mut last, mut insists) = (Vec::new(), None, false);
        loop {
            let Some(Reached { address, channel }) = self.reach(&mut tried).await else {
                let status: Status = last.unwrap_or_else(unreachable);
                // A starting member reports its reason only to a client that retries it.
                if is_unprocessed(&status) && !std::mem::replace(&mut insists, true) {
                    tried.clear();
                    last = Some(status);
                    continue;
                }
                return Err(told(status));
            };
            let status = match call(channel).await {
                Ok(answer) => return Ok(answer),
                Err(status) => status,
            };
            let trouble = trouble(&status);
            self.note(&address, trouble);
            if !trouble.is_some_and(|trouble| trouble.allows_repeat(is_harmless)) {
                return Err(told(status));
            }
            tried.push(address);
            // Prefer another error to a learner's: clients do not retry that one, and another
            // endpoint may recover soon.
            if !is_of_learner(&status) || self.endpoints().len() == 1 {
                last = Some(status);
            }
        }
    }

    fn note(&self, address: &Arc<str>, trouble: Option<Trouble>) {
        let Some(trouble) = trouble else { return };
        if trouble != Trouble::Unserved {
            lock(&self.channels).remove(address);
        }
        if lock(&self.endpoints).failed(address, self.clock.now()) {
            tracing::info!(address = &**address, "failing over to another member: {trouble:?}");
        }
    }

    /// Returns a connection to a member that is not in `tried`, or `None` if none is reachable.
    async fn reach(&self, tried: &mut Vec<Arc<str>>) -> Option<Reached> {
        let since = Instant::now();
        self.recover();
        if let Some(reached) = self.connected(tried) {
            return Some(reached);
        }
        let mut dials = self.dialling.lock().await;
        loop {
            if let Some((address, dial)) = &mut dials.under_way {
                let (ended, address) = (dial.await, Arc::clone(address));
                dials.under_way = None;
                // Joining fails only at shutdown.
                self.note_dial(address, ended.ok()?, &mut dials.in_vain);
            }
            // Skip members whose dial failed while this call waited, but not those that only
            // rejected other calls.
            let down = dials.in_vain.iter().filter(|(it, at)| **at >= since && !tried.contains(it));
            let down: Vec<_> = down.map(|(address, _)| Arc::clone(address)).collect();
            tried.extend(down);
            if let Some(reached) = self.connected(tried) {
                return Some(reached);
            }
            let address = lock(&self.endpoints).stay(tried)?;
            let dial = self.dial(&address);
            let dial = tokio::spawn(async move { (dial.await, Instant::now()) });
            dials.under_way = Some((address, dial));
        }
    }

    fn note_dial(
        &self,
        address: Arc<str>,
        (dialled, at): (Dialled, Instant),
        in_vain: &mut BTreeMap<Arc<str>, Instant>,
    ) {
        match dialled {
            Ok(channel) => {
                lock(&self.channels).insert(Arc::clone(&address), channel);
                if lock(&self.endpoints).worked(&address) {
                    tracing::info!(address = &*address, "reconnected to a member");
                }
            }
            Err(why) => {
                if lock(&self.endpoints).failed(&address, self.clock.now()) {
                    tracing::warn!(address = &*address, "cannot reach a member: {why}");
                }
                let listed = self.endpoints();
                in_vain.retain(|known, _| listed.iter().any(|it| it.address == *known));
                in_vain.insert(address, at);
            }
        }
    }

    /// Re-enables the endpoints whose retry delay has elapsed.
    fn recover(&self) {
        let mut endpoints = lock(&self.endpoints);
        for address in endpoints.due(self.clock.now()) {
            endpoints.worked(&address);
        }
    }

    fn connected(&self, tried: &[Arc<str>]) -> Option<Reached> {
        let address = lock(&self.endpoints).stay(tried)?;
        let channel = lock(&self.channels).get(&address)?.clone();
        Some(Reached { address, channel })
    }

    fn dial(&self, address: &str) -> impl Future<Output = Dialled> + use<> {
        let ends = place(address, &self.settings, b"h2")
            .and_then(|place| Ok((endpoint(address, &place, &self.settings)?, place)));
        let patience = (self.endpoints().len() > 1).then_some(self.settings.dial_timeout);
        async move {
            let (endpoint, place) = ends.map_err(Failure::into_text)?;
            let endpoint = endpoint.initial_connection_window_size(CONNECTION_WINDOW);
            let reason = Reason::default();
            let connector = Connector::new(place, reason.clone());
            connector.channel(&endpoint, patience).await.map_err(|why| reason.take().unwrap_or(why))
        }
    }

    fn client(&self, channel: Channel) -> Grpc<Channel> {
        let MessageLimits { send, receive } = self.limits;
        Grpc::new(channel).max_encoding_message_size(send).max_decoding_message_size(receive)
    }
}

async fn ready(member: &mut Grpc<Channel>) -> Result<(), Status> {
    member.ready().await.map_err(|error| Status::from_error(Box::new(error)))
}

/// Builds the upstream request for a client's call.
fn request<Message>(metadata: &MetadataMap, message: Message) -> Request<Message> {
    let mut headers = metadata.clone().into_headers();
    OF_CONNECTION.iter().for_each(|name| drop(headers.remove(*name)));
    Request::from_parts(MetadataMap::from_headers(headers), Extensions::default(), message)
}

/// Classifies a failure of the connection or the member. Returns `None` for application errors and
/// expired deadlines.
fn trouble(status: &Status) -> Option<Trouble> {
    if has_cause::<TimeoutExpired>(status) {
        return None;
    }
    let is_unsent =
        has_cause::<ConnectError>(status) || is_unprocessed(status) || is_of_learner(status);
    if is_unsent {
        Some(Trouble::Unsent)
    } else if status.source().is_some() {
        Some(Trouble::Broken)
    } else {
        (status.code() == Code::Unavailable).then_some(Trouble::Unserved)
    }
}

/// Translates tonic's transport errors into statuses that a client understands.
fn told(status: Status) -> Status {
    if has_cause::<TimeoutExpired>(&status) {
        return Status::deadline_exceeded("context deadline exceeded");
    }
    match trouble(&status) {
        Some(Trouble::Broken) => Status::unavailable(format!(
            "the connection to the member was lost, and the request may have been applied: {}",
            status.message()
        )),
        Some(Trouble::Unsent) if !is_of_learner(&status) => unreachable(),
        Some(Trouble::Unsent | Trouble::Unserved) | None => status,
    }
}

/// Returns the status for when no member is reachable. etcd clients recognize its text to mean that
/// nothing was sent.
pub fn unreachable() -> Status {
    Status::unavailable("there is no connection available: no member of the cluster can be reached")
}

fn has_cause<E: Error + 'static>(status: &Status) -> bool {
    cause_of::<E>(status).is_some()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
