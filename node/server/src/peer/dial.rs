//! Dials a peer: resolves its name, connects and performs the handshake.

use bytes::Bytes;
use http::header::HOST;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use quorate_common::net::tcp::{DialError, describe};
use quorate_common::stream::Stream;
use quorate_common::url::Url;
use quorate_core::startup::Start;
use quorate_core::types::NodeId;
use tokio::task::AbortHandle;

use super::error::PeerRequestError;
use super::handshake::{self, Handshake, PATH};
use super::{deferral, directory_headers, identity_check, release_headers};
use crate::datadir::identity::DirectoryIdentity;
use crate::link::Link;
use crate::member::Member;

/// The maximum number of bytes read from a peer's rejection message.
const MAX_REASON_BYTES: usize = 4096;
/// Every release of Quorate serves the handshake's path.
pub(crate) const RUNS_ETCD: &str = "404 Not Found: it runs etcd, or is not a member. After a migration, etcd \
    serves stale serializable reads and silent watches: restart it as Quorate with --migrate-from-etcd";

/// A connection whose handshake has succeeded.
pub(crate) struct Established {
    pub stream: Stream,
    /// The bytes that have arrived after the handshake.
    pub received: Bytes,
    /// The latest protocol that both sides support.
    pub protocol: u64,
    /// The process at the other end.
    pub process: Start,
}

/// Connects to the peer of `link` at `url`. `reached` is called before the handshake.
pub(crate) async fn connect(
    url: &str,
    link: &Link,
    member: &Member,
    reached: impl FnOnce(),
) -> Result<Established, DialError> {
    let (peer, urls) = (link.peer, link.urls().len());
    let exchange = async {
        let url = url.parse()?;
        let stream = link.dialer.dial(&url).await?;
        reached();
        Ok::<_, DialError>(send_handshake(stream, &url, peer, member).await?)
    };
    let exchange = exchange.await;
    let process = exchange.as_ref().ok().and_then(|(response, _)| {
        let introduction = directory_headers::read(response.headers(), peer).ok()?;
        introduction.map(|it| it.start).or_else(|| deferral::read(response.headers()))
    });
    match process {
        Some(process) => member.directory.processes().on_dial_response(peer, process),
        None => member.directory.processes().on_dial_failure(peer, urls),
    }
    let (response, connection) = exchange?;
    Ok(upgrade(response, peer, process, member).await.inspect_err(|_| connection.abort())?)
}

/// Sends the handshake request. Returns the response, and the task that drives the connection.
async fn send_handshake(
    stream: Stream,
    url: &Url,
    peer: NodeId,
    member: &Member,
) -> Result<(Response<Incoming>, AbortHandle), String> {
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(|error| describe(&error))?;
    let connection = tokio::spawn(connection.with_upgrades());
    let mut request = request(url, PATH, peer, &member.directory)?;
    member.wait_for_store().await;
    identity_check::write(member, peer, request.headers_mut());
    let response = sender.send_request(request).await.map_err(|error| describe(&error))?;
    Ok((response, connection.abort_handle()))
}

async fn upgrade(
    response: Response<Incoming>,
    peer: NodeId,
    process: Option<Start>,
    member: &Member,
) -> Result<Established, String> {
    member.wait_for_store().await;
    identity_check::check_response(member, peer, response.headers()).map_err(|it| it.text)?;
    if response.status() == StatusCode::NOT_FOUND {
        return Err(RUNS_ETCD.to_owned());
    }
    let agreed = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    if !agreed || !handshake::upgrades(response.headers()) {
        return Err(rejection_text(response).await);
    }
    let protocol = handshake::common_protocol(response.headers()).map_err(|reason| reason.text)?;
    let process = process.ok_or_else(|| directory_headers::missing().text)?;
    release_headers::check_and_record(member, peer, response.headers())
        .map_err(|reason| reason.text)?;
    let upgraded = hyper::upgrade::on(response).await.map_err(|error| describe(&error))?;
    let parts = upgraded.downcast::<TokioIo<Stream>>();
    let parts = parts.map_err(|_| "unexpected connection type".to_owned())?;
    Ok(Established { stream: parts.io.into_inner(), received: parts.read_buf, protocol, process })
}

/// Builds a request to `peer` whose headers identify this member and its data directory.
pub(crate) fn request(
    url: &Url,
    path: &str,
    peer: NodeId,
    directory: &DirectoryIdentity,
) -> Result<Request<Empty<Bytes>>, String> {
    let request = Request::get(path).header(HOST, url.authority()).body(Empty::new());
    let mut request = request.map_err(|error| error.to_string())?;
    Handshake::new(directory.identity, peer).write(request.headers_mut());
    directory_headers::write(&directory.introduce(), request.headers_mut());
    release_headers::write(request.headers_mut());
    Ok(request)
}

/// Formats the status and body of a rejection.
pub(crate) async fn rejection_text(response: Response<Incoming>) -> String {
    read_error(response).await.to_string()
}

/// Reads the status and the reason from an error response.
pub(crate) async fn read_error(response: Response<Incoming>) -> PeerRequestError {
    let status = response.status();
    let body = Limited::new(response.into_body(), MAX_REASON_BYTES).collect().await;
    let text = body.map(|body| String::from_utf8_lossy(&body.to_bytes()).trim().to_owned());
    let text = handshake::explain_rejection(text.unwrap_or_default());
    PeerRequestError::Rejected(handshake::PeerRejection { status, text, directory: None })
}
