//! Users, their roles, and what these permit: replicated state like any other (AU).
//!
//! ```text
//!   user ann   roles [dev, ops]           role dev   read  [a, c)     write "x"
//!      |                                  role ops   read  [c, e)
//!      +--> rights: read [a, e), write "x"                  merged (`rights.rs`)
//! ```
//! While users are checked (`enabled`), a command is applied only if its caller may have that
//! effect *at that position of the log*, on every member alike. Reads are checked in the same
//! borrow of the store in which they look at it.
//!
//! The auth revision counts the changes. A log-in remembers the one at which its password was
//! checked, and a user the one of its last password: an older log-in does not count. So nothing has
//! to end log-ins when a password changes, or when a user is deleted and another one gets the name.
//!
//! Invariants:
//! - U1. Every role that a user has exists; only `root` need not, for it has all rights anyway.
//! - U2. The rights of a user are the union of those of its roles.
//! - U3. No entry and no row holds a password, only hashes.
//!
//! Not here: tokens and when they expire (`tokens.rs`), passwords and signatures (the driver).

mod change;
mod key_set;
mod permit;
mod rights;
mod rows;

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use self::rights::{Rights, Roles, SharedRights};
use crate::api::Refusal;
use crate::api::authpb::Permission;
use crate::api::authpb::permission::Type;

pub use self::permit::{Authorizer, Target, command_target};

/// The user and the role that may do everything.
const ROOT: &str = "root";

/// All users and roles.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Auth {
    enabled: bool,
    revision: u64,
    /// Log-ins before this auth revision do not count: users were not checked in between.
    since: u64,
    users: BTreeMap<Arc<str>, Arc<User>>,
    roles: BTreeMap<Arc<str>, Arc<Permissions>>,
    rights: SharedRights,
}

/// A user.
#[derive(Clone, PartialEq, Eq, Debug)]
struct User {
    /// None if the user logs in with certificates only.
    password: Option<PasswordHash>,
    roles: Arc<Roles>,
    /// Log-ins before this auth revision do not count: the user is newer, or the password.
    since: u64,
    rights: Arc<Rights>,
}

/// The permissions of a role: the kind of each, by key and range end.
type Permissions = BTreeMap<(Bytes, Bytes), i32>;

/// The hash of a password, by the driver's function. It is never shown.
#[derive(Clone, PartialEq, Eq)]
pub struct PasswordHash(pub Bytes);

impl Auth {
    /// No users, and nobody is checked.
    pub(super) fn new() -> Self {
        Self {
            enabled: false,
            revision: 1,
            since: 0,
            users: BTreeMap::new(),
            roles: BTreeMap::new(),
            rights: BTreeMap::new(),
        }
    }

    /// Whether users are checked.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// The number of changes, from 1 on (AU-2).
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether this state is newer than another one of the same cluster.
    #[must_use]
    pub fn is_newer_than(&self, other: &Self) -> bool {
        // Enabling is the one change that the revision does not count.
        (self.revision, self.enabled) > (other.revision, other.enabled)
    }

    /// The hash of the password with which a user logs in; none if there is no such user.
    pub fn password(&self, user: &str) -> Result<Option<&PasswordHash>, Refusal> {
        if !self.enabled {
            return Err(Refusal::AuthNotEnabled);
        }
        let Some(user) = self.users.get(user) else { return Ok(None) };
        user.password.as_ref().map(Some).ok_or(Refusal::NoPasswordUser)
    }

    pub(super) fn user_names(&self) -> Vec<String> {
        names(self.users.keys())
    }

    pub(super) fn role_names(&self) -> Vec<String> {
        names(self.roles.keys())
    }

    pub(super) fn user_roles(&self, name: &str) -> Result<Vec<String>, Refusal> {
        let user = self.users.get(name).ok_or(Refusal::UserNotFound)?;
        Ok(names(&*user.roles))
    }

    pub(super) fn role_response(&self, name: &str) -> Result<Vec<Permission>, Refusal> {
        let role = self.roles.get(name).ok_or(Refusal::RoleNotFound)?;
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
