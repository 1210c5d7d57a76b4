//! Fetches the member list of a running cluster, in which a joining member finds its own ID.
//!
//! ```text
//!   GET /quorate/members HTTP/1.1  -->  quorate-cluster: 7c21..    and the members, encoded as a
//!                                                                  Configuration of log.proto
//! ```

use std::time::Duration;

use bytes::Bytes;
use http::header::HOST;
use http::{HeaderName, HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use prost::Message;
use quorate_common::http::response::unavailable;
use quorate_common::net::tcp::describe;
use quorate_common::stream::Stream;
use quorate_common::url::Url;
use quorate_core::api::wire::{Configuration, Voters};
use quorate_core::startup::RunningCluster;
use quorate_core::types::{ClusterId, NodeId};
use quorate_core::version::{ClusterVersion, Release};
use tonic::body::Body;

use super::dial::read_error;
use super::error::PeerRequestError;
use super::handshake::number;
use crate::link::Dialer;
use crate::member::Member;

/// The path of the request.
pub(crate) const PATH: &str = "/quorate/members";

const CLUSTER: HeaderName = HeaderName::from_static("quorate-cluster");
/// The version of the cluster.
const VERSION: HeaderName = HeaderName::from_static("quorate-cluster-version");
/// The response timeout. It excludes DNS resolution, because a resolver may wait this long for its
/// first server.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Serves the member list to any client of the peer port.
pub(crate) fn respond(member: &Member) -> Response<Body> {
    let (table, version) = {
        let store = member.store();
        let Some(RunningCluster { members, .. }) =
            RunningCluster::of(member.identity.cluster, &store)
        else {
            return unavailable("this member does not have the member list yet".to_owned());
        };
        let voters = Some(Voters::from(store.configuration()));
        (Configuration { members, voters, ..Configuration::default() }, store.version().release)
    };
    let mut response =
        Response::new(Body::new(http_body_util::Full::new(Bytes::from(table.encode_to_vec()))));
    // Hex digits are always valid in a header.
    if let Ok(cluster) = HeaderValue::try_from(member.identity.cluster.to_string()) {
        response.headers_mut().insert(CLUSTER, cluster);
    }
    if let Ok(version) = HeaderValue::try_from(version.to_string()) {
        response.headers_mut().insert(VERSION, version);
    }
    response
}

/// Requests the member list and cluster version from the peer at `url`.
pub async fn send(
    url: &Url,
    dialer: &Dialer,
) -> Result<(RunningCluster, ClusterVersion), PeerRequestError> {
    let stream = dialer.open(url).await?;
    dialer.wait(TIMEOUT, send_to(stream, url)).await?
}

/// Like [`send`], on an open connection and without a timeout.
pub(crate) async fn send_to(
    stream: Stream,
    url: &Url,
) -> Result<(RunningCluster, ClusterVersion), PeerRequestError> {
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(|error| describe(&error))?;
    let connection = tokio::spawn(connection);
    let request = Request::get(PATH).header(HOST, url.authority());
    let request = request.body(Empty::<Bytes>::new()).map_err(|error| error.to_string())?;
    let response = sender.send_request(request).await.map_err(|error| describe(&error))?;
    let id = number(response.headers(), &CLUSTER).map(ClusterId);
    let Some(id) = id.filter(|_| response.status() == StatusCode::OK) else {
        return Err(read_error(response).await);
    };
    let version = response.headers().get(VERSION).and_then(|value| value.to_str().ok());
    let release = version.and_then(Release::parse).unwrap_or(Release::FIRST);
    let version = ClusterVersion { release, target: None };
    let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
    connection.abort();
    let bytes = body.map_err(|error| error.to_string())?.to_bytes();
    let table = Configuration::decode(bytes).map_err(|error| error.to_string())?;
    let voters = table.voters.unwrap_or_default().voters;
    let voters = voters.into_iter().map(NodeId).collect();
    Ok((RunningCluster::new(id, table.members, voters), version))
}
