//! The request by which a member with a new data directory gets its peers' permission to join.
//!
//! ```text
//!   GET /quorate/directory HTTP/1.1     HTTP/1.1 200 OK           412: has another directory
//!   the handshake headers          -->  quorate-directory: ..     404: etcd
//!   quorate-directory: ..               quorate-founder: 1
//! ```

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use quorate_common::net::tcp::describe;
use quorate_common::stream::Stream;
use quorate_common::url::Url;
use quorate_core::startup::{self, Introduction};
use quorate_core::types::NodeId;
use tonic::body::Body;

use super::dial::{read_error, request};
use super::error::PeerRequestError;
use super::handshake::{Handshake, PeerRejection};
use super::{deferral, directory_headers, release_headers};
use crate::datadir::identity::DirectoryIdentity;
use crate::link::Dialer;
use crate::member::Member;

/// The response timeout. It excludes DNS resolution, because a resolver may wait this long for its
/// first server.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The path of the request.
pub(crate) const PATH: &str = "/quorate/directory";

/// Set if the responder had neither voted nor acknowledged entries when it first saw the requester,
/// so that the two can bootstrap a cluster together.
const INITIAL_MEMBER: HeaderName = HeaderName::from_static("quorate-founder");

/// Serves a peer's join request.
pub(crate) fn respond(headers: &HeaderMap, member: &Member) -> Response<Body> {
    receive(headers, member).unwrap_or_else(PeerRejection::into_response)
}

/// Evaluates a join request. The sender may be unknown, because this member may not have applied
/// its addition yet.
fn receive(headers: &HeaderMap, member: &Member) -> Result<Response<Body>, PeerRejection> {
    let from = Handshake::read(headers, member.identity)?.from;
    let introduction =
        directory_headers::read(headers, from)?.ok_or_else(directory_headers::missing)?;
    let screened = member.directory.with(|it| {
        it.screen_join_request(&introduction, &member.store(), &mut member.directory.processes())
    });
    if let Err(deferred) = screened {
        return Ok(deferral::response(member, from, deferred));
    }
    release_headers::check(member, from, headers)?;
    let term = member.status.view().term;
    match member.directory.with(|it| it.on_join_request(&introduction, &member.store(), term)) {
        startup::JoinReply::Refused(reason) => {
            let rejection = directory_headers::rejection(from, reason);
            let name = member.names.get(from);
            tracing::warn!(peer = %from, name, "rejected a join request: {}", rejection.text);
            Err(rejection)
        }
        reply => {
            release_headers::check_and_record(member, from, headers)?;
            let mut response = Response::new(Body::empty());
            let headers = response.headers_mut();
            directory_headers::write(&member.directory.introduce(), headers);
            if let startup::JoinReply::Remembered { founder: true, .. } = reply {
                headers.insert(INITIAL_MEMBER, HeaderValue::from_static("1"));
            }
            Ok(response)
        }
    }
}

/// Sends a join request to `peer`, trying each of its URLs. Fails if it gets no usable reply.
pub(crate) async fn send(
    (urls, dialer): (&[String], &Dialer),
    peer: NodeId,
    directory: &DirectoryIdentity,
) -> Result<startup::JoinReply, PeerRequestError> {
    let mut last_error = PeerRequestError::Failed("the member has no peer URL".to_owned());
    for url in urls {
        let url = url.parse()?;
        let result = async {
            let stream = dialer.open(&url).await?;
            dialer.wait(TIMEOUT, send_to((stream, &url), peer, directory)).await?
        };
        match result.await {
            Ok((reply, introduction)) => {
                let checked = introduction
                    .map(|introduction| directory.with(|it| it.on_join_response(&introduction)));
                if !matches!(checked, Some(Err(_))) {
                    return Ok(reply);
                }
                last_error =
                    PeerRequestError::Failed("the peer's data directory has changed".to_owned());
            }
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

async fn send_to(
    (stream, url): (Stream, &Url),
    peer: NodeId,
    directory: &DirectoryIdentity,
) -> Result<(startup::JoinReply, Option<Introduction>), PeerRequestError> {
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(|error| describe(&error))?;
    let connection = tokio::spawn(connection);
    let response = sender.send_request(request(url, PATH, peer, directory)?).await;
    let response = response.map_err(|error| describe(&error))?;
    let (status, headers) = (response.status(), response.headers());
    let result = match (
        directory_headers::read_rejection(headers),
        directory_headers::read(headers, peer),
    ) {
        (Some(reason), _) => Ok((startup::JoinReply::Refused(reason), None)),
        (None, Ok(Some(introduction))) if status == StatusCode::OK => {
            let founder = headers.contains_key(INITIAL_MEMBER);
            Ok((
                startup::JoinReply::Remembered { founder, joined: introduction.joined },
                Some(introduction),
            ))
        }
        (None, _) if status == StatusCode::NOT_FOUND => Ok((startup::JoinReply::CannotTell, None)),
        (None, _) => Err(read_error(response).await),
    };
    connection.abort();
    result
}
