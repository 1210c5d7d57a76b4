//! Fetches the Raft state of a member to which this process has no connection.
//!
//! ```text
//!   GET /quorate/report HTTP/1.1  -->  quorate-cluster: 7c21..    quorate-leader: 91bc..
//!                                      quorate-from: 8e9e..       quorate-last-index: 2a
//!                                      quorate-process: 4d02..    quorate-last-term: 3
//!                                      quorate-under-repair: 0    quorate-being-forced: 0
//!                                      quorate-cut-off: 3f07..
//! ```
//! Releases before 0.7.0 do not serve this request.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response};
use quorate_common::http::response::unavailable;
use quorate_common::url::Url;
use quorate_core::startup::PeerReport;
use quorate_core::types::{ClusterId, Index, LogId, NodeId, Term};
use quorate_core::wal::Identity;
use tonic::body::Body;

use super::handshake::{number, parse_number};
use super::http_request;
use crate::link::Dialer;
use crate::member::Member;

/// The path of the request.
pub(crate) const PATH: &str = "/quorate/report";

const CLUSTER: HeaderName = HeaderName::from_static("quorate-cluster");
const FROM: HeaderName = HeaderName::from_static("quorate-from");
const PROCESS: HeaderName = HeaderName::from_static("quorate-process");
/// Absent without a leader.
const LEADER: HeaderName = HeaderName::from_static("quorate-leader");
const LAST_INDEX: HeaderName = HeaderName::from_static("quorate-last-index");
const LAST_TERM: HeaderName = HeaderName::from_static("quorate-last-term");
const UNDER_REPAIR: HeaderName = HeaderName::from_static("quorate-under-repair");
/// Repeated for each member.
const CUT_OFF: HeaderName = HeaderName::from_static("quorate-cut-off");
const BEING_FORCED: HeaderName = HeaderName::from_static("quorate-being-forced");

/// A startup waits this long for peers that do not respond.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Serves this member's report to any client of the peer port.
pub(crate) fn respond(member: &Member) -> Response<Body> {
    let view = member.status.view();
    match member.directory.with(|admission| PeerReport::of(admission, &view)) {
        Some(report) => encode(&report),
        None => unavailable("this member has not joined its cluster yet".to_owned()),
    }
}

/// Returns the response that carries a report.
pub(crate) fn encode(report: &PeerReport) -> Response<Body> {
    let numbers = [
        (CLUSTER, report.identity.cluster.0),
        (FROM, report.identity.member.0),
        (PROCESS, report.process),
        (LAST_INDEX, report.last.index.0),
        (LAST_TERM, report.last.term.0),
        (UNDER_REPAIR, report.is_under_repair.into()),
        (BEING_FORCED, report.is_being_forced.into()),
    ];
    let mut response = Response::new(Body::empty());
    let leader = report.leader.map(|id| (LEADER, id.0));
    let cut_off = report.cut_off.iter().map(|id| (CUT_OFF, id.0));
    for (name, number) in numbers.into_iter().chain(leader).chain(cut_off) {
        let value = HeaderValue::try_from(format!("{number:x}"));
        response.headers_mut().append(name, value.expect("hex digits are a valid header"));
    }
    response
}

/// Requests a report at all `urls` at once, and returns those that arrive in time.
pub(crate) async fn send_all(urls: &[Url], dialer: &Dialer) -> Vec<(Url, PeerReport)> {
    join_all(urls.iter().map(|url| send(url, dialer))).await.into_iter().flatten().collect()
}

async fn send(url: &Url, dialer: &Dialer) -> Option<(Url, PeerReport)> {
    let request = http_request::send((url, dialer), Method::GET, PATH, Bytes::new());
    let response = dialer.wait(TIMEOUT, request).await.ok()?.ok()?;
    Some((url.clone(), parse(response.headers())?))
}

fn parse(headers: &HeaderMap) -> Option<PeerReport> {
    let read = |name: HeaderName| number(headers, &name);
    Some(PeerReport {
        identity: Identity { cluster: ClusterId(read(CLUSTER)?), member: NodeId(read(FROM)?) },
        process: read(PROCESS)?,
        leader: read(LEADER).map(NodeId),
        last: LogId { index: Index(read(LAST_INDEX)?), term: Term(read(LAST_TERM)?) },
        is_under_repair: read(UNDER_REPAIR)? != 0,
        cut_off: headers.get_all(CUT_OFF).iter().filter_map(parse_number).map(NodeId).collect(),
        is_being_forced: read(BEING_FORCED)? != 0,
    })
}
