//! Uses new tokens immediately, and authenticates while a password changes.
//!
//! Another member may not have applied the authentication yet. It must catch up before it rejects
//! the token (AU-7, AU-13).

use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_core::api::wire::AuthCommand;
use quorate_core::api::wire::auth_command::Change;
use quorate_core::api::{Credentials, Failure, RequestError, TokenId};
use quorate_core::router::{Call, Caller, Request, Response};

use super::clients::identity::token;
use super::clients::requests::key_name;
use crate::cluster::Cluster;
use crate::cluster::checker::{Checker, ClientCall};
use crate::cluster::hooks::CallResult;
use crate::cluster::origin::CallOrigin;
use crate::cluster::reply::Reply;

/// The first token number for Authenticate calls that no planned client makes.
const EXTRA_TOKEN_BASE: u32 = 100_000_000;

/// After a successful Authenticate, reads with the new token from all other members.
pub(crate) fn use_new_token(
    cluster: &mut Cluster,
    member: usize,
    call: ClientCall<'_>,
    reply: &Reply,
) {
    if !cluster.plan.settings.token_probes || !matches!(reply, Reply::Auth(_)) {
        return;
    }
    let number = call.number;
    if !matches!(call.pending, Some((Request::LogIn { .. }, _))) {
        return;
    }
    for other in (0..cluster.hosts.len()).filter(|other| *other != member) {
        let credentials = Credentials::Token(token(number));
        let caller = Caller::Client { needs_leader: false, credentials };
        let serializable =
            cluster.keyed_rng("new token").of(number.into()).of(other as u64).below(2) == 0;
        let read = RangeRequest { key: key_name(0), serializable, ..RangeRequest::default() };
        let call = Call { caller, request: Request::Range(read) };
        cluster.submit(other, CallOrigin::NewToken(number), call);
    }
}

/// Authenticates a user on each member while that user's password is being changed. In either log
/// order, the old password must stop being valid (AU-18).
pub(crate) fn race_password_change(cluster: &mut Cluster, number: u32, request: &Request) {
    let Request::Auth(AuthCommand { change: Some(Change::UserChangePassword(change)) }) = request
    else {
        return;
    };
    for member in 0..cluster.hosts.len() {
        let token = Some(token(EXTRA_TOKEN_BASE + number * 16 + member as u32));
        let request = Request::LogIn { user: change.name.clone(), token };
        let caller = Caller::Client { needs_leader: false, credentials: Credentials::None };
        cluster.submit(member, CallOrigin::NewToken(number), Call { caller, request });
    }
}

/// Reports to the checker if a member rejected a token that it knows. The lookup refreshes the
/// token's TTL, so the checker cannot do it.
pub(crate) fn report_rejected_token(
    cluster: &mut Cluster,
    checker: &mut dyn Checker,
    member: usize,
    token: &TokenId,
    number: u32,
    result: &CallResult,
) {
    if matches!(result, Err(Failure::Refused(RequestError::InvalidToken)))
        && let Some(login) =
            cluster.hosts[member].running().and_then(|it| it.tokens.authenticate(token))
    {
        cluster.report(checker.on_token_rejected(cluster, member, number, &login));
    }
}

/// Reads with a JWT as soon as Authenticate has returned it.
pub(crate) fn read_with_jwt(cluster: &mut Cluster, member: usize, result: &CallResult) {
    let Ok(Response::LoggedIn(_, login)) = result else { return };
    let number = login.user.strip_prefix('u').and_then(|number| number.parse().ok());
    let (Some(number), Some(revision)) = (number, login.revision) else {
        panic!("no client authenticated as {login:?}")
    };
    let credentials = Credentials::Signed(login.clone());
    let caller = Caller::Client { needs_leader: false, credentials };
    let call = Call { caller, request: Request::Range(signed_read()) };
    cluster.submit(member, CallOrigin::Signed(number, revision), call);
}

pub(crate) fn signed_read() -> RangeRequest {
    RangeRequest { key: key_name(0), ..RangeRequest::default() }
}
