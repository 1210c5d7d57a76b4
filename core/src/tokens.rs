//! Simple auth tokens and their expiry (AU-13).
//!
//! ```text
//!   login applied --> token of ann ---- used ---- used ------------- expired
//!                     |<--- TTL --->|
//!                            |<--- TTL --->|
//!                                     |<--- TTL --->|
//! ```
//! A login is a log entry, so every member learns the token's hash. Expiry is local: a member
//! rejects a token that has not been used there for the TTL. Tokens are not persisted, so a restart
//! or a snapshot can lose them, and clients then authenticate again.
//!
//! `store/auth` can still reject a known token, if the user's password has changed.

use alloc::collections::BTreeMap;

use crate::api::{Login, TokenId};
use crate::types::Ticks;

/// The interval between removals of expired tokens.
const SWEEP_INTERVAL: Ticks = Ticks::from_millis(10_000);

/// The tokens that a member knows.
#[derive(Debug)]
pub struct Tokens {
    ttl: Ticks,
    now: Ticks,
    next_sweep: Ticks,
    known: BTreeMap<TokenId, Session>,
}

#[derive(Debug)]
struct Session {
    login: Login,
    deadline: Ticks,
}

impl Tokens {
    /// Creates an empty table whose tokens expire after `ttl` of inactivity.
    #[must_use]
    pub fn new(ttl: Ticks) -> Self {
        Self { ttl, now: Ticks(0), next_sweep: SWEEP_INTERVAL, known: BTreeMap::new() }
    }

    /// Advances the clock, and periodically removes expired tokens.
    pub fn tick(&mut self, ticks: Ticks) {
        self.now.0 += ticks.0;
        if self.next_sweep <= self.now {
            self.next_sweep = Ticks(self.now.0 + SWEEP_INTERVAL.0);
            self.known.retain(|_, session| self.now < session.deadline);
        }
    }

    /// Adds the tokens of applied logins.
    pub fn learn(&mut self, log_ins: impl IntoIterator<Item = (TokenId, Login)>) {
        let deadline = Ticks(self.now.0 + self.ttl.0);
        for (token, login) in log_ins {
            self.known.insert(token, Session { login, deadline });
        }
    }

    /// Returns the user of a valid token, and restarts its TTL.
    pub fn authenticate(&mut self, token: &TokenId) -> Option<Login> {
        let now = self.now;
        let session = self.known.get_mut(token).filter(|session| now < session.deadline)?;
        session.deadline = Ticks(now.0 + self.ttl.0);
        Some(session.login.clone())
    }

    /// Returns the number of tokens, including expired ones that await removal.
    #[must_use]
    pub fn len(&self) -> usize {
        self.known.len()
    }

    /// Whether there are no tokens.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.known.is_empty()
    }
}
