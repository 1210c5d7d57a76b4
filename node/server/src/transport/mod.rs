//! Routes requests on the client and peer ports to their services.
//!
//! ```text
//!   client port   /etcdserverpb.KV/...   gRPC      grpc/
//!                 /v3/...                JSON      json.rs, and from there as gRPC
//!                 /v2/...                HTTP/1    http/v2/
//!                 everything else        HTTP/1    http/mod.rs
//!   peer port     /quorate/peer          upgrade   peer/
//!                 /quorate/directory     HTTP/1    peer/join_request.rs
//!                 /quorate/hash          HTTP/1    peer/hash_request.rs
//!                 /quorate/members       HTTP/1    peer/members_request.rs
//!                 /quorate/report        HTTP/1    peer/report_request.rs
//!                 /members, /version     HTTP/1    http/peer.rs
//! ```
//!
//! Until the member has started and has a keyspace, `starting.rs` handles requests instead.

mod json;
pub(crate) mod sockets;
pub(crate) mod starting;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Context, Poll};

use futures_util::TryFutureExt;
use http::{Method, Request, Response, StatusCode};
use quorate_common::diagnosis::VIEW_PATH;
use quorate_common::grpc::deadline;
use quorate_common::grpc::protocol::{self, STREAMS, WAITING, correct_too_large, is_grpc};
use quorate_common::grpc::request_body::{RequestBudget, Share, Source};
use quorate_common::grpc::stubs::etcdserverpb::auth_server::AuthServer;
use quorate_common::grpc::stubs::etcdserverpb::cluster_server::ClusterServer;
use quorate_common::grpc::stubs::etcdserverpb::lease_server::LeaseServer;
use quorate_common::grpc::stubs::etcdserverpb::maintenance_server::MaintenanceServer;
use quorate_common::grpc::stubs::health::health_server::HealthServer;
use quorate_common::grpc::stubs::quoratepb::keyspace_server::KeyspaceServer;
use quorate_common::grpc::stubs::v3electionpb::election_server::ElectionServer;
use quorate_common::grpc::stubs::v3lockpb::lock_server::LockServer;
use quorate_common::http::response;
use quorate_common::net::connections::Connections;
use quorate_common::net::listener::{Handler, unprocessed};
use quorate_common::net::remote::Remote;
use quorate_common::net::traffic::Flow;
use quorate_gateway::DrainedBody;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service};
use tonic::{Code, Status};

use self::starting::{PortKind, StartingPort};
use crate::diagnostics::waiting::{NEEDS_STORE, Waiting};
use crate::diagnostics::{requests, slow};
use crate::grpc::auth::Auth;
use crate::grpc::cluster::Cluster;
use crate::grpc::election::Election;
use crate::grpc::health::Health;
use crate::grpc::lease::Lease;
use crate::grpc::lock::Lock;
use crate::grpc::maintenance::Maintenance;
use crate::grpc::usage::Keyspace;
use crate::grpc::{kv, tracking, view, watch};
use crate::http as web;
use crate::http::v2;
use crate::link::Peers;
use crate::member::Member;
use crate::metrics::calls::Call;
use crate::peer::acceptor::{self, OnceJoined};
use crate::peer::{
    handshake, hash_request, join_request, members_request, migration_request, report_request,
};
use crate::responses::{Client, supervise_if_marked};

/// The only service that always needs the client's address.
const AUTH: &str = "etcdserverpb.Auth";

/// Methods of generated services whose responses may be large.
const LARGE_RESPONSES: [&str; 3] = [
    "/etcdserverpb.Lease/LeaseTimeToLive",
    "/etcdserverpb.Lease/LeaseLeases",
    "/etcdserverpb.Maintenance/Snapshot",
];

const METRICS: &str = "/metrics";

/// The optional APIs that are enabled.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Apis {
    /// The JSON gateway.
    pub gateway: bool,
    /// The v2 API.
    pub v2: bool,
}

/// The request handler of the client port. Each request gets a clone with its own flow.
#[derive(Clone)]
pub(crate) struct ClientPort(Arc<ClientServices>, Flow);

struct ClientServices {
    lease: LeaseServer<Lease>,
    cluster: ClusterServer<Cluster>,
    maintenance: MaintenanceServer<Maintenance>,
    auth: AuthServer<Auth>,
    lock: LockServer<Lock>,
    election: ElectionServer<Election>,
    health: HealthServer<Health>,
    keyspace: KeyspaceServer<Keyspace>,
    endpoints: Arc<web::HttpEndpoints>,
    apis: Apis,
    /// Maximum size of a request message, in bytes.
    limit: usize,
    received: RequestBudget,
    /// Set if the member started without a keyspace.
    without_store: Option<WithoutStore>,
}

struct WithoutStore {
    waiting: Arc<Waiting>,
    port: StartingPort,
}

/// The request handler of the metrics port, which serves only metrics and health endpoints.
#[derive(Clone)]
pub(crate) struct MetricsPort(Arc<ClientServices>);

/// The request handler of the peer port.
#[derive(Clone)]
pub(crate) struct PeerPort(Arc<PeerServices>);

struct PeerServices {
    member: Arc<Member>,
    peers: Arc<Peers>,
    acceptor: OnceJoined,
    connections: Arc<Connections>,
}

/// A pending response. Always boxed, because the generated services box their futures.
pub(crate) struct ResponseFuture {
    response: BoxFuture<Response<Body>, Infallible>,
    /// Maximum size of the request, in bytes.
    limit: usize,
    /// Tracks the call's metrics. `None` if the request is not gRPC, or once it has completed.
    call: Option<Call>,
    /// The request's share of the large-request budget, held until the response is ready.
    _share: Option<Share>,
    /// The client's address, for logging slow requests.
    remote: Option<SocketAddr>,
}

impl ClientPort {
    /// Creates the client services of `member`. `limit` is the maximum message size in bytes.
    pub(crate) fn new(
        member: &Arc<Member>,
        peers: Arc<Peers>,
        enable_pprof: bool,
        apis: Apis,
        limit: usize,
    ) -> Self {
        let lease = LeaseServer::new(Lease(Arc::clone(member)));
        let cluster = ClusterServer::new(Cluster(Arc::clone(member)));
        let maintenance = MaintenanceServer::new(Maintenance(Arc::clone(member)));
        let auth = AuthServer::new(Auth(Arc::clone(member)));
        let lock = LockServer::new(Lock(Arc::clone(member)));
        let election = ElectionServer::new(Election(Arc::clone(member)));
        let without_store = member.snapshot_progress.lacks_store().then(|| {
            let waiting = Waiting::new(NEEDS_STORE, Some(member.identity));
            let port = StartingPort::new(Arc::clone(&waiting), PortKind::Clients);
            WithoutStore { waiting, port }
        });
        let services = Arc::new(ClientServices {
            lease: lease.max_decoding_message_size(limit),
            cluster: cluster.max_decoding_message_size(limit),
            maintenance: maintenance.max_decoding_message_size(limit),
            auth: auth.max_decoding_message_size(limit),
            lock: lock.max_decoding_message_size(limit),
            election: election.max_decoding_message_size(limit),
            health: HealthServer::new(Health(Arc::clone(member))),
            keyspace: KeyspaceServer::new(Keyspace(Arc::clone(member))),
            endpoints: Arc::new(web::HttpEndpoints {
                member: Arc::clone(member),
                peers,
                enable_pprof,
            }),
            apis,
            limit,
            received: RequestBudget::default(),
            without_store,
        });
        Self(services, Flow::default())
    }

    /// Returns an empty share of the memory budget for large requests.
    pub(crate) fn share(&self) -> Share {
        self.budget().share()
    }

    fn budget(&self) -> RequestBudget {
        self.0.received.for_flow(self.1.clone())
    }

    /// Returns the maximum size of a request message, in bytes.
    pub(crate) fn limit(&self) -> usize {
        self.0.limit
    }

    fn serve_v2(
        &self,
        request: Request<DrainedBody>,
        remote: &Arc<Remote>,
    ) -> BoxFuture<Response<Body>, Infallible> {
        let services = &self.0;
        let member =
            (Arc::clone(&services.endpoints.member), Arc::clone(&services.endpoints.peers));
        let logged = requests::begin_v2(&services.endpoints.member, &request, remote);
        let remote = Arc::clone(remote);
        let budget = (self.share(), services.limit);
        let response =
            Box::pin(async move { Ok(v2::serve(member, request, remote, budget).await) });
        requests::follow(logged, response)
    }

    /// Dispatches a gRPC request, which may come from the JSON gateway, to its service.
    pub(crate) fn call(
        &self,
        mut request: Request<Source>,
        remote: &Arc<Remote>,
    ) -> ResponseFuture {
        let services = &self.0;
        let is_auth = service_of(request.uri().path()) == Some(AUTH);
        if is_auth || remote.certificate.is_some() {
            request.extensions_mut().insert(Arc::clone(remote));
        }
        let limit = services.limit;
        let (mut head, body) = request.into_parts();
        let metrics = &services.endpoints.member.metrics;
        let call = Call::begin(metrics, head.uri.path(), &head.headers, &remote.version);
        let logged = requests::begin_grpc(&services.endpoints.member, head.uri.path(), remote);
        let counter = call.as_ref().filter(|call| call.is_stream()).map(Call::received);
        let takes_stream = STREAMS.contains(&head.uri.path());
        // The JSON gateway enforces the deadline itself.
        let needs_deadline = counter.is_some() && matches!(body, Source::Grpc(_));
        let timeout = needs_deadline.then(|| deadline::timeout(&head.headers)).flatten();
        let (body, share) =
            self.budget().receive(&mut head.headers, body, limit, takes_stream, counter);
        let share = if WAITING.contains(&head.uri.path()) {
            head.extensions.insert(share);
            None
        } else {
            Some(share)
        };
        let client = Client::new(remote, self.1.clone());
        if LARGE_RESPONSES.contains(&head.uri.path()) {
            head.extensions.insert(client.clone());
        }
        let request = Request::from_parts(head, body);
        let response: BoxFuture<_, _> = match service_of(request.uri().path()) {
            Some("etcdserverpb.KV") => {
                kv::serve(Arc::clone(&services.endpoints.member), request, limit, client)
            }
            Some("etcdserverpb.Lease") => {
                Box::pin(services.lease.clone().call(request).map_ok(supervise_if_marked))
            }
            Some("etcdserverpb.Cluster") => services.cluster.clone().call(request),
            Some("etcdserverpb.Maintenance") => {
                Box::pin(services.maintenance.clone().call(request).map_ok(supervise_if_marked))
            }
            Some(AUTH) => services.auth.clone().call(request),
            Some("v3lockpb.Lock") => services.lock.clone().call(request),
            Some("v3electionpb.Election") => services.election.clone().call(request),
            Some("grpc.health.v1.Health") => services.health.clone().call(request),
            Some("quoratepb.Keyspace") => services.keyspace.clone().call(request),
            Some("etcdserverpb.Watch") if request.uri().path() == watch::PATH => {
                let member = Arc::clone(&services.endpoints.member);
                Box::pin(async move { Ok(watch::serve(&member, request, limit, client).await) })
            }
            _ => ready(unknown_service(&request)),
        };
        let (response, remote) = (deadline::enforce(timeout, response), remote.address);
        let response = requests::follow(logged, response);
        ResponseFuture { response, limit, call, _share: share, remote }
    }
}

impl Handler for ClientPort {
    type Future = ResponseFuture;

    fn handle(
        &self,
        request: Request<DrainedBody>,
        remote: &Arc<Remote>,
        flow: Flow,
    ) -> ResponseFuture {
        Self(Arc::clone(&self.0), flow).route(request, remote)
    }
}

impl ClientPort {
    /// Passes a request to the API that serves its path and content type.
    fn route(&self, request: Request<DrainedBody>, remote: &Arc<Remote>) -> ResponseFuture {
        if request.uri().path() == VIEW_PATH && is_grpc(request.headers()) {
            let (member, remote) = (Arc::clone(&self.0.endpoints.member), Arc::clone(remote));
            return ResponseFuture::untracked(Box::pin(view::serve(member, request, remote)));
        }
        if let Some(port) = self.0.starting_port(request.uri().path()) {
            return ResponseFuture::untracked(port.handle(request, remote, self.1.clone()));
        }
        if self.0.apis.v2
            && v2::is_v2_path(request.uri().path())
            && request.method() != Method::OPTIONS
        {
            return ResponseFuture::untracked(self.serve_v2(request, remote));
        }
        let is_json = self.0.apis.gateway && quorate_gateway::is_gateway_path(request.uri().path());
        if self.0.endpoints.member.drain.rejects_calls()
            && any_member_can_serve(request.uri().path())
        {
            return ResponseFuture::untracked(ready(unprocessed()));
        }
        if !is_json || request.method() == Method::OPTIONS {
            // Require the gRPC content type: any web page can make a browser POST plain text with
            // the user's client certificate.
            if request.method() == Method::POST && is_grpc(request.headers()) {
                return self.call(request.map(Source::Grpc), remote);
            }
            let (endpoints, request) = (Arc::clone(&self.0.endpoints), request.map(drop));
            return ResponseFuture::untracked(Box::pin(async move {
                Ok(endpoints.serve(&request).await)
            }));
        }
        let (port, remote) = (self.clone(), Arc::clone(remote));
        let response = Box::pin(async move { Ok(json::serve(port, request, remote).await) });
        ResponseFuture::untracked(response)
    }
}

impl ClientServices {
    /// Returns the handler to use while the member has no keyspace. Metrics and `/ui` are still
    /// served normally.
    fn starting_port(&self, path: &str) -> Option<&StartingPort> {
        let member = &self.endpoints.member;
        let WithoutStore { waiting, port } =
            self.without_store.as_ref().filter(|_| member.snapshot_progress.lacks_store())?;
        waiting.set_detail(&member.snapshot_progress.describe().unwrap_or_default());
        (path != METRICS && !web::ui::is_ui_path(path)).then_some(port)
    }
}

impl MetricsPort {
    /// Creates a handler that shares the HTTP endpoints of `port`.
    pub(crate) fn new(port: &ClientPort) -> Self {
        Self(Arc::clone(&port.0))
    }
}

impl Handler for MetricsPort {
    type Future = ResponseFuture;

    fn handle(
        &self,
        request: Request<DrainedBody>,
        remote: &Arc<Remote>,
        flow: Flow,
    ) -> ResponseFuture {
        let is_health_or_metrics = web::is_monitoring_path(request.uri().path());
        if is_health_or_metrics && let Some(port) = self.0.starting_port(request.uri().path()) {
            return ResponseFuture::untracked(port.handle(request, remote, flow));
        }
        let response: BoxFuture<_, _> = if is_health_or_metrics {
            let endpoints = Arc::clone(&self.0.endpoints);
            Box::pin(async move { Ok(endpoints.serve(&request).await) })
        } else {
            ready(response::text(StatusCode::NOT_FOUND, response::NOT_FOUND))
        };
        ResponseFuture::untracked(response)
    }
}

impl ResponseFuture {
    /// Wraps a response that is not tracked as a gRPC call.
    fn untracked(response: BoxFuture<Response<Body>, Infallible>) -> Self {
        Self { response, limit: usize::MAX, call: None, _share: None, remote: None }
    }
}

impl Future for ResponseFuture {
    type Output = Result<Response<Body>, Infallible>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let remote = self.remote;
        let polled = slow::with_remote(remote, || self.response.as_mut().poll(context));
        let mut response = task::ready!(polled)?;
        let mut status = protocol::status_code(response.headers());
        if status == Some(Code::OutOfRange as usize) {
            status = Some(correct_too_large(response.headers_mut(), self.limit) as usize);
        }
        Poll::Ready(Ok(match self.call.take() {
            Some(call) => tracking::track_response(call, status, response),
            None => response,
        }))
    }
}

impl PeerPort {
    /// Creates the handler. It rejects handshakes until `acceptor` is set.
    pub(crate) fn new(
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

    fn handle(&self, request: Request<DrainedBody>, remote: &Arc<Remote>, _: Flow) -> Self::Future {
        let (services, connection_id) = (Arc::clone(&self.0), remote.number);
        Box::pin(async move { Ok(services.serve(request, connection_id).await) })
    }
}

impl PeerServices {
    /// Routes a peer's request by its path.
    async fn serve(&self, request: Request<DrainedBody>, connection_id: u64) -> Response<Body> {
        let Self { member, peers, connections, acceptor } = self;
        member.wait_for_store().await;
        match request.uri().path() {
            handshake::PATH => acceptor::respond(member, acceptor.get().map(Arc::as_ref), request)
                .unwrap_or_else(handshake::PeerRejection::into_response),
            join_request::PATH => join_request::respond(request.headers(), member),
            members_request::PATH => members_request::respond(member),
            report_request::PATH => report_request::respond(member),
            migration_request::PATH => {
                // A directory restored later has the same IDs, and must not adopt this decision.
                migration_request::respond(member.directory.pending_migration(&member.store()))
            }
            hash_request::PATH => {
                let (headers, keep_open) =
                    (request.into_parts().0.headers, || connections.stay(connection_id));
                hash_request::respond(headers, member, peers, keep_open).await
            }
            _ if is_grpc(request.headers()) => unknown_service(&request),
            _ => web::peer::serve(&request, member),
        }
    }
}

/// Returns whether any other member could serve this method equally well.
fn any_member_can_serve(path: &str) -> bool {
    let services = ["etcdserverpb.KV", "etcdserverpb.Lease", "etcdserverpb.Cluster", AUTH];
    service_of(path).is_some_and(|service| services.contains(&service))
}

fn ready(response: Response<Body>) -> BoxFuture<Response<Body>, Infallible> {
    Box::pin(std::future::ready(Ok(response)))
}

/// Returns the service part of `/package.Service/Method`.
fn service_of(path: &str) -> Option<&str> {
    path.strip_prefix('/')?.split_once('/').map(|(service, _)| service)
}

fn unknown_service<B>(request: &Request<B>) -> Response<Body> {
    let service = service_of(request.uri().path()).unwrap_or_default();
    Status::unimplemented(format!("unknown service {service}")).into_http()
}
