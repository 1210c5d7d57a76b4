//! Authorizes a call each time that it accesses the store.
//!
//! ```text
//!   check --> permitted --> continue
//!         \-> denied --> wait for a read index --> check again --> denied: return the error
//! ```
//! This member may not yet have applied the login or grant that permits the call. It therefore
//! denies a call only based on state at least as recent as the call.

use super::Caller;
use crate::api::{Credentials, Login, Method, RequestError, Subject, TokenId};
use crate::store::{Store, Target};

/// The authorization state of one call.
#[derive(Debug)]
pub(crate) struct Access {
    /// `None` for the member itself, which has all permissions.
    credentials: Option<Credentials>,
    subject: Subject,
    state: State,
    /// Whether a check has passed, or a command needs none before it is proposed.
    is_permitted: bool,
}

/// How recent the store is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    /// It may be older than the call.
    Local,
    /// A check failed, and will be repeated after a read index.
    NeedsReadIndex,
    /// It is not older than the call.
    Confirmed,
}

impl Access {
    /// Creates the state for a new call.
    pub(crate) fn new(caller: Caller, auth_enabled: bool) -> Self {
        let credentials = match caller {
            Caller::System | Caller::Health => None,
            Caller::Client { credentials, .. } => Some(credentials),
        };
        let subject = match &credentials {
            // This needs no lookup. The user is logged even while auth is disabled here, because it
            // may already be enabled on another member.
            Some(Credentials::Certificate(name)) => {
                Subject::User(Login { user: name.clone(), revision: None })
            }
            Some(Credentials::Proven(login)) => Subject::User(login.clone()),
            Some(Credentials::Signed(login)) => Subject::Signed(login.clone()),
            Some(Credentials::None | Credentials::Token(_) | Credentials::Invalid) => {
                Subject::Anonymous
            }
            None => Subject::System,
        };
        let is_permitted = match &credentials {
            None => true,
            // A simple token must be looked up, because the command names its user.
            Some(credentials) => !auth_enabled && !matches!(credentials, Credentials::Token(_)),
        };
        Self { credentials, subject, state: State::Local, is_permitted }
    }

    /// Whether the member itself is the caller.
    pub(crate) fn is_system(&self) -> bool {
        self.credentials.is_none()
    }

    /// Whether a command or a leadership transfer may go to consensus without a further check.
    pub(crate) fn is_permitted(&self) -> bool {
        self.is_permitted
    }

    /// Whether a read index is needed before the call may be denied.
    pub(crate) fn needs_read_index(&self) -> bool {
        self.state == State::NeedsReadIndex
    }

    /// Records that the store has applied a read index requested after the call arrived.
    pub(crate) fn confirm(&mut self) {
        self.state = State::Confirmed;
    }

    /// Returns the caller's identity, as far as it has been resolved.
    pub(crate) fn subject(&self) -> &Subject {
        &self.subject
    }

    /// Checks the caller's permission. `Ok(false)` means that the check must be repeated after a
    /// read index.
    pub(crate) fn permits(
        &mut self,
        store: &Store,
        lookup_token: impl FnOnce(&TokenId) -> Option<Login>,
        (method, target): (Method, Target<'_>),
    ) -> Result<bool, RequestError> {
        self.identify(lookup_token);
        match store.permit(&self.subject, method, target) {
            Ok(()) => {
                self.is_permitted = true;
                Ok(true)
            }
            Err(_) if self.state == State::Local => {
                self.state = State::NeedsReadIndex;
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Resolves the caller's token, unless that is already done.
    fn identify(&mut self, lookup_token: impl FnOnce(&TokenId) -> Option<Login>) {
        match &self.credentials {
            Some(Credentials::Token(token)) if self.subject.login().is_none() => {
                self.subject = lookup_token(token).map_or(Subject::Invalid, Subject::User);
            }
            Some(Credentials::Invalid) => self.subject = Subject::Invalid,
            Some(
                Credentials::None
                | Credentials::Token(_)
                | Credentials::Signed(_)
                | Credentials::Proven(_)
                | Credentials::Certificate(_),
            )
            | None => {}
        }
    }
}
