//! Parses `/v2/keys` requests and formats their responses.

use chrono::{DateTime, Datelike};
use http::{HeaderName, HeaderValue, Method, Response, StatusCode};
use quorate_common::clock::now;
use quorate_common::http::response::{JSON, with_type};
use quorate_common::logging::format_timestamp;
use quorate_core::api::wire::v2_change::Change;
use quorate_core::api::wire::{V2Action, V2Change, V2Delete, V2Event, V2Node, V2Put};
use quorate_core::api::{
    Code, Failure, RequestError, Response as Applied, V2Error, V2Reason, V2Response,
};
use quorate_core::router::{Request as RouterRequest, Response as RouterResponse, V2Get, V2Wait};
use quorate_core::store::v2_path;
use serde::Serialize;
use tonic::body::Body;

use super::form::Form;
use super::{Session, V2Request, not_allowed, wait};
use crate::member::Member;

/// The error codes and messages for malformed requests.
const PREVIOUS_VALUE: (u16, &str) = (201, "PrevValue is Required in POST form");
const TTL: (u16, &str) = (202, "The given TTL in POST form is not a number");
const INDEX: (u16, &str) = (203, "The given index in POST form is not a number");
const FIELD: (u16, &str) = (209, "Invalid field");
const REFRESH_VALUE: (u16, &str) = (211, "Value provided on refresh");
const REFRESH_TTL: (u16, &str) = (212, "A TTL must be provided on refresh");
/// The errors for requests that could not be executed.
const UNAUTHORIZED: (u16, &str) = (110, "The request requires user authentication");
const INTERNAL: (u16, &str) = (300, "Raft Internal Error");

/// A parsed request.
#[derive(Clone, PartialEq, Debug)]
enum Request {
    Call(RouterRequest),
    /// A watch. With `stream` set, it reports every change instead of only the next.
    Wait(V2Wait, bool),
}

/// Why a request is malformed.
type Malformed = ((u16, &'static str), String);

#[derive(Serialize)]
struct EventJson {
    action: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<NodeJson>,
    #[serde(rename = "prevNode", skip_serializing_if = "Option::is_none")]
    previous: Option<NodeJson>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct NodeJson {
    #[serde(skip_serializing_if = "String::is_empty")]
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    dir: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    expiration: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    ttl: i64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    nodes: Vec<NodeJson>,
    #[serde(skip_serializing_if = "is_default")]
    modified_index: u64,
    #[serde(skip_serializing_if = "is_default")]
    created_index: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ErrorJson<'a> {
    error_code: u16,
    message: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    cause: &'a str,
    index: u64,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Serves a request for `key`.
pub(crate) async fn serve(session: Session, v2_request: &V2Request, key: &str) -> Response<Body> {
    let methods = [Method::HEAD, Method::GET, Method::PUT, Method::POST, Method::DELETE];
    if !methods.contains(&v2_request.method) {
        return not_allowed("HEAD, GET, PUT, POST, DELETE");
    }
    let form = Form::parse(v2_request);
    let (request, omit_nodes) = match parse(&v2_request.method, v2_path(key), &form, now()) {
        Ok(read) => read,
        Err((error, cause)) => return error_response(StatusCode::BAD_REQUEST, error, &cause, 0),
    };
    let call = match request {
        Request::Wait(wait, stream) => return wait::serve(session, wait, stream).await,
        Request::Call(call) => call,
    };
    let is_get = matches!(call, RouterRequest::V2Get(_));
    let result = match session.call(call).await {
        Ok(RouterResponse::V2(result) | RouterResponse::Applied(Applied::V2(result))) => result,
        Ok(other) => crate::grpc::unexpected("v2 request", &other),
        Err(reason) => return failure(&reason, session.member.store().v2_index()),
    };
    if is_get {
        session.member.v2_counts.count_get(result.outcome.is_ok());
    }
    let mut response = to_response(&session.member, &result, omit_nodes);
    if v2_request.method == Method::HEAD {
        *response.body_mut() = Body::empty();
    }
    response
}

/// Parses a request. Also returns whether its response omits the nodes (`noValueOnSuccess`).
fn parse(
    method: &Method,
    path: String,
    form: &Form,
    now: i64,
) -> Result<(Request, bool), Malformed> {
    let invalid = |name: &str| format!("invalid value for \"{name}\"");
    let index = |name: &str| {
        form.number(name).map(Option::unwrap_or_default).map_err(|()| (INDEX, invalid(name)))
    };
    let optional_flag = |name: &str| form.boolean(name).map_err(|()| (FIELD, invalid(name)));
    let flag = |name: &str| optional_flag(name).map(Option::unwrap_or_default);
    let (previous_index, since) = (index("prevIndex")?, index("waitIndex")?);
    let (recursive, _, waits) = (flag("recursive")?, flag("sorted")?, flag("wait")?);
    let (dir, quorum, stream) = (flag("dir")?, flag("quorum")?, flag("stream")?);
    if waits && method != Method::GET {
        return Err((FIELD, "\"wait\" can only be used with GET requests".to_owned()));
    }
    let previous_value = form.text("prevValue").unwrap_or_default().to_owned();
    if previous_value.is_empty() && form.text("prevValue").is_some() {
        return Err((PREVIOUS_VALUE, "\"prevValue\" cannot be empty".to_owned()));
    }
    let omit_nodes = flag("noValueOnSuccess")?;
    let ttl = form.text("ttl").filter(|ttl| !ttl.is_empty()).map(str::parse::<u64>).transpose();
    let ttl = ttl.map_err(|_| (TTL, invalid("ttl")))?;
    let (exists, refresh) = (optional_flag("prevExist")?, flag("refresh")?);
    let value = form.text("value").unwrap_or_default().to_owned();
    if refresh && !value.is_empty() {
        return Err((REFRESH_VALUE, "A value was provided on a refresh".to_owned()));
    }
    if refresh && ttl.is_none() {
        return Err((REFRESH_TTL, "No TTL value set".to_owned()));
    }
    let expiration = ttl.map(|ttl| {
        let millis = i64::try_from(ttl.saturating_mul(1000)).unwrap_or(i64::MAX);
        now.saturating_add(millis)
    });
    let put = V2Put { value, dir, exists, previous_value, previous_index, expiration, refresh };
    let change = match *method {
        Method::PUT => Change::Put(put),
        Method::POST => Change::Append(put),
        Method::DELETE => {
            let V2Put { previous_value, previous_index, .. } = put;
            Change::Delete(V2Delete { dir, recursive, previous_value, previous_index })
        }
        _ if waits => {
            return Ok((Request::Wait(V2Wait { path, recursive, since }, stream), omit_nodes));
        }
        _ => {
            let get = V2Get { path, recursive, serializable: !quorum };
            return Ok((Request::Call(RouterRequest::V2Get(get)), false));
        }
    };
    let change = V2Change { path, change: Some(change) };
    // A deletion always returns its node.
    let omit_nodes = omit_nodes && method != Method::DELETE;
    Ok((Request::Call(RouterRequest::V2Change(change)), omit_nodes))
}

/// Builds the HTTP response for a result.
fn to_response(member: &Member, result: &V2Response, omit_nodes: bool) -> Response<Body> {
    let event = match &result.outcome {
        Ok(Some(event)) => event,
        Ok(None) => unreachable!("only a wait can return no event"),
        Err(rejection) => return rejected(rejection, result.index),
    };
    let is_new = matches!(
        (event.action(), &event.previous),
        (V2Action::V2Create, _) | (V2Action::V2Set, None)
    );
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    let text = if omit_nodes {
        format!("{{\"action\":\"{}\"}}\n", name(event.action()))
    } else {
        json(event)
    };
    let mut response = with_type(status, JSON, text);
    add_headers(&mut response, member, result.index);
    response
}

/// Adds the v2 index, Raft index, term and cluster ID headers.
pub(crate) fn add_headers(response: &mut Response<Body>, member: &Member, index: u64) {
    let (view, headers) = (member.status.view(), response.headers_mut());
    for (name, value) in
        [("x-etcd-index", index), ("x-raft-index", view.commit.0), ("x-raft-term", view.term.0)]
    {
        headers.insert(HeaderName::from_static(name), HeaderValue::from(value));
    }
    let cluster = HeaderValue::try_from(member.identity.cluster.to_string());
    if let Ok(cluster) = cluster {
        headers.insert(HeaderName::from_static("x-etcd-cluster-id"), cluster);
    }
}

/// Builds the response to a request that the v2 store rejected.
pub(crate) fn rejected(rejection: &V2Error, index: u64) -> Response<Body> {
    let status = match rejection.reason {
        V2Reason::KeyNotFound => StatusCode::NOT_FOUND,
        V2Reason::NotFile | V2Reason::DirectoryNotEmpty => StatusCode::FORBIDDEN,
        V2Reason::CompareFailed | V2Reason::KeyExists => StatusCode::PRECONDITION_FAILED,
        V2Reason::NotDirectory | V2Reason::RootReadOnly | V2Reason::HistoryCleared => {
            StatusCode::BAD_REQUEST
        }
    };
    let message = rejection.reason.to_string();
    error_response(status, (rejection.reason.code(), &message), &rejection.cause, index)
}

/// Builds the response to a request that could not be executed.
pub(crate) fn failure(error: &Failure, index: u64) -> Response<Body> {
    let (code, text) = error.status();
    if *error == Failure::Refused(RequestError::TooLarge) {
        return error_response(StatusCode::PAYLOAD_TOO_LARGE, FIELD, text, index);
    }
    match code {
        // `InvalidArgument` covers a missing user name and a wrong password.
        Code::PermissionDenied | Code::Unauthenticated | Code::InvalidArgument => {
            error_response(StatusCode::UNAUTHORIZED, UNAUTHORIZED, text, index)
        }
        _ => error_response(StatusCode::INTERNAL_SERVER_ERROR, INTERNAL, text, index),
    }
}

fn error_response(
    status: StatusCode,
    (error_code, message): (u16, &str),
    cause: &str,
    index: u64,
) -> Response<Body> {
    let error = ErrorJson { error_code, message, cause, index };
    let text = serde_json::to_string(&error).unwrap_or_default();
    let mut response = with_type(status, JSON, text + "\n");
    let index = HeaderValue::from(index);
    response.headers_mut().insert(HeaderName::from_static("x-etcd-index"), index);
    response
}

/// Formats an event as one line of JSON.
pub(crate) fn json(event: &V2Event) -> String {
    let now = now();
    let event = EventJson {
        action: name(event.action()),
        node: event.node.as_ref().map(|node| node_json(node, now)),
        previous: event.previous.as_ref().map(|node| node_json(node, now)),
    };
    serde_json::to_string(&event).unwrap_or_default() + "\n"
}

fn node_json(node: &V2Node, now: i64) -> NodeJson {
    let left = |end: i64| end.saturating_sub(now);
    NodeJson {
        // The root has no name.
        key: if node.path == "/" { String::new() } else { node.path.clone() },
        value: node.value.clone(),
        dir: node.dir,
        expiration: node.expiration.map(format_time),
        // Seconds, rounded up.
        ttl: node.expiration.map_or(0, |end| {
            left(end).div_euclid(1000) + i64::from(left(end).rem_euclid(1000) > 0)
        }),
        nodes: node.nodes.iter().map(|node| node_json(node, now)).collect(),
        modified_index: node.modified,
        created_index: node.created,
    }
}

/// Formats a Unix time as `2026-12-21T05:08:00.123Z`.
pub(crate) fn format_time(millis: i64) -> String {
    match DateTime::from_timestamp_millis(millis) {
        Some(time) if time.year() <= 9999 => format_timestamp(time),
        // RFC 3339 has only four digits for the year.
        Some(_) | None => "9999-12-31T23:59:59Z".to_owned(),
    }
}

const fn name(action: V2Action) -> &'static str {
    match action {
        V2Action::V2Get => "get",
        V2Action::V2Set => "set",
        V2Action::V2Create => "create",
        V2Action::V2Update => "update",
        V2Action::V2CompareAndSwap => "compareAndSwap",
        V2Action::V2Delete => "delete",
        V2Action::V2CompareAndDelete => "compareAndDelete",
        V2Action::V2Expire => "expire",
    }
}

#[cfg(test)]
mod tests {
    use quorate_fuzz::fuzz::Fuzz;

    use super::*;
    use crate::http::v2::parse_basic_auth;

    /// The input has one line each for the method, path, query and `Authorization`, and then the
    /// body.
    #[test]
    fn fuzz_v2_requests() {
        let seeds = [
            "GET\n/a/b\nwait=true&waitIndex=7&recursive=true&stream=true\nBasic cm9vdDpwdw==\n",
            "GET\n/\nrecursive=true&sorted=true&quorum=true\n\n",
            "PUT\n/a%2Fb\nprevExist=false&noValueOnSuccess=true\n\nvalue=a+b%26c&ttl=5&dir=false\n",
            "PUT\n/a\nprevValue=x&prevIndex=18446744073709551615\n\nttl=18446744073709551615&refresh=1",
            "POST\n/a\n\n\nvalue=1",
            "DELETE\n/a\ndir=true&recursive=true&prevValue=x\n\n",
        ];
        let words = ["&", "=", "%", "%00", "+", "true", "ttl=", "refresh=true", "prevIndex="];
        Fuzz::new("v2-requests").seeds(seeds).words(words).run(|input| {
            let mut lines = input.splitn(5, |byte| *byte == b'\n');
            let mut line = || lines.next().unwrap_or_default();
            let method = Method::from_bytes(line()).unwrap_or(Method::GET);
            let text = |line: &[u8]| String::from_utf8_lossy(line).into_owned();
            let (path, query) = (super::super::form::percent_decode(&text(line())), text(line()));
            let _ = HeaderValue::from_bytes(line()).map(|login| parse_basic_auth(&login));
            let v2_request =
                V2Request { method, path, query, body: line().to_vec(), is_json: false };
            let form = Form::parse(&v2_request);
            if let Ok((Request::Call(RouterRequest::V2Change(change)), _)) =
                parse(&v2_request.method, v2_path(&v2_request.path), &form, now())
                && let Some(Change::Put(V2Put { expiration, value, .. })) = change.change
            {
                let node = V2Node {
                    path: change.path,
                    value: Some(value),
                    expiration,
                    ..V2Node::default()
                };
                let event = V2Event { node: Some(node), ..V2Event::default() };
                assert!(json(&event).ends_with('\n'));
            }
        });
    }
}
