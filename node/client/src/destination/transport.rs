//! The HTTP client of `object_store`, on the TLS that all our other connections use.
//!
//! It limits the silence and the size of each response. An S3 error can echo the access key and the session
//! token, so only its code is passed on.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use http::Uri;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::{Client, connect};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::{TokioExecutor, TokioIo};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use quorate_common::net::tcp::describe;
use quorate_common::stream::Stream;
use quorate_common::tls::client::SharedClient;
use quorate_core::archive::MAX_OBJECT_BYTES;
use socket2::SockRef;
use tokio::time::timeout;
use tower::{Service, service_fn};

use super::connection::{Connection, ResetOnDrop};
use super::error::causes;
use super::invalid;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Limits the wait for a response, and for each piece of its body. Downloads may share a slow link.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Servers and NAT gateways drop connections that are idle for much longer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

type AnyError = Box<dyn Error + Send + Sync>;

/// A pool of HTTP/1.1 connections.
#[derive(Clone, Debug)]
pub(crate) struct Transport {
    pool: Client<Dialer, HttpRequestBody>,
    allows_http: bool,
}

impl Transport {
    /// Only HTTPS requests fail with the error in `tls`.
    pub(crate) fn new(tls: Result<SharedClient, String>) -> Self {
        let mut builder = Client::builder(TokioExecutor::new());
        Self { pool: builder.pool_idle_timeout(IDLE_TIMEOUT).build(Dialer(tls)), allows_http: true }
    }

    async fn send(&self, mut request: HttpRequest) -> Result<HttpResponse, AnyError> {
        if !self.allows_http && !is_https(request.uri()) {
            return Err(invalid("AWS_ENDPOINT_URL_STS must be an https:// URL").into());
        }
        // Declared first and so dropped last, or the pool could close the connection gracefully.
        let mut response;
        let reset = ResetOnDrop::new(&mut request);
        response = self.pool.request(request);
        let (head, frames) = in_time(&mut response).await??.into_parts();
        let (mut frames, mut body) = (Limited::new(frames, MAX_OBJECT_BYTES as usize), Vec::new());
        while let Some(frame) = in_time(frames.frame()).await? {
            body.extend_from_slice(&frame?.into_data().unwrap_or_default());
        }
        reset.disarm();
        let body = if head.status.is_success() { Bytes::from(body) } else { error_code(&body) };
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

async fn in_time<T>(work: impl Future<Output = T>) -> Result<T, String> {
    timeout(STALL_TIMEOUT, work).await.map_err(|_| format!("timed out after {STALL_TIMEOUT:?}"))
}

fn error_code(body: &[u8]) -> Bytes {
    let body = String::from_utf8_lossy(body);
    let code = body.split_once("<Code>").unwrap_or_default().1;
    let is_in_code = |byte: &u8| byte.is_ascii_alphanumeric() || b"._-:".contains(byte);
    code.bytes().take_while(is_in_code).take(128).collect()
}

impl HttpConnector for Transport {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allows_http =
            options.get_config_value(&ClientConfigKey::AllowHttp).is_some_and(|it| it == "true");
        Ok(HttpClient::new(Self { allows_http, ..self.clone() }))
    }
}

#[tonic::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.send(request).await.map_err(|error| {
            let is_permanent = error.is::<LengthLimitError>()
                || causes::<io::Error>(&*error).any(|it| it.kind() == ErrorKind::InvalidInput);
            // `Request` allows a retry, which is safe because all requests are idempotent.
            let kind = if is_permanent { HttpErrorKind::Unknown } else { HttpErrorKind::Request };
            HttpError::new_boxed(kind, describe(&*error).into())
        })
    }
}

#[derive(Clone)]
struct Dialer(Result<SharedClient, String>);

impl Dialer {
    async fn dial(self, uri: Uri) -> Result<TokioIo<Connection>, AnyError> {
        let stream = match Matcher::from_env().intercept(&uri).filter(|_| is_https(&uri)) {
            None => self.clone().open(uri).await?,
            Some(proxy) => {
                let dialer = self.clone();
                let open = move |proxy| dialer.clone().open(proxy).map_ok(TokioIo::new).boxed();
                let mut tunnel = Tunnel::new(proxy.uri().clone(), service_fn(open));
                if let Some(credentials) = proxy.basic_auth() {
                    tunnel = tunnel.with_auth(credentials.clone());
                }
                let stream = tunnel.call(uri.clone()).await;
                let stream =
                    stream.map_err(|error| format!("through HTTPS_PROXY: {}", describe(&error)))?;
                self.secure(stream.into_inner(), &uri).await?
            }
        };
        let socket = SockRef::from(stream.tcp().expect("it was opened over TCP")).try_clone()?;
        Ok(TokioIo::new(Connection { stream, socket: Arc::new(socket) }))
    }

    /// Connects to an endpoint or a proxy, with TLS if its scheme says so.
    async fn open(self, uri: Uri) -> Result<Stream, AnyError> {
        let mut tcp = connect::HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let stream = Stream::Tcp(tcp.call(uri.clone()).await?.into_inner());
        Ok(if is_https(&uri) { self.secure(stream, &uri).await? } else { stream })
    }

    async fn secure(self, stream: Stream, uri: &Uri) -> io::Result<Stream> {
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let handshake = self.0.map_err(invalid)?.connect(stream, host).await;
        handshake.map_err(|error| match error.kind() {
            ErrorKind::InvalidData => invalid(error),
            _ => error,
        })
    }
}

fn is_https(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

impl Service<Uri> for Dialer {
    type Response = TokioIo<Connection>;
    type Error = AnyError;
    type Future = BoxFuture<'static, Result<Self::Response, AnyError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), AnyError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        self.clone().dial(uri).boxed()
    }
}
