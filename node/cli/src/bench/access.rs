//! How the load generator connects: over TLS or not, as a user or as nobody.

use std::sync::Arc;

use http::HeaderValue;
use prost::Message;
use quorate_common::stream::Stream;
use quorate_common::tls::Options;
use quorate_common::tls::client::{Client, SharedClient};
use quorate_core::api::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use tokio::net::TcpStream;

use super::wire::{Connection, frame};

/// What each connection begins with, and each request has.
#[derive(Clone, Default)]
pub struct Access {
    tls: Option<SharedClient>,
    /// The token of a user.
    pub token: Option<HeaderValue>,
}

impl Access {
    /// Over TLS, if that is wanted. The certificate of the server is not checked: it costs the same.
    pub fn new(tls: bool) -> Result<Self, String> {
        let options = || Options { accepts_any_server: true, ..Options::default() };
        let tls = tls.then(|| Client::new(options(), b"h2").map(Arc::new)).transpose()?;
        Ok(Self { tls, token: None })
    }

    /// Logs in as `name:password`.
    pub async fn log_in(mut self, authority: &str, user: &str) -> Result<Self, String> {
        let (name, password) = user.split_once(':').ok_or("--user: expected name:password")?;
        let (name, password) = (name.to_owned(), password.to_owned());
        let mut connection =
            Connection::open(authority, "/etcdserverpb.Auth/Authenticate", &self).await?;
        let told = connection.call(frame(&AuthenticateRequest { name, password })).await;
        let told = told.map_err(|failure| format!("--user: {failure}"))?;
        let token = AuthenticateResponse::decode(told).map_err(|why| why.to_string())?.token;
        self.token = Some(HeaderValue::try_from(token).map_err(|why| why.to_string())?);
        Ok(self)
    }

    /// Whether connections are encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    /// Begins TLS on a new connection, if that is wanted.
    pub async fn begin(&self, socket: TcpStream, authority: &str) -> Result<Stream, String> {
        let Some(tls) = &self.tls else { return Ok(Stream::Tcp(socket)) };
        let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host);
        tls.connect(Stream::Tcp(socket), host.trim_matches(['[', ']'])).await
    }
}

impl std::fmt::Debug for Access {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Access(tls {}, user {})", self.tls.is_some(), self.token.is_some())
    }
}
