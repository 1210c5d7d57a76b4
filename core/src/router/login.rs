//! The state of an Authenticate request, from reading the password hash to issuing the token.

use alloc::string::String;

use bytes::Bytes;

use super::Response;
use super::stage::Stage;
use crate::api::etcdserverpb::ResponseHeader;
use crate::api::wire::auth_command::Change;
use crate::api::wire::command::Action;
use crate::api::wire::{self, AuthCommand};
use crate::api::{Login, TokenId};

/// An Authenticate request in progress.
#[derive(Clone, Debug)]
pub(super) struct LogIn {
    pub user: String,
    /// The hash of the simple token that the client will get, or `None` for a JWT.
    pub token: Option<TokenId>,
    /// The auth revision at which the hash of the password was read.
    pub revision: u64,
    pub header: Option<ResponseHeader>,
}

impl LogIn {
    /// Extracts the login from a command, if it is one.
    pub(crate) fn of(action: &Action) -> Option<Self> {
        let Action::Auth(AuthCommand { change: Some(Change::LogIn(log_in)) }) = action else {
            return None;
        };
        let token = <[u8; 32]>::try_from(&log_in.token[..]).ok().map(TokenId);
        Some(Self { user: log_in.user.clone(), token, revision: log_in.revision, header: None })
    }

    /// Returns the stage that follows a correct password. A JWT needs no log entry.
    pub(crate) fn into_next_stage(self) -> Stage {
        let Self { user, token, revision, header } = self;
        let Some(TokenId(token)) = token else {
            let login = Login { user: user.into(), revision: Some(revision) };
            return Stage::Done(Response::LoggedIn(header, login));
        };
        let token = Bytes::copy_from_slice(&token);
        let change = Some(Change::LogIn(wire::LogIn { user, revision, token }));
        Stage::propose(Action::Auth(AuthCommand { change }))
    }
}
