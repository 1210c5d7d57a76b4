//! Root can query all users and roles, and a user only itself and its own roles (AU-8, AU-9).

use quorate_core::api::authpb::Permission;
use quorate_core::api::authpb::permission::Type;
use quorate_core::api::etcdserverpb::{
    AuthRoleGetResponse, AuthRoleListResponse, AuthStatusResponse, AuthUserGetResponse,
    AuthUserListResponse,
};
use quorate_core::api::{Failure, Refusal};
use quorate_core::router::{Request, Response};

use super::Permissions;
use super::users::Users;
use crate::base::counters::Counter;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::Check;
use crate::cluster::hooks::CallResult;
use crate::cluster::{Cluster, Name};
use crate::invariants::wording;
use crate::workloads::auth_queries::{self, ROOT};

/// The content of a response, in a canonical order.
#[derive(PartialEq, Debug)]
enum List {
    Status(bool, u64),
    Names(Vec<String>),
    Permissions(Vec<Permission>),
}

impl List {
    fn sorted(mut permissions: Vec<Permission>) -> Self {
        permissions
            .sort_by(|one, other| (&one.key, &one.range_end).cmp(&(&other.key, &other.range_end)));
        Self::Permissions(permissions)
    }
}

impl Users {
    /// Returns the result that a user's query must have.
    fn list(&self, asker: &str, request: &Request) -> Result<List, Refusal> {
        let asked = self.users.get(asker);
        let is_own = match request {
            Request::User(name) => name == asker,
            Request::Role(name) => name != ROOT && asked.is_some_and(|it| it.roles.contains(name)),
            _ if self.checked && asked.is_none() => return Err(Refusal::UserNotFound),
            _ => false,
        };
        if self.checked && !is_own && !self.is_root(asker) {
            return Err(Refusal::PermissionDenied);
        }
        let names = |names: Vec<&String>| List::Names(names.into_iter().cloned().collect());
        Ok(match request {
            Request::AuthStatus => List::Status(self.checked, self.revision.max(1)),
            Request::Users => names(self.users.keys().collect()),
            Request::Roles => names(self.roles.keys().collect()),
            Request::User(name) => {
                names(self.users.get(name).ok_or(Refusal::UserNotFound)?.roles.iter().collect())
            }
            Request::Role(name) if name == ROOT && self.roles.contains_key(ROOT) => {
                let (perm_type, range_end) = (Type::Readwrite.into(), vec![0].into());
                List::Permissions(vec![Permission {
                    perm_type,
                    range_end,
                    ..Permission::default()
                }])
            }
            Request::Permit(_) => List::Names(Vec::new()),
            Request::Role(name) => {
                List::sorted(self.roles.get(name).ok_or(Refusal::RoleNotFound)?.clone())
            }
            other => panic!("{other:?} is not an auth query"),
        })
    }
}

impl Permissions {
    /// Checks the result of an auth query. The member's store has not changed since the query.
    pub fn check_roles(
        &mut self,
        cluster: &Cluster,
        member: usize,
        number: u32,
        told: &CallResult,
    ) -> Check {
        let (asker, request) = auth_queries::auth_query(cluster, number);
        if matches!(request, Request::LogIn { .. }) {
            return self.check_login(cluster, member, told);
        }
        let Some(store) = cluster.hosts[member].store() else { return Ok(()) };
        let users = self.at(store.applied().index.0);
        let told = match told {
            Err(Failure::Unavailable(_)) => return Ok(()),
            Err(Failure::Refused(why)) => Err(*why),
            Ok(response) => Ok(told_list(response)),
        };
        cluster.out.tally(Counter::RolesTold, 1);
        let expected = users.list(&asker, &request);
        if told != expected {
            let what = format!(
                "{} responds to {} from user {asker} with {}",
                Name(member),
                wording::brief(&request),
                wording::contrast(&told, &expected)
            );
            return Violation::of(Invariant::Permissions, what);
        }
        Ok(())
    }
}

fn told_list(response: &Response) -> List {
    match response {
        Response::Permitted => List::Names(Vec::new()),
        Response::AuthStatus(AuthStatusResponse { enabled, auth_revision, .. }) => {
            List::Status(*enabled, *auth_revision)
        }
        Response::Users(AuthUserListResponse { users: names, .. })
        | Response::User(AuthUserGetResponse { roles: names, .. })
        | Response::Roles(AuthRoleListResponse { roles: names, .. }) => List::Names(names.clone()),
        Response::Role(AuthRoleGetResponse { perm, .. }) => List::sorted(perm.clone()),
        other => panic!("unexpected response to an auth query: {other:?}"),
    }
}
