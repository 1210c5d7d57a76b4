//! Who makes a call: what the client has shown, and the user behind it.
//!
//! ```text
//!   Credentials          what the server found on the request     --Tokens-->  Subject
//!   nothing                                                                    Anonymous
//!   simple token         known since a log-in, until it expires                User, or Invalid
//!   signed token         its signature and its time are right                  Signed
//!   certificate          of a trusted authority, with a name                   User
//! ```
//! A log-in counts as of an auth revision. If the user's password was changed after that, or the
//! user was deleted, it counts no longer: `store/auth` knows.
//!
//! Not here: signatures, certificates and hashes (the driver).

use alloc::string::String;
use alloc::sync::Arc;
use core::fmt;

use super::wire::Caller;

/// What a client has shown to prove who it is.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Credentials {
    /// Nothing.
    #[default]
    None,
    /// A simple token.
    Token(TokenId),
    /// A signed token, whose signature was checked.
    Signed(Login),
    /// A token of either kind that counted when a long call began to wait. It does not expire meanwhile.
    Proven(Login),
    /// A certificate with this name, which was checked.
    Certificate(Arc<str>),
    /// Something that is no token.
    Invalid,
}

/// The SHA-256 of a simple token. Only the client has the token itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TokenId(pub [u8; 32]);

/// A user, and since when it is proven that a client is this user.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Login {
    /// The name of the user.
    pub user: Arc<str>,
    /// The auth revision at which the password was checked; none if a certificate names the user.
    pub revision: Option<u64>,
}

/// The user behind a call.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Subject {
    /// The client has named nobody.
    #[default]
    Anonymous,
    /// This user.
    User(Login),
    /// This user, by a signed token: it must be as new as the last change of users and roles
    /// (AU-14).
    Signed(Login),
    /// The client has a token that counts no longer, or never did.
    Invalid,
    /// A member itself, which may do everything. No client gets this.
    System,
}

impl Subject {
    /// The user, if there is one.
    #[must_use]
    pub fn login(&self) -> Option<&Login> {
        match self {
            Self::User(login) | Self::Signed(login) => Some(login),
            Self::Anonymous | Self::Invalid | Self::System => None,
        }
    }

    /// For the command in the log.
    #[must_use]
    pub fn caller(&self) -> Option<Caller> {
        match self {
            Self::User(Login { user, revision }) | Self::Signed(Login { user, revision }) => {
                let (user, revision) = (String::from(&**user), revision.unwrap_or(0));
                Some(Caller { user, revision, system: false })
            }
            Self::System => Some(Caller { system: true, ..Caller::default() }),
            Self::Anonymous | Self::Invalid => None,
        }
    }

    /// The subject of a command in the log. Whether a signed token was recent enough was decided
    /// when the command was proposed.
    #[must_use]
    pub fn of_command(caller: Option<&Caller>) -> Self {
        match caller {
            None => Self::Anonymous,
            Some(Caller { system: true, .. }) => Self::System,
            Some(Caller { user, revision, .. }) => {
                let revision = Some(*revision).filter(|revision| *revision > 0);
                Self::User(Login { user: Arc::from(user.as_str()), revision })
            }
        }
    }
}

/// Shows enough to tell two tokens apart, and not the whole: who has that can look for the token.
impl fmt::Debug for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self([first, second, ..]) = self;
        write!(f, "TokenId({first:02x}{second:02x}..)")
    }
}
