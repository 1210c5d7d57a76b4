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

use super::keys::format_time;
use super::{Session, V2Request, not_allowed};
use crate::link::Peers;

/// Serves the `self`, `leader` or `store` statistics.
pub(crate) async fn serve(
    session: &Session,
    peers: &Peers,
    request: &V2Request,
    which: &str,
) -> Response<Body> {
    if !["self", "leader", "store"].contains(&which) {
        return text(StatusCode::NOT_FOUND, NOT_FOUND);
    }
    if request.method != Method::GET {
        return not_allowed("GET");
    }
    if let Err((status, reason)) = session.permit().await {
        return with_type(status, JSON, format!("{}\n", json!({ "message": reason })));
    }
    let is_leader = session.member.status.view().role == RoleKind::Leader;
    let (status, stats) = match which {
        "store" => (StatusCode::OK, session.member.v2_counts.json()),
        "self" => (StatusCode::OK, self_stats(session)),
        _ if is_leader => (StatusCode::OK, leader_stats(session, peers)),
        _ => (StatusCode::FORBIDDEN, json!({ "message": "not current leader" })),
    };
    with_type(status, JSON, format!("{stats}\n"))
}

fn self_stats(session: &Session) -> Value {
    let member = &session.member;
    let (view, id) = (member.status.view(), member.identity.member);
    let state = match view.role {
        RoleKind::Leader => "StateLeader",
        RoleKind::Follower => "StateFollower",
        RoleKind::PreCandidate => "StatePreCandidate",
        RoleKind::Candidate => "StateCandidate",
    };
    let name = member.store().members().iter().find(|it| it.id == id.0).map(|it| it.name.clone());
    let leader_age = member.status.leader_age();
    let since = now().saturating_sub(i64::try_from(leader_age.as_millis()).unwrap_or(i64::MAX));
    json!({
        "name": name,
        "id": id.to_string(),
        "state": state,
        "startTime": format_time(member.v2_counts.start.1),
        "leaderInfo": {
            "leader": view.leader.map(|leader| leader.to_string()).unwrap_or_default(),
            "uptime": format_duration(leader_age),
            "startTime": format_time(since),
        },
    })
}

fn leader_stats(session: &Session, peers: &Peers) -> Value {
    let links = peers.links();
    let followers: Map<String, Value> = links
        .values()
        .map(|link| {
            let sent = &link.metrics.sent;
            let count = sent.round_trips.get_sample_count();
            let average = sent.round_trips.get_sample_sum() / count.max(1) as f64;
            let counts = json!({ "fail": sent.dropped.get(), "success": count });
            let latency = json!({ "average": average * 1000.0 });
            (link.peer.to_string(), json!({ "latency": latency, "counts": counts }))
        })
        .collect();
    json!({ "leader": session.member.identity.member.to_string(), "followers": followers })
}

/// Formats a duration in Go's style, in whole seconds.
fn format_duration(time: Duration) -> String {
    let seconds = time.as_secs();
    format!("{}h{}m{}s", seconds / 3600, seconds / 60 % 60, seconds % 60)
}
