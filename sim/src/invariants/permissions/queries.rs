//! Root can query all users and roles, and a user only itself and its own roles (AU-8, AU-9).

use quorate_core::api::authpb::Permission;
use quorate_core::api::authpb::permission::Type;
use quorate_core::api::etcdserverpb::{
    AuthRoleGetResponse, AuthRoleListResponse, AuthStatusResponse, AuthUserGetResponse,
    AuthUserListResponse,
};
use quorate_core::api::{Failure, RequestError};
use quorate_core::router::{Request, Response};

use super::Permissions;
use super::users::Users;
use crate::base::counters::Counter;
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::checker::Check;
use crate::cluster::hooks::CallResult;
use crate::cluster::{Cluster, Name};
use crate::workloads::auth_queries::{self, ROOT};

/// The content of a response, in a canonical order.
#[derive(PartialEq, Debug)]
enum QueryResult {
    Status(bool, u64),
    Names(Vec<String>),
    Permissions(Vec<Permission>),
}

impl QueryResult {
    fn sorted(mut permissions: Vec<Permission>) -> Self {
        permissions
            .sort_by(|one, other| (&one.key, &one.range_end).cmp(&(&other.key, &other.range_end)));
        Self::Permissions(permissions)
    }
}

impl Users {
    /// Returns the result that a user's query must have.
    fn expected_result(
        &self,
        caller: &str,
        request: &Request,
    ) -> Result<QueryResult, RequestError> {
        let caller_user = self.users.get(caller);
        let is_own = match request {
            Request::User(name) => name == caller,
            Request::Role(name) => {
                name != ROOT && caller_user.is_some_and(|it| it.roles.contains(name))
            }
            _ if self.auth_enabled && caller_user.is_none() => {
                return Err(RequestError::UserNotFound);
            }
            _ => false,
        };
        if self.auth_enabled && !is_own && !self.is_root(caller) {
            return Err(RequestError::PermissionDenied);
        }
        let names = |names: Vec<&String>| QueryResult::Names(names.into_iter().cloned().collect());
        Ok(match request {
            Request::AuthStatus => QueryResult::Status(self.auth_enabled, self.revision.max(1)),
            Request::Users => names(self.users.keys().collect()),
            Request::Roles => names(self.roles.keys().collect()),
            Request::User(name) => names(
                self.users.get(name).ok_or(RequestError::UserNotFound)?.roles.iter().collect(),
            ),
            Request::Role(name) if name == ROOT && self.roles.contains_key(ROOT) => {
                let (perm_type, range_end) = (Type::Readwrite.into(), vec![0].into());
                QueryResult::Permissions(vec![Permission {
                    perm_type,
                    range_end,
                    ..Permission::default()
                }])
            }
            Request::Permit(_) => QueryResult::Names(Vec::new()),
            Request::Role(name) => {
                QueryResult::sorted(self.roles.get(name).ok_or(RequestError::RoleNotFound)?.clone())
            }
            other => panic!("{other:?} is not an auth query"),
        })
    }
}

impl Permissions {
    /// Checks the result of an auth query. The member's store has not changed since the query.
    pub(crate) fn check_roles(
        &mut self,
        cluster: &Cluster,
        member: usize,
        number: u32,
        result: &CallResult,
    ) -> Check {
        let (caller, request) = auth_queries::auth_query(cluster, number);
        if matches!(request, Request::LogIn { .. }) {
            return self.check_login(cluster, member, result);
        }
        let Some(store) = cluster.hosts[member].store() else { return Ok(()) };
        let users = self.at(store.applied().index.0);
        let result = match result {
            Err(Failure::Unavailable(_)) => return Ok(()),
            Err(Failure::Refused(error)) => Err(*error),
            Ok(response) => Ok(query_result(response)),
        };
        cluster.out.tally(Counter::AuthQueries, 1);
        let expected = users.expected_result(&caller, &request);
        if result != expected {
            let what = format!(
                "{} responds to {} from user {caller} with {}",
                Name(member),
                wording::brief(&request),
                wording::contrast(&result, &expected)
            );
            return Violation::of(Invariant::Permissions, what);
        }
        Ok(())
    }
}

fn query_result(response: &Response) -> QueryResult {
    match response {
        Response::Permitted => QueryResult::Names(Vec::new()),
        Response::AuthStatus(AuthStatusResponse { enabled, auth_revision, .. }) => {
            QueryResult::Status(*enabled, *auth_revision)
        }
        Response::Users(AuthUserListResponse { users: names, .. })
        | Response::User(AuthUserGetResponse { roles: names, .. })
        | Response::Roles(AuthRoleListResponse { roles: names, .. }) => {
            QueryResult::Names(names.clone())
        }
        Response::Role(AuthRoleGetResponse { perm, .. }) => QueryResult::sorted(perm.clone()),
        other => panic!("unexpected response to an auth query: {other:?}"),
    }
}
