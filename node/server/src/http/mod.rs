//! The HTTP endpoints for health, version, metrics and profiles.

pub(crate) mod metrics;
pub(crate) mod peer;
pub(crate) mod ui;
pub(crate) mod v2;

use std::sync::Arc;

use bytes::Bytes;
use http::header::ALLOW;
use http::{HeaderValue, Method, Request, Response, StatusCode};
use quorate_common::http::cmdline::{self, CMDLINE, cmdline};
use quorate_common::http::profile::{PROFILE, profile};
use quorate_common::http::response::{JSON, METRICS, NOT_FOUND, TEXT, text, values, with_type};
use quorate_common::version;
use quorate_core::api::Unavailable;
use quorate_core::api::etcdserverpb::{AlarmType, RangeRequest};
use quorate_core::raft::RoleKind;
use quorate_core::router::{self, Call, Caller};
use quorate_core::store::alarm_name;
use quorate_core::types::{Index, NodeId};
use tonic::body::Body;

use crate::link::Peers;
use crate::member::Member;
use crate::metrics::HealthCheck;
use crate::metrics::server::{Check, READY};

/// The path of the profile index.
const PROFILE_INDEX: &str = "/debug/pprof/";
const PROFILE_LIST: &str = "profile?seconds=30  CPU profile for go tool pprof\n\
                            cmdline             command line of the process\n";

/// Serves a member's HTTP endpoints.
pub(crate) struct HttpEndpoints {
    pub member: Arc<Member>,
    /// The peer links, for metrics.
    pub peers: Arc<Peers>,
    /// Whether to serve profiles.
    pub enable_pprof: bool,
}

const LIVE: [Check; 1] = [Check::SerializableRead];

impl HttpEndpoints {
    /// Handles a request.
    pub(crate) async fn serve<B>(&self, request: &Request<B>) -> Response<Body> {
        let (method, path) = (request.method(), request.uri().path());
        let query = request.uri().query().unwrap_or_default();
        let mut response = match path {
            _ if method == Method::OPTIONS => with_type(StatusCode::OK, TEXT, String::new()),
            "/metrics" => {
                with_type(StatusCode::OK, METRICS, metrics::render(&self.member, &self.peers))
            }
            "/version" | "/health" if method != Method::GET => not_allowed(),
            "/version" => {
                with_type(StatusCode::OK, JSON, version::json(Some(self.member.store().version())))
            }
            "/health" => self.health(query).await,
            PROFILE if self.enable_pprof => profile(query).await,
            PROFILE_INDEX if self.enable_pprof => text(StatusCode::OK, PROFILE_LIST),
            CMDLINE if self.enable_pprof => cmdline(),
            "/debug/vars" => self.variables().await,
            _ if ui::is_ui_path(path) => {
                ui::serve(method, path, self.member.view.get().await, Some(&self.member.metrics))
            }
            _ => self.checks(method, path, query).await,
        };
        if method == Method::HEAD {
            *response.body_mut() = Body::empty();
        }
        response
    }

    /// Serves etcd's `/debug/vars`, except the Go runtime's variables. Unlike in etcd, the command
    /// line requires `--enable-pprof`.
    async fn variables(&self) -> Response<Body> {
        let followers = self.member.view.followers().await;
        let (own, view) = (self.member.identity.member, self.member.status.view());
        let mut progress = serde_json::Map::new();
        let mut add = |id: NodeId, matched: Index, next: Index, state: &str| {
            let fields = serde_json::json!({ "match": matched.0, "next": next.0, "state": state });
            progress.insert(id.to_string(), fields);
        };
        let state = match view.role {
            RoleKind::Follower => "StateFollower",
            RoleKind::PreCandidate => "StatePreCandidate",
            RoleKind::Candidate => "StateCandidate",
            RoleKind::Leader => {
                add(own, view.durable, view.last.index.next(), "StateReplicate");
                followers.iter().for_each(|it| add(it.id, it.match_index, it.next_index, it.state));
                "StateLeader"
            }
        };
        let hex = |id: Option<NodeId>| format!("{:x}", id.map_or(0, |id| id.0));
        let status = serde_json::json!({
            "id": own.to_string(),
            "term": view.term.0,
            "vote": hex(view.vote),
            "commit": view.commit.0,
            "lead": hex(view.leader),
            "raftState": state,
            "applied": view.applied.0,
            "progress": progress,
        });
        let mut variables = serde_json::json!({ "raft.status": status });
        if self.enable_pprof {
            variables["cmdline"] = cmdline::arguments().into();
        }
        with_type(StatusCode::OK, JSON, format!("{variables}\n"))
    }

    async fn health(&self, query: &str) -> Response<Body> {
        let serializable = values(query, "serializable").any(|value| value == "true");
        let metrics = &self.member.metrics.server;
        let Some(reason) = self.health_problem(query, serializable).await else {
            metrics.healthy.inc();
            return text(StatusCode::OK, "{\"health\":\"true\",\"reason\":\"\"}");
        };
        metrics.unhealthy.inc();
        let body = serde_json::json!({ "health": "false", "reason": reason });
        with_type(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{body}\n"))
    }

    async fn health_problem(&self, query: &str, serializable: bool) -> Option<String> {
        let alarms = self.member.store().alarms(0);
        let names = alarms.iter().map(|alarm| alarm_name(alarm.alarm));
        let mut names = names.filter(|name| !values(query, "exclude").any(|other| other == *name));
        if let Some(name) = names.next() {
            return Some(format!("ALARM {name}"));
        }
        if !serializable && self.member.status.view().leader.is_none() {
            return Some("RAFT NO LEADER".to_owned());
        }
        let read = self.read(serializable).await;
        read.err().map(|failure| format!("RANGE ERROR:{failure}"))
    }

    /// Serves `/livez` and `/readyz`, with all of their checks or a single one.
    async fn checks(&self, method: &Method, path: &str, query: &str) -> Response<Body> {
        let Some((checks, is_single)) = checks_of(path) else {
            return text(StatusCode::NOT_FOUND, NOT_FOUND);
        };
        if method != Method::GET {
            return not_allowed();
        }
        let (mut lines, mut is_healthy) = (String::new(), true);
        for check in checks {
            if !is_single && values(query, "exclude").any(|name| name == check.name()) {
                continue;
            }
            let result = self.check(check).await;
            let labels = HealthCheck { check, is_readyz: path.starts_with("/readyz") };
            self.member.metrics.server.count_check(labels, result.is_ok());
            match result {
                Ok(()) => lines.push_str(&format!("[+]{} ok\n", check.name())),
                Err(failure) => {
                    is_healthy = false;
                    lines.push_str(&format!("[-]{} failed: {failure}\n", check.name()));
                }
            }
        }
        if !is_healthy {
            return with_type(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{lines}\n"));
        }
        let verbose = values(query, "verbose").next().is_some();
        with_type(StatusCode::OK, TEXT, if verbose { lines + "ok\n" } else { "ok\n".to_owned() })
    }

    async fn check(&self, check: Check) -> Result<(), String> {
        match check {
            Check::DataCorruption => {
                let corrupt = !self.member.store().alarms(AlarmType::Corrupt.into()).is_empty();
                let alarm = || Err("alarm activated: CORRUPT".to_owned());
                if corrupt { alarm() } else { Ok(()) }
            }
            Check::NonLearner if self.member.is_learner() => Err(Unavailable::Learner.to_string()),
            Check::NonLearner => Ok(()),
            Check::SerializableRead => self.read(true).await,
            Check::LinearizableRead => self.read(false).await,
        }
    }

    /// Reads one key, which need not exist.
    async fn read(&self, serializable: bool) -> Result<(), String> {
        if !serializable && let Some(problem) = self.member.disk_problem() {
            return Err(problem.to_owned());
        }
        let key = Bytes::from_static(b"health");
        let range = RangeRequest { key, serializable, limit: 1, ..RangeRequest::default() };
        let call = Call { caller: Caller::Health, request: router::Request::Range(range) };
        self.member.calls().call(call).await.map(drop).map_err(|failure| failure.to_string())
    }
}

/// Whether the metrics port also serves `path`.
pub(crate) fn is_monitoring_path(path: &str) -> bool {
    matches!(path, "/metrics" | "/health") || checks_of(path).is_some()
}

/// Returns the checks for a path, and whether the path names a single one.
pub(crate) fn checks_of(path: &str) -> Option<(Vec<Check>, bool)> {
    let select = |all: &[Check], rest: &str| match rest.strip_prefix('/') {
        None => rest.is_empty().then(|| (all.to_vec(), false)),
        Some(name) => {
            let check = all.iter().find(|check| check.name() == name)?;
            Some((vec![*check], true))
        }
    };
    match (path.strip_prefix("/livez"), path.strip_prefix("/readyz")) {
        (Some(rest), _) => select(&LIVE, rest),
        (_, Some(rest)) => select(&READY, rest),
        (None, None) => None,
    }
}

fn not_allowed() -> Response<Body> {
    let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET"));
    response
}
