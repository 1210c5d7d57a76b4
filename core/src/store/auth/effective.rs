//! Effective permissions, merged once per set of roles and shared by all users with that set.
//!
//! ```text
//!   ann  [dev, ops] --+
//!   bob  [dev, ops] --+--> read [a, e), write "x"
//!   eve  [dev]      -----> read [a, c), write "x"
//! ```
//! A check is thus one search, however many roles a user has. Changing a role repeats the merge for
//! each set that includes it.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use rpds::RedBlackTreeMapSync;

use super::key_set::KeySet;
use super::{Auth, PasswordHash, ROOT, User};
use crate::api::KeyRange;
use crate::api::authpb::permission::Type;
use crate::audit;

/// The roles of a user, by name.
pub(crate) type Roles = BTreeSet<Arc<str>>;

/// The permissions of each set of roles in use, and its number of users.
pub(crate) type SharedPermissions =
    RedBlackTreeMapSync<Arc<Roles>, (Arc<EffectivePermissions>, usize)>;

/// The keys that a user may read and write.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct EffectivePermissions {
    /// Whether the user has the role `root`.
    pub is_root: bool,
    pub read: KeySet,
    pub write: KeySet,
}

impl Auth {
    /// Adds or replaces a user, giving it the merged permissions of `roles`.
    pub(super) fn insert_user(
        &mut self,
        name: &str,
        password: Option<PasswordHash>,
        roles: Arc<Roles>,
        since: u64,
    ) {
        let known = self.permissions.get(&roles).cloned();
        let (permissions, users) = known.unwrap_or_else(|| (self.merge(&roles), 0));
        self.permissions.insert_mut(Arc::clone(&roles), (Arc::clone(&permissions), users + 1));
        self.remove_user(name);
        let name = Arc::<str>::from(name);
        for role in roles.iter() {
            self.grants.insert_mut((Arc::clone(role), Arc::clone(&name)));
        }
        self.users.insert_mut(name, User { password, roles, since, permissions });
    }

    /// Removes a user if it exists, and drops its permissions unless they are shared.
    pub(super) fn remove_user(&mut self, name: &str) {
        let Some((name, user)) = self.users.get_key_value(name) else { return };
        let (name, roles) = (Arc::clone(name), Arc::clone(&user.roles));
        self.users.remove_mut(&name);
        for role in roles.iter() {
            self.grants.remove_mut(&(Arc::clone(role), Arc::clone(&name)));
        }
        let (_, users) = self.permissions.get_mut(&roles).expect("a user has merged permissions");
        *users -= 1;
        if *users == 0 {
            self.permissions.remove_mut(&roles);
        }
    }

    pub(super) fn users_with(&self, role: &str) -> Vec<Arc<str>> {
        let later = self.grants.range((Arc::<str>::from(role), Arc::<str>::from(""))..);
        later.take_while(|(it, _)| **it == *role).map(|(_, user)| Arc::clone(user)).collect()
    }

    /// Recomputes the permissions of all users that have `role`.
    pub(super) fn refresh_permissions(&mut self, role: &str) {
        let mut refreshed = BTreeSet::new();
        for name in self.users_with(role) {
            let roles = Arc::clone(&self.users[&name].roles);
            if refreshed.insert(Arc::clone(&roles)) {
                let merged = self.merge(&roles);
                self.permissions.get_mut(&roles).expect("a user has merged permissions").0 = merged;
            }
            let user = self.users.get_mut(&name).expect("a grant has a user");
            user.permissions = Arc::clone(&self.permissions[&roles].0);
        }
    }

    fn merge(&self, roles: &Roles) -> Arc<EffectivePermissions> {
        let permissions = || roles.iter().filter_map(|role| self.roles.get(role)).flatten();
        let of = |kinds: [Type; 2]| {
            let given = permissions()
                .filter(|(_, kind)| Type::try_from(**kind).is_ok_and(|kind| kinds.contains(&kind)));
            KeySet::new(given.map(|((key, end), _)| KeyRange::new(key, end)))
        };
        Arc::new(EffectivePermissions {
            is_root: roles.contains(ROOT),
            read: of([Type::Read, Type::Readwrite]),
            write: of([Type::Write, Type::Readwrite]),
        })
    }

    pub(in crate::store) fn check_invariants(&self, clock: u64) {
        // Merging a user's permissions costs as much as visiting many other items.
        if !audit::is_due(clock, || 16 * self.users.size()) {
            return;
        }
        for (name, user) in &self.users {
            let exists = |role: &Arc<str>| &**role == ROOT || self.roles.contains_key(role);
            assert!(user.roles.iter().all(exists), "user {name} has a role that does not exist");
            assert_eq!(user.permissions, self.merge(&user.roles), "the permissions of {name}");
            assert_eq!(user.permissions, self.permissions[&user.roles].0, "the shared permissions");
        }
        let sharing: usize = self.permissions.values().map(|(_, users)| users).sum();
        assert_eq!(sharing, self.users.size(), "the number of users that share permissions");
        let granted: usize = self.users.values().map(|user| user.roles.len()).sum();
        assert_eq!(granted, self.grants.size(), "the number of grants");
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn users_with_the_same_roles_share_permissions_until_all_are_removed() {
        let mut auth = Auth::new();
        for (user, role) in [("ann", "dev"), ("bob", "ops"), ("bob", "dev"), ("eve", "qa")] {
            auth.insert_user(user, None, Arc::new([role.into()].into()), 1);
        }
        let permission = ((Bytes::from("a"), Bytes::new()), Type::Read.into());
        auth.roles.insert_mut("dev".into(), [permission].into());
        auth.refresh_permissions("dev");
        let [ann, bob, eve] = ["ann", "bob", "eve"].map(|user| &auth.users[user].permissions);
        assert!(Arc::ptr_eq(ann, bob));
        assert_eq!(
            [ann, eve].map(|permissions| permissions.read.covers(KeyRange::One(b"a"))),
            [true, false]
        );
        let sets = ["ann", "bob", "eve"].map(|user| {
            auth.remove_user(user);
            auth.permissions.size()
        });
        assert_eq!(sets, [2, 1, 0]);
    }
}
