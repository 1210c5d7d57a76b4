//! How migrating members exchange statuses and converted data. Each request carries the sender's
//! status, or an empty one if it has none yet.
//!
//! ```text
//!   POST /quorate/migration            -->  the recipient's status     404: etcd
//!   POST /quorate/migration/<member>   -->  that member's converted data
//! ```

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Method, Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use prost::Message;
use quorate_common::http::response::{unavailable, with_type};
use quorate_common::url::Url;

use crate::link::Dialer;
use quorate_core::migration::Status;
use quorate_core::types::NodeId;
use quorate_core::wal::Identity;
use tonic::body::Body;

use super::dial::read_error;
use super::error::PeerRequestError;
use super::http_request::send;

/// The path of an exchange.
pub(crate) const PATH: &str = "/quorate/migration";
/// How long a peer may take for a response, or for the next part of one.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_STATUS_BYTES: usize = 256 << 10;
const NO_MIGRATION: &str = "it runs Quorate, and no migration is in progress there; restore it from \
     the same backup, or replace the member that has etcd's files";

/// Sends `own` status to the `expected` peer, and returns the peer's.
pub(crate) async fn exchange(
    peer: (&Url, &Dialer),
    expected: Identity,
    own: &Status,
) -> Result<Status, PeerRequestError> {
    let status = read_status(post(peer, PATH, own).await?, peer.1).await?;
    let Identity { cluster, member } = status.identity();
    if status.identity() != expected {
        return Err(format!("it is member {member} of cluster {cluster}").into());
    }
    Ok(status)
}

/// Requests the converted data of `owner`.
pub(crate) async fn download(
    peer: (&Url, &Dialer),
    own: &Status,
    owner: NodeId,
) -> Result<Incoming, PeerRequestError> {
    post(peer, &format!("{PATH}/{owner}"), own).await
}

/// Returns the member whose converted data `path` names.
pub(crate) fn downloaded_member(path: &str) -> Option<NodeId> {
    u64::from_str_radix(path.strip_prefix(PATH)?.strip_prefix('/')?, 16).ok().map(NodeId)
}

/// Reads the body of a request, or of the response to an exchange.
pub(crate) async fn read_status(
    body: impl hyper::body::Body<Error = hyper::Error>,
    dialer: &Dialer,
) -> Result<Status, String> {
    let body = dialer.wait(TIMEOUT, Limited::new(body, MAX_STATUS_BYTES).collect()).await;
    let body = body?.map_err(|error| error.to_string())?;
    Status::decode(body.to_bytes()).map_err(|_| "invalid migration status".to_owned())
}

/// Responds to an exchange. A running member has a status until all members have migrated.
pub(crate) fn respond(own: Option<&Status>) -> Response<Body> {
    let Some(own) = own else {
        return unavailable(NO_MIGRATION.to_owned());
    };
    with_type(StatusCode::OK, HeaderValue::from_static("application/protobuf"), own.encode_to_vec())
}

async fn post(
    peer: (&Url, &Dialer),
    path: &str,
    own: &Status,
) -> Result<Incoming, PeerRequestError> {
    let request = async {
        let response = send(peer, Method::POST, path, Bytes::from(own.encode_to_vec())).await?;
        match response.status() {
            StatusCode::OK => Ok(response.into_body()),
            StatusCode::NOT_FOUND => Err(PeerRequestError::RunsEtcd),
            _ => Err(read_error(response).await),
        }
    };
    peer.1.wait(TIMEOUT, request).await?
}
