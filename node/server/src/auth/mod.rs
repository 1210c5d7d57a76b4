//! Authenticates clients by token, certificate or password.
//!
//! ```text
//!   header `token`, `authorization`  --+
//!   client certificate               --+--> Credentials --> the core's router
//!   name and password  --passwords.rs--> a simple token or a JWT (jwt.rs)
//! ```

mod jwt;
mod passwords;

use std::fmt::Write as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::rand;
use http::{Extensions, HeaderMap};
use quorate_common::clock::passed;
use quorate_common::net::remote::Remote;
use quorate_core::api::{Credentials, Login, RequestError, TokenId};
use quorate_core::store::Store;
use quorate_core::tokens::Tokens;
use quorate_core::types::{ClusterId, Index, Ticks};

use crate::error::{Classify, Error, ErrorKind};

pub(crate) use self::jwt::{Jwt, JwtOptions};
pub(crate) use self::passwords::{PasswordCheck, Passwords};

/// The number of random letters in a simple token, which has the form `<letters>.<index>`.
const TOKEN_LETTERS: usize = 16;

/// Authentication settings.
#[derive(Clone, Debug)]
pub struct Options {
    /// The JWT settings, or `None` for simple tokens.
    pub jwt: Option<JwtOptions>,
    /// How long a simple token stays valid after its last use.
    pub ttl: Duration,
    /// The work factor of bcrypt.
    pub cost: u32,
    /// Whether a client certificate identifies a user.
    pub takes_certificates: bool,
}

/// Extracts credentials from requests, and issues tokens.
pub(crate) struct Authenticator {
    jwt: Option<Jwt>,
    tokens: Mutex<(Tokens, Instant)>,
    /// Checks and hashes passwords.
    pub passwords: Passwords,
    /// Whether authentication is enabled, as of the last applied entry.
    enabled: AtomicBool,
    client_cert_auth: bool,
}

/// A simple token, which the client receives once its authentication entry is applied.
pub(crate) struct SimpleToken(String);

impl Authenticator {
    /// Creates an authenticator, loading the JWT keys if there are any.
    pub(crate) fn new(options: &Options, cluster: ClusterId) -> Result<Self, Error> {
        let ttl = u64::try_from(options.ttl.as_millis()).unwrap_or(u64::MAX / 2);
        Ok(Self {
            jwt: options
                .jwt
                .as_ref()
                .map(|jwt| Jwt::new(jwt, cluster))
                .transpose()
                .or_kind(ErrorKind::Tls)?,
            tokens: Mutex::new((Tokens::new(Ticks::from_millis(ttl)), Instant::now())),
            passwords: Passwords::new(options.cost),
            enabled: AtomicBool::new(false),
            client_cert_auth: options.takes_certificates,
        })
    }

    /// Records whether authentication is enabled in `store`.
    pub(crate) fn update_enabled(&self, store: &Store) {
        let is_enabled = store.auth().is_enabled();
        let was_enabled = self.enabled.swap(is_enabled, Ordering::Relaxed);
        if is_enabled && !was_enabled && self.jwt.is_none() {
            tracing::warn!(
                "simple token is not cryptographically signed: use --auth-token=jwt for signed \
                 tokens"
            );
        }
    }

    /// Whether authentication is enabled, as of the last applied entry.
    pub(crate) fn is_enabled(&self) -> bool {
        self.enabled.load(Ordering::Relaxed)
    }

    /// Registers newly issued simple tokens.
    pub(crate) fn add_tokens(&self, logins: Vec<(TokenId, Login)>) {
        if !logins.is_empty() {
            self.with_tokens(|tokens| tokens.learn(logins));
        }
    }

    /// Returns the user that a simple token was issued to.
    pub(crate) fn lookup_token(&self, token: &TokenId) -> Option<Login> {
        self.with_tokens(|tokens| tokens.authenticate(token))
    }

    /// Extracts the credentials of a request. A token takes precedence over a certificate.
    pub(crate) fn credentials(&self, headers: &HeaderMap, extensions: &Extensions) -> Credentials {
        if let Some(token) = headers.get("token").or_else(|| headers.get("authorization")) {
            let token = token.to_str().unwrap_or_default();
            return self.parse_token(token.strip_prefix("Bearer ").unwrap_or(token));
        }
        let remote = extensions.get::<Arc<Remote>>().filter(|_| self.client_cert_auth);
        let name = remote.and_then(|remote| remote.certificate.clone());
        name.map_or(Credentials::None, Credentials::Certificate)
    }

    /// Generates a simple token and its hash. Returns `None` if JWTs are in use.
    pub(crate) fn new_token(&self) -> Result<Option<(SimpleToken, TokenId)>, String> {
        if self.jwt.is_some() {
            return Ok(None);
        }
        let mut letters = String::with_capacity(TOKEN_LETTERS);
        while letters.len() < TOKEN_LETTERS {
            let mut bytes = [0; TOKEN_LETTERS];
            rand::fill(&mut bytes)
                .map_err(|_| "the system random number generator failed".to_owned())?;
            // Avoid modulo bias: 208 is a multiple of 52.
            let unbiased = bytes.into_iter().filter(|byte| *byte < 208).map(|byte| byte % 52);
            let letter = |at| char::from(if at < 26 { b'a' + at } else { b'A' + at - 26 });
            letters.extend(unbiased.take(TOKEN_LETTERS - letters.len()).map(letter));
        }
        let id = token_id(&letters);
        Ok(Some((SimpleToken(letters), id)))
    }

    /// Issues a JWT for an authenticated user.
    pub(crate) fn sign(&self, login: &Login) -> Result<String, RequestError> {
        self.jwt.as_ref().and_then(|jwt| jwt.sign(login)).ok_or(RequestError::VerifyOnly)
    }

    fn parse_token(&self, token: &str) -> Credentials {
        if let Some(jwt) = &self.jwt {
            return jwt.verify(token).map_or(Credentials::Invalid, Credentials::Signed);
        }
        match token.split_once('.') {
            Some((letters, index))
                if letters.len() == TOKEN_LETTERS && index.parse::<u64>().is_ok() =>
            {
                Credentials::Token(token_id(letters))
            }
            _ => Credentials::Invalid,
        }
    }

    fn with_tokens<T>(&self, work: impl FnOnce(&mut Tokens) -> T) -> T {
        let mut guard = self.tokens.lock().unwrap_or_else(PoisonError::into_inner);
        let (tokens, clock) = &mut *guard;
        tokens.tick(passed(clock));
        work(tokens)
    }
}

impl SimpleToken {
    /// Formats the token for the client, appending the index of its authentication entry.
    pub(crate) fn text(mut self, index: Index) -> String {
        // Writing to a string does not fail.
        let _ = write!(self.0, ".{index}");
        self.0
    }
}

fn token_id(letters: &str) -> TokenId {
    let mut id = [0; 32];
    id.copy_from_slice(digest(&SHA256, letters.as_bytes()).as_ref());
    TokenId(id)
}
