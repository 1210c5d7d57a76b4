//! The text of changes to users and roles.

use std::fmt;

use super::{Read, Words, number};
use crate::plan::{Access, Keys, Name, UserChange};

impl Name {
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
    /// Parses a change whose keyword is `first`. Returns `None` for any other keyword.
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
