//! Logging in: a name and a password become a token, which goes with every call.
//!
//! ```text
//!   --user, --password ---> Authenticate ---> token ---> metadata `token` of each call
//!                                ^                              |
//!                                +------- refused: again -------+
//! ```
//!
//! All clients of a command share one token, since every member knows it. If the cluster lets
//! everybody in, calls go without one.
//!
//! Not here: which endpoint is asked, and when a call is made again (`client.rs`); how the password
//! is read (`password.rs`).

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

/// The answer of a cluster that lets everybody in.
const NOT_ENABLED: &str = "etcdserver: authentication is not enabled";

/// Refusals that end with a new token. The last one comes if the cluster has let everybody in until
/// a moment ago.
const REFUSALS: [&str; 3] = [
    "etcdserver: invalid auth token",
    "etcdserver: revision of auth store is old",
    "etcdserver: user name is empty",
];

/// The user of a command. Clones share the password and the token.
#[derive(Clone, Debug)]
pub struct Login {
    name: String,
    /// What a missing password is asked for with.
    prompt: &'static str,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    /// None before it was asked for.
    password: Option<Password>,
    /// None before the login, and after the token was refused.
    token: Option<Token>,
}

/// What the server has given for name and password: nothing if it lets everybody in.
#[derive(Clone, Default, Debug)]
pub struct Token {
    value: Option<MetadataValue<Ascii>>,
    /// Whether the calls that carry it ask for a leader.
    needs_leader: bool,
}

impl Login {
    /// From the values of `--user` and `--password`: the name can have the password behind it, if
    /// that is not given by itself. None without a name.
    pub fn new(user: &str, password: &str) -> Option<Self> {
        let (name, password) = match user.split_once(':') {
            _ if !password.is_empty() => (user, Some(password)),
            Some((name, password)) => (name, Some(password)),
            None => (user, None),
        };
        let state = State { password: password.map(Password::new), token: None };
        let state = Arc::new(Mutex::new(state));
        let login = Self { name: name.to_owned(), prompt: "Password: ", state };
        (!name.is_empty()).then_some(login)
    }

    /// The same with another prompt for the password.
    pub fn with_prompt(self, prompt: &'static str) -> Self {
        Self { prompt, ..self }
    }

    /// Asks for the password, unless it is known. As with etcdctl, an empty one is not sent: then
    /// the calls are nobody's, and this returns false.
    pub fn ask_password(&self) -> Result<bool, Failure> {
        let mut state = self.state();
        let password = match state.password.take() {
            Some(password) => password,
            None => password::ask(self.prompt)?,
        };
        let is_given = !password.text().is_empty();
        state.password = Some(password);
        Ok(is_given)
    }

    /// The token, if there is one already.
    pub fn known(&self) -> Option<Token> {
        self.state().token.clone()
    }

    /// The token, for which the server behind `channel` is asked if there is none.
    pub async fn token(&self, channel: Channel) -> Result<Token, Status> {
        if let Some(token) = self.known() {
            return Ok(token);
        }
        let password = self.state().password.clone();
        let password = password.map_or(String::new(), |password| password.text().to_owned());
        let request = AuthenticateRequest { name: self.name.clone(), password };
        let token = match AuthClient::new(channel).authenticate(request).await {
            Ok(answer) => Token::new(&answer.into_inner().token)?,
            Err(status) if status.message() == NOT_ENABLED => {
                log("warn", &format!("{NOT_ENABLED}: continuing without credentials"));
                Token::default()
            }
            Err(status) => return Err(status),
        };
        self.state().token = Some(token.clone());
        Ok(token)
    }

    /// Drops the token: the next call has to log in.
    pub fn forget(&self) {
        self.state().token = None;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Token {
    /// The same for calls that a member without a leader is to refuse, or not.
    pub fn needing_leader(self, needs_leader: bool) -> Self {
        Self { needs_leader, ..self }
    }

    fn new(text: &str) -> Result<Self, Status> {
        let mut value: MetadataValue<Ascii> =
            text.parse().map_err(|_| Status::internal("the server returned an invalid token"))?;
        // `Debug` hides it then.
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

/// Whether a message is such a refusal, perhaps with its code before it.
pub fn is_refused_token(message: &str) -> bool {
    REFUSALS.iter().any(|refusal| message.ends_with(refusal))
}

/// Makes a request such a one.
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
