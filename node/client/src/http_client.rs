//! An HTTP client for one base URL, with optional proxy support.
//!
//! ```text
//!   http             connect to the host                       GET /path
//!   http by proxy    connect to the proxy                      GET http://host/path
//!   https by proxy   connect to the proxy, CONNECT host:443    TLS, GET /path
//! ```

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST, PROXY_AUTHORIZATION};
use http::request::Builder;
use http::{Method, Request, StatusCode, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use quorate_common::net::tcp::{describe, open};
use quorate_common::stream::Stream;
use quorate_common::tls::Options;
use quorate_common::tls::client::Client;
use quorate_common::url::Url;
use tower::{Service, service_fn};

const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// A base URL, and the proxy to reach it through.
#[derive(Clone)]
pub(crate) struct Location {
    url: String,
    path: String,
    server: Url,
    proxy: Option<Proxy>,
}

#[derive(Clone)]
struct Proxy {
    server: Url,
    route: Intercept,
}

/// An HTTP response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Reply {
    /// The status code.
    pub status: StatusCode,
    /// The `X-Etcd-Index` header of etcd's v2 API.
    pub index: Option<u64>,
    /// The response body.
    pub body: Bytes,
}

impl Location {
    /// Checks the values of `--discovery` and `--discovery-proxy`.
    pub(crate) fn new(url: &str, proxy: Option<&str>) -> Result<Self, String> {
        let url = url.trim().trim_end_matches('/');
        let invalid = |reason: &str| format!("--discovery: \"{url}\" {reason}");
        let uri: Uri = url
            .parse()
            .map_err(|_| invalid("is not a valid URL: expected http://host:port/path"))?;
        if uri.authority().is_some_and(|authority| authority.as_str().contains('@')) {
            return Err("--discovery: the URL must not contain a user name or password".to_owned());
        }
        if uri.query().is_some() {
            return Err(invalid("must end with the token and have no query string"));
        }
        let server = server(&uri).map_err(|reason| invalid(&reason))?;
        let proxy = proxy.map(Proxy::new).transpose()?;
        Ok(Self { url: url.to_owned(), path: uri.path().to_owned(), server, proxy })
    }

    /// Returns the base URL.
    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// Returns the path of the base URL.
    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// Sends a request for a path under the base URL, with `form` as its body.
    pub(crate) async fn send(
        &self,
        method: Method,
        subpath: &str,
        query: &str,
        form: Option<String>,
    ) -> Result<Reply, String> {
        let path = format!("{}{subpath}?{query}", self.path);
        let (stream, request) = self.connect(path).await?;
        let (mut sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.map_err(|error| describe(&error))?;
        let connection = AbortOnDrop(tokio::spawn(connection));
        let request = request
            .method(method)
            .header(HOST, self.server.authority())
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(Full::new(Bytes::from(form.unwrap_or_default())));
        let request = request.map_err(|error| error.to_string())?;
        let response = sender.send_request(request).await.map_err(|error| describe(&error))?;
        let status = response.status();
        let index = response.headers().get("x-etcd-index").and_then(|it| it.to_str().ok());
        let index = index.and_then(|index| index.parse().ok());
        let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
        drop(connection);
        let body = body.map_err(|error| format!("incomplete response: {error}"))?.to_bytes();
        Ok(Reply { status, index, body })
    }

    /// Opens a connection, and starts building a request whose target suits that route.
    async fn connect(&self, path: String) -> Result<(Stream, Builder), String> {
        // Load the CAs lazily: an initialized member skips discovery, and does not need them.
        let tls = self.server.is_secure().then(|| Client::new(Options::default(), b""));
        let tls = tls.transpose()?;
        let Some(proxy) = &self.proxy else {
            let stream = open(&self.server, tls.as_ref()).await?;
            return Ok((stream, Request::builder().uri(path)));
        };
        let proxy_error = |reason: String| format!("through the proxy {}: {reason}", proxy.server);
        let Some(tls) = tls else {
            let mut request = Request::builder().uri(format!("{}{path}", self.server));
            if let Some(credentials) = proxy.route.basic_auth() {
                request = request.header(PROXY_AUTHORIZATION, credentials);
            }
            return Ok((open(&proxy.server, None).await.map_err(proxy_error)?, request));
        };
        let stream = proxy.connect(&self.server).await.map_err(proxy_error)?;
        let stream = tls.connect(stream, self.server.address().0).await;
        let stream = stream.map_err(|error| proxy_error(error.to_string()))?;
        Ok((stream, Request::builder().uri(path)))
    }
}

impl Proxy {
    fn new(text: &str) -> Result<Self, String> {
        // The value may contain a password, so errors do not quote it.
        let invalid =
            |reason: &str| format!("--discovery-proxy {reason}: expected http://host:port");
        let text = text.trim().trim_end_matches('/');
        let text = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
        let uri: Uri = text.parse().map_err(|_| invalid("is not a valid URL"))?;
        let server = server(&uri).map_err(|reason| invalid(&reason))?;
        if server.is_secure() {
            return Err(invalid("does not support TLS"));
        }
        // The matcher would take the first `@` for the end of the credentials.
        let text = text.replacen('@', "%40", text.matches('@').count().saturating_sub(1));
        let route = Matcher::builder().all(text).build().intercept(&uri);
        Ok(Self { server, route: route.ok_or_else(|| invalid("is not a valid URL"))? })
    }

    /// Opens a CONNECT tunnel to `server`.
    async fn connect(&self, server: &Url) -> Result<Stream, String> {
        let proxy = self.server.clone();
        let connector = service_fn(move |_: Uri| {
            let proxy = proxy.clone();
            async move { open(&proxy, None).await.map(TokioIo::new) }
        });
        let mut tunnel = Tunnel::new(self.route.uri().clone(), connector);
        if let Some(credentials) = self.route.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        let target = Uri::try_from(server.to_string()).map_err(|error| error.to_string())?;
        let stream = tunnel.call(target).await;
        stream
            .map(TokioIo::into_inner)
            .map_err(|error| format!("CONNECT to {server} failed: {}", describe(&error)))
    }
}

impl std::fmt::Debug for Location {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Location").field(&self.url).finish()
    }
}

/// Aborts the connection's task when the request completes or is canceled.
struct AbortOnDrop(tokio::task::JoinHandle<hyper::Result<()>>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Returns the scheme, host and port of `uri`. The port defaults to 80 or 443.
fn server(uri: &Uri) -> Result<Url, String> {
    let port = match uri.scheme_str() {
        Some("http") => 80,
        Some("https") => 443,
        _ => return Err("does not begin with http:// or https://".to_owned()),
    };
    let host = uri.host().filter(|host| !host.is_empty()).ok_or("has no host")?;
    let scheme = uri.scheme_str().unwrap_or_default();
    format!("{scheme}://{host}:{}", uri.port_u16().unwrap_or(port)).parse()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_password_is_percent_decoded() {
        let proxy = Proxy::new("http://ann:a%2Fb@proxy:3128").unwrap();
        assert_eq!(proxy.route.basic_auth().unwrap(), "Basic YW5uOmEvYg==", "ann:a/b");
        let proxy = Proxy::new("ann:a@b@proxy:3128").unwrap();
        assert_eq!(proxy.route.basic_auth().unwrap(), "Basic YW5uOmFAYg==", "ann:a@b");
    }
}
