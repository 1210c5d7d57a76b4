//! Serves this member's view to `ctl status`.
//!
//! Authenticating needs a quorum, so only the members' URLs require it. The call bypasses admission
//! and the request log, either of which can wait.

use std::convert::Infallible;
use std::sync::Arc;

use http::{Request, Response};
use quorate_common::net::remote::Remote;
use quorate_core::api::diagnosispb::View;
use quorate_core::api::{Credentials, Login, Method, Subject};
use quorate_core::store::Target;
use quorate_gateway::DrainedBody;
use tonic::body::Body;

use super::unary;
use crate::diagnostics::view::remove_urls;
use crate::member::Member;

pub(crate) async fn serve(
    member: Arc<Member>,
    mut request: Request<DrainedBody>,
    remote: Arc<Remote>,
) -> Result<Response<Body>, Infallible> {
    request.extensions_mut().insert(remote);
    let mut view = member.view.get().await;
    view.omits_urls = member.auth.is_enabled() && !may_list_members(&member, &request);
    if view.omits_urls {
        remove_urls(&mut view.members);
    }
    Ok(response(&view))
}

pub(crate) fn response(view: &View) -> Response<Body> {
    unary::success(unary::body(unary::encode(view)))
}

fn may_list_members(member: &Member, request: &Request<DrainedBody>) -> bool {
    let subject = match member.auth.credentials(request.headers(), request.extensions()) {
        Credentials::Token(token) => member.auth.lookup_token(&token).map(Subject::User),
        Credentials::Certificate(user) => Some(Subject::User(Login { user, revision: None })),
        Credentials::Signed(login) => Some(Subject::Signed(login)),
        Credentials::None | Credentials::Invalid | Credentials::Proven(_) => None,
    };
    subject.zip(member.try_store()).is_some_and(|(subject, store)| {
        store.permit(&subject, Method::MemberList, Target::Nothing).is_ok()
    })
}
