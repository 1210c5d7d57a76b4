//! The proxy's client of the cluster. All calls go to one member until it fails.
//!
//! ```text
//!   call --> Endpoints::stay --> connected? --> call --> response, or fail over
//!                                   | no
//!                                   +--> dial, one at a time: thousands may wait for it
//! ```

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use prost::Message as _;
use quorate_client::client::endpoint;
use quorate_client::connector::{Connector, LastTlsError, Watched};
use quorate_client::credentials::require_leader;
use quorate_client::failure::Failure;
use quorate_client::settings::Settings;
use quorate_client::status::{is_of_learner, is_unprocessed};
use quorate_common::clock::TICK;
use quorate_common::grpc::protocol::WAITING;
use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_core::proxy::{Endpoint, Endpoints, UpstreamFailure};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_stream::Stream;
use tonic::client::Grpc;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Extensions, Request, Response, Status, Streaming};

use super::bytes::RawCodec;
use super::failures::{classify, client_status, is_timeout, unreachable};
use super::targets::Targets;
use super::waiting_calls::WaitingCalls;
use crate::clock::{Clock, ticks};

/// Headers that describe the client's connection, and are not forwarded.
const HOP_BY_HOP_HEADERS: [&str; 7] = [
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

pub(crate) static RANGE: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.KV/Range");
/// The key that health checks read. It need not exist.
pub(crate) const HEALTH_KEY: &str = "a";
/// How long a member has for the read that checks it. Its own timeout is longer.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The members, and the connections to them.
pub(crate) struct Upstream {
    endpoints: Mutex<Endpoints>,
    channels: Mutex<BTreeMap<Arc<str>, Channel>>,
    /// Held by the caller that is waiting for a dial.
    dialling: tokio::sync::Mutex<Dials>,
    has_abandoned_call: Notify,
    /// The last member that responded while it was the current one.
    serving: watch::Sender<Option<Arc<str>>>,
    pub waiting: WaitingCalls,
    grpc_targets: Targets,
    http_targets: Targets,
    settings: Settings,
    limits: MessageLimits,
    clock: Clock,
}

/// Message size limits, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MessageLimits {
    /// To a member.
    pub send: usize,
    /// From a member.
    pub receive: usize,
}

#[derive(Default)]
struct Dials {
    /// When a dial to each member last failed.
    failed_at: BTreeMap<Arc<str>, Instant>,
    /// Why the last dial to each member failed, if it did.
    reasons: BTreeMap<Arc<str>, String>,
    /// The current dial. It outlives its caller: otherwise an unresponsive member would never be
    /// marked as failed if all clients time out first.
    in_flight: Option<(Arc<str>, Dial)>,
}

type Dial = JoinHandle<(DialResult, Instant)>;
type DialResult = Result<Channel, String>;

struct ConnectedMember {
    address: Arc<str>,
    channel: Channel,
}

/// Reports a call as abandoned when it is dropped, unless the member has responded.
struct PendingCall<'a> {
    upstream: &'a Upstream,
    address: &'a str,
    has_response: bool,
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        if !self.has_response {
            lock(&self.upstream.endpoints).abandoned(self.address);
            self.upstream.has_abandoned_call.notify_one();
        }
    }
}

impl Upstream {
    /// Creates a client for the endpoints in `settings`. A failed member becomes eligible again
    /// after `pause`.
    pub(crate) fn new(
        settings: Settings,
        limits: MessageLimits,
        pause: Duration,
        clock: Clock,
    ) -> Result<Self, String> {
        let endpoints = settings.endpoints.iter().map(|address| Endpoint::new(address)).collect();
        let endpoints = Endpoints::new(endpoints, ticks(pause), u64::from(std::process::id()));
        Ok(Self {
            endpoints: Mutex::new(endpoints),
            channels: Mutex::default(),
            dialling: tokio::sync::Mutex::default(),
            has_abandoned_call: Notify::new(),
            serving: watch::Sender::new(None),
            waiting: WaitingCalls::default(),
            grpc_targets: Targets::new(&settings, b"h2")?,
            http_targets: Targets::new(&settings, b"http/1.1")?,
            settings,
            limits,
            clock,
        })
    }

    /// Returns the endpoints in list order.
    pub(crate) fn endpoints(&self) -> Vec<Endpoint> {
        lock(&self.endpoints).iter().cloned().collect()
    }

    /// Opens an HTTP/1 connection to the current member, failing over if necessary.
    pub(crate) async fn connect_http(&self) -> Result<(Arc<str>, TokioIo<Watched>), String> {
        let (mut tried, mut reason) = (Vec::new(), "no endpoints available".to_owned());
        loop {
            let Some(address) = lock(&self.endpoints).next_sticky(&tried) else {
                return Err(reason);
            };
            let target = self.http_targets.get(&address)?;
            let connector = Connector::new(target, LastTlsError::default());
            reason = match timeout(self.settings.dial_timeout, connector.connect()).await {
                Ok(Ok(stream)) => return Ok((address, stream)),
                Ok(Err(error)) => error.to_string(),
                Err(elapsed) => elapsed.to_string(),
            };
            self.record_failure(&address, Some(UpstreamFailure::Unsent));
            tried.push(address);
        }
    }

    /// Replaces the endpoints. Connections to removed ones close after their last call.
    pub(crate) fn set_endpoints(&self, endpoints: Vec<Endpoint>) {
        let known = self.endpoints();
        for new in endpoints.iter().filter(|new| known.iter().all(|it| it.address != new.address)) {
            tracing::info!(address = &*new.address, "added an endpoint from the member list");
        }
        lock(&self.channels).retain(|address, _| endpoints.iter().any(|it| it.address == *address));
        lock(&self.endpoints).replace(endpoints);
    }

    /// Rejects a message that exceeds the given maximum or the send limit, with the error text of
    /// etcd's client.
    pub(crate) fn check_size(&self, bytes: usize, max: usize) -> Result<(), Status> {
        let max = max.min(self.limits.send);
        let reason = || format!("trying to send message larger than max ({bytes} vs. {max})");
        if bytes > max { Err(Status::resource_exhausted(reason())) } else { Ok(()) }
    }

    /// Makes a unary call. Only a read-only call is retried when its outcome is unknown.
    pub(crate) async fn unary(
        &self,
        path: &PathAndQuery,
        metadata: &MetadataMap,
        message: Bytes,
        is_read_only: bool,
    ) -> Result<Response<Bytes>, Status> {
        self.check_size(message.len(), usize::MAX)?;
        let send = |mut member: Grpc<Channel>, request, path| async move {
            member.unary(request, path, RawCodec).await
        };
        let (_, response) = self.call((path, metadata, message), is_read_only, send).await?;
        Ok(response)
    }

    /// Makes a server-streaming call, and also returns the member that serves it.
    pub(crate) async fn server_streaming(
        &self,
        path: &PathAndQuery,
        metadata: &MetadataMap,
        message: Bytes,
    ) -> Result<(Arc<str>, Response<Streaming<Bytes>>), Status> {
        self.call((path, metadata, message), true, |mut member, request, path| async move {
            member.server_streaming(request, path, RawCodec).await
        })
        .await
    }

    /// Opens a bidirectional stream to one member. After a failure, the caller retries to reach the
    /// next one.
    pub(crate) async fn streaming(
        &self,
        path: &PathAndQuery,
        metadata: &MetadataMap,
        messages: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<(Arc<str>, Streaming<Bytes>), Status> {
        let connection = self.connect(&mut Vec::new()).await.ok_or_else(unreachable)?;
        let mut member = self.client(connection.channel.clone());
        let opened = async {
            ready(&mut member).await?;
            member.streaming(request(metadata, messages), path.clone(), RawCodec).await
        };
        let opened = tokio::select! {
            opened = opened => opened,
            status = self.waiting.until_cut_off(&connection.address) => Err(status),
        };
        match opened {
            Ok(response) => {
                self.record_response(&connection.address);
                Ok((connection.address, response.into_inner()))
            }
            Err(status) => {
                self.record_failure(&connection.address, classify(&status));
                Err(status)
            }
        }
    }

    /// Records why a stream closed, so that the next one can avoid a failed member.
    pub(crate) fn stream_ended(&self, address: &Arc<str>, status: &Status) {
        self.record_failure(address, classify(status));
    }

    /// Returns once another member serves instead of `address`. A partitioned member keeps the
    /// streams open that require no leader, but sends them nothing.
    pub(crate) async fn left(&self, address: &Arc<str>) {
        let is_other =
            |serving: &Option<Arc<str>>| serving.as_ref().is_some_and(|it| it != address);
        // This cannot fail, because `self` has the sender.
        let _ = self.serving.subscribe().wait_for(is_other).await;
    }

    /// Leaves a member that does not serve, even if no client waits for its error. Never returns.
    pub(crate) async fn check_after_abandoned_calls(&self) {
        loop {
            let Some(due) = lock(&self.endpoints).check_due_at() else {
                self.has_abandoned_call.notified().await;
                continue;
            };
            sleep(TICK * due.0.saturating_sub(self.clock.now().0) as u32).await;
            let Some(address) = lock(&self.endpoints).begin_check(self.clock.now()) else {
                continue;
            };
            let Some(channel) = lock(&self.channels).get(&address).cloned() else { continue };
            let failure = timeout(CHECK_TIMEOUT, self.check(channel)).await;
            self.record_failure(&address, failure.unwrap_or(Some(UpstreamFailure::Unserved)));
        }
    }

    /// Returns whether a member serves reads now. The choice of the current one is not affected.
    pub(crate) async fn serves(&self, address: &str) -> bool {
        let connected = lock(&self.channels).get(address).cloned();
        let check = async {
            let channel = match connected {
                Some(channel) => Ok(channel),
                None => self.dial(address).await,
            };
            let Ok(channel) = channel else { return false };
            self.check(channel).await.is_none()
        };
        timeout(CHECK_TIMEOUT, check).await.unwrap_or(false)
    }

    /// Sends further calls to another member.
    pub(crate) fn leave(&self, address: &Arc<str>) {
        self.record_failure(address, Some(UpstreamFailure::Unserved));
    }

    /// Reads linearizably. A member without a leader rejects that at once, even without a token.
    async fn check(&self, channel: Channel) -> Option<UpstreamFailure> {
        let range = RangeRequest { key: HEALTH_KEY.into(), count_only: true, ..Default::default() };
        let request = require_leader(Request::new(Bytes::from(range.encode_to_vec())));
        let mut member = self.client(channel);
        let read = async {
            ready(&mut member).await?;
            member.unary(request, RANGE.clone(), RawCodec).await
        };
        classify(&read.await.err()?)
    }

    /// Sends a message to the members in turn, until one responds.
    async fn call<T, F>(
        &self,
        (path, metadata, message): (&PathAndQuery, &MetadataMap, Bytes),
        is_read_only: bool,
        send: impl Fn(Grpc<Channel>, Request<Bytes>, PathAndQuery) -> F,
    ) -> Result<(Arc<str>, T), Status>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let attempt = async |address: Arc<str>, channel| {
            let mut member = self.client(channel);
            ready(&mut member).await?;
            let response = send(member, request(metadata, message.clone()), path.clone());
            if !WAITING.contains(&path.path()) {
                return response.await;
            }
            tokio::select! {
                biased; // An acquired lock must be reported.
                response = response => response,
                status = self.waiting.until_cut_off(&address) => Err(status),
            }
        };
        self.with_failover(is_read_only, attempt).await
    }

    async fn with_failover<T, F>(
        &self,
        is_read_only: bool,
        call: impl Fn(Arc<str>, Channel) -> F,
    ) -> Result<(Arc<str>, T), Status>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let (mut tried, mut last, mut retried) = (Vec::new(), None, false);
        loop {
            let Some(ConnectedMember { address, channel }) = self.connect(&mut tried).await else {
                let status: Status = last.unwrap_or_else(unreachable);
                // A starting member reports its reason only to a client that retries it.
                if is_unprocessed(&status) && !std::mem::replace(&mut retried, true) {
                    tried.clear();
                    last = Some(status);
                    continue;
                }
                return Err(client_status(status));
            };
            let mut pending =
                PendingCall { upstream: self, address: &address, has_response: false };
            let result = call(Arc::clone(&address), channel).await;
            pending.has_response = !result.as_ref().is_err_and(is_timeout);
            drop(pending);
            let status = match result {
                Ok(response) => {
                    self.record_response(&address);
                    return Ok((address, response));
                }
                Err(status) => status,
            };
            let failure = classify(&status);
            self.record_failure(&address, failure);
            if !failure.is_some_and(|failure| failure.allows_repeat(is_read_only)) {
                return Err(client_status(status));
            }
            tried.push(address);
            // Prefer another error to a learner's: clients do not retry that one, and another
            // endpoint may recover soon.
            let is_useful = !is_of_learner(&status) || self.endpoints().len() == 1;
            // Once a member has had the call, the client must not hear that nothing was sent.
            let is_unsent = |status: &Status| classify(status) == Some(UpstreamFailure::Unsent);
            if is_useful && (!is_unsent(&status) || last.as_ref().is_none_or(is_unsent)) {
                last = Some(status);
            }
        }
    }

    fn record_response(&self, address: &Arc<str>) {
        let is_known = self.serving.borrow().as_ref() == Some(address);
        if !is_known && lock(&self.endpoints).is_current(address) {
            self.serving.send_replace(Some(Arc::clone(address)));
        }
    }

    fn record_failure(&self, address: &Arc<str>, failure: Option<UpstreamFailure>) {
        let Some(failure) = failure else { return };
        if failure != UpstreamFailure::Unserved {
            lock(&self.channels).remove(address);
        }
        if lock(&self.endpoints).failed(address, self.clock.now()) {
            tracing::info!(address = &**address, "failing over to another member: {failure:?}");
        }
    }

    /// Returns a connection to a member that is not in `tried`, or `None` if none is reachable.
    async fn connect(&self, tried: &mut Vec<Arc<str>>) -> Option<ConnectedMember> {
        let since = Instant::now();
        self.recover();
        if let Some(connection) = self.connected(tried) {
            return Some(connection);
        }
        let mut dials = self.dialling.lock().await;
        loop {
            if let Some((address, dial)) = &mut dials.in_flight {
                let (ended, address) = (dial.await, Arc::clone(address));
                dials.in_flight = None;
                // Joining fails only at shutdown.
                self.record_dial(address, ended.ok()?, &mut dials);
            }
            // Skip members whose dial failed while this call waited, but not those that only
            // rejected other calls.
            let down =
                dials.failed_at.iter().filter(|(it, at)| **at >= since && !tried.contains(it));
            let down: Vec<_> = down.map(|(address, _)| Arc::clone(address)).collect();
            tried.extend(down);
            if let Some(connection) = self.connected(tried) {
                return Some(connection);
            }
            let address = lock(&self.endpoints).next_sticky(tried)?;
            let dial = self.dial(&address);
            let dial = tokio::spawn(async move { (dial.await, Instant::now()) });
            dials.in_flight = Some((address, dial));
        }
    }

    fn record_dial(
        &self,
        address: Arc<str>,
        (dialled, at): (DialResult, Instant),
        dials: &mut Dials,
    ) {
        match dialled {
            Ok(channel) => {
                dials.reasons.remove(&address);
                lock(&self.channels).insert(Arc::clone(&address), channel);
                if lock(&self.endpoints).worked(&address) {
                    tracing::info!(address = &*address, "reconnected to a member");
                }
            }
            Err(reason) => {
                // A failed call may have marked the member already, without knowing this reason.
                let was_healthy = lock(&self.endpoints).failed(&address, self.clock.now());
                if was_healthy || dials.reasons.get(&address) != Some(&reason) {
                    tracing::warn!(address = &*address, "cannot reach a member: {reason}");
                }
                let listed = self.endpoints();
                let is_listed = |known: &Arc<str>| listed.iter().any(|it| it.address == *known);
                dials.failed_at.retain(|known, _| is_listed(known));
                dials.reasons.retain(|known, _| is_listed(known));
                dials.failed_at.insert(Arc::clone(&address), at);
                dials.reasons.insert(address, reason);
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

    fn connected(&self, tried: &[Arc<str>]) -> Option<ConnectedMember> {
        let address = lock(&self.endpoints).next_sticky(tried)?;
        let channel = lock(&self.channels).get(&address)?.clone();
        Some(ConnectedMember { address, channel })
    }

    fn dial(&self, address: &str) -> impl Future<Output = DialResult> + use<> {
        let prepared = self.grpc_targets.get(address).and_then(|target| {
            let endpoint = endpoint(address, &target, &self.settings);
            Ok((endpoint.map_err(Failure::into_text)?, target))
        });
        let read_timeout = (self.endpoints().len() > 1).then_some(self.settings.dial_timeout);
        async move {
            let (endpoint, target) = prepared?;
            let endpoint = endpoint.initial_connection_window_size(CONNECTION_WINDOW);
            let reason = LastTlsError::default();
            let connector = Connector::new(target, reason.clone());
            connector
                .channel(&endpoint, read_timeout)
                .await
                .map_err(|error| reason.take().unwrap_or(error))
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
    HOP_BY_HOP_HEADERS.iter().for_each(|name| drop(headers.remove(*name)));
    Request::from_parts(MetadataMap::from_headers(headers), Extensions::default(), message)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
