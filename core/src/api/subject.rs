//! Caller identity: the credentials of a request, and the user that they resolve to.
//!
//! ```text
//!   Credentials                                --Tokens-->  Subject
//!   none                                                    Anonymous
//!   simple token   valid from Authenticate until expiry     User, or Invalid
//!   JWT            correctly signed, and not expired        Signed
//!   certificate    issued by a trusted CA, with a name      User
//! ```
//! A login is tied to an auth revision. `store/auth` rejects it if the user has been deleted or the
//! password has changed since. The driver verifies signatures and certificates.

use alloc::string::String;
use alloc::sync::Arc;
use core::fmt;

use super::wire::Caller;

/// The credentials that a client presented.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Credentials {
    /// No credentials.
    #[default]
    None,
    /// A simple token.
    Token(TokenId),
    /// A JWT with a verified signature.
    Signed(Login),
    /// A token of either kind that was valid when a long-running call began. It does not expire
    /// during the call.
    Proven(Login),
    /// The name in a verified client certificate.
    Certificate(Arc<str>),
    /// An invalid token.
    Invalid,
}

/// The SHA-256 of a simple token. Only the client has the token itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TokenId(pub [u8; 32]);

/// An authenticated user.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Login {
    /// The name of the user.
    pub user: Arc<str>,
    /// The auth revision at which the password was verified, or `None` for a client certificate.
    pub revision: Option<u64>,
}

/// The identity under which a request runs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Subject {
    /// The client presented no credentials.
    #[default]
    Anonymous,
    /// An authenticated user.
    User(Login),
    /// A user authenticated by a JWT, which must not predate the current auth revision (AU-14).
    Signed(Login),
    /// The client's token is invalid or expired.
    Invalid,
    /// The member itself, with all permissions. Never assigned to a client.
    System,
}

impl Subject {
    /// Returns the authenticated user, if any.
    #[must_use]
    pub fn login(&self) -> Option<&Login> {
        match self {
            Self::User(login) | Self::Signed(login) => Some(login),
            Self::Anonymous | Self::Invalid | Self::System => None,
        }
    }

    /// Returns the caller to record in a proposed command.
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

    /// Returns the subject of a logged command. A JWT's auth revision was already checked when the
    /// command was proposed.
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

/// Prints only a prefix, because the full hash would allow a brute-force search for the token.
impl fmt::Debug for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self([first, second, ..]) = self;
        write!(f, "TokenId({first:02x}{second:02x}..)")
    }
}
