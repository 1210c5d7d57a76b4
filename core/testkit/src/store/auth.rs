//! Users and roles in the store: their rules, what they permit at each position of the log, and
//! what a restart finds.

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

pub fn give(user: &str, role: &str) -> Action {
    let (user, role) = (user.to_owned(), role.to_owned());
    change(Change::UserGrantRole(AuthUserGrantRoleRequest { user, role }))
}

pub fn take(user: &str, role: &str) -> Action {
    let (name, role) = (user.to_owned(), role.to_owned());
    change(Change::UserRevokeRole(AuthUserRevokeRoleRequest { name, role }))
}

pub fn add_role(name: &str) -> Action {
    change(Change::RoleAdd(AuthRoleAddRequest { name: name.to_owned() }))
}

/// Kinds: 0 reads, 1 writes, 2 does both.
pub fn allow(role: &str, kind: i32, key: &str, end: &str) -> Action {
    let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
    let perm = Some(Permission { perm_type: kind, key, range_end });
    let name = role.to_owned();
    change(Change::RoleGrantPermission(AuthRoleGrantPermissionRequest { name, perm }))
}

pub fn forbid(role: &str, key: &str, end: &str) -> Action {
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

/// A user with a certificate.
pub fn certificate(user: &str) -> Option<Caller> {
    Some(Caller { user: user.to_owned(), ..Caller::default() })
}

/// The steps of most tests: root, and ann with the role dev; users are checked.
pub fn checked() -> Node {
    let mut node = Node::new();
    for action in [add_user("root"), give("root", "root"), add_user("ann"), add_role("dev")] {
        node.answer(action).unwrap();
    }
    node.answer(give("ann", "dev")).unwrap();
    node.answer(enable()).unwrap();
    node
}
