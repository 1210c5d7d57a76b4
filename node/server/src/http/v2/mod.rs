//! etcd's v2 API, for legacy clients and v2 discovery.
//!
//! ```text
//!   /v2/keys/PATH       GET PUT POST DELETE    a key or a directory                      keys.rs
//!                       GET ?wait=true         waits for the next change                 wait.rs
//!   /v2/members[/ID]    GET POST PUT DELETE    the membership                         members.rs
//!   /v2/machines        GET                    comma-separated client URLs
//!   /v2/stats/..        GET                    self, leader, store                       stats.rs
//! ```
//! v2 keys are separate from v3 keys. Permissions cover only v3 keys, so with authentication
//! enabled only root may use this API. A client sends a token, as for the JSON gateway, or uses
//! basic authentication.

mod expiry;
mod form;
mod keys;
mod members;
mod stats;
mod wait;

use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::header::{AUTHORIZATION, ORIGIN, WWW_AUTHENTICATE};
use http::{Extensions, HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use quorate_common::grpc::request_body::Share;
use quorate_common::http::response::{NOT_FOUND, TEXT, text, with_type};
use quorate_common::net::remote::Remote;
use quorate_core::api::{Credentials, Failure};
use quorate_core::router::{Call, Caller, Request as RouterRequest, Response as RouterResponse};
use quorate_gateway::DrainedBody;
use tonic::body::Body;

use crate::auth::PasswordCheck;
use crate::link::Peers;
use crate::member::Member;

pub(crate) use self::expiry::expire_keys;
pub(crate) use self::wait::wake_watchers;

/// The member and client credentials of one request.
struct Session {
    member: Arc<Member>,
    credentials: Credentials,
}

/// A fully received HTTP request.
struct V2Request {
    method: Method,
    path: String,
    query: String,
    body: Vec<u8>,
    is_json: bool,
}

/// Whether a path belongs to this API.
pub(crate) fn is_v2_path(path: &str) -> bool {
    path == "/v2" || path.starts_with("/v2/")
}

/// Serves a request. Its body may have up to `limit` bytes, and is read once memory is available.
pub(crate) async fn serve(
    member: (Arc<Member>, Arc<Peers>),
    request: Request<DrainedBody>,
    remote: Arc<Remote>,
    budget: (Share, usize),
) -> Response<Body> {
    let mut response = route(member, request, remote, budget).await;
    if response.status() == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static(r#"Basic realm="etcd""#);
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    }
    response
}

async fn route(
    (member, peers): (Arc<Member>, Arc<Peers>),
    request: Request<DrainedBody>,
    remote: Arc<Remote>,
    (share, limit): (Share, usize),
) -> Response<Body> {
    let (head, body) = request.into_parts();
    let body = match form::read(&head.headers, body, &share, limit).await {
        Ok(body) => body,
        Err((status, error)) => return with_type(status, TEXT, error),
    };
    let credentials = match credentials(&member, &head.headers, remote).await {
        Ok(credentials) => credentials,
        Err(error) => return keys::failure(&error, 0),
    };
    let v2_request = V2Request {
        path: form::percent_decode(head.uri.path()),
        query: head.uri.query().unwrap_or_default().to_owned(),
        is_json: form::is_json(&head.headers),
        method: head.method,
        body,
    };
    let session = Session { member, credentials };
    let path = v2_request.path.trim_start_matches("/v2/").to_owned();
    match path.split_once('/').unwrap_or((&path, "")) {
        ("keys", key) => keys::serve(session, &v2_request, key).await,
        ("members", id) => members::serve(&session, &v2_request, id).await,
        ("machines", "") => members::machines(&session, &v2_request).await,
        ("stats", which) => stats::serve(&session, &peers, &v2_request, which).await,
        _ => text(StatusCode::NOT_FOUND, NOT_FOUND),
    }
}

impl Session {
    async fn call(&self, request: RouterRequest) -> Result<RouterResponse, Failure> {
        let (needs_leader, credentials) = (false, self.credentials.clone());
        self.member
            .calls()
            .call(Call { caller: Caller::Client { needs_leader, credentials }, request })
            .await
    }
}

/// Identifies the client. Basic authentication is verified immediately, and issues no token.
async fn credentials(
    member: &Member,
    headers: &HeaderMap,
    remote: Arc<Remote>,
) -> Result<Credentials, Failure> {
    if let Some((user, password)) = headers.get(AUTHORIZATION).and_then(parse_basic_auth) {
        if !member.auth.is_enabled() {
            return Ok(Credentials::None);
        }
        let from = remote.address.map(|address| address.ip());
        let request = RouterRequest::LogIn { user: user.clone(), token: None };
        let caller = Caller::Client { needs_leader: false, credentials: Credentials::None };
        let check = PasswordCheck { from, user, password };
        return match member.calls().authenticate(Call { caller, request }, check).await? {
            RouterResponse::LoggedIn(_, login) => Ok(Credentials::Signed(login)),
            other => crate::grpc::unexpected("log-in", &other),
        };
    }
    // A browser attaches its user's certificate to any site's request.
    let is_from_browser = headers.contains_key(ORIGIN);
    let remote = if is_from_browser { remote.without_certificate() } else { remote };
    let mut extensions = Extensions::new();
    extensions.insert(remote);
    Ok(member.auth.credentials(headers, &extensions))
}

/// Parses the user and password from a basic `Authorization` header.
fn parse_basic_auth(value: &HeaderValue) -> Option<(String, String)> {
    let (kind, login) = value.to_str().ok()?.split_once(' ')?;
    let login =
        BASE64_STANDARD.decode(login.trim()).ok().filter(|_| kind.eq_ignore_ascii_case("basic"));
    let login = String::from_utf8(login?).ok()?;
    let (user, password) = login.split_once(':')?;
    Some((user.to_owned(), password.to_owned()))
}

/// Builds a 405 response that lists the allowed `methods`.
fn not_allowed(methods: &'static str) -> Response<Body> {
    let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
    response.headers_mut().insert(http::header::ALLOW, HeaderValue::from_static(methods));
    response
}
