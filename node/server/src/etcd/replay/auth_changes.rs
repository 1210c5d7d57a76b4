//! Rewrites user and role changes, so that they have the same effect in the store as in etcd.
//!
//! In the store, granting a range again replaces its permission. etcd replaces it only if it is the
//! role's first with that key. Otherwise it adds a duplicate, and permits what either one does.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_core::api::KeyRange;
use quorate_core::api::authpb::Permission;
use quorate_core::api::authpb::permission::Type;
use quorate_core::api::wire::auth_command::Change;
use quorate_core::store::Store;

use crate::etcd::blocked::Cause;
use crate::etcd::release::{Fix, Release, Verdict};

/// etcd's default `--bcrypt-cost`.
const BCRYPT_COST: u32 = 10;
/// Older builds of etcd truncate a longer password, and newer ones reject it.
const BCRYPT_BYTES: usize = 72;
/// Up to this length, every Go release sorts a list without reordering equal keys.
const STABLE_SORT: usize = 6;

/// The roles as etcd stores them.
pub(crate) struct Roles(BTreeMap<String, Role>);

#[derive(Default)]
struct Role {
    permissions: Vec<Permission>,
    /// Whether etcd may have reordered the permissions that have equal keys.
    is_shuffled: bool,
}

impl Roles {
    pub(crate) fn new(roles: BTreeMap<String, Vec<Permission>>) -> Self {
        let role = |(name, permissions)| (name, Role { permissions, is_shuffled: false });
        Self(roles.into_iter().map(role).collect())
    }

    /// Rewrites a change that is about to be applied to `store`.
    pub(crate) fn rewrite(
        &mut self,
        change: &mut Change,
        store: &Store,
        release: &Release,
    ) -> Result<(), Cause> {
        match change {
            Change::UserAdd(add) => {
                let has_password = !add.options.is_some_and(|options| options.no_password);
                let is_used = has_password && store.user(&add.name).is_err();
                hash(&mut add.password, &mut add.hashed_password, is_used, release)?;
            }
            Change::UserChangePassword(change) => {
                let is_used = store.user(&change.name).is_ok();
                hash(&mut change.password, &mut change.hashed_password, is_used, release)?;
            }
            Change::RoleAdd(add) if store.role(&add.name).is_err() => {
                self.0.remove(&add.name);
            }
            Change::RoleGrantPermission(grant) if store.role(&grant.name).is_ok() => {
                let Some(new) = &mut grant.perm else { return Ok(()) };
                if !new.key.is_empty() && !KeyRange::new(&new.key, &new.range_end).is_empty() {
                    new.perm_type = self.0.entry(grant.name.clone()).or_default().grant(new)?;
                } else if release.has(Fix::VALIDATES_PERMISSIONS) != Verdict::Yes {
                    return Err(Cause::AuthChange);
                }
            }
            Change::RoleRevokePermission(revoke) => {
                if let Some(role) = self.0.get_mut(&revoke.role) {
                    let range = (&revoke.key, &revoke.range_end);
                    role.permissions.retain(|it| (&it.key, &it.range_end) != range);
                }
            }
            Change::Enable(_)
            | Change::Disable(_)
            | Change::UserDelete(_)
            | Change::UserGrantRole(_)
            | Change::UserRevokeRole(_)
            | Change::RoleAdd(_)
            | Change::RoleDelete(_)
            | Change::RoleGrantPermission(_)
            | Change::LogIn(_) => {}
        }
        Ok(())
    }
}

impl Role {
    /// Returns the type of access that the role then has to the range.
    fn grant(&mut self, new: &Permission) -> Result<i32, Cause> {
        let same_key = self.permissions.iter().filter(|it| it.key == new.key).count();
        if self.is_shuffled && same_key > 1 && self.union_with(new) != new.perm_type {
            return Err(Cause::AuthChange);
        }
        let first = self.permissions.iter_mut().find(|it| it.key == new.key);
        if let Some(first) = first.filter(|it| it.range_end == new.range_end) {
            first.perm_type = new.perm_type;
        } else {
            self.permissions.push(new.clone());
            self.is_shuffled |= self.permissions.len() > STABLE_SORT;
        }
        Ok(self.union_with(new))
    }

    /// An unknown type permits nothing.
    fn union_with(&self, new: &Permission) -> i32 {
        let all = self.permissions.iter().chain([new]);
        let same = all.filter(|it| it.key == new.key && it.range_end == new.range_end);
        let types = same.flat_map(|it| Type::try_from(it.perm_type));
        let union = types.reduce(|one, other| if one == other { one } else { Type::Readwrite });
        union.map_or(new.perm_type, i32::from)
    }
}

/// etcd 3.4 logs the password itself, and later releases its hash in Base64.
fn hash(
    password: &mut String,
    hash: &mut String,
    is_used: bool,
    release: &Release,
) -> Result<(), Cause> {
    let password = std::mem::take(password);
    if !is_used {
        return Ok(());
    }
    if password.len() > BCRYPT_BYTES {
        return Err(Cause::AuthChange);
    }
    let converted = if hash.is_empty() && (release.minor == 4 || !password.is_empty()) {
        bcrypt::hash(password, BCRYPT_COST).ok()
    } else {
        STANDARD.decode(&hash).ok().and_then(|bytes| String::from_utf8(bytes).ok())
    };
    *hash = converted.ok_or(Cause::Unsupported)?;
    Ok(())
}
