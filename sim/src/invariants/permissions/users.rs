//! A naive model of users and roles (AU-1, AU-3, AU-4, AU-17), which examines each permission in
//! turn.

use std::collections::{BTreeMap, BTreeSet};

use quorate_checks::history::KeyRange;
use quorate_core::api::authpb::Permission;
use quorate_core::api::authpb::permission::Type;
use quorate_core::api::wire::auth_command::Change;
use quorate_core::api::{Login, RequestError};
use quorate_core::store::Store;

use crate::base::wording;
use crate::workloads::auth_queries::ROOT;

/// Users and roles, as of some entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct Users {
    pub auth_enabled: bool,
    /// The auth revision.
    pub revision: u64,
    /// Tokens issued before this auth revision are invalid.
    since: u64,
    pub users: BTreeMap<String, User>,
    pub roles: BTreeMap<String, Vec<Permission>>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct User {
    password: String,
    pub roles: BTreeSet<String>,
    /// The auth revision at which its password was last set.
    since: u64,
}

/// A kind of access to a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    Read,
    Write,
}

impl Users {
    pub(crate) fn is_root(&self, name: &str) -> bool {
        self.users.get(name).is_some_and(|user| user.roles.contains(ROOT))
    }

    /// Whether the user exists. Any other caller may be denied everything.
    pub(crate) fn has(&self, login: Option<&Login>) -> bool {
        login.is_some_and(|login| self.users.contains_key(&*login.user))
    }

    /// Whether a login is still valid. One from a client certificate always is.
    pub(crate) fn is_valid(&self, login: &Login) -> bool {
        let since = self.users.get(&*login.user).map_or(u64::MAX, |user| user.since);
        login.revision.is_none_or(|revision| revision >= since.max(self.since))
    }

    /// Whether a user may access every key of a range.
    pub(crate) fn may(&self, name: &str, access: Access, range: KeyRange<'_>) -> bool {
        let Some(user) = self.users.get(name) else { return false };
        if user.roles.contains(ROOT) {
            return true;
        }
        let kind = match access {
            Access::Read => Type::Read,
            Access::Write => Type::Write,
        };
        let granted = user.roles.iter().filter_map(|role| self.roles.get(role)).flatten();
        let granted =
            granted.filter(|it| it.perm_type() == Type::Readwrite || it.perm_type() == kind);
        covers(&granted.map(|it| KeyRange::new(&it.key, &it.range_end)).collect::<Vec<_>>(), range)
    }

    /// Returns every error with which a change may be rejected. If there is none, it must succeed.
    pub(crate) fn possible_errors(&self, change: &Change) -> Vec<RequestError> {
        let mut reasons = Vec::new();
        let mut add = |error, holds: bool| reasons.extend(holds.then_some(error));
        let (has_user, has_role) = (
            |name: &String| self.users.contains_key(name),
            |name: &String| self.roles.contains_key(name),
        );
        let has = |user: &String, role: &String| {
            self.users.get(user).is_some_and(|user| user.roles.contains(role))
        };
        let managed = RequestError::InvalidAuthManagement;
        match change {
            Change::Enable(_) if self.auth_enabled => {}
            Change::Enable(_) => {
                add(RequestError::NoRootUser, !self.users.contains_key(ROOT));
                add(RequestError::NoRootRole, !self.is_root(ROOT));
            }
            Change::UserAdd(add_user) => {
                add(RequestError::UserEmpty, add_user.name.is_empty());
                add(RequestError::UserExists, has_user(&add_user.name));
            }
            Change::UserDelete(delete) => {
                add(managed, self.auth_enabled && delete.name == ROOT);
                add(RequestError::UserNotFound, !has_user(&delete.name));
            }
            Change::UserChangePassword(it) => add(RequestError::UserNotFound, !has_user(&it.name)),
            Change::UserGrantRole(grant) => {
                add(RequestError::UserNotFound, !has_user(&grant.user));
                add(RequestError::RoleNotFound, !has_role(&grant.role) && grant.role != ROOT);
            }
            Change::UserRevokeRole(revoke) => {
                add(managed, self.auth_enabled && revoke.name == ROOT && revoke.role == ROOT);
                add(RequestError::UserNotFound, !has_user(&revoke.name));
                add(RequestError::RoleNotGranted, !has(&revoke.name, &revoke.role));
            }
            Change::RoleAdd(add_role) => {
                add(RequestError::RoleEmpty, add_role.name.is_empty());
                add(RequestError::RoleExists, has_role(&add_role.name));
            }
            Change::RoleDelete(delete) => {
                add(managed, self.auth_enabled && delete.role == ROOT);
                add(RequestError::RoleNotFound, !has_role(&delete.role));
            }
            Change::RoleGrantPermission(grant) => {
                let empty = |it: &Permission| {
                    it.key.is_empty() || !KeyRange::new(&it.key, &it.range_end).contains(&it.key)
                };
                add(RequestError::NoPermission, grant.perm.is_none());
                add(managed, grant.perm.as_ref().is_some_and(empty));
                add(RequestError::RoleNotFound, !has_role(&grant.name));
            }
            Change::RoleRevokePermission(revoke) => {
                let is_same_range =
                    |it: &Permission| (&it.key, &it.range_end) == (&revoke.key, &revoke.range_end);
                let granted = self.roles.get(&revoke.role);
                add(RequestError::RoleNotFound, granted.is_none());
                add(
                    RequestError::PermissionNotGranted,
                    !granted.is_some_and(|it| it.iter().any(is_same_range)),
                );
            }
            Change::LogIn(log_in) => {
                let user = self.users.get(&log_in.user);
                let is_old = user.is_some_and(|user| log_in.revision < user.since);
                add(RequestError::OldToken, is_old);
            }
            Change::Disable(_) => {}
        }
        reasons
    }

    /// Applies a change that the store has accepted. `revision` is the auth revision after it.
    pub(crate) fn apply(&mut self, change: &Change, revision: u64) {
        self.revision = revision;
        match change {
            Change::Enable(_) => self.auth_enabled = true,
            Change::Disable(_) if self.auth_enabled => {
                (self.auth_enabled, self.since) = (false, revision);
            }
            Change::UserAdd(add) => {
                let password = add.hashed_password.clone();
                let user = User { password, roles: BTreeSet::new(), since: revision };
                self.users.insert(add.name.clone(), user);
            }
            Change::UserDelete(delete) => drop(self.users.remove(&delete.name)),
            Change::UserChangePassword(change) => {
                if let Some(user) = self.users.get_mut(&change.name) {
                    (user.password, user.since) = (change.hashed_password.clone(), revision);
                }
            }
            Change::UserGrantRole(grant) => {
                if let Some(user) = self.users.get_mut(&grant.user) {
                    user.roles.insert(grant.role.clone());
                }
            }
            Change::UserRevokeRole(revoke) => {
                if let Some(user) = self.users.get_mut(&revoke.name) {
                    user.roles.remove(&revoke.role);
                }
            }
            Change::RoleAdd(add) => drop(self.roles.insert(add.name.clone(), Vec::new())),
            Change::RoleDelete(delete) => {
                self.roles.remove(&delete.role);
                for user in self.users.values_mut() {
                    user.roles.remove(&delete.role);
                }
            }
            Change::RoleGrantPermission(grant) => {
                let granted = grant.perm.clone().unwrap_or_default();
                let role = self.roles.entry(grant.name.clone()).or_default();
                role.retain(|it| (&it.key, &it.range_end) != (&granted.key, &granted.range_end));
                role.push(granted);
            }
            Change::RoleRevokePermission(revoke) => {
                let role = self.roles.entry(revoke.role.clone()).or_default();
                role.retain(|it| it.key != revoke.key || it.range_end != revoke.range_end);
            }
            Change::Disable(_) | Change::LogIn(_) => {}
        }
    }

    /// Describes how a store's users and roles differ from the model, if they do.
    pub(crate) fn difference(&self, store: &Store) -> Option<String> {
        let actual = store.auth_status().enabled;
        if actual != self.auth_enabled {
            return Some(format!(
                "AuthStatus reports enabled={actual}; expected {}",
                self.auth_enabled
            ));
        }
        let (users, roles) = (store.users().users, store.roles().roles);
        if !users.iter().eq(self.users.keys()) || !roles.iter().eq(self.roles.keys()) {
            return Some(format!(
                "the users are {users:?} and the roles {roles:?}; expected {:?} and {:?}",
                self.users.keys(),
                self.roles.keys()
            ));
        }
        let user = self.users.iter().find_map(|(name, user)| {
            let roles = store.user(name).map(|it| it.roles).unwrap_or_default();
            let password = store.auth().password(name).ok().flatten();
            let same = password.is_none_or(|it| it.0 == user.password.as_bytes());
            (!same || !roles.iter().eq(&user.roles)).then(|| {
                format!(
                    "user {name} has roles {roles:?} and the {} password; expected roles {:?}",
                    if same { "right" } else { "wrong" },
                    user.roles
                )
            })
        });
        let named = self.roles.iter().filter(|(name, _)| *name != ROOT);
        let mut roles = named.filter_map(|(name, granted)| {
            let actual = store.role(name).map(|it| it.perm).unwrap_or_default();
            let same =
                actual.len() == granted.len() && granted.iter().all(|it| actual.contains(it));
            (!same).then(|| {
                format!("role {name} has the permissions {}", wording::contrast(&actual, granted))
            })
        });
        user.or_else(|| roles.next())
    }
}

/// Whether the granted ranges cover `range`: one contains its first key, and wherever one ends
/// inside it, another continues.
fn covers(granted: &[KeyRange<'_>], range: KeyRange<'_>) -> bool {
    let (KeyRange::One(first) | KeyRange::Span(first, _) | KeyRange::From(first)) = range;
    let has = |key: &[u8]| granted.iter().any(|it| it.contains(key));
    let end = |it: &KeyRange<'_>| match *it {
        KeyRange::One(key) => Some([key, &[0]].concat()),
        KeyRange::Span(_, end) => Some(end.to_vec()),
        KeyRange::From(_) => None,
    };
    has(first) && granted.iter().filter_map(end).all(|end| !range.contains(&end) || has(&end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_permissions_combine_and_gaps_deny() {
        let granted = [KeyRange::Span(b"b", b"d"), KeyRange::One(b"d"), KeyRange::From(b"d\0")];
        for (range, whole, without_last) in [
            (KeyRange::One(b"d"), true, true),
            (KeyRange::Span(b"b", b"d\0"), true, true),
            (KeyRange::Span(b"c", b"e"), true, false),
            (KeyRange::From(b"b"), true, false),
            (KeyRange::From(b"a"), false, false),
        ] {
            assert_eq!(covers(&granted, range), whole, "{range}");
            assert_eq!(covers(&granted[..2], range), without_last, "{range}");
        }
    }
}
