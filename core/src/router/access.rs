//! Checks the caller of one call, at each of its looks at the store.
//!
//! ```text
//!   look --> permitted ----------------------------------------> go on
//!        \-> refused --> ask for a read index --> look again --> refused: that is the answer
//! ```
//! This member may not know yet what gives the right: a log-in, or a change on another member. So
//! it refuses only by a state that is not older than the call (Q4).
//!
//! Not here: who has which right (`store/auth/permit.rs`).

use super::Caller;
use crate::api::{Credentials, Login, Method, Refusal, Subject, TokenId};
use crate::store::{Store, Target};

/// The rights of one caller.
#[derive(Debug)]
pub struct Access {
    /// None for the member itself, which may do everything.
    credentials: Option<Credentials>,
    subject: Subject,
    state: State,
}

/// How recent the store is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    /// It may be older than the call.
    Local,
    /// A refusal waits for a read index.
    Doubted,
    /// It is not older than the call.
    Confirmed,
}

impl Access {
    /// Before the first look.
    pub fn new(caller: Caller) -> Self {
        let credentials = match caller {
            Caller::System | Caller::Health => None,
            Caller::Client { credentials, .. } => Some(credentials),
        };
        let subject = match &credentials {
            // It needs no look at anything, and goes into the log even while nobody is checked: on
            // another member that may have changed.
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
        Self { credentials, subject, state: State::Local }
    }

    /// Whether the member itself is the caller.
    pub fn is_own(&self) -> bool {
        self.credentials.is_none()
    }

    /// Whether the client has shown a token, which must be looked up.
    pub fn has_token(&self) -> bool {
        matches!(self.credentials, Some(Credentials::Token(_)))
    }

    /// Whether a read index is needed before the caller may be refused.
    pub fn is_doubted(&self) -> bool {
        self.state == State::Doubted
    }

    /// The store has applied the index of a round that began after the call arrived.
    pub fn confirm(&mut self) {
        self.state = State::Confirmed;
    }

    /// The caller, as far as it is known.
    pub fn subject(&self) -> &Subject {
        &self.subject
    }

    /// Returns whether the call may go on. If not, a read index is to be asked for. `find` looks a
    /// token up.
    pub fn permits(
        &mut self,
        store: &Store,
        find: impl FnOnce(&TokenId) -> Option<Login>,
        (method, target): (Method, Target<'_>),
    ) -> Result<bool, Refusal> {
        self.identify(find);
        match store.permit(&self.subject, method, target) {
            Ok(()) => Ok(true),
            Err(_) if self.state == State::Local => {
                self.state = State::Doubted;
                Ok(false)
            }
            Err(refusal) => Err(refusal),
        }
    }

    /// Finds out who the caller is, unless that is known.
    fn identify(&mut self, find: impl FnOnce(&TokenId) -> Option<Login>) {
        match &self.credentials {
            Some(Credentials::Token(token)) if self.subject.login().is_none() => {
                self.subject = find(token).map_or(Subject::Invalid, Subject::User);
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
