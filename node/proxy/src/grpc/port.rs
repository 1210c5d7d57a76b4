//! Routes the requests on the proxy's ports by path.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream;
use http::header::ORIGIN;
use http::uri::PathAndQuery;
use http::{Request, Response, Version};
use prost::Message;
use quorate_common::grpc::codec::Codec;
use quorate_common::grpc::deadline;
use quorate_common::grpc::protocol::{self, STREAMS, WAITING, correct_too_large, is_grpc, status};
use quorate_common::grpc::request_body::Source;
use quorate_common::net::listener::{DrainedBody, Handler};
use quorate_common::net::remote::Remote;
use quorate_common::net::traffic::Flow;
use quorate_core::api::Unavailable;
use quorate_core::api::etcdserverpb::{RangeRequest, RangeStreamResponse};
use quorate_core::api::v3electionpb::{LeaderRequest, LeaderResponse};
use quorate_core::proxy::Keyed;
use tokio_stream::StreamExt;
use tonic::body::Body;
use tonic::codegen::BoxFuture;
use tonic::server::{Grpc, ServerStreamingService, UnaryService};
use tonic::{Code, Status};

use super::Proxy;
use super::bytes::{RawCodec, ResponseStream};
use super::endpoints::HttpEndpoints;
use super::failures::client_status;
use super::kv::{decoded, is_read_only};
use super::lease::KeepAlive;
use super::watch::Watch;

/// The path prefixes that are forwarded. A member's other services would bypass the namespace.
const PACKAGES: [&str; 4] = ["/etcdserverpb.", "/v3lockpb.", "/v3electionpb.", "/grpc.health."];
/// A quarter of a member's limit. Huffman coding can enlarge metadata almost fourfold, and a member
/// closes the connection of all clients if it is far too large.
const METADATA_BYTES: usize = 64 << 10;
const WATCH: &str = "/etcdserverpb.Watch/Watch";
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
/// Server-streaming methods.
const RANGE_STREAM: &str = "/etcdserverpb.KV/RangeStream";
const OBSERVE: &str = "/v3electionpb.Election/Observe";
const HEALTH_WATCH: &str = "/grpc.health.v1.Health/Watch";
const STREAMING: [&str; 2] = ["/etcdserverpb.Maintenance/Snapshot", HEALTH_WATCH];
/// Server-streaming methods that run until they are canceled.
const ENDLESS: [&str; 2] = [OBSERVE, HEALTH_WATCH];

/// Additional methods that a read-only proxy allows, so that clients can authenticate and check its
/// health.
const ALWAYS_ALLOWED: [&str; 2] =
    ["/etcdserverpb.Auth/Authenticate", "/grpc.health.v1.Health/Check"];

/// The handler for the client port.
#[derive(Clone)]
pub(crate) struct ProxyPort {
    proxy: Arc<Proxy>,
    http: HttpPort,
}

/// The handler for HTTP requests, on the client port and on `--metrics-addr`.
#[derive(Clone)]
pub(crate) struct HttpPort(Arc<HttpEndpoints>);

impl ProxyPort {
    /// Creates a handler that passes requests other than gRPC to the HTTP handler.
    pub(crate) fn new(proxy: Arc<Proxy>, http: HttpPort) -> Self {
        Self { proxy, http }
    }
}

impl HttpPort {
    /// Creates the handler. `profiles` enables the pprof endpoints. `forwards` sends all requests
    /// to a member instead.
    pub(crate) fn new(proxy: &Arc<Proxy>, profiles: bool, forwards: bool) -> Self {
        Self(Arc::new(HttpEndpoints { proxy: Arc::clone(proxy), profiles, forwards }))
    }
}

impl Handler for HttpPort {
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn handle(&self, request: Request<DrainedBody>, _: &Arc<Remote>, _: Flow) -> Self::Future {
        let http = Arc::clone(&self.0);
        Box::pin(async move {
            if http.forwards {
                return Ok(http.forward(request).await);
            }
            Ok(http.handle(&request.map(drop)).await)
        })
    }
}

impl Handler for ProxyPort {
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn handle(
        &self,
        request: Request<DrainedBody>,
        remote: &Arc<Remote>,
        flow: Flow,
    ) -> Self::Future {
        if !is_grpc(request.headers()) {
            return self.http.handle(request, remote, flow);
        }
        let proxy = Arc::clone(&self.proxy);
        // Unary calls are forwarded with their deadline.
        let is_stream = !matches!(Kind::of(request.uri().path()), Kind::Unary);
        let timeout = deadline::timeout(request.headers()).filter(|_| is_stream);
        let response = async move { Ok(proxy.handle_grpc(request, flow).await) };
        deadline::enforce(timeout, Box::pin(response))
    }
}

/// How a method is served.
enum Kind {
    Watch,
    KeepAlive,
    ServerStreaming(Translation),
    Unary,
}

/// The functions that rewrite a stream's request and each of its responses.
type Translation = (Translate, Translate);
type Translate = fn(&Proxy, Bytes) -> Result<Bytes, Status>;

impl Kind {
    fn of(path: &str) -> Self {
        match path {
            WATCH => Self::Watch,
            KEEP_ALIVE => Self::KeepAlive,
            RANGE_STREAM => Self::ServerStreaming((map_range_request, map_range_response)),
            OBSERVE => Self::ServerStreaming((add_namespace::<LeaderRequest>, map_leader_response)),
            path if STREAMING.contains(&path) => Self::ServerStreaming((unchanged, unchanged)),
            _ => Self::Unary,
        }
    }
}

fn unchanged(_: &Proxy, message: Bytes) -> Result<Bytes, Status> {
    Ok(message)
}

fn add_namespace<M: Message + Default + Keyed>(
    proxy: &Proxy,
    message: Bytes,
) -> Result<Bytes, Status> {
    Ok(proxy.namespace.inside(decoded::<M>(message)?).encode_to_vec().into())
}

/// Adds the namespace. Ordered reads become linearizable, because chunks cannot be retracted if
/// they turn out to be stale.
fn map_range_request(proxy: &Proxy, message: Bytes) -> Result<Bytes, Status> {
    let mut range: RangeRequest = decoded(message)?;
    range.serializable &= !proxy.is_ordered;
    Ok(proxy.namespace.inside(range).encode_to_vec().into())
}

fn map_leader_response(proxy: &Proxy, message: Bytes) -> Result<Bytes, Status> {
    let leader: LeaderResponse = decoded(message)?;
    leader.header.into_iter().for_each(|header| proxy.cache().seen(header));
    Ok(proxy.namespace.outside(leader).encode_to_vec().into())
}

/// Strips the namespace from a chunk, and records its revision so that later reads are no older.
fn map_range_response(proxy: &Proxy, message: Bytes) -> Result<Bytes, Status> {
    let page: RangeStreamResponse = decoded(message)?;
    if let Some(header) = page.range_response.as_ref().and_then(|range| range.header) {
        proxy.cache().seen(header);
    }
    Ok(proxy.namespace.outside(page).encode_to_vec().into())
}

impl Proxy {
    async fn handle_grpc(
        self: Arc<Self>,
        request: Request<DrainedBody>,
        flow: Flow,
    ) -> Response<Body> {
        let Some(path) = request.uri().path_and_query().cloned() else {
            return Status::unimplemented("the request has no gRPC method").into_http();
        };
        // HTTP/1 headers can be so large that the member would close the connection that all
        // clients share.
        let is_call = request.version() == Version::HTTP_2
            && path.query().is_none()
            && PACKAGES.iter().any(|package| path.path().starts_with(package));
        if !is_call {
            return Status::unimplemented("expected an etcd gRPC request over HTTP/2").into_http();
        }
        let sizes = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len());
        if sizes.sum::<usize>() > METADATA_BYTES {
            let reason = format!("the proxy accepts at most {METADATA_BYTES} bytes of metadata");
            return Status::resource_exhausted(reason).into_http();
        }
        if self.is_readonly && !is_allowed_when_read_only(path.path()) {
            let reason = "this proxy is read-only (--proxy=readonly)";
            return Status::permission_denied(reason).into_http();
        }
        let limit = self.max_message_bytes;
        let (mut head, body) = request.into_parts();
        // The listener has admitted the origin, which the member would compare with its own host.
        head.headers.remove(ORIGIN);
        let takes_stream = STREAMS.contains(&path.path());
        let (body, share) = self.request_budget.for_flow(flow).receive(
            &mut head.headers,
            Source::Grpc(body),
            limit,
            takes_stream,
            None,
        );
        let _reservation = (!WAITING.contains(&path.path())).then_some(share);
        let request = Request::from_parts(head, body);
        let mut response = match Kind::of(path.path()) {
            Kind::Watch => {
                let mut grpc = Grpc::new(Codec::default()).max_decoding_message_size(limit);
                grpc.streaming(Watch(self), request).await
            }
            Kind::KeepAlive => {
                let mut grpc = Grpc::new(Codec::default()).max_decoding_message_size(limit);
                grpc.streaming(KeepAlive(self), request).await
            }
            Kind::ServerStreaming(translation) => {
                let mut grpc = Grpc::new(RawCodec).max_decoding_message_size(limit);
                grpc.server_streaming(ForwardStream(self, path, translation), request).await
            }
            Kind::Unary => {
                let mut grpc = Grpc::new(RawCodec).max_decoding_message_size(limit);
                grpc.unary(ForwardUnary(self, path), request).await
            }
        };
        if protocol::status_code(response.headers()) == Some(Code::OutOfRange as usize) {
            correct_too_large(response.headers_mut(), limit);
        }
        response
    }
}

/// Forwards a unary call.
struct ForwardUnary(Arc<Proxy>, PathAndQuery);

impl UnaryService<Bytes> for ForwardUnary {
    type Response = Bytes;
    type Future = BoxFuture<tonic::Response<Bytes>, Status>;

    fn call(&mut self, request: tonic::Request<Bytes>) -> Self::Future {
        let (proxy, path) = (Arc::clone(&self.0), self.1.clone());
        Box::pin(async move { proxy.unary(path, request).await })
    }
}

/// Forwards a server-streaming call.
struct ForwardStream(Arc<Proxy>, PathAndQuery, Translation);

impl ServerStreamingService<Bytes> for ForwardStream {
    type Response = Bytes;
    type ResponseStream = ResponseStream;
    type Future = BoxFuture<tonic::Response<ResponseStream>, Status>;

    fn call(&mut self, request: tonic::Request<Bytes>) -> Self::Future {
        let (proxy, path, (map_request, map_response)) =
            (Arc::clone(&self.0), self.1.clone(), self.2);
        Box::pin(async move {
            let (metadata, _, message) = request.into_parts();
            let message = map_request(&proxy, message)?;
            let endless = ENDLESS.contains(&path.path());
            let permit = (!endless).then(|| Arc::clone(&proxy.downloads).try_acquire_owned());
            let permit = permit.transpose().map_err(|_| status(Unavailable::TooManyRequests))?;
            let opening = proxy.upstream.server_streaming(&path, &metadata, message);
            let (address, responses) =
                if endless { proxy.until_stop(opening).await } else { opening.await }?;
            let end = endless.then(|| until_stop_or_cut_off(Arc::clone(&proxy), address));
            Ok(responses.map(|responses| {
                let translated = Box::pin(responses.map(move |response| {
                    let _permit = &permit;
                    map_response(&proxy, response.map_err(client_status)?)
                }));
                match end {
                    Some(end) => cancel_at(translated, end),
                    None => translated,
                }
            }))
        })
    }
}

async fn until_stop_or_cut_off(proxy: Arc<Proxy>, address: Arc<str>) -> Status {
    tokio::select! {
        status = proxy.wait_for_shutdown() => status,
        status = proxy.upstream.waiting.until_cut_off(&address) => status,
    }
}

/// Passes responses through until `end` returns an error.
fn cancel_at(
    responses: ResponseStream,
    end: impl Future<Output = Status> + Send + 'static,
) -> ResponseStream {
    let stop = stream::once(async move { Some(Err(end.await)) });
    // `None` marks the last response, so that the merged stream does not wait for `end`.
    let responses = responses.map(Some).chain(stream::iter([None]));
    Box::pin(responses.merge(stop).map_while(|response| response))
}

fn is_allowed_when_read_only(path: &str) -> bool {
    let streams = [WATCH, RANGE_STREAM, OBSERVE];
    is_read_only(path)
        || ALWAYS_ALLOWED.contains(&path)
        || STREAMING.contains(&path)
        || streams.contains(&path)
}
