//! An administrator's changes to users and roles.
//!
//! ```text
//!   add-user u1        add-role r1     allow r1 read k0..k3      give u1 r1      check-users on
//!   new-password u1    delete-role r1  forbid r1 k0..k3          take u1 r1      check-users off
//! ```
//! Client 3 is user `u3`, unless it is the administrator, who is `root`.

use super::{Keys, words};

/// A change of users and roles.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UserChange {
    /// Enables or disables authentication.
    Check(bool),
    /// Adds a user.
    AddUser(Name),
    /// Deletes a user.
    DeleteUser(Name),
    /// Changes a user's password.
    NewPassword(Name),
    /// Adds a role.
    AddRole(Name),
    /// Deletes a role.
    DeleteRole(Name),
    /// Grants a permission to a role.
    Allow(Name, Access, Keys),
    /// Revokes a permission from a role.
    Forbid(Name, Keys),
    /// Grants a role to a user.
    Give(Name, Name),
    /// Revokes a role from a user.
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
    /// The access that a permission grants.
    pub Access {
        /// Reading.
        Read = "read",
        /// Writing.
        Write = "write",
        /// Both.
        Both = "readwrite",
    }
}

impl Name {
    /// Returns this name as a user name, such as `u3`.
    #[must_use]
    pub fn user(self) -> String {
        self.text('u')
    }

    /// Returns this name as a role name, such as `r3`.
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
}
