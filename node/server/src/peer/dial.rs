//! Makes a connection to another member: looks its name up, connects, greets.
//!
//! Not here: when that is done (core's `link/`), what the greeting says (`handshake.rs`).

use bytes::Bytes;
use http::header::HOST;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use quorate_common::net::tcp::{DialError, Dialer, describe};
use quorate_common::stream::Stream;
use quorate_common::url::Url;
use quorate_core::types::NodeId;

use super::handshake::{self, Greeting, PATH};
use super::{directory_headers, identity_check, release_headers};
use crate::datadir::identity::DirectoryIdentity;
use crate::member::Member;

/// How many bytes are read of the reason that a member gives for a refusal.
pub const REASON: usize = 4096;
/// Every release of Quorate serves the handshake's path.
const RUNS_ETCD: &str = "404 Not Found: it runs etcd, or is not a member. After a migration, etcd \
    serves stale serializable reads and silent watches: restart it as Quorate with --migrate-from-etcd";

/// Connects to `peer` and greets it. Returns the connection, the bytes that have come on it behind
/// the greeting, and the protocol that both speak. `reached` is called between connecting and
/// greeting.
pub async fn connect(
    (url, dialer): (&str, &Dialer),
    peer: NodeId,
    member: &Member,
    reached: impl FnOnce(),
) -> Result<(Stream, Bytes, u64), DialError> {
    let url = url.parse()?;
    let stream = dialer.dial(&url).await?;
    reached();
    Ok(greet(stream, &url, peer, member).await?)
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
    if response.status() == StatusCode::NOT_FOUND {
        connection.abort();
        return Err(RUNS_ETCD.to_owned());
    }
    let agreed = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    if !agreed || !handshake::upgrades(response.headers()) {
        let refused = refusal(response).await;
        connection.abort();
        return Err(refused);
    }
    release_headers::meet(member, peer, response.headers()).map_err(|why| why.text)?;
    let protocol = handshake::common_protocol(response.headers()).map_err(|why| why.to_string())?;
    let upgraded = hyper::upgrade::on(response).await.map_err(|error| describe(&error))?;
    let parts = upgraded.downcast::<TokioIo<Stream>>();
    let parts = parts.map_err(|_| "unexpected connection type".to_owned())?;
    Ok((parts.io.into_inner(), parts.read_buf, protocol))
}

/// A request to `peer` that tells which member asks, and with which data directory.
pub fn request(
    url: &Url,
    path: &str,
    peer: NodeId,
    directory: &DirectoryIdentity,
) -> Result<Request<Empty<Bytes>>, String> {
    let request = Request::get(path).header(HOST, url.authority()).body(Empty::new());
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
    handshake::Refusal { status, text: text.unwrap_or_default(), directory: None }.to_string()
}
