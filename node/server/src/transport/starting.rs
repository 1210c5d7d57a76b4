//! Handles requests while startup waits for other members, and reports why this one is unavailable.
//!
//! ```text
//!   /livez, /version     succeed, because a restart would not help
//!   /health, /readyz     fail with the reason
//!   /metrics             process metrics and snapshot transfer progress
//!   /ui, its view        the reason
//!   Maintenance/Status   the reason, in `errors`
//!   other gRPC calls     refused as unprocessed, or with the reason if the client
//!                        has no other endpoint (see `NotReadyResponder`)
//!   everything else      503 with the reason
//! ```

use std::convert::Infallible;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use quorate_common::clock::TICK;
use quorate_common::diagnosis::VIEW_PATH;
use quorate_common::grpc::protocol::{STREAMS, is_grpc};
use quorate_common::http::response::{self, unavailable, with_type};
use quorate_common::net::listener::{Handler, unprocessed};
use quorate_common::net::remote::Remote;
use quorate_common::net::traffic::Flow;
use quorate_common::version;
use quorate_core::api::etcdserverpb::{ResponseHeader, StatusResponse};
use quorate_core::startup::{NotReadyResponder, NotReadyResponse, PeerReport};
use quorate_core::types::Ticks;
use quorate_gateway::DrainedBody;
use tokio::time::sleep;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::BoxFuture;

use crate::diagnostics::waiting::{STARTING, Waiting};
use crate::grpc::{unary, view};
use crate::http as web;
use crate::http::{metrics, ui};
use crate::metrics::server::Check;
use crate::peer::report_request;

const STATUS: &str = "/etcdserverpb.Maintenance/Status";
/// Maximum size of a request body that is hashed to recognize retries.
const MAX_HASHED_BYTES: usize = 64 << 10;

/// The kind of traffic that a port serves.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum PortKind {
    Clients,
    /// Metrics and health endpoints only.
    Metrics,
    /// With the report of a member that is being forced.
    Peers(Option<PeerReport>),
}

/// The request handler of a member that is not ready to serve.
#[derive(Clone)]
pub(crate) struct StartingPort(Arc<State>);

struct State {
    waiting: Arc<Waiting>,
    kind: PortKind,
    calls: Mutex<NotReadyResponder>,
}

impl StartingPort {
    /// Creates a handler that reports what startup is waiting for.
    pub(crate) fn new(waiting: Arc<Waiting>, kind: PortKind) -> Self {
        Self(Arc::new(State { waiting, kind, calls: Mutex::default() }))
    }
}

impl Handler for StartingPort {
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn handle(&self, request: Request<DrainedBody>, remote: &Arc<Remote>, _: Flow) -> Self::Future {
        let (state, remote) = (Arc::clone(&self.0), Arc::clone(remote));
        Box::pin(async move {
            Ok(match &state.kind {
                PortKind::Clients if is_grpc(request.headers()) => {
                    state.serve_grpc(request, &remote).await
                }
                PortKind::Clients | PortKind::Metrics => state.serve_http(&request),
                PortKind::Peers(Some(report)) if request.uri().path() == report_request::PATH => {
                    report_request::encode(report)
                }
                PortKind::Peers(_) => unavailable(state.waiting.reason()),
            })
        })
    }
}

impl State {
    /// Rejects a gRPC call, unless it is `Status` or `View`.
    async fn serve_grpc(
        &self,
        request: Request<DrainedBody>,
        remote: &Arc<Remote>,
    ) -> Response<Body> {
        let path = request.uri().path().to_owned();
        if path == STATUS {
            return self.status();
        } else if path == VIEW_PATH {
            return view::response(&self.waiting.view());
        }
        let unavailable_with_reason =
            || Status::unavailable(self.waiting.detailed_reason()).into_http();
        // Client libraries reopen failed streams on another member.
        if STREAMS.contains(&&*path) {
            return unavailable_with_reason();
        }
        let mut digest = DefaultHasher::new();
        // The address of the `Remote` identifies the connection.
        (Arc::as_ptr(remote) as usize, path).hash(&mut digest);
        if let Ok(body) = Limited::new(request.into_body(), MAX_HASHED_BYTES).collect().await {
            body.to_bytes().hash(&mut digest);
        }
        let (age, now) = (ticks_since(remote.since), ticks_since(self.waiting.since));
        let rejection = {
            let mut calls = self.calls.lock().unwrap_or_else(PoisonError::into_inner);
            calls.call(digest.finish(), age, now)
        };
        match rejection {
            NotReadyResponse::Explained => unavailable_with_reason(),
            NotReadyResponse::Unprocessed(pause) => {
                sleep(TICK * u32::try_from(pause.0).unwrap_or(u32::MAX)).await;
                unprocessed()
            }
        }
    }

    fn status(&self) -> Response<Body> {
        let header = self.waiting.identity.map(|identity| ResponseHeader {
            cluster_id: identity.cluster.0,
            member_id: identity.member.0,
            ..ResponseHeader::default()
        });
        let status = StatusResponse {
            header: Some(header.unwrap_or_default()),
            version: version::ETCD.to_owned(),
            errors: vec![self.waiting.detailed_reason(), STARTING.to_owned()],
            // etcdctl 3.6 and later divide by the size.
            db_size: 1,
            db_size_in_use: 1,
            ..StatusResponse::default()
        };
        unary::success(unary::body(unary::encode(&status)))
    }

    fn serve_http(&self, request: &Request<DrainedBody>) -> Response<Body> {
        let (is_get, path) = (request.method() == Method::GET, request.uri().path());
        let mut response = match path {
            _ if self.kind == PortKind::Metrics && !web::is_monitoring_path(path) => {
                response::text(StatusCode::NOT_FOUND, response::NOT_FOUND)
            }
            _ if quorate_gateway::is_gateway_path(path) => {
                quorate_gateway::rejection(&Status::unavailable(self.waiting.detailed_reason()))
            }
            _ if ui::is_ui_path(path) => {
                ui::serve(request.method(), path, self.waiting.view(), None)
            }
            "/metrics" => with_type(
                StatusCode::OK,
                response::METRICS,
                metrics::render_starting(&self.waiting),
            ),
            "/version" if is_get => with_type(StatusCode::OK, response::JSON, version::json(None)),
            "/health" if is_get => {
                let body = serde_json::json!({ "health": "false", "reason": self.waiting.detailed_reason() });
                with_type(StatusCode::SERVICE_UNAVAILABLE, response::TEXT, format!("{body}\n"))
            }
            _ => match web::checks_of(path).filter(|_| is_get) {
                Some((checks, is_single)) => {
                    let query = request.uri().query().unwrap_or_default();
                    self.serve_checks(path.starts_with("/livez"), query, (&checks, is_single))
                }
                None => unavailable(self.waiting.detailed_reason()),
            },
        };
        if request.method() == Method::HEAD {
            *response.body_mut() = Body::empty();
        }
        response
    }

    /// Serves `/livez` and `/readyz`. Liveness checks are reported as excluded, since a restart
    /// would only start the wait over. All readiness checks fail.
    fn serve_checks(
        &self,
        is_livez: bool,
        query: &str,
        (checks, is_single): (&[Check], bool),
    ) -> Response<Body> {
        let reason = self.waiting.detailed_reason();
        let is_excluded = |check: &Check| {
            !is_single && response::values(query, "exclude").any(|name| name == check.name())
        };
        let selected = checks.iter().filter(|check| !is_excluded(check));
        let (sign, result) = if is_livez { ('+', "excluded") } else { ('-', "failed") };
        let lines: String = selected
            .map(|check| format!("[{sign}]{} {result}: {reason}\n", check.name()))
            .collect();
        if !is_livez && !lines.is_empty() {
            return with_type(StatusCode::SERVICE_UNAVAILABLE, response::TEXT, lines + "\n");
        }
        let is_verbose = response::values(query, "verbose").next().is_some();
        let lines = if is_verbose { lines } else { String::new() };
        with_type(StatusCode::OK, response::TEXT, lines + "ok\n")
    }
}

fn ticks_since(start: Instant) -> Ticks {
    let ticks = start.elapsed().as_millis() / TICK.as_millis();
    Ticks(u64::try_from(ticks).unwrap_or(u64::MAX))
}
