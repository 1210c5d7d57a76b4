//! Applies logins, and changes to users and roles (AU-2 to AU-4, AU-17, AU-18).
//!
//! A no-op, such as granting a role twice, succeeds without incrementing the auth revision.

use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{Auth, PasswordHash, Permissions, ROOT, Roles};
use crate::api::authpb::Permission;
use crate::api::etcdserverpb::{
    AuthRoleRevokePermissionRequest, AuthUserAddRequest, AuthUserChangePasswordRequest,
};
use crate::api::wire::auth_command::Change;
use crate::api::wire::{AuthCommand, LogIn};
use crate::api::{KeyRange, Login, RequestError, Response, TokenId};
use crate::store::effects::{Outcome, Recorder};
use crate::store::rows::Row;
use crate::types::Index;

/// The maximum length of a user or role name. Names are keys in backups, and bbolt allows no longer
/// ones.
const MAX_NAME_BYTES: usize = 32 << 10;
/// The maximum sizes of a role's permissions and of a user's roles. Each is stored in one row (for
/// a user, with the password hash), which must fit in a snapshot chunk.
const MAX_PERMISSIONS_BYTES: usize = 8 << 20;
const MAX_ROLES_BYTES: usize = 1 << 20;
/// The maximum encoding overhead of one item in those lists.
const ITEM_OVERHEAD: usize = 20;

/// A row before and after a change.
type Replaced = (Option<Row>, Option<Row>);

/// The rows that a change replaces, other than the state row.
type Changed = Result<Vec<Replaced>, RequestError>;

impl Auth {
    /// Applies the auth command of the entry with the given index.
    pub(in crate::store) fn change_auth(
        self: &mut Arc<Self>,
        command: &AuthCommand,
        index: Index,
        out: &mut Recorder<'_>,
    ) -> Outcome {
        let Some(change) = &command.change else { panic!("an empty change is not proposed") };
        if let Change::LogIn(log_in) = change {
            out.effects.log_ins.push(self.log_in(log_in)?);
            return Ok(Response::LoggedIn { header: out.header(), index });
        }
        let before = self.state_row();
        let mut replaced = Arc::make_mut(self).change(change)?;
        let after = self.state_row();
        if before != after {
            replaced.push((before, after));
            out.effects.auth = true;
        }
        for (before, after) in replaced {
            out.replace(before, after);
        }
        Ok(Response::Auth(out.header()))
    }

    /// Completes a login, unless the password has changed since it was verified.
    fn log_in(&self, log_in: &LogIn) -> Result<(TokenId, Login), RequestError> {
        if !self.enabled {
            return Err(RequestError::AuthNotEnabled);
        }
        let user = self.users.get(log_in.user.as_str()).ok_or(RequestError::AuthFailed)?;
        if log_in.revision < user.since {
            return Err(RequestError::OldToken); // The router verifies the password again.
        }
        let token = <[u8; 32]>::try_from(&log_in.token[..]).expect("checked before the proposal");
        let login = Login { user: Arc::from(log_in.user.as_str()), revision: Some(self.revision) };
        Ok((TokenId(token), login))
    }

    fn change(&mut self, change: &Change) -> Changed {
        match change {
            Change::Enable(_) => self.enable(),
            Change::Disable(_) => {
                if self.enabled {
                    self.enabled = false;
                    self.revision += 1;
                    self.since = self.revision;
                }
                Ok(Vec::new())
            }
            Change::UserAdd(add) => self.add_user(add),
            Change::UserDelete(delete) => self.delete_user(&delete.name),
            Change::UserChangePassword(change) => self.change_password(change),
            Change::UserGrantRole(grant) => self.grant_role(&grant.user, &grant.role),
            Change::UserRevokeRole(revoke) => self.revoke_role(&revoke.name, &revoke.role),
            Change::RoleAdd(add) => self.add_role(&add.name),
            Change::RoleDelete(delete) => self.delete_role(&delete.role),
            Change::RoleGrantPermission(grant) => {
                self.grant_permission(&grant.name, grant.perm.as_ref())
            }
            Change::RoleRevokePermission(revoke) => self.revoke_permission(revoke),
            Change::LogIn(_) => unreachable!("authentication changes no user"),
        }
    }

    fn enable(&mut self) -> Changed {
        if !self.enabled {
            let root = self.users.get(ROOT).ok_or(RequestError::NoRootUser)?;
            if !root.roles.contains(ROOT) {
                return Err(RequestError::NoRootRole);
            }
            self.enabled = true;
        }
        Ok(Vec::new())
    }

    fn add_user(&mut self, add: &AuthUserAddRequest) -> Changed {
        if add.name.is_empty() {
            return Err(RequestError::UserEmpty);
        }
        check_size(add.name.len(), MAX_NAME_BYTES)?;
        if self.users.contains_key(add.name.as_str()) {
            return Err(RequestError::UserExists);
        }
        self.revision += 1;
        let certificate_only = add.options.as_ref().is_some_and(|options| options.no_password);
        let password = (!certificate_only).then(|| hash(&add.hashed_password));
        Ok(vec![self.put_user(&add.name, password, Roles::new(), self.revision)])
    }

    fn delete_user(&mut self, name: &str) -> Changed {
        if self.enabled && name == ROOT {
            return Err(RequestError::InvalidAuthManagement);
        }
        if !self.users.contains_key(name) {
            return Err(RequestError::UserNotFound);
        }
        self.revision += 1;
        let before = self.user_row(name);
        self.remove_user(name);
        Ok(vec![(before, None)])
    }

    fn change_password(&mut self, change: &AuthUserChangePasswordRequest) -> Changed {
        let user = self.users.get(change.name.as_str()).ok_or(RequestError::UserNotFound)?;
        self.revision += 1;
        let password = user.password.as_ref().map(|_| hash(&change.hashed_password));
        Ok(vec![self.put_user(&change.name, password, Roles::clone(&user.roles), self.revision)])
    }

    fn grant_role(&mut self, name: &str, role: &str) -> Changed {
        let user = self.users.get(name).ok_or(RequestError::UserNotFound)?;
        let role = match self.roles.get_key_value(role) {
            Some((role, _)) => Arc::clone(role),
            None if role == ROOT => Arc::from(ROOT),
            None => return Err(RequestError::RoleNotFound),
        };
        let mut roles = Roles::clone(&user.roles);
        if !roles.insert(role) {
            return Ok(Vec::new());
        }
        check_size(roles.iter().map(|role| ITEM_OVERHEAD + role.len()).sum(), MAX_ROLES_BYTES)?;
        self.revision += 1;
        Ok(vec![self.put_user(name, user.password.clone(), roles, user.since)])
    }

    fn revoke_role(&mut self, name: &str, role: &str) -> Changed {
        if self.enabled && name == ROOT && role == ROOT {
            return Err(RequestError::InvalidAuthManagement);
        }
        let user = self.users.get(name).ok_or(RequestError::UserNotFound)?;
        if !user.roles.contains(role) {
            return Err(RequestError::RoleNotGranted);
        }
        self.revision += 1;
        Ok(vec![self.remove_user_role(name, role)])
    }

    fn add_role(&mut self, name: &str) -> Changed {
        if name.is_empty() {
            return Err(RequestError::RoleEmpty);
        }
        check_size(name.len(), MAX_NAME_BYTES)?;
        if self.roles.contains_key(name) {
            return Err(RequestError::RoleExists);
        }
        self.revision += 1;
        Ok(vec![self.put_role(name, Some(Permissions::new()))])
    }

    /// Deletes a role, and revokes it from all users (AU-18).
    fn delete_role(&mut self, name: &str) -> Changed {
        if self.enabled && name == ROOT {
            return Err(RequestError::InvalidAuthManagement);
        }
        if !self.roles.contains_key(name) {
            return Err(RequestError::RoleNotFound);
        }
        self.revision += 1;
        let mut replaced = vec![self.put_role(name, None)];
        for user in self.users_with(name) {
            replaced.push(self.remove_user_role(&user, name));
        }
        Ok(replaced)
    }

    fn grant_permission(&mut self, name: &str, permission: Option<&Permission>) -> Changed {
        let permission = permission.ok_or(RequestError::NoPermission)?;
        let range = KeyRange::new(&permission.key, &permission.range_end);
        if permission.key.is_empty() || range.is_empty() {
            return Err(RequestError::InvalidAuthManagement);
        }
        let mut role = self.roles.get(name).ok_or(RequestError::RoleNotFound)?.clone();
        // Copied: a decoded message refers to the whole entry.
        role.insert(range_key(&permission.key, &permission.range_end), permission.perm_type);
        let bytes = role.keys().map(|(key, end)| ITEM_OVERHEAD + key.len() + end.len());
        check_size(bytes.sum(), MAX_PERMISSIONS_BYTES)?;
        Ok(self.change_role(name, role))
    }

    fn revoke_permission(&mut self, revoke: &AuthRoleRevokePermissionRequest) -> Changed {
        let name = revoke.role.as_str();
        let mut role = self.roles.get(name).ok_or(RequestError::RoleNotFound)?.clone();
        let removed = role.remove(&range_key(&revoke.key, &revoke.range_end));
        removed.ok_or(RequestError::PermissionNotGranted)?;
        Ok(self.change_role(name, role))
    }

    /// Replaces a role's permissions, and updates all users that have it.
    fn change_role(&mut self, name: &str, role: Permissions) -> Vec<Replaced> {
        self.revision += 1;
        let replaced = self.put_role(name, Some(role));
        self.refresh_permissions(name);
        vec![replaced]
    }

    fn remove_user_role(&mut self, name: &str, role: &str) -> Replaced {
        let user = &self.users[name];
        let roles = user.roles.iter().filter(|other| ***other != *role).cloned().collect();
        self.put_user(name, user.password.clone(), roles, user.since)
    }

    fn put_user(
        &mut self,
        name: &str,
        password: Option<PasswordHash>,
        roles: Roles,
        since: u64,
    ) -> Replaced {
        let before = self.user_row(name);
        self.insert_user(name, password, Arc::new(roles), since);
        (before, self.user_row(name))
    }

    fn put_role(&mut self, name: &str, role: Option<Permissions>) -> Replaced {
        let before = self.role_row(name);
        match role {
            Some(role) => self.roles.insert_mut(Arc::from(name), role),
            None => _ = self.roles.remove_mut(name),
        }
        (before, self.role_row(name))
    }
}

/// Enforces a size limit (AU-22).
fn check_size(bytes: usize, max: usize) -> Result<(), RequestError> {
    if bytes > max { Err(RequestError::TooLarge) } else { Ok(()) }
}

fn range_key(key: &[u8], end: &[u8]) -> (Bytes, Bytes) {
    (Bytes::copy_from_slice(key), Bytes::copy_from_slice(end))
}

fn hash(password: &str) -> PasswordHash {
    PasswordHash(Bytes::copy_from_slice(password.as_bytes()))
}
