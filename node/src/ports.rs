//! The two ports: which path leads to which service.
//!
//! ```text
//!   client port   /etcdserverpb.KV/...   gRPC      service/
//!                 /v3/...                JSON      gateway/, and from there as gRPC
//!                 /v2/...                HTTP/1    v2/
//!                 everything else        HTTP/1    http.rs
//!   peer port     /quorate/peer          upgrade   peer/
//!                 /quorate/directory     HTTP/1    peer/join_request.rs
//!                 /quorate/hash          HTTP/1    peer/hash_request.rs
//!                 /quorate/members       HTTP/1    peer/members_request.rs
//! ```
//!
//! A member without its key space serves nobody: what its ports say until it has one, and before there is a
//! member, is in `starting.rs`.
//!
//! Not here: connections (`listener.rs`).

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{self, Context, Poll};

use http::header::ORIGIN;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service};
use tonic::{Code, Status};

use crate::call::{self, GRPC_STATUS};
use crate::connections::Connections;
use crate::gateway;
use crate::http as web;
use crate::listener::{Handler, unprocessed};
use crate::peer::acceptor::{self, Acceptor};
use crate::peer::greeting;
use crate::peer::hash_request;
use crate::peer::join_request;
use crate::peer::link::Peers;
use crate::peer::members_request;
use crate::received::{AllReceived, Share, Source};
use crate::rpc::etcdserverpb::auth_server::AuthServer;
use crate::rpc::etcdserverpb::cluster_server::ClusterServer;
use crate::rpc::etcdserverpb::lease_server::LeaseServer;
use crate::rpc::etcdserverpb::maintenance_server::MaintenanceServer;
use crate::rpc::health::health_server::HealthServer;
use crate::rpc::v3electionpb::election_server::ElectionServer;
use crate::rpc::v3lockpb::lock_server::LockServer;
use crate::serve::Member;
use crate::serve::observe::metrics::calls::Call;
use crate::serve::observe::slow;
use crate::serve::start::waiting::{NEEDS_STORE, Waiting};
use crate::service::auth::Auth;
use crate::service::cluster::Cluster;
use crate::service::election::Election;
use crate::service::health::Health;
use crate::service::kv;
use crate::service::lease::Lease;
use crate::service::lock::Lock;
use crate::service::maintenance::Maintenance;
use crate::service::watch;
use crate::starting::{StartingPort, Whose};
use crate::stream::Remote;
use crate::v2;

/// The service that needs to know where a client is.
const AUTH: &str = "etcdserverpb.Auth";

/// The calls whose clients send a stream of messages.
pub const STREAMS: [&str; 2] = [watch::PATH, "/etcdserverpb.Lease/LeaseKeepAlive"];
/// The calls that wait for other clients, so long that they must give the room of large requests back by themselves.
pub const WAITING: [&str; 3] =
    ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign", "/v3electionpb.Election/Observe"];

const METRICS: &str = "/metrics";

/// The parts of the API that can be switched off.
#[derive(Clone, Copy, Debug)]
pub struct Apis {
    /// The JSON gateway.
    pub gateway: bool,
    /// Version 2.
    pub v2: bool,
}

/// The port of clients.
#[derive(Clone)]
pub struct ClientPort(Arc<ClientServices>);

struct ClientServices {
    lease: LeaseServer<Lease>,
    cluster: ClusterServer<Cluster>,
    maintenance: MaintenanceServer<Maintenance>,
    auth: AuthServer<Auth>,
    lock: LockServer<Lock>,
    election: ElectionServer<Election>,
    health: HealthServer<Health>,
    pages: Arc<web::Pages>,
    apis: Apis,
    /// Bytes that a message of a client may have.
    limit: usize,
    received: AllReceived,
    /// What a member says that has lost its key space.
    without_store: Option<WithoutStore>,
}

struct WithoutStore {
    waiting: Arc<Waiting>,
    port: StartingPort,
}

/// A port with nothing but metrics and the pages about health.
#[derive(Clone)]
pub struct PagesPort(Arc<ClientServices>);

/// The port of other members.
#[derive(Clone)]
pub struct PeerPort(Arc<PeerServices>);

struct PeerServices {
    member: Arc<Member>,
    peers: Arc<Peers>,
    acceptor: OnceJoined,
    connections: Arc<Connections>,
}

/// Accepts the connections of other members; set when this one has joined.
pub type OnceJoined = Arc<OnceLock<Arc<Acceptor>>>;

/// A response to come. The generated services box theirs, so all others are boxed, too.
pub struct ResponseFuture {
    response: BoxFuture<Response<Body>, Infallible>,
    /// Bytes that the request may have had.
    limit: usize,
    /// None if it is no call of gRPC, or has ended.
    call: Option<Call>,
    /// Held until the response is there.
    _share: Option<Share>,
    /// For the log, if the response takes too long.
    remote: Option<SocketAddr>,
}

impl ClientPort {
    /// The services of this member. `limit` is in bytes of one message.
    pub fn new(
        member: &Arc<Member>,
        peers: Arc<Peers>,
        (origins, profiles): (Vec<String>, bool),
        apis: Apis,
        limit: usize,
    ) -> Self {
        let lease = LeaseServer::new(Lease(Arc::clone(member)));
        let cluster = ClusterServer::new(Cluster(Arc::clone(member)));
        let maintenance = MaintenanceServer::new(Maintenance(Arc::clone(member)));
        let auth = AuthServer::new(Auth(Arc::clone(member)));
        let lock = LockServer::new(Lock(Arc::clone(member)));
        let election = ElectionServer::new(Election(Arc::clone(member)));
        let without_store = member.catching_up.lacks_store().then(|| {
            let waiting = Waiting::new(NEEDS_STORE, Some(member.identity));
            let port = StartingPort::new(Arc::clone(&waiting), Whose::Clients, &origins);
            WithoutStore { waiting, port }
        });
        Self(Arc::new(ClientServices {
            lease: lease.max_decoding_message_size(limit),
            cluster: cluster.max_decoding_message_size(limit),
            maintenance: maintenance.max_decoding_message_size(limit),
            auth: auth.max_decoding_message_size(limit),
            lock: lock.max_decoding_message_size(limit),
            election: election.max_decoding_message_size(limit),
            health: HealthServer::new(Health(Arc::clone(member))),
            pages: Arc::new(web::Pages { member: Arc::clone(member), peers, origins, profiles }),
            apis,
            limit,
            received: AllReceived::default(),
            without_store,
        }))
    }

    /// A place among the large requests. It takes no room yet.
    pub fn share(&self) -> Share {
        self.0.received.share()
    }

    /// Bytes that a message of a client may have.
    pub fn limit(&self) -> usize {
        self.0.limit
    }

    /// Whether the scripts of a web site may read the responses.
    pub fn allows(&self, origin: &HeaderValue) -> bool {
        self.0.pages.allows(origin)
    }

    fn answer_v2(
        &self,
        request: Request<Incoming>,
        remote: &Arc<Remote>,
    ) -> BoxFuture<Response<Body>, Infallible> {
        let services = &self.0;
        let member = (Arc::clone(&services.pages.member), Arc::clone(&services.pages.peers));
        let (pages, remote) = (Arc::clone(&services.pages), Arc::clone(remote));
        let room = (self.share(), services.limit);
        Box::pin(async move {
            let origin = request.headers().get(ORIGIN).cloned();
            let mut response = v2::answer(member, request, remote, room).await;
            pages.restrict(origin.as_ref(), response.headers_mut());
            Ok(response)
        })
    }

    /// Carries out a request, which may have come as JSON.
    pub fn call(&self, mut request: Request<Source>, remote: &Arc<Remote>) -> ResponseFuture {
        let services = &self.0;
        let manages_users = service_of(request.uri().path()) == Some(AUTH);
        if manages_users || remote.certificate.is_some() {
            request.extensions_mut().insert(Arc::clone(remote));
        }
        let limit = services.limit;
        let (mut head, body) = request.into_parts();
        let metrics = services.pages.member.metrics;
        let call = Call::begin(metrics, head.uri.path(), &head.headers, &remote.version);
        let counter = call.as_ref().filter(|call| call.is_stream()).map(Call::received);
        let takes_stream = STREAMS.contains(&head.uri.path());
        let (body, share) = services.received.receive(body, limit, takes_stream, counter);
        let share = if WAITING.contains(&head.uri.path()) {
            head.extensions.insert(share);
            None
        } else {
            Some(share)
        };
        let request = Request::from_parts(head, body);
        let response: BoxFuture<_, _> = match service_of(request.uri().path()) {
            Some("etcdserverpb.KV") => {
                kv::serve(Arc::clone(&services.pages.member), request, limit)
            }
            Some("etcdserverpb.Lease") => services.lease.clone().call(request),
            Some("etcdserverpb.Cluster") => services.cluster.clone().call(request),
            Some("etcdserverpb.Maintenance") => services.maintenance.clone().call(request),
            Some(AUTH) => services.auth.clone().call(request),
            Some("v3lockpb.Lock") => services.lock.clone().call(request),
            Some("v3electionpb.Election") => services.election.clone().call(request),
            Some("grpc.health.v1.Health") => services.health.clone().call(request),
            Some("etcdserverpb.Watch") if request.uri().path() == watch::PATH => {
                let member = Arc::clone(&services.pages.member);
                Box::pin(async move { Ok(watch::answer(&member, request, limit).await) })
            }
            _ => ready(unknown_service(&request)),
        };
        let remote = remote.address;
        ResponseFuture { response, limit, call, _share: share, remote }
    }
}

impl Handler for ClientPort {
    type Future = ResponseFuture;

    fn handle(&self, request: Request<Incoming>, remote: &Arc<Remote>) -> ResponseFuture {
        if let Some(port) = self.0.starting(request.uri().path()) {
            return ResponseFuture::of(port.handle(request, remote));
        }
        if self.0.apis.v2
            && v2::is_of_v2(request.uri().path())
            && request.method() != Method::OPTIONS
        {
            return ResponseFuture::of(self.answer_v2(request, remote));
        }
        let is_json = self.0.apis.gateway && gateway::is_of_gateway(request.uri().path());
        if self.0.pages.member.turns_away() && is_any_members(request.uri().path()) {
            return ResponseFuture::of(ready(unprocessed()));
        }
        if !is_json || request.method() == Method::OPTIONS {
            // Nothing else is a call: any web page can have a browser post text, with the certificate of its user.
            if request.method() == Method::POST && is_grpc(request.headers()) {
                return self.call(request.map(Source::Grpc), remote);
            }
            let (pages, request) = (Arc::clone(&self.0.pages), request.map(drop));
            return ResponseFuture::of(Box::pin(async move { Ok(pages.answer(&request).await) }));
        }
        let (port, remote) = (self.clone(), Arc::clone(remote));
        let response = Box::pin(async move {
            let origin = request.headers().get(ORIGIN).cloned();
            let mut response = gateway::answer(port.clone(), request, remote).await;
            port.0.pages.restrict(origin.as_ref(), response.headers_mut());
            Ok(response)
        });
        ResponseFuture::of(response)
    }
}

impl ClientServices {
    /// Who answers while the member has no key space. Its metrics are there all the same.
    fn starting(&self, path: &str) -> Option<&StartingPort> {
        let member = &self.pages.member;
        let WithoutStore { waiting, port } =
            self.without_store.as_ref().filter(|_| member.catching_up.lacks_store())?;
        waiting.note(&member.catching_up.describe().unwrap_or_default());
        (path != METRICS).then_some(port)
    }
}

impl PagesPort {
    /// The pages that the port of clients has.
    pub fn of(port: &ClientPort) -> Self {
        Self(Arc::clone(&port.0))
    }
}

impl Handler for PagesPort {
    type Future = ResponseFuture;

    fn handle(&self, request: Request<Incoming>, remote: &Arc<Remote>) -> ResponseFuture {
        let is_page = web::is_about_health(request.uri().path());
        if is_page && let Some(port) = self.0.starting(request.uri().path()) {
            return ResponseFuture::of(port.handle(request, remote));
        }
        let response: BoxFuture<_, _> = if is_page {
            let pages = Arc::clone(&self.0.pages);
            Box::pin(async move { Ok(pages.answer(&request).await) })
        } else {
            ready(web::text(StatusCode::NOT_FOUND, web::NOT_FOUND))
        };
        ResponseFuture::of(response)
    }
}

impl ResponseFuture {
    /// One that is no call of gRPC itself.
    fn of(response: BoxFuture<Response<Body>, Infallible>) -> Self {
        Self { response, limit: usize::MAX, call: None, _share: None, remote: None }
    }
}

impl Future for ResponseFuture {
    type Output = Result<Response<Body>, Infallible>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let remote = self.remote;
        let polled = slow::serving(remote, || self.response.as_mut().poll(context));
        let mut response = task::ready!(polled)?;
        let mut status = call::status(response.headers());
        if status == Some(Code::OutOfRange as usize) {
            status = Some(correct_too_large(response.headers_mut(), self.limit) as usize);
        }
        Poll::Ready(Ok(match self.call.take() {
            Some(call) => call::answered(call, status, response),
            None => response,
        }))
    }
}

impl PeerPort {
    /// The port of this member. Until `acceptor` is set, greetings are refused.
    pub fn new(
        member: &Arc<Member>,
        peers: Arc<Peers>,
        acceptor: OnceJoined,
        connections: Arc<Connections>,
    ) -> Self {
        Self(Arc::new(PeerServices { member: Arc::clone(member), peers, acceptor, connections }))
    }
}

impl Handler for PeerPort {
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn handle(&self, request: Request<Incoming>, remote: &Arc<Remote>) -> Self::Future {
        let (services, number) = (Arc::clone(&self.0), remote.number);
        Box::pin(async move { Ok(services.answer(request, number).await) })
    }
}

impl PeerServices {
    /// Answers a request that has come over the connection of this number.
    async fn answer(&self, request: Request<Incoming>, number: u64) -> Response<Body> {
        let Self { member, peers, connections, acceptor } = self;
        member.store_is_free().await;
        match request.uri().path() {
            greeting::PATH => acceptor::answer(member, acceptor.get().map(Arc::as_ref), request)
                .unwrap_or_else(greeting::Refusal::into_response),
            join_request::PATH => join_request::answer(request.headers(), member),
            members_request::PATH => members_request::answer(member),
            hash_request::PATH => {
                let (headers, stay) = (request.into_parts().0.headers, || connections.stay(number));
                hash_request::answer(headers, member, peers, stay).await
            }
            _ if is_grpc(request.headers()) => unknown_service(&request),
            _ => web::text(StatusCode::NOT_FOUND, web::NOT_FOUND),
        }
    }
}

/// Whether another member answers a call as well as this one.
fn is_any_members(path: &str) -> bool {
    let services = ["etcdserverpb.KV", "etcdserverpb.Lease", "etcdserverpb.Cluster", AUTH];
    service_of(path).is_some_and(|service| services.contains(&service))
}

fn ready(response: Response<Body>) -> BoxFuture<Response<Body>, Infallible> {
    Box::pin(std::future::ready(Ok(response)))
}

/// The service in `/package.Service/Method`.
fn service_of(path: &str) -> Option<&str> {
    path.strip_prefix('/')?.split_once('/').map(|(service, _)| service)
}

/// Whether a request is a call of gRPC.
pub fn is_grpc(headers: &HeaderMap) -> bool {
    let kind = headers.get(http::header::CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

fn unknown_service<B>(request: &Request<B>) -> Response<Body> {
    let service = service_of(request.uri().path()).unwrap_or_default();
    Status::unimplemented(format!("unknown service {service}")).into_http()
}

/// Corrects the status of a message over the limit of gRPC: `OutOfRange` with the library used
/// here, `ResourceExhausted` with etcd's. Returns which it is.
pub fn correct_too_large(headers: &mut HeaderMap, limit: usize) -> Code {
    const GRPC_MESSAGE: &str = "grpc-message";
    let message = headers.get(GRPC_MESSAGE).and_then(|text| text.to_str().ok());
    let Some(size) = message.and_then(too_large) else { return Code::OutOfRange };
    let text =
        format!("grpc:%20received%20message%20larger%20than%20max%20({size}%20vs.%20{limit})");
    if let Ok(text) = HeaderValue::try_from(text) {
        let code = Code::ResourceExhausted as i32;
        headers.insert(GRPC_STATUS, HeaderValue::from(code));
        headers.insert(GRPC_MESSAGE, text);
    }
    Code::ResourceExhausted
}

fn too_large(message: &str) -> Option<u64> {
    let rest =
        message.strip_prefix("Error,%20decoded%20message%20length%20too%20large:%20found%20")?;
    rest.split('%').next()?.parse().ok()
}
