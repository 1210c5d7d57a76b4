//! Makes a connection to another member: looks its name up, connects, greets.
//!
//! Not here: when that is done (core's `link/`), what the greeting says (`greeting.rs`).

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http::header::HOST;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use quorate_core::types::NodeId;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::directory_headers;
use super::greeting::{self, Greeting, PATH};
use super::identity_check;
use super::release_headers;
use crate::causes::innermost;
use crate::serve::Member;
use crate::serve::config::url::Url;
use crate::serve::start::directory_identity::DirectoryIdentity;
use crate::stream::Stream;
use crate::tls::client::Client;

/// How long an attempt to connect may take, for each address of a member.
const CONNECT: Duration = Duration::from_secs(1);
/// How long TLS may take to begin.
const HANDSHAKE: Duration = Duration::from_secs(2);
/// The keep-alive interval of TCP. A connection without an answer is closed after as long again.
const KEEPALIVE: Duration = Duration::from_secs(2);
/// How many bytes are read of the reason that a member gives for a refusal.
pub const REASON: usize = 4096;

/// Connects to `peer` and greets it. Returns the connection, the bytes that have come on it behind
/// the greeting, and the protocol that both speak. `reached` is called between connecting and
/// greeting.
pub async fn connect(
    (url, tls): (&str, Option<&Client>),
    peer: NodeId,
    member: &Member,
    reached: impl FnOnce(),
) -> Result<(Stream, Bytes, u64), String> {
    let url = url.parse()?;
    let stream = open(&url, tls).await?;
    reached();
    greet(stream, &url, peer, member).await
}

/// Connects to a URL, and begins TLS if it asks for that.
pub async fn open(url: &Url, tls: Option<&Client>) -> Result<Stream, String> {
    let stream = connect_tcp(url).await?;
    configure(&stream).map_err(|error| format!("cannot set the socket up: {error}"))?;
    if !url.is_secure() {
        return Ok(Stream::Tcp(stream));
    }
    let Some(tls) = tls else { return Err("this member has no TLS for other members".to_owned()) };
    let secured = timeout(HANDSHAKE, tls.connect(stream, url.address().0)).await;
    secured.map_err(|_| format!("no TLS connection within {HANDSHAKE:?}"))?
}

/// Tries the addresses of a URL one after the other. Looking them up may take as long as it does.
async fn connect_tcp(url: &Url) -> Result<TcpStream, String> {
    let addresses = lookup_host(url.address()).await.map_err(|error| error.to_string())?;
    let mut trouble = "the name has no address".to_owned();
    for address in addresses {
        match timeout(CONNECT, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => trouble = error.to_string(),
            Err(_) => trouble = format!("{address} was not reached within {CONNECT:?}"),
        }
    }
    Err(trouble)
}

/// Has the system send small messages at once, and close a connection whose other end has gone.
pub fn configure(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    let keepalive =
        TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE).with_retries(1);
    socket.set_tcp_keepalive(&keepalive)?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(2 * KEEPALIVE))?;
    Ok(())
}

async fn greet(
    stream: Stream,
    url: &Url,
    peer: NodeId,
    member: &Member,
) -> Result<(Stream, Bytes, u64), String> {
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(|error| describe(&error))?;
    let connection = tokio::spawn(connection.with_upgrades());
    let mut request = request(url, PATH, peer, &member.directory)?;
    member.store_is_free().await;
    identity_check::write(member, peer, request.headers_mut());
    let response = sender.send_request(request).await.map_err(|error| describe(&error))?;
    member.store_is_free().await;
    if let Err(refusal) = identity_check::check_response(member, peer, response.headers()) {
        connection.abort();
        return Err(refusal.text);
    }
    let agreed = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    if !agreed || !greeting::upgrades(response.headers()) {
        let refused = refusal(response).await;
        connection.abort();
        return Err(refused);
    }
    release_headers::meet(member, peer, response.headers()).map_err(|why| why.text)?;
    let protocol = greeting::common_protocol(response.headers()).map_err(|why| why.to_string())?;
    let upgraded = hyper::upgrade::on(response).await.map_err(|error| describe(&error))?;
    let parts = upgraded.downcast::<TokioIo<Stream>>();
    let parts = parts.map_err(|_| "the connection is not the one that was made".to_owned())?;
    Ok((parts.io.into_inner(), parts.read_buf, protocol))
}

/// A request to `peer` that tells which member asks, and with which data directory.
pub fn request(
    url: &Url,
    path: &str,
    peer: NodeId,
    directory: &DirectoryIdentity,
) -> Result<Request<Empty<Bytes>>, String> {
    let (host, port) = url.address();
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let request = Request::get(path).header(HOST, format!("{host}:{port}")).body(Empty::new());
    let mut request = request.map_err(|error| error.to_string())?;
    Greeting::new(directory.identity, peer).write(request.headers_mut());
    directory_headers::write(&directory.introduce(), request.headers_mut());
    release_headers::write(request.headers_mut());
    Ok(request)
}

/// The refusal in a response, as text.
pub async fn refusal(response: Response<Incoming>) -> String {
    let status = response.status();
    let body = Limited::new(response.into_body(), REASON).collect().await;
    let text = body.map(|body| String::from_utf8_lossy(&body.to_bytes()).trim().to_owned());
    greeting::Refusal { status, text: text.unwrap_or_default(), directory: None }.to_string()
}

/// The innermost cause of an error: only that says what has happened to a connection.
pub fn describe(error: &(dyn std::error::Error + 'static)) -> String {
    let innermost = innermost(error);
    let cause = innermost.downcast_ref::<io::Error>().map(io::Error::kind);
    match cause {
        // TLS says at length that no farewell has come.
        Some(io::ErrorKind::UnexpectedEof) => "it was closed".to_owned(),
        Some(_) | None => innermost.to_string(),
    }
}
