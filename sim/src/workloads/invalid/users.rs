//! Invalid requests about users and roles (AU-1, AU-4, AU-11, AU-17).

use quorate_core::api::authpb::Permission;
use quorate_core::api::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGrantPermissionRequest,
    AuthRoleRevokePermissionRequest, AuthUserAddRequest, AuthUserChangePasswordRequest,
    AuthUserDeleteRequest, AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest,
};
use quorate_core::api::wire::AuthCommand;
use quorate_core::api::wire::auth_command::Change;
use quorate_core::router::Request;

use super::InvalidRequest;
use crate::base::keyed_rng::KeyedRng;
use crate::plan::Settings;

/// A user and role name that is never created.
const UNKNOWN_NAME: &str = "nobody";

/// Picks an invalid auth request.
pub(crate) fn draw(rng: KeyedRng, settings: &Settings) -> InvalidRequest {
    let user = UNKNOWN_NAME.to_owned();
    let (change, error) = match rng.named("users").below(10) {
        0 => return (Request::User(user), "etcdserver: user name not found"),
        1 => return (Request::Role(user), "etcdserver: role name not found"),
        // Plans without auth have no users.
        2 if !settings.auth => {
            return (
                Request::LogIn { user, token: None },
                "etcdserver: authentication is not enabled",
            );
        }
        3 if !settings.auth => {
            (Change::Enable(AuthEnableRequest::default()), "etcdserver: root user does not exist")
        }
        2..7 => user_change(rng),
        _ => role_change(rng),
    };
    (Request::Auth(AuthCommand { change: Some(change) }), error)
}

fn user_change(rng: KeyedRng) -> (Change, &'static str) {
    let (name, role) = (UNKNOWN_NAME.to_owned(), "root".to_owned());
    match rng.named("user").below(6) {
        0 => (Change::UserAdd(AuthUserAddRequest::default()), "etcdserver: user name is empty"),
        1 => {
            let password = "as it is".to_owned();
            let add = AuthUserAddRequest { name, password, ..AuthUserAddRequest::default() };
            (Change::UserAdd(add), "etcdserver: invalid auth management")
        }
        2 => {
            (Change::UserDelete(AuthUserDeleteRequest { name }), "etcdserver: user name not found")
        }
        3 => {
            let change = AuthUserChangePasswordRequest { name, ..Default::default() };
            (Change::UserChangePassword(change), "etcdserver: user name not found")
        }
        4 => {
            let grant = AuthUserGrantRoleRequest { user: name, role };
            (Change::UserGrantRole(grant), "etcdserver: user name not found")
        }
        _ => {
            let revoke = AuthUserRevokeRoleRequest { name, role };
            (Change::UserRevokeRole(revoke), "etcdserver: user name not found")
        }
    }
}

fn role_change(rng: KeyedRng) -> (Change, &'static str) {
    let (name, role) = (UNKNOWN_NAME.to_owned(), UNKNOWN_NAME.to_owned());
    let grant = |key: &'static str, range_end: &'static str| {
        let (key, range_end) = (key.into(), range_end.into());
        let perm = Some(Permission { key, range_end, ..Permission::default() });
        Change::RoleGrantPermission(AuthRoleGrantPermissionRequest {
            name: UNKNOWN_NAME.into(),
            perm,
        })
    };
    match rng.named("role").below(7) {
        0 => (Change::RoleAdd(AuthRoleAddRequest::default()), "etcdserver: role name is empty"),
        1 => {
            (Change::RoleDelete(AuthRoleDeleteRequest { role }), "etcdserver: role name not found")
        }
        2 => {
            let grant = AuthRoleGrantPermissionRequest { name, perm: None };
            (Change::RoleGrantPermission(grant), "etcdserver: permission not given")
        }
        3 => (grant("", "b"), "etcdserver: invalid auth management"),
        4 => (grant("b", "a"), "etcdserver: invalid auth management"),
        5 => (grant("a", "b"), "etcdserver: role name not found"),
        _ => {
            let revoke = AuthRoleRevokePermissionRequest { role, ..Default::default() };
            (Change::RoleRevokePermission(revoke), "etcdserver: role name not found")
        }
    }
}
