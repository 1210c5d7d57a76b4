//! The proxy's HTTP endpoints.
//!
//! ```text
//!   /health          whether a key can be read from the cluster
//!   /proxy/health    the same, and whether a watch can be created
//!   /metrics         the metrics of the current upstream member
//!   /proxy/metrics   the proxy's own metrics
//! ```

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ALLOW, CONNECTION, HOST, ORIGIN, TRANSFER_ENCODING};
use http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode, Version};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::{Body as HttpBody, Incoming};
use hyper::client::conn::http1;
use prost::Message;
use quorate_common::http::cmdline::{CMDLINE, cmdline};
use quorate_common::http::profile::{PROFILE, profile};
use quorate_common::http::response::{METRICS, NOT_FOUND, TEXT, text, with_type};
use quorate_common::http::websocket;
use quorate_common::net::listener::DrainedBody;
use quorate_common::url::Url;
use quorate_core::api::etcdserverpb::RangeRequest;
use tokio::time::timeout;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

use super::upstream::{HEALTH_KEY, RANGE};
use super::{Proxy, watch};

const READ_TIMEOUT: Duration = Duration::from_secs(1);
const WATCH_TIMEOUT: Duration = Duration::from_secs(3);
const HOP_BY_HOP_HEADERS: [HeaderName; 2] = [CONNECTION, TRANSFER_ENCODING];
const MAX_METRICS_BYTES: usize = 32 << 20;
const METRICS_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves or forwards HTTP requests.
pub(crate) struct HttpEndpoints {
    pub proxy: Arc<Proxy>,
    /// Whether profiles are served.
    pub profiles: bool,
    /// Whether requests are forwarded to a member instead.
    pub forwards: bool,
}

impl HttpEndpoints {
    /// Serves one of the proxy's own endpoints.
    pub(crate) async fn handle(&self, request: &Request<()>) -> Response<Body> {
        let is_get = request.method() == Method::GET;
        match request.uri().path() {
            "/health" | "/proxy/health" if !is_get => {
                let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
                response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET"));
                response
            }
            "/health" => health(self.check_read().await),
            "/proxy/health" => health(match self.check_read().await {
                Ok(()) => self.check_watch().await,
                failed => failed,
            }),
            "/metrics" => match timeout(METRICS_TIMEOUT, self.member_metrics()).await {
                Ok(Ok(body)) => with_type(StatusCode::OK, METRICS, body),
                Ok(Err(_)) | Err(_) => {
                    text(StatusCode::INTERNAL_SERVER_ERROR, "Internal server error\n")
                }
            },
            "/proxy/metrics" => {
                self.proxy.metrics.cached.set(self.proxy.cache().len() as i64);
                with_type(StatusCode::OK, METRICS, super::metrics::render(&self.proxy.registry))
            }
            PROFILE if self.profiles => profile(request.uri().query().unwrap_or_default()).await,
            CMDLINE if self.profiles => cmdline(),
            _ => text(StatusCode::NOT_FOUND, NOT_FOUND),
        }
    }

    async fn check_read(&self) -> Result<(), String> {
        let range = RangeRequest { key: HEALTH_KEY.into(), limit: 1, ..RangeRequest::default() };
        let range = range.encode_to_vec().into();
        let metadata = MetadataMap::new();
        let read = self.proxy.upstream.unary(&RANGE, &metadata, range, true);
        let timed_out = |_| Err(Status::deadline_exceeded("context deadline exceeded"));
        match timeout(READ_TIMEOUT, read).await.unwrap_or_else(timed_out) {
            Ok(_) => Ok(()),
            // An authorization error still shows that the cluster is healthy.
            Err(status) if status.code() == Code::PermissionDenied => Ok(()),
            Err(status) if status.message() == "etcdserver: user name is empty" => Ok(()),
            Err(status) => Err(format!("GET ERROR:{}", status.message())),
        }
    }

    async fn check_watch(&self) -> Result<(), String> {
        let created = timeout(WATCH_TIMEOUT, watch::can_watch(&self.proxy, HEALTH_KEY)).await;
        if created == Ok(true) { Ok(()) } else { Err("WATCH TIMEOUT".to_owned()) }
    }

    /// Fetches `/metrics` from the current upstream member.
    async fn member_metrics(&self) -> Result<Bytes, String> {
        let request = Request::get("/metrics").body(Empty::<Bytes>::new());
        let response = self.send(request.map_err(|error| error.to_string())?).await?;
        let body = Limited::new(response.into_body(), MAX_METRICS_BYTES).collect().await;
        Ok(body.map_err(|error| error.to_string())?.to_bytes())
    }

    /// Forwards a request to a member.
    pub(crate) async fn forward(&self, request: Request<DrainedBody>) -> Response<Body> {
        let is_reading = matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS)
            || request.uri().path() == "/v3/kv/range";
        if self.proxy.is_readonly && !is_reading {
            let error = "this proxy is read-only (--proxy=readonly)\n";
            return text(StatusCode::NOT_IMPLEMENTED, error);
        }
        if websocket::is_upgrade(request.headers()) {
            return text(
                StatusCode::NOT_IMPLEMENTED,
                "the proxy does not support WebSockets: connect to a member\n",
            );
        }
        let may_change_permissions = !is_reading && request.uri().path().contains("/auth/");
        let result = self.send(request).await;
        if may_change_permissions {
            self.proxy.cache().invalidate(self.proxy.clock.now());
        }
        match result {
            Ok(mut response) => {
                HOP_BY_HOP_HEADERS
                    .iter()
                    .for_each(|name| drop(response.headers_mut().remove(name)));
                response.map(Body::new)
            }
            Err(error) => {
                tracing::debug!("cannot forward a request: {error}");
                text(StatusCode::BAD_GATEWAY, "no member of the cluster can be reached\n")
            }
        }
    }

    /// Sends an HTTP/1 request to the current upstream member.
    async fn send<B>(&self, mut request: Request<B>) -> Result<Response<Incoming>, String>
    where
        B: HttpBody + Send + 'static,
        B::Data: Send,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let (address, stream) = self.proxy.upstream.pool.connect_http().await?;
        let (mut sender, connection) =
            http1::handshake(stream).await.map_err(|error| error.to_string())?;
        // The task exits once the response is read or dropped.
        tokio::spawn(connection);
        let member = Url::of_endpoint(&address, false)?;
        let header = |text: String| HeaderValue::try_from(text).map_err(|error| error.to_string());
        HOP_BY_HOP_HEADERS.iter().for_each(|name| drop(request.headers_mut().remove(name)));
        request.headers_mut().insert(HOST, header(member.authority())?);
        // The listener has admitted the origin. The member must still see that a web page has sent
        // the request, because a certificate does not authenticate such a request.
        if let Some(origin) = request.headers_mut().get_mut(ORIGIN) {
            let scheme = if member.is_secure() { "https" } else { "http" };
            *origin = header(format!("{scheme}://{}", member.authority()))?;
        }
        // The proxy's host in the URI would take precedence over `Host`.
        if let Some(path) = request.uri().path_and_query().cloned() {
            *request.uri_mut() = path.into();
        }
        *request.version_mut() = Version::HTTP_11;
        sender.send_request(request).await.map_err(|error| error.to_string())
    }
}

fn health(checked: Result<(), String>) -> Response<Body> {
    let (status, health, reason) = match checked {
        Ok(()) => (StatusCode::OK, "true", String::new()),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, "false", reason),
    };
    let reason = serde_json::Value::from(reason);
    with_type(status, TEXT, format!("{{\"health\":\"{health}\",\"reason\":{reason}}}"))
}
