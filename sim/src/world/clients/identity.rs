//! Who a client is, in plans with users.
//!
//! ```text
//!   client 2    certificate of u2
//!   client 3    nobody, until it has logged in: then the token of u3
//!   administrator, keepers, probers, observers    certificate of root
//! ```
//! Not here: what users may do (`world/rights.rs`).

use std::sync::Arc;

use quorate_core::api::{Credentials, Login, TokenId};
use quorate_core::router::Request as ApiRequest;

use super::super::World;
use crate::plan::Name;

/// The token that a log-in with this number gives.
pub fn token(number: u32) -> TokenId {
    let mut id = [0; 32];
    id[..4].copy_from_slice(&number.to_be_bytes());
    TokenId(id)
}

impl World {
    /// What a client shows with a request.
    pub(in crate::world) fn credentials(&self, client: usize, request: &ApiRequest) -> Credentials {
        if matches!(request, ApiRequest::Auth(_)) || client >= self.clients.planned {
            return self.credentials_of_root();
        }
        if self.plan.settings.users == 0 {
            return Credentials::None;
        }
        if client.is_multiple_of(2) {
            return Credentials::Certificate(Name::Number(client as u8).user().into());
        }
        self.clients.list[client]
            .token
            .map_or(Credentials::None, |it| Credentials::Token(token(it)))
    }

    /// What those show who may always do everything.
    pub(in crate::world) fn credentials_of_root(&self) -> Credentials {
        if self.plan.settings.users == 0 {
            return Credentials::None;
        }
        Credentials::Certificate(Arc::from(Name::Root.user()))
    }

    /// The user behind credentials, by what the log said about tokens.
    pub(in crate::world) fn login_of(&self, credentials: &Credentials) -> Option<Login> {
        match credentials {
            Credentials::Certificate(user) => Some(Login { user: user.clone(), revision: None }),
            Credentials::Token(token) => self.tokens.get(token).cloned(),
            Credentials::Signed(login) | Credentials::Proven(login) => Some(login.clone()),
            Credentials::None | Credentials::Invalid => None,
        }
    }

    /// Whether a member runs the former release, which does not know users.
    pub(in crate::world) fn is_former(&self, member: usize) -> bool {
        let (settings, number) = (&self.plan.settings, member as u64 + 1);
        let older = number <= settings.members && number + settings.older > settings.members;
        (settings.former == number || older) && self.hosts[member].boots <= 1
    }

    /// Whether any member does: then there can be no users.
    pub(in crate::world) fn has_former(&self) -> bool {
        (0..self.hosts.len()).any(|member| self.is_former(member))
    }
}
