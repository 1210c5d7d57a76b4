//! Authentication: exchanges a name and password for a token, which is sent with every call.
//!
//! ```text
//!   --user, --password ---> Authenticate ---> token ---> metadata `token` of each call
//!                                ^                              |
//!                                +------ rejected: retry -------+
//! ```
//!
//! All clients of a command share one token, since it is valid on every member. If authentication
//! is disabled, calls carry no token.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_common::grpc::stubs::etcdserverpb::auth_client::AuthClient;
use quorate_core::api::etcdserverpb::AuthenticateRequest;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::failure::Failure;
use crate::log::log;
use crate::password::{self, Password};

const NOT_ENABLED: &str = "etcdserver: authentication is not enabled";

/// Errors that a new token fixes. The last occurs if authentication has just been enabled.
const TOKEN_ERRORS: [&str; 3] = [
    "etcdserver: invalid auth token",
    "etcdserver: revision of auth store is old",
    "etcdserver: user name is empty",
];

/// The user of a command. Clones share the password and the token.
#[derive(Clone, Debug)]
pub struct Login {
    name: String,
    /// The prompt for a missing password.
    prompt: &'static str,
    /// Whether the token was given instead of a password, so that no other can be obtained.
    has_fixed_token: bool,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    /// `None` until the user has been prompted.
    password: Option<Password>,
    /// `None` before authentication, and after the token is rejected.
    token: Option<Token>,
}

/// An interceptor that adds the auth token to requests. It has no token if authentication is
/// disabled.
#[derive(Clone, Default, Debug)]
pub struct Token {
    value: Option<MetadataValue<Ascii>>,
    /// Whether to mark requests as requiring a leader.
    needs_leader: bool,
}

impl Login {
    /// Parses `--user` and `--password`. If `password` is empty, `user` may be `name:password`.
    /// Returns `None` if the name is empty.
    pub fn new(user: &str, password: &str) -> Option<Self> {
        let (name, password) = match user.split_once(':') {
            _ if !password.is_empty() => (user, Some(password)),
            Some((name, password)) => (name, Some(password)),
            None => (user, None),
        };
        let state = State { password: password.map(Password::new), token: None };
        let state = Arc::new(Mutex::new(state));
        let login =
            Self { name: name.to_owned(), prompt: "Password: ", has_fixed_token: false, state };
        (!name.is_empty()).then_some(login)
    }

    /// Uses a token that another program has issued. Returns `None` unless it is printable ASCII.
    pub fn of_token(token: &str) -> Option<Self> {
        let token = Token::new(token).ok().filter(|_| token.is_ascii())?;
        let state = Arc::new(Mutex::new(State { password: None, token: Some(token) }));
        Some(Self { name: String::new(), prompt: "", has_fixed_token: true, state })
    }

    /// Whether a rejected token can be replaced.
    pub(crate) fn can_authenticate(&self) -> bool {
        !self.has_fixed_token
    }

    /// Sets the password prompt.
    pub fn with_prompt(self, prompt: &'static str) -> Self {
        Self { prompt, ..self }
    }

    /// Prompts for the password unless it is known. Returns false if it is empty, in which case
    /// calls are unauthenticated, as in etcdctl.
    pub fn ask_password(&self) -> Result<bool, Failure> {
        if self.has_fixed_token {
            return Ok(true);
        }
        let mut state = self.state();
        let password = match state.password.take() {
            Some(password) => password,
            None => password::ask(self.prompt)?,
        };
        let is_given = !password.text().is_empty();
        state.password = Some(password);
        Ok(is_given)
    }

    /// Returns the cached token.
    pub fn known(&self) -> Option<Token> {
        self.state().token.clone()
    }

    /// Returns the cached token, or authenticates over `channel` to get one.
    pub async fn token(&self, channel: Channel) -> Result<Token, Status> {
        if let Some(token) = self.known() {
            return Ok(token);
        }
        let password = self.state().password.clone();
        let password = password.map_or(String::new(), |password| password.text().to_owned());
        let request = AuthenticateRequest { name: self.name.clone(), password };
        let token = match AuthClient::new(channel).authenticate(request).await {
            Ok(response) => Token::new(&response.into_inner().token)?,
            Err(status) if status.message() == NOT_ENABLED => {
                log("warn", &format!("{NOT_ENABLED}: continuing without credentials"));
                Token::default()
            }
            Err(status) => return Err(status),
        };
        self.state().token = Some(token.clone());
        Ok(token)
    }

    /// Discards the token, so that the next call authenticates again.
    pub fn forget(&self) {
        if self.can_authenticate() {
            self.state().token = None;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Token {
    /// Sets whether a member without a leader should reject the calls.
    pub fn needing_leader(self, needs_leader: bool) -> Self {
        Self { needs_leader, ..self }
    }

    fn new(text: &str) -> Result<Self, Status> {
        let mut value: MetadataValue<Ascii> =
            text.parse().map_err(|_| Status::internal("the server returned an invalid token"))?;
        // Hides the token from `Debug`.
        value.set_sensitive(true);
        Ok(Self { value: Some(value), needs_leader: false })
    }
}

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.value {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(if self.needs_leader { require_leader(request) } else { request })
    }
}

/// Returns whether an error message, with or without its code prefix, calls for a new token.
pub fn is_refused_token(message: &str) -> bool {
    TOKEN_ERRORS.iter().any(|error| message.ends_with(error))
}

/// Marks a request so that a member without a leader rejects it.
pub fn require_leader<Message>(mut request: Request<Message>) -> Request<Message> {
    let value = MetadataValue::from_static("true");
    request.metadata_mut().insert("hasleader", value);
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_and_password_from_two_flags_or_one() {
        let parts = |user, password| {
            let login = Login::new(user, password)?;
            let password = login.state().password.clone();
            Some((login.name, password.map(|password| password.text().to_owned())))
        };
        let table = [
            ("root", "", Some(("root", None))),
            ("root:a:b", "", Some(("root", Some("a:b")))),
            ("root:", "", Some(("root", Some("")))),
            ("root", "a:b", Some(("root", Some("a:b")))),
            ("root:a", "b", Some(("root:a", Some("b")))),
            ("", "b", None),
            (":a", "", None),
        ];
        for (user, password, expected) in table {
            let expected =
                expected.map(|(name, password)| (name.to_owned(), password.map(str::to_owned)));
            assert_eq!(parts(user, password), expected, "{user} {password}");
        }
    }

    #[test]
    fn neither_password_nor_token_is_shown() {
        let login = Login::new("root:secret", "").unwrap();
        login.state().token = Some(Token::new("token.1").unwrap());
        let shown = format!("{login:?}");
        assert!(shown.contains("root") && !shown.contains("secret"), "{shown}");
        assert!(!shown.contains("token.1"), "{shown}");
    }
}
