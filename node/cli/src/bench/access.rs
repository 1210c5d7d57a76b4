//! TLS and authentication for the load generator.

use std::sync::Arc;

use http::HeaderValue;
use prost::Message;
use quorate_common::stream::Stream;
use quorate_common::tls::Options;
use quorate_common::tls::client::{Client, SharedClient};
use quorate_core::api::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use tokio::net::TcpStream;

use super::wire::{Connection, frame};

/// The TLS client for connections, and the auth token for requests.
#[derive(Clone, Default)]
pub(crate) struct Access {
    tls: Option<SharedClient>,
    /// The auth token, if a user has authenticated.
    pub token: Option<HeaderValue>,
}

impl Access {
    /// Enables TLS if `tls` is set. The server's certificate is not verified, which does not affect
    /// the measurement.
    pub(crate) fn new(tls: bool) -> Result<Self, String> {
        let options = || Options { accepts_any_server: true, ..Options::default() };
        let tls = tls.then(|| Client::new(options(), b"h2").map(Arc::new)).transpose()?;
        Ok(Self { tls, token: None })
    }

    /// Authenticates as `name:password`.
    pub(crate) async fn authenticate(
        mut self,
        authority: &str,
        user: &str,
    ) -> Result<Self, String> {
        let (name, password) = user.split_once(':').ok_or("--user: expected name:password")?;
        let (name, password) = (name.to_owned(), password.to_owned());
        let mut connection =
            Connection::open(authority, "/etcdserverpb.Auth/Authenticate", &self).await?;
        let response = connection.call(frame(&AuthenticateRequest { name, password })).await;
        let response = response.map_err(|failure| format!("--user: {failure}"))?;
        let token =
            AuthenticateResponse::decode(response).map_err(|error| error.to_string())?.token;
        self.token = Some(HeaderValue::try_from(token).map_err(|error| error.to_string())?);
        Ok(self)
    }

    /// Returns whether connections use TLS.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    /// Performs the TLS handshake, if TLS is enabled.
    pub(crate) async fn handshake(
        &self,
        socket: TcpStream,
        authority: &str,
    ) -> Result<Stream, String> {
        let Some(tls) = &self.tls else { return Ok(Stream::Tcp(socket)) };
        let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host);
        tls.connect(Stream::Tcp(socket), host.trim_matches(['[', ']']))
            .await
            .map_err(|error| error.to_string())
    }
}

impl std::fmt::Debug for Access {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Access(tls {}, user {})", self.tls.is_some(), self.token.is_some())
    }
}
