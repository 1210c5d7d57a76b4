//! Administrators and users who query users, roles and permissions.

use std::sync::Arc;

use quorate_core::api::{Credentials, Method};
use quorate_core::router::{Call, Caller, Request};

use crate::base::keyed_rng::KeyedRng;
use crate::cluster::Cluster;
use crate::cluster::origin::CallOrigin;
use crate::plan;

/// On average, one in this many client calls is accompanied by a query.
const QUERY_ONE_IN: u64 = 8;
/// The number of user and role names to query. Some may not exist.
const NAMES: u64 = 5;
pub(crate) const ROOT: &str = "root";

/// Occasionally queries users or roles alongside client call `number`.
pub(crate) fn query_auth_sometimes(cluster: &mut Cluster, member: usize, number: u32) {
    if !cluster.plan.settings.auth {
        return;
    }
    let rng = cluster.keyed_rng("roles").of(u64::from(number));
    if rng.below(QUERY_ONE_IN) > 0 {
        return;
    }
    let (requester, request) = draw(rng);
    let credentials = Credentials::Certificate(Arc::from(requester));
    let caller = Caller::Client { needs_leader: false, credentials };
    cluster.submit(member, CallOrigin::Roles(number), Call { caller, request });
}

/// Returns the user and the request of the query that accompanies client call `number`.
pub(crate) fn auth_query(cluster: &Cluster, number: u32) -> (String, Request) {
    draw(cluster.keyed_rng("roles").of(u64::from(number)))
}

/// Picks the requesting user and the request.
fn draw(rng: KeyedRng) -> (String, Request) {
    let name = |what: &str| plan::Name::Number(rng.named(what).below(NAMES) as u8);
    let user = name("user").user();
    let requester =
        if rng.named("requester").below(2) == 0 { ROOT.to_owned() } else { user.clone() };
    let role = if rng.named("root").below(8) == 0 { ROOT.to_owned() } else { name("role").role() };
    let request = match rng.named("what").below(9) {
        0 => Request::AuthStatus,
        1 => Request::Users,
        2 => Request::Roles,
        3..5 => {
            Request::User(if rng.named("self").below(4) == 0 { name("other").user() } else { user })
        }
        5 => Request::LogIn { user, token: None },
        6 => Request::Permit(Method::Defragment),
        _ => Request::Role(role),
    };
    (requester, request)
}
