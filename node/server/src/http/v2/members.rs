//! `/v2/members` and `/v2/machines`.

use http::{Method, Response, StatusCode};
use quorate_common::http::response::{JSON, TEXT, with_type};
use quorate_core::api::etcdserverpb::Member as MemberInfo;
use quorate_core::api::wire::member_change::Change;
use quorate_core::api::{Failure, RequestError, Response as Applied};
use quorate_core::router::{Request as RouterRequest, Response as RouterResponse};
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::body::Body;

use super::keys::add_headers;
use super::{Session, V2Request, not_allowed};
use crate::grpc::cluster::{addition, check_urls, member_change};

/// The body of a request to add or update a member.
#[derive(Deserialize)]
struct Urls {
    #[serde(rename = "peerURLs", alias = "PeerURLs")]
    peer_urls: Vec<String>,
}

/// Serves `/v2/members` and `/v2/members/ID`.
pub(crate) async fn serve(session: &Session, request: &V2Request, id: &str) -> Response<Body> {
    let result = match (&request.method, id) {
        (&Method::GET, "") => session.members().await.map(|members| {
            let members: Vec<Value> = members.iter().map(member_json).collect();
            json_response(StatusCode::OK, &json!({ "members": members }))
        }),
        (&Method::GET, "leader") => leader(session).await,
        (&Method::GET, _) => Err((StatusCode::NOT_FOUND, "Not found".to_owned())),
        (&Method::POST, _) => add(session, request).await,
        (&Method::PUT | &Method::DELETE, "") => return not_allowed("GET, POST"),
        (&Method::PUT | &Method::DELETE, id) => change(session, request, id).await,
        _ => return not_allowed("GET, POST, PUT, DELETE"),
    };
    let mut response = result
        .unwrap_or_else(|(status, message)| json_response(status, &json!({ "message": message })));
    add_headers(&mut response, &session.member, session.member.store().v2_index());
    response
}

/// Lists the client URLs of all members.
pub(crate) async fn machines(session: &Session, request: &V2Request) -> Response<Body> {
    if !matches!(request.method, Method::GET | Method::HEAD) {
        return not_allowed("GET, HEAD");
    }
    match session.members().await {
        Ok(members) => {
            let urls: Vec<String> =
                members.into_iter().flat_map(|member| member.client_ur_ls).collect();
            with_type(StatusCode::OK, TEXT, urls.join(", "))
        }
        Err((status, error)) => with_type(status, TEXT, error + "\n"),
    }
}

/// An HTTP error status and its message.
type HttpError = (StatusCode, String);

impl Session {
    /// Returns this member's view of the membership.
    async fn members(&self) -> Result<Vec<MemberInfo>, HttpError> {
        // With authentication enabled, even listing requires root.
        self.permit().await?;
        match self.call(RouterRequest::Members { linearizable: false }).await {
            Ok(RouterResponse::Members(members)) => Ok(members.members),
            Ok(other) => crate::grpc::unexpected("list of members", &other),
            Err(error) => Err(http_error(&error)),
        }
    }

    /// Checks that the client may use the v2 API.
    pub(super) async fn permit(&self) -> Result<(), HttpError> {
        let request = RouterRequest::Permit(quorate_core::api::Method::V2Keys);
        self.call(request).await.map(drop).map_err(|error| http_error(&error))
    }

    async fn change(&self, change: Change) -> Result<Option<MemberInfo>, HttpError> {
        let change = member_change(change, self.member.member_changes);
        match self.call(RouterRequest::ChangeMembers(change)).await {
            Ok(RouterResponse::Applied(Applied::Members { member, .. })) => Ok(member),
            Ok(other) => crate::grpc::unexpected("membership change", &other),
            Err(error) => Err(http_error(&error)),
        }
    }
}

async fn leader(session: &Session) -> Result<Response<Body>, HttpError> {
    let members = session.members().await?;
    let leader = session.member.status.view().leader;
    let found = members.iter().find(|member| Some(member.id) == leader.map(|leader| leader.0));
    let no_leader = || (StatusCode::SERVICE_UNAVAILABLE, "During election".to_owned());
    Ok(json_response(StatusCode::OK, &member_json(found.ok_or_else(no_leader)?)))
}

async fn add(session: &Session, request: &V2Request) -> Result<Response<Body>, HttpError> {
    let added = session.change(addition(urls(request)?, false)).await?;
    Ok(json_response(StatusCode::CREATED, &added.as_ref().map_or(Value::Null, member_json)))
}

async fn change(
    session: &Session,
    request: &V2Request,
    id: &str,
) -> Result<Response<Body>, HttpError> {
    let unknown = || (StatusCode::NOT_FOUND, format!("No such member: {id}"));
    let number = u64::from_str_radix(id, 16).map_err(|_| unknown())?;
    let is_removed = session.member.store().has_removed(quorate_core::types::NodeId(number));
    let change = if request.method == Method::DELETE {
        if is_removed {
            return Err((StatusCode::GONE, format!("Member permanently removed: {id}")));
        }
        Change::Remove(number)
    } else {
        Change::Update(MemberInfo {
            id: number,
            peer_ur_ls: urls(request)?,
            ..MemberInfo::default()
        })
    };
    session.change(change).await?;
    Ok(json_response(StatusCode::NO_CONTENT, &Value::Null))
}

fn urls(request: &V2Request) -> Result<Vec<String>, HttpError> {
    if !request.is_json {
        let error = "the body must be JSON, with Content-Type: application/json".to_owned();
        return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, error));
    }
    let bad = |error: String| (StatusCode::BAD_REQUEST, error);
    let Urls { peer_urls } = serde_json::from_slice(&request.body).map_err(|error| {
        bad(format!("expected {{\"peerURLs\":[\"http://host:2380\"]}}: {error}"))
    })?;
    check_urls(&peer_urls).map_err(|error| bad(error.message().to_owned()))?;
    Ok(peer_urls)
}

fn http_error(error: &Failure) -> HttpError {
    let status = match error {
        Failure::Refused(RequestError::PeerUrlsExist | RequestError::MemberExists) => {
            StatusCode::CONFLICT
        }
        Failure::Refused(RequestError::MemberNotFound) => StatusCode::NOT_FOUND,
        Failure::Refused(
            RequestError::PermissionDenied
            | RequestError::InvalidToken
            | RequestError::OldToken
            | RequestError::UserEmpty
            | RequestError::UserNotFound
            | RequestError::AuthFailed,
        ) => StatusCode::UNAUTHORIZED,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    (status, error.status().1.to_owned())
}

fn member_json(member: &MemberInfo) -> Value {
    json!({
        "id": format!("{:x}", member.id),
        "name": member.name,
        "peerURLs": member.peer_ur_ls,
        "clientURLs": member.client_ur_ls,
    })
}

fn json_response(status: StatusCode, value: &Value) -> Response<Body> {
    let text = if value.is_null() { String::new() } else { format!("{value}\n") };
    with_type(status, JSON, text)
}
