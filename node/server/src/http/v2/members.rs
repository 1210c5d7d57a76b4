//! `/v2/members` and `/v2/machines`.

use http::{Method, Response, StatusCode};
use quorate_common::http::response::{JSON, TEXT, with_type};
use quorate_core::api::etcdserverpb::Member as Listed;
use quorate_core::api::wire::member_change::Change;
use quorate_core::api::{Failure, Refusal, Response as Applied};
use quorate_core::router::{Request as RouterRequest, Response as RouterResponse};
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::body::Body;

use super::keys::add_headers;
use super::{Asked, Session, not_allowed};
use crate::grpc::cluster::{addition, change_of, check_urls};

/// The body of a request to add or update a member.
#[derive(Deserialize)]
struct Urls {
    #[serde(rename = "peerURLs", alias = "PeerURLs")]
    peer_urls: Vec<String>,
}

/// Serves `/v2/members` and `/v2/members/ID`.
pub async fn answer(session: &Session, asked: &Asked, id: &str) -> Response<Body> {
    let answered = match (&asked.method, id) {
        (&Method::GET, "") => session.members().await.map(|members| {
            let members: Vec<Value> = members.iter().map(shown).collect();
            page(StatusCode::OK, &json!({ "members": members }))
        }),
        (&Method::GET, "leader") => leader(session).await,
        (&Method::GET, _) => Err((StatusCode::NOT_FOUND, "Not found".to_owned())),
        (&Method::POST, _) => add(session, asked).await,
        (&Method::PUT | &Method::DELETE, "") => return not_allowed("GET, POST"),
        (&Method::PUT | &Method::DELETE, id) => change(session, asked, id).await,
        _ => return not_allowed("GET, POST, PUT, DELETE"),
    };
    let mut response =
        answered.unwrap_or_else(|(status, message)| page(status, &json!({ "message": message })));
    add_headers(&mut response, &session.member, session.member.store().v2_index());
    response
}

/// Lists the client URLs of all members.
pub async fn machines(session: &Session, asked: &Asked) -> Response<Body> {
    if !matches!(asked.method, Method::GET | Method::HEAD) {
        return not_allowed("GET, HEAD");
    }
    match session.members().await {
        Ok(members) => {
            let urls: Vec<String> =
                members.into_iter().flat_map(|member| member.client_ur_ls).collect();
            with_type(StatusCode::OK, TEXT, urls.join(", "))
        }
        Err((status, why)) => with_type(status, TEXT, why + "\n"),
    }
}

/// An HTTP error status and its message.
type Refused = (StatusCode, String);

impl Session {
    /// Returns this member's view of the membership.
    async fn members(&self) -> Result<Vec<Listed>, Refused> {
        // With authentication enabled, even listing requires root.
        self.permit().await?;
        match self.call(RouterRequest::Members { linearizable: false }).await {
            Ok(RouterResponse::Members(members)) => Ok(members.members),
            Ok(other) => crate::grpc::unexpected("list of members", &other),
            Err(why) => Err(refused(&why)),
        }
    }

    /// Checks that the client may use the v2 API.
    pub(super) async fn permit(&self) -> Result<(), Refused> {
        let request = RouterRequest::Permit(quorate_core::api::Method::V2Keys);
        self.call(request).await.map(drop).map_err(|why| refused(&why))
    }

    async fn change(&self, change: Change) -> Result<Option<Listed>, Refused> {
        let change = change_of(change, self.member.member_changes);
        match self.call(RouterRequest::ChangeMembers(change)).await {
            Ok(RouterResponse::Applied(Applied::Members { member, .. })) => Ok(member),
            Ok(other) => crate::grpc::unexpected("membership change", &other),
            Err(why) => Err(refused(&why)),
        }
    }
}

async fn leader(session: &Session) -> Result<Response<Body>, Refused> {
    let members = session.members().await?;
    let leader = session.member.status.view().leader;
    let found = members.iter().find(|member| Some(member.id) == leader.map(|leader| leader.0));
    let during = || (StatusCode::SERVICE_UNAVAILABLE, "During election".to_owned());
    Ok(page(StatusCode::OK, &shown(found.ok_or_else(during)?)))
}

async fn add(session: &Session, asked: &Asked) -> Result<Response<Body>, Refused> {
    let added = session.change(addition(urls(asked)?, false)).await?;
    Ok(page(StatusCode::CREATED, &added.as_ref().map_or(Value::Null, shown)))
}

async fn change(session: &Session, asked: &Asked, id: &str) -> Result<Response<Body>, Refused> {
    let unknown = || (StatusCode::NOT_FOUND, format!("No such member: {id}"));
    let number = u64::from_str_radix(id, 16).map_err(|_| unknown())?;
    let is_removed = session.member.store().has_removed(quorate_core::types::NodeId(number));
    let change = if asked.method == Method::DELETE {
        if is_removed {
            return Err((StatusCode::GONE, format!("Member permanently removed: {id}")));
        }
        Change::Remove(number)
    } else {
        Change::Update(Listed { id: number, peer_ur_ls: urls(asked)?, ..Listed::default() })
    };
    session.change(change).await?;
    Ok(page(StatusCode::NO_CONTENT, &Value::Null))
}

fn urls(asked: &Asked) -> Result<Vec<String>, Refused> {
    if !asked.is_json {
        let why = "the body must be JSON, with Content-Type: application/json".to_owned();
        return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, why));
    }
    let bad = |why: String| (StatusCode::BAD_REQUEST, why);
    let Urls { peer_urls } = serde_json::from_slice(&asked.body)
        .map_err(|why| bad(format!("expected {{\"peerURLs\":[\"http://host:2380\"]}}: {why}")))?;
    check_urls(&peer_urls).map_err(|why| bad(why.message().to_owned()))?;
    Ok(peer_urls)
}

fn refused(why: &Failure) -> Refused {
    let status = match why {
        Failure::Refused(Refusal::PeerUrlsExist | Refusal::MemberExists) => StatusCode::CONFLICT,
        Failure::Refused(Refusal::MemberNotFound) => StatusCode::NOT_FOUND,
        Failure::Refused(
            Refusal::PermissionDenied
            | Refusal::InvalidToken
            | Refusal::OldToken
            | Refusal::UserEmpty
            | Refusal::UserNotFound
            | Refusal::AuthFailed,
        ) => StatusCode::UNAUTHORIZED,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    (status, why.status().1.to_owned())
}

fn shown(member: &Listed) -> Value {
    json!({
        "id": format!("{:x}", member.id),
        "name": member.name,
        "peerURLs": member.peer_ur_ls,
        "clientURLs": member.client_ur_ls,
    })
}

fn page(status: StatusCode, value: &Value) -> Response<Body> {
    let text = if value.is_null() { String::new() } else { format!("{value}\n") };
    with_type(status, JSON, text)
}
