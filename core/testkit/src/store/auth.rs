//! Builders for commands that change users and roles.

use quorate_core::api::authpb::Permission;
use quorate_core::api::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest,
    AuthRoleRevokePermissionRequest, AuthUserAddRequest, AuthUserGrantRoleRequest,
    AuthUserRevokeRoleRequest,
};
use quorate_core::api::wire::auth_command::Change;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{AuthCommand, Caller};

use crate::store::harness::Node;

pub fn change(change: Change) -> Action {
    Action::Auth(AuthCommand { change: Some(change) })
}

pub fn add_user(name: &str) -> Action {
    let (name, hashed_password) = (name.to_owned(), format!("hash of {name}"));
    change(Change::UserAdd(AuthUserAddRequest { name, hashed_password, ..Default::default() }))
}

pub fn grant_role(user: &str, role: &str) -> Action {
    let (user, role) = (user.to_owned(), role.to_owned());
    change(Change::UserGrantRole(AuthUserGrantRoleRequest { user, role }))
}

pub fn revoke_role(user: &str, role: &str) -> Action {
    let (name, role) = (user.to_owned(), role.to_owned());
    change(Change::UserRevokeRole(AuthUserRevokeRoleRequest { name, role }))
}

pub fn add_role(name: &str) -> Action {
    change(Change::RoleAdd(AuthRoleAddRequest { name: name.to_owned() }))
}

/// Grants a permission. `kind` is 0 for read, 1 for write, and 2 for both.
pub fn grant_permission(role: &str, kind: i32, key: &str, end: &str) -> Action {
    let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
    let perm = Some(Permission { perm_type: kind, key, range_end });
    let name = role.to_owned();
    change(Change::RoleGrantPermission(AuthRoleGrantPermissionRequest { name, perm }))
}

pub fn revoke_permission(role: &str, key: &str, end: &str) -> Action {
    let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
    let role = role.to_owned();
    change(Change::RoleRevokePermission(AuthRoleRevokePermissionRequest { role, key, range_end }))
}

pub fn enable() -> Action {
    change(Change::Enable(AuthEnableRequest {}))
}

pub fn disable() -> Action {
    change(Change::Disable(AuthDisableRequest {}))
}

/// Returns a caller that is authenticated by a client certificate.
pub fn certificate(user: &str) -> Option<Caller> {
    Some(Caller { user: user.to_owned(), ..Caller::default() })
}

/// Returns a store with auth enabled, the user `root`, and the user `ann` with the role `dev`.
pub fn with_auth_enabled() -> Node {
    let mut node = Node::new();
    for action in [add_user("root"), grant_role("root", "root"), add_user("ann"), add_role("dev")] {
        node.execute(action).unwrap();
    }
    node.execute(grant_role("ann", "dev")).unwrap();
    node.execute(enable()).unwrap();
    node
}
