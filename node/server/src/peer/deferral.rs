//! The response to a process that must retry, because another one may be running with its ID.
//!
//! ```text
//!   HTTP/1.1 503 Service Unavailable
//!   quorate-deferred-by: 5f3a.7.91c0     the start of the process that responds
//! ```
//! It has no directory headers and no evidence, so the recipient records nothing, and retries.

use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use quorate_core::api::diagnosispb::WarningCause;
use quorate_core::startup::{Deferral, Start};
use quorate_core::types::NodeId;
use tonic::body::Body;

use super::directory_headers::{format_start, parse_start};
use super::handshake::reject;
use crate::member::Member;

const DEFERRED_BY: HeaderName = HeaderName::from_static("quorate-deferred-by");

/// Builds the response to a deferred request from `peer`.
pub(crate) fn response(member: &Member, peer: NodeId, deferral: Deferral) -> Response<Body> {
    if deferral == Deferral::Duplicate {
        member.view.warnings.record(WarningCause::DuplicateProcess, Some(peer));
    }
    let text = describe(member, peer, deferral);
    let mut response = reject(StatusCode::SERVICE_UNAVAILABLE, text).into_response();
    // Hex digits and dots are always valid in a header.
    if let Ok(value) = HeaderValue::try_from(format_start(member.directory.introduce().start)) {
        response.headers_mut().insert(DEFERRED_BY, value);
    }
    response
}

/// Returns the process that deferred a request, if this is such a response.
pub(crate) fn read(headers: &HeaderMap) -> Option<Start> {
    parse_start(headers.get(DEFERRED_BY)?.to_str().ok()?)
}

/// Explains why a message from `peer` is deferred, for the log output of either side.
pub(crate) fn describe(member: &Member, peer: NodeId, deferral: Deferral) -> String {
    if deferral == Deferral::Duplicate {
        return format!(
            "another process is already running as member {peer}, so the second one must wait: \
             if it runs on a copy of the data directory, stop it before the original stops; to \
             clone a cluster, restore a backup with quorate utl snapshot restore"
        );
    }
    let id = if deferral == Deferral::ConnectedElsewhere { member.identity.member } else { peer };
    format!("waiting until the previous process of member {id} has stopped responding")
}
