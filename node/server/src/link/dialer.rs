//! Opens connections to peers, with timeouts that grow with the election timeout.

use std::time::Duration;

use quorate_common::net::tcp::{self, DialError};
use quorate_common::stream::Stream;
use quorate_common::tls::client::SharedClient;
use quorate_common::url::Url;
use quorate_core::link::TimeoutScale;
use quorate_core::types::Ticks;

use crate::config::Config;

/// How this member connects to its peers.
#[derive(Clone)]
pub struct Dialer {
    /// The TLS configuration and the source address.
    pub tcp: tcp::Dialer,
    /// Scales the timeouts.
    pub election_timeout: Ticks,
}

impl Dialer {
    pub(crate) fn new(config: &Config, tls: Option<SharedClient>) -> Self {
        let tcp = tcp::Dialer { tls, source: config.peer_source };
        Self { tcp, election_timeout: config.election }
    }

    pub(crate) fn scale(&self) -> TimeoutScale {
        TimeoutScale::new(self.election_timeout)
    }

    pub(crate) async fn open(&self, url: &Url) -> Result<Stream, String> {
        Ok(self.dial(url).await?)
    }

    /// Like [`Self::open`], but distinguishes a refused connection from other failures.
    pub(crate) async fn dial(&self, url: &Url) -> Result<Stream, DialError> {
        self.tcp.dial(url, self.scale()).await
    }

    /// Waits for a peer's response. `timeout` suits the default election timeout.
    pub(crate) async fn wait<T>(
        &self,
        timeout: Duration,
        response: impl Future<Output = T>,
    ) -> Result<T, String> {
        let timeout = self.scale().time(timeout);
        let result = tokio::time::timeout(timeout, response).await;
        result.map_err(|_| format!("no response within {timeout:?}"))
    }
}
