//! Requests a peer's keyspace hash, for corruption checks.
//!
//! ```text
//!   GET /quorate/hash HTTP/1.1          HTTP/1.1 200 OK               416: the revision is compacted
//!   the handshake headers          -->  quorate-hash: 7c21..               or in the future
//!   quorate-revision: 2f                quorate-compacted: 11
//! ```

use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use quorate_common::net::tcp::describe;
use quorate_common::url::Url;
use quorate_core::router::{Call, Caller, Request as RouterRequest, Response as RouterResponse};
use quorate_core::store::KvHash;
use quorate_core::types::NodeId;
use tonic::body::Body;

use super::dial::{rejection_text, request};
use super::handshake::{Handshake, PeerRejection, number};
use crate::link::Peers;
use crate::member::Member;

/// The path of the request.
pub(crate) const PATH: &str = "/quorate/hash";

const REVISION: HeaderName = HeaderName::from_static("quorate-revision");
const HASH: HeaderName = HeaderName::from_static("quorate-hash");
const COMPACTED: HeaderName = HeaderName::from_static("quorate-compacted");

/// Computes this member's keyspace hash up to `revision`.
pub(crate) async fn local_hash(member: &Member, revision: i64) -> Result<KvHash, String> {
    // Call as a health check, which is served even before the member is ready.
    let call = Call { caller: Caller::Health, request: RouterRequest::HashKv(revision) };
    match member.calls().call(call).await {
        Ok(RouterResponse::HashKv(reported)) => Ok(KvHash {
            hash: reported.hash,
            revision,
            compacted: reported.compact_revision,
            current: revision,
        }),
        Ok(other) => Err(format!("unexpected response: {other:?}")),
        Err(error) => Err(error.to_string()),
    }
}

/// Serves a hash request. Once the sender is known to be a peer, runs the callback that keeps the
/// connection open.
pub(crate) async fn respond(
    headers: HeaderMap,
    member: &Member,
    peers: &Peers,
    keep_open: impl FnOnce(),
) -> Response<Body> {
    match receive(&headers, member, peers, keep_open).await {
        Ok(hash) => {
            let mut response = Response::new(Body::empty());
            for (name, value) in
                [(HASH, u64::from(hash.hash)), (COMPACTED, hash.compacted.cast_unsigned())]
            {
                // Hex digits are always valid in a header.
                if let Ok(value) = HeaderValue::try_from(format!("{value:x}")) {
                    response.headers_mut().insert(name, value);
                }
            }
            response
        }
        Err(rejection) => rejection.into_response(),
    }
}

async fn receive(
    headers: &HeaderMap,
    member: &Member,
    peers: &Peers,
    keep_open: impl FnOnce(),
) -> Result<KvHash, PeerRejection> {
    let greeting = Handshake::read(headers, member.identity)?;
    peers.urls(greeting.from).ok_or_else(|| greeting.unknown_member())?;
    keep_open();
    let reject = |status, text| PeerRejection { status, text, directory: None };
    let revision = number(headers, &REVISION).map(u64::cast_signed);
    let revision = revision.ok_or_else(|| {
        reject(StatusCode::BAD_REQUEST, "missing or invalid revision header".to_owned())
    })?;
    local_hash(member, revision)
        .await
        .map_err(|error| reject(StatusCode::RANGE_NOT_SATISFIABLE, error))
}

/// Requests the hash up to `revision` from `peer`, trying each of its URLs. The caller sets the
/// timeout.
pub(crate) async fn send(
    member: &Member,
    peers: &Peers,
    peer: NodeId,
    revision: i64,
) -> Result<KvHash, String> {
    let mut last_error = "the member has no peer URL".to_owned();
    for url in peers.urls(peer).unwrap_or_default() {
        match send_to(&url.parse()?, member, peers, peer, revision).await {
            Ok(hash) => return Ok(hash),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

async fn send_to(
    url: &Url,
    member: &Member,
    peers: &Peers,
    peer: NodeId,
    revision: i64,
) -> Result<KvHash, String> {
    let stream = peers.dialer.open(url).await?;
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(|error| describe(&error))?;
    let connection = tokio::spawn(connection);
    let mut hash_request = request(url, PATH, peer, &member.directory)?;
    let up_to =
        HeaderValue::try_from(format!("{revision:x}")).map_err(|reason| reason.to_string())?;
    hash_request.headers_mut().insert(REVISION, up_to);
    let response = sender.send_request(hash_request).await.map_err(|error| describe(&error))?;
    let reported = |name| number(response.headers(), name);
    let reported = match (reported(&HASH).map(u32::try_from), reported(&COMPACTED)) {
        (Some(Ok(hash)), Some(compacted)) if response.status() == StatusCode::OK => {
            Ok(KvHash { hash, revision, compacted: compacted.cast_signed(), current: revision })
        }
        _ => Err(rejection_text(response).await),
    };
    connection.abort();
    reported
}
