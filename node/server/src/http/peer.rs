//! etcd's HTTP endpoints on the peer port. Tools that know only peer URLs, such as Patroni with SRV
//! records, find the client URLs there.

use http::{HeaderValue, Method, Request, Response, StatusCode};
use quorate_common::http::response::{JSON, NOT_FOUND, text, unavailable};
use quorate_common::version;
use quorate_core::api::etcdserverpb::Member as MemberInfo;
use quorate_core::startup::RunningCluster;
use serde::Serialize;
use tonic::body::Body;

use super::not_allowed;
use crate::member::Member;

/// A member in etcd's format.
#[derive(Serialize)]
struct Entry {
    id: u64,
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(rename = "isLearner", skip_serializing_if = "std::ops::Not::not")]
    is_learner: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    name: String,
    #[serde(rename = "clientURLs", skip_serializing_if = "Vec::is_empty")]
    client_urls: Vec<String>,
}

/// Responds to a request that is not part of the peer protocol.
pub(crate) fn serve<B>(request: &Request<B>, member: &Member) -> Response<Body> {
    match request.uri().path() {
        "/members" | "/version" if request.method() != Method::GET => not_allowed(),
        "/members" => members(member),
        "/version" => json(version::json(Some(member.store().version()))),
        _ => text(StatusCode::NOT_FOUND, NOT_FOUND),
    }
}

fn members(member: &Member) -> Response<Body> {
    let cluster = RunningCluster::of(member.identity.cluster, &member.store());
    let Some(RunningCluster { id, members, .. }) = cluster else {
        return unavailable("this member does not have the member list yet".to_owned());
    };
    let entry = |MemberInfo { id, name, peer_ur_ls, client_ur_ls, is_learner }| Entry {
        id,
        peer_urls: peer_ur_ls,
        is_learner,
        name,
        client_urls: client_ur_ls,
    };
    let entries: Vec<Entry> = members.into_iter().map(entry).collect();
    let mut response =
        json(serde_json::to_string(&entries).expect("entries are valid JSON") + "\n");
    let id = HeaderValue::try_from(id.to_string()).expect("hex digits are a valid header");
    response.headers_mut().insert("x-etcd-cluster-id", id);
    response
}

/// Unlike on the client port, there are no CORS headers.
fn json(text: String) -> Response<Body> {
    let mut response = Response::new(Body::new(text));
    response.headers_mut().insert(http::header::CONTENT_TYPE, JSON);
    response
}
