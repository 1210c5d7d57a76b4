//! Routes the requests on the proxy's ports by path.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream;
use http::uri::PathAndQuery;
use http::{Request, Response, Version};
use hyper::body::Incoming;
use prost::Message;
use quorate_common::grpc::codec::Codec;
use quorate_common::grpc::deadline;
use quorate_common::grpc::protocol::{self, STREAMS, WAITING, correct_too_large, is_grpc, status};
use quorate_common::grpc::request_body::Source;
use quorate_common::net::listener::Handler;
use quorate_common::net::remote::Remote;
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
use super::bytes::{Answers, Whole};
use super::endpoints::Pages;
use super::kv::{decoded, is_harmless};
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
const READING: [&str; 2] = ["/etcdserverpb.Auth/Authenticate", "/grpc.health.v1.Health/Check"];

/// The handler for the client port.
#[derive(Clone)]
pub struct ProxyPort {
    proxy: Arc<Proxy>,
    pages: PagesPort,
}

/// The handler for HTTP requests, on the client port and on `--metrics-addr`.
#[derive(Clone)]
pub struct PagesPort(Arc<Pages>);

impl ProxyPort {
    /// Creates a handler that passes requests other than gRPC to the HTTP handler.
    pub fn new(proxy: Arc<Proxy>, pages: PagesPort) -> Self {
        Self { proxy, pages }
    }
}

impl PagesPort {
    /// Creates the handler. `profiles` enables the pprof endpoints. `forwards` sends all requests
    /// to a member instead.
    pub fn new(proxy: &Arc<Proxy>, profiles: bool, forwards: bool) -> Self {
        Self(Arc::new(Pages { proxy: Arc::clone(proxy), profiles, forwards }))
    }
}

impl Handler for PagesPort {
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn handle(&self, request: Request<Incoming>, _: &Arc<Remote>) -> Self::Future {
        let pages = Arc::clone(&self.0);
        Box::pin(async move {
            if pages.forwards {
                return Ok(pages.forward(request).await);
            }
            Ok(pages.answer(&request.map(drop)).await)
        })
    }
}

impl Handler for ProxyPort {
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn handle(&self, request: Request<Incoming>, remote: &Arc<Remote>) -> Self::Future {
        if !is_grpc(request.headers()) {
            return self.pages.handle(request, remote);
        }
        let proxy = Arc::clone(&self.proxy);
        // Unary calls are forwarded with their deadline.
        let is_stream = !matches!(Kind::of(request.uri().path()), Kind::One);
        let timeout = deadline::timeout(request.headers()).filter(|_| is_stream);
        deadline::enforce(timeout, Box::pin(async move { Ok(proxy.answer(request).await) }))
    }
}

/// How a method is served.
enum Kind {
    Watch,
    KeepAlive,
    Stream(Translation),
    One,
}

/// The functions that rewrite a stream's request and each of its responses.
type Translation = (Translate, Translate);
type Translate = fn(&Proxy, Bytes) -> Result<Bytes, Status>;

impl Kind {
    fn of(path: &str) -> Self {
        match path {
            WATCH => Self::Watch,
            KEEP_ALIVE => Self::KeepAlive,
            RANGE_STREAM => Self::Stream((range_inside, page_outside)),
            OBSERVE => Self::Stream((inside::<LeaderRequest>, leader_outside)),
            path if STREAMING.contains(&path) => Self::Stream((same, same)),
            _ => Self::One,
        }
    }
}

fn same(_: &Proxy, message: Bytes) -> Result<Bytes, Status> {
    Ok(message)
}

fn inside<M: Message + Default + Keyed>(proxy: &Proxy, message: Bytes) -> Result<Bytes, Status> {
    Ok(proxy.namespace.inside(decoded::<M>(message)?).encode_to_vec().into())
}

/// Adds the namespace. Ordered reads become linearizable, because chunks cannot be retracted if
/// they turn out to be stale.
fn range_inside(proxy: &Proxy, message: Bytes) -> Result<Bytes, Status> {
    let mut range: RangeRequest = decoded(message)?;
    range.serializable &= !proxy.is_ordered;
    Ok(proxy.namespace.inside(range).encode_to_vec().into())
}

fn leader_outside(proxy: &Proxy, message: Bytes) -> Result<Bytes, Status> {
    let leader: LeaderResponse = decoded(message)?;
    leader.header.into_iter().for_each(|header| proxy.cache().seen(header));
    Ok(proxy.namespace.outside(leader).encode_to_vec().into())
}

/// Strips the namespace from a chunk, and records its revision so that later reads are no older.
fn page_outside(proxy: &Proxy, message: Bytes) -> Result<Bytes, Status> {
    let page: RangeStreamResponse = decoded(message)?;
    if let Some(header) = page.range_response.as_ref().and_then(|range| range.header) {
        proxy.cache().seen(header);
    }
    Ok(proxy.namespace.outside(page).encode_to_vec().into())
}

impl Proxy {
    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Response<Body> {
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
            let why = format!("the proxy accepts at most {METADATA_BYTES} bytes of metadata");
            return Status::resource_exhausted(why).into_http();
        }
        if self.is_readonly && !is_reading(path.path()) {
            let why = "this proxy is read-only (--proxy=readonly)";
            return Status::permission_denied(why).into_http();
        }
        let limit = self.limit;
        let (mut head, body) = request.into_parts();
        let takes_stream = STREAMS.contains(&path.path());
        let (body, share) =
            self.received.receive(&mut head.headers, Source::Grpc(body), limit, takes_stream, None);
        let _until_answered = (!WAITING.contains(&path.path())).then_some(share);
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
            Kind::Stream(translation) => {
                let mut grpc = Grpc::new(Whole).max_decoding_message_size(limit);
                grpc.server_streaming(Many(self, path, translation), request).await
            }
            Kind::One => {
                let mut grpc = Grpc::new(Whole).max_decoding_message_size(limit);
                grpc.unary(One(self, path), request).await
            }
        };
        if protocol::status_code(response.headers()) == Some(Code::OutOfRange as usize) {
            correct_too_large(response.headers_mut(), limit);
        }
        response
    }
}

/// Forwards a unary call.
struct One(Arc<Proxy>, PathAndQuery);

impl UnaryService<Bytes> for One {
    type Response = Bytes;
    type Future = BoxFuture<tonic::Response<Bytes>, Status>;

    fn call(&mut self, request: tonic::Request<Bytes>) -> Self::Future {
        let (proxy, path) = (Arc::clone(&self.0), self.1.clone());
        Box::pin(async move { proxy.unary(path, request).await })
    }
}

/// Forwards a server-streaming call.
struct Many(Arc<Proxy>, PathAndQuery, Translation);

impl ServerStreamingService<Bytes> for Many {
    type Response = Bytes;
    type ResponseStream = Answers;
    type Future = BoxFuture<tonic::Response<Answers>, Status>;

    fn call(&mut self, request: tonic::Request<Bytes>) -> Self::Future {
        let (proxy, path, (inside, outside)) = (Arc::clone(&self.0), self.1.clone(), self.2);
        Box::pin(async move {
            let (metadata, _, message) = request.into_parts();
            let message = inside(&proxy, message)?;
            let endless = ENDLESS.contains(&path.path());
            let place = (!endless).then(|| Arc::clone(&proxy.downloads).try_acquire_owned());
            let place = place.transpose().map_err(|_| status(Unavailable::TooManyRequests))?;
            let opening = proxy.upstream.server_streaming(&path, &metadata, message);
            let answers = if endless { proxy.until_stop(opening).await } else { opening.await }?;
            let stopping = endless.then(|| Arc::clone(&proxy));
            Ok(answers.map(|answers| {
                let translated = Box::pin(answers.map(move |answer| {
                    let _until_the_end = &place;
                    outside(&proxy, answer?)
                }));
                match stopping {
                    Some(proxy) => ending_at_stop(translated, proxy),
                    None => translated,
                }
            }))
        })
    }
}

/// Passes responses through until the proxy shuts down, and then yields an error.
fn ending_at_stop(answers: Answers, proxy: Arc<Proxy>) -> Answers {
    let stop = stream::once(async move { Some(Err(proxy.stop().await)) });
    // `None` marks the last response, so that the merged stream does not wait for shutdown.
    let answers = answers.map(Some).chain(stream::iter([None]));
    Box::pin(answers.merge(stop).map_while(|answer| answer))
}

fn is_reading(path: &str) -> bool {
    let streams = [WATCH, RANGE_STREAM, OBSERVE];
    is_harmless(path)
        || READING.contains(&path)
        || STREAMING.contains(&path)
        || streams.contains(&path)
}
