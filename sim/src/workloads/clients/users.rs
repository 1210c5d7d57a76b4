//! Converts changes to users and roles into API messages.
//!
//! A password is the number of the operation that set it, and serves as its own hash.

use quorate_core::api::authpb::Permission;
use quorate_core::api::authpb::permission::Type;
use quorate_core::api::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGrantRoleRequest,
    AuthUserRevokeRoleRequest,
};
use quorate_core::api::wire::auth_command::Change;

use super::requests::bounds;
use crate::plan::{Access, UserChange};

/// Converts a change into its API message.
pub(crate) fn auth_change(change: UserChange, number: u32) -> Change {
    let hashed_password = number.to_string();
    match change {
        UserChange::Check(true) => Change::Enable(AuthEnableRequest {}),
        UserChange::Check(false) => Change::Disable(AuthDisableRequest {}),
        UserChange::AddUser(user) => {
            let name = user.user();
            Change::UserAdd(AuthUserAddRequest { name, hashed_password, ..Default::default() })
        }
        UserChange::DeleteUser(user) => {
            Change::UserDelete(AuthUserDeleteRequest { name: user.user() })
        }
        UserChange::NewPassword(user) => {
            Change::UserChangePassword(AuthUserChangePasswordRequest {
                name: user.user(),
                hashed_password,
                ..Default::default()
            })
        }
        UserChange::AddRole(role) => Change::RoleAdd(AuthRoleAddRequest { name: role.role() }),
        UserChange::DeleteRole(role) => {
            Change::RoleDelete(AuthRoleDeleteRequest { role: role.role() })
        }
        UserChange::Allow(role, access, keys) => {
            let (key, range_end) = bounds(keys);
            let perm_type = match access {
                Access::Read => Type::Read,
                Access::Write => Type::Write,
                Access::Both => Type::Readwrite,
            };
            let perm = Some(Permission { perm_type: perm_type.into(), key, range_end });
            Change::RoleGrantPermission(AuthRoleGrantPermissionRequest { name: role.role(), perm })
        }
        UserChange::Forbid(role, keys) => {
            let (key, range_end) = bounds(keys);
            let role = role.role();
            Change::RoleRevokePermission(AuthRoleRevokePermissionRequest { role, key, range_end })
        }
        UserChange::Give(user, role) => {
            let (user, role) = (user.user(), role.role());
            Change::UserGrantRole(AuthUserGrantRoleRequest { user, role })
        }
        UserChange::Take(user, role) => {
            let (name, role) = (user.user(), role.role());
            Change::UserRevokeRole(AuthUserRevokeRoleRequest { name, role })
        }
    }
}
