//! The `/v2/stats` endpoints.
//!
//! Latencies are the round-trip times of peer probes, in milliseconds.

use std::time::Duration;

use http::{Method, Response, StatusCode};
use quorate_common::clock::now;
use quorate_common::http::response::{JSON, NOT_FOUND, text, with_type};
use quorate_core::raft::RoleKind;
use serde_json::{Map, Value, json};
use tonic::body::Body;

use super::keys::moment;
use super::{Asked, Session, not_allowed};
use crate::link::Peers;

/// Serves the `self`, `leader` or `store` statistics.
pub async fn answer(
    session: &Session,
    peers: &Peers,
    asked: &Asked,
    which: &str,
) -> Response<Body> {
    if !["self", "leader", "store"].contains(&which) {
        return text(StatusCode::NOT_FOUND, NOT_FOUND);
    }
    if asked.method != Method::GET {
        return not_allowed("GET");
    }
    if let Err((status, why)) = session.permit().await {
        return with_type(status, JSON, format!("{}\n", json!({ "message": why })));
    }
    let is_leader = session.member.status.view().role == RoleKind::Leader;
    let (status, page) = match which {
        "store" => (StatusCode::OK, session.member.v2_counts.json()),
        "self" => (StatusCode::OK, own(session)),
        _ if is_leader => (StatusCode::OK, followers(session, peers)),
        _ => (StatusCode::FORBIDDEN, json!({ "message": "not current leader" })),
    };
    with_type(status, JSON, format!("{page}\n"))
}

fn own(session: &Session) -> Value {
    let member = &session.member;
    let (view, id) = (member.status.view(), member.identity.member);
    let state = match view.role {
        RoleKind::Leader => "StateLeader",
        RoleKind::Follower => "StateFollower",
        RoleKind::PreCandidate => "StatePreCandidate",
        RoleKind::Candidate => "StateCandidate",
    };
    let name = member.store().members().iter().find(|it| it.id == id.0).map(|it| it.name.clone());
    let led = member.status.led_for();
    let since = now().saturating_sub(i64::try_from(led.as_millis()).unwrap_or(i64::MAX));
    json!({
        "name": name,
        "id": id.to_string(),
        "state": state,
        "startTime": moment(member.v2_counts.start.1),
        "leaderInfo": {
            "leader": view.leader.map(|leader| leader.to_string()).unwrap_or_default(),
            "uptime": go(led),
            "startTime": moment(since),
        },
    })
}

fn followers(session: &Session, peers: &Peers) -> Value {
    let links = peers.links();
    let followers: Map<String, Value> = links
        .values()
        .map(|link| {
            let sent = &link.metrics.sent;
            let (count, average) = sent.round_trips.mean();
            let counts = json!({ "fail": sent.dropped.get(), "success": count });
            let latency = json!({ "average": average.as_secs_f64() * 1000.0 });
            (link.peer.to_string(), json!({ "latency": latency, "counts": counts }))
        })
        .collect();
    json!({ "leader": session.member.identity.member.to_string(), "followers": followers })
}

/// Formats a duration in Go's style, in whole seconds.
fn go(time: Duration) -> String {
    let seconds = time.as_secs();
    format!("{}h{}m{}s", seconds / 3600, seconds / 60 % 60, seconds % 60)
}
