//! The replicated auth state: users, roles and permissions (AU).
//!
//! ```text
//!   user ann   roles [dev, ops]           role dev   read  [a, c)     write "x"
//!      |                                  role ops   read  [c, e)
//!      +--> permissions: read [a, e), write "x"             merged (`effective.rs`)
//! ```
//! With auth enabled, a command is applied only if its caller has the permission *at that log
//! position*, so all members agree. A read is checked within the same borrow of the store that
//! serves it.
//!
//! The auth revision counts changes. A login records the revision at which its password was
//! verified, and a user the revision of its last password change. Older logins are invalid, so
//! tokens need not be revoked when a password changes or a user name is reused.
//!
//! The watch hub holds the previous state during each change. So the maps share their structure with
//! their copies, and a change visits only the users and roles that it concerns.
//!
//! Invariants:
//! - Every role of a user exists, except possibly `root`, which implies all permissions.
//! - A user's permissions are the union of those of its roles.
//! - Log entries and rows contain only password hashes.

mod change;
mod effective;
mod key_set;
mod permit;
mod rows;

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use self::effective::{EffectivePermissions, Roles, SharedPermissions};
use crate::api::RequestError;
use crate::api::authpb::Permission;
use crate::api::authpb::permission::Type;

pub(crate) use self::permit::Authorizer;
pub use self::permit::{Target, command_target};

/// The user and the role that may do everything.
const ROOT: &str = "root";

/// All users and roles.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Auth {
    enabled: bool,
    revision: u64,
    /// Logins before this auth revision, at which auth was last disabled, are invalid.
    since: u64,
    users: RedBlackTreeMapSync<Arc<str>, User>,
    roles: RedBlackTreeMapSync<Arc<str>, Permissions>,
    /// Each role with each user that has it.
    grants: RedBlackTreeSetSync<(Arc<str>, Arc<str>)>,
    permissions: SharedPermissions,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct User {
    /// `None` if the user authenticates only with certificates.
    password: Option<PasswordHash>,
    roles: Arc<Roles>,
    /// Logins before this auth revision, at which the user or its password was set, are invalid.
    since: u64,
    permissions: Arc<EffectivePermissions>,
}

/// A role's permission types, by key and range end.
type Permissions = BTreeMap<(Bytes, Bytes), i32>;

/// A password hash, computed by the driver. `Debug` does not print it.
#[derive(Clone, PartialEq, Eq)]
pub struct PasswordHash(pub Bytes);

impl Auth {
    /// Creates the initial state, with no users and auth disabled.
    pub(super) fn new() -> Self {
        Self {
            enabled: false,
            revision: 1,
            since: 0,
            users: RedBlackTreeMapSync::new_sync(),
            roles: RedBlackTreeMapSync::new_sync(),
            grants: RedBlackTreeSetSync::new_sync(),
            permissions: RedBlackTreeMapSync::new_sync(),
        }
    }

    /// Whether auth is enabled.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Returns the auth revision, which starts at 1 (AU-2).
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether this state is newer than another one of the same cluster.
    #[must_use]
    pub fn is_newer_than(&self, other: &Self) -> bool {
        // Enabling auth is the only change that does not increment the revision.
        (self.revision, self.enabled) > (other.revision, other.enabled)
    }

    /// Returns a user's password hash, or `None` if the user does not exist.
    pub fn password(&self, user: &str) -> Result<Option<&PasswordHash>, RequestError> {
        if !self.enabled {
            return Err(RequestError::AuthNotEnabled);
        }
        let Some(user) = self.users.get(user) else { return Ok(None) };
        user.password.as_ref().map(Some).ok_or(RequestError::NoPasswordUser)
    }

    pub(super) fn user_names(&self) -> Vec<String> {
        names(self.users.keys())
    }

    pub(super) fn role_names(&self) -> Vec<String> {
        names(self.roles.keys())
    }

    pub(super) fn user_roles(&self, name: &str) -> Result<Vec<String>, RequestError> {
        let user = self.users.get(name).ok_or(RequestError::UserNotFound)?;
        Ok(names(&*user.roles))
    }

    pub(super) fn role_response(&self, name: &str) -> Result<Vec<Permission>, RequestError> {
        let role = self.roles.get(name).ok_or(RequestError::RoleNotFound)?;
        if name == ROOT {
            let range_end = Bytes::from_static(&[0]);
            let perm_type = Type::Readwrite.into();
            return Ok(vec![Permission { perm_type, key: Bytes::new(), range_end }]);
        }
        Ok(rows::permissions(role))
    }
}

fn names<'a>(all: impl IntoIterator<Item = &'a Arc<str>>) -> Vec<String> {
    all.into_iter().map(ToString::to_string).collect()
}

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordHash(..)")
    }
}
