//! What an administrator does with users and roles.
//!
//! ```text
//!   add-user u1        add-role r1     allow r1 read k0..k3      give u1 r1      check-users on
//!   new-password u1    delete-role r1  forbid r1 k0..k3          take u1 r1      check-users off
//! ```
//! Client 3 is user `u3`, unless it is the administrator, who is `root`.
//!
//! Not here: which changes a seed draws (`draw/users.rs`), what they permit (`invariants/permissions/mod.rs`).

use std::fmt;

use super::text::{Read, Words, number};
use super::{Keys, words};

/// A change of users and roles.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UserChange {
    /// Checks users from here on, or does so no longer.
    Check(bool),
    /// Adds a user.
    AddUser(Name),
    /// Deletes a user.
    DeleteUser(Name),
    /// Gives a user another password.
    NewPassword(Name),
    /// Adds a role.
    AddRole(Name),
    /// Deletes a role.
    DeleteRole(Name),
    /// Adds a permission to a role.
    Allow(Name, Access, Keys),
    /// Takes a permission from a role.
    Forbid(Name, Keys),
    /// Gives a role to a user.
    Give(Name, Name),
    /// Takes a role from a user.
    Take(Name, Name),
}

/// The name of a user or a role.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Name {
    /// `root`, who may do everything.
    Root,
    /// User `u3`, or role `r3`.
    Number(u8),
}

words! {
    /// What a permission is for.
    Access {
        /// Reading.
        Read = "read",
        /// Writing.
        Write = "write",
        /// Both.
        Both = "readwrite",
    }
}

impl Name {
    /// The name of a user.
    #[must_use]
    pub fn user(self) -> String {
        self.text('u')
    }

    /// The name of a role.
    #[must_use]
    pub fn role(self) -> String {
        self.text('r')
    }

    fn text(self, letter: char) -> String {
        match self {
            Self::Root => "root".to_owned(),
            Self::Number(number) => format!("{letter}{number}"),
        }
    }

    fn read(words: &mut Words<'_>) -> Read<Self> {
        match words.word()? {
            "root" => Ok(Self::Root),
            word => {
                let digits = word.strip_prefix(['u', 'r']);
                Ok(Self::Number(number(
                    digits.ok_or("expected a user such as u1, a role such as r1, or root")?,
                )?))
            }
        }
    }
}

impl fmt::Display for UserChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Check(true) => f.write_str("check-users on"),
            Self::Check(false) => f.write_str("check-users off"),
            Self::AddUser(user) => write!(f, "add-user {}", user.user()),
            Self::DeleteUser(user) => write!(f, "delete-user {}", user.user()),
            Self::NewPassword(user) => write!(f, "new-password {}", user.user()),
            Self::AddRole(role) => write!(f, "add-role {}", role.role()),
            Self::DeleteRole(role) => write!(f, "delete-role {}", role.role()),
            Self::Allow(role, access, keys) => {
                write!(f, "allow {} {} {keys}", role.role(), access.word())
            }
            Self::Forbid(role, keys) => write!(f, "forbid {} {keys}", role.role()),
            Self::Give(user, role) => write!(f, "give {} {}", user.user(), role.role()),
            Self::Take(user, role) => write!(f, "take {} {}", user.user(), role.role()),
        }
    }
}

impl UserChange {
    /// Reads a change that begins with `first`; none if no change does.
    pub(super) fn read(first: &str, words: &mut Words<'_>) -> Read<Option<Self>> {
        Ok(Some(match first {
            "check-users" => Self::Check(words.expect_one_of(&["on", "off"])? == 0),
            "add-user" => Self::AddUser(Name::read(words)?),
            "delete-user" => Self::DeleteUser(Name::read(words)?),
            "new-password" => Self::NewPassword(Name::read(words)?),
            "add-role" => Self::AddRole(Name::read(words)?),
            "delete-role" => Self::DeleteRole(Name::read(words)?),
            "allow" => {
                let role = Name::read(words)?;
                let access = words.choice(Access::ALL, |access| access.word())?;
                Self::Allow(role, access, Keys::read(words)?)
            }
            "forbid" => Self::Forbid(Name::read(words)?, Keys::read(words)?),
            "give" => Self::Give(Name::read(words)?, Name::read(words)?),
            "take" => Self::Take(Name::read(words)?, Name::read(words)?),
            _ => return Ok(None),
        }))
    }
}
