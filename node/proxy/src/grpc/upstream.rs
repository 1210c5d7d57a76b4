//! The proxy's client of the cluster. All calls go to one member until it fails.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::uri::PathAndQuery;
use prost::Message as _;
use quorate_client::credentials::require_leader;
use quorate_client::settings::Settings;
use quorate_client::status::{is_of_learner, is_unprocessed};
use quorate_common::clock::TICK;
use quorate_common::grpc::protocol::WAITING;
use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_core::proxy::UpstreamFailure;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tokio_stream::Stream;
use tonic::client::Grpc;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Extensions, Request, Response, Status, Streaming};

use super::bytes::RawCodec;
use super::failures::{classify, client_status, is_timeout, unreachable};
use super::pool::{ConnectedMember, Pool};
use super::waiting_calls::WaitingCalls;
use crate::clock::Clock;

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

pub(crate) static RANGE: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.KV/Range");
/// The key that health checks read. It need not exist.
pub(crate) const HEALTH_KEY: &str = "a";
/// How long a member has for the read that checks it. Its own timeout is longer.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Makes calls, and fails over between the members.
pub(crate) struct Upstream {
    pub pool: Pool,
    has_abandoned_call: Notify,
    /// The last member that responded while it was the current one.
    serving: watch::Sender<Option<Arc<str>>>,
    pub waiting: WaitingCalls,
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

/// Reports a call as abandoned when it is dropped, unless the member has responded.
struct PendingCall<'a> {
    upstream: &'a Upstream,
    address: &'a str,
    has_response: bool,
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        if !self.has_response {
            self.upstream.pool.selection().abandoned(self.address);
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
        Ok(Self {
            pool: Pool::new(settings, pause, clock)?,
            has_abandoned_call: Notify::new(),
            serving: watch::Sender::new(None),
            waiting: WaitingCalls::default(),
            limits,
            clock,
        })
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
        let connection = self.pool.connect(&mut Vec::new()).await.ok_or_else(unreachable)?;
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
                self.pool.record_failure(&connection.address, classify(&status));
                Err(status)
            }
        }
    }

    /// Records why a stream closed, so that the next one can avoid a failed member.
    pub(crate) fn stream_ended(&self, address: &Arc<str>, status: &Status) {
        self.pool.record_failure(address, classify(status));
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
            let Some(due) = self.pool.selection().check_due_at() else {
                self.has_abandoned_call.notified().await;
                continue;
            };
            sleep(TICK * due.0.saturating_sub(self.clock.now().0) as u32).await;
            let Some(address) = self.pool.selection().begin_check(self.clock.now()) else {
                continue;
            };
            let Some(channel) = self.pool.channel(&address) else { continue };
            let failure = timeout(CHECK_TIMEOUT, self.check(channel)).await;
            self.pool.record_failure(&address, failure.unwrap_or(Some(UpstreamFailure::Unserved)));
        }
    }

    /// Returns whether a member serves reads now. The choice of the current one is not affected.
    pub(crate) async fn serves(&self, address: &str) -> bool {
        let connected = self.pool.channel(address);
        let check = async {
            let channel = match connected {
                Some(channel) => Ok(channel),
                None => self.pool.dial(address).await,
            };
            let Ok(channel) = channel else { return false };
            self.check(channel).await.is_none()
        };
        timeout(CHECK_TIMEOUT, check).await.unwrap_or(false)
    }

    /// Sends further calls to another member.
    pub(crate) fn leave(&self, address: &Arc<str>) {
        self.pool.record_failure(address, Some(UpstreamFailure::Unserved));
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
            let Some(ConnectedMember { address, channel }) = self.pool.connect(&mut tried).await
            else {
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
            self.pool.record_failure(&address, failure);
            if !failure.is_some_and(|failure| failure.allows_repeat(is_read_only)) {
                return Err(client_status(status));
            }
            tried.push(address);
            // Prefer another error to a learner's: clients do not retry that one, and another
            // endpoint may recover soon.
            let is_useful = !is_of_learner(&status) || self.pool.endpoints().len() == 1;
            // Once a member has had the call, the client must not hear that nothing was sent.
            let is_unsent = |status: &Status| classify(status) == Some(UpstreamFailure::Unsent);
            if is_useful && (!is_unsent(&status) || last.as_ref().is_none_or(is_unsent)) {
                last = Some(status);
            }
        }
    }

    fn record_response(&self, address: &Arc<str>) {
        let is_known = self.serving.borrow().as_ref() == Some(address);
        if !is_known && self.pool.selection().is_current(address) {
            self.serving.send_replace(Some(Arc::clone(address)));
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
