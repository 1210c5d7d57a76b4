//! Turns the addresses of members into dial targets.

use std::sync::{Arc, Mutex, PoisonError};

use quorate_client::connector::DialTarget;
use quorate_client::settings::Settings;
use quorate_common::tls::Options;
use quorate_common::tls::client::{Client, SharedClient};
use quorate_common::url::Url;

/// The targets for one protocol. They share a TLS client, which outlives every connection, so the
/// previous certificates stay in use while their files are invalid.
pub(crate) struct Targets {
    options: Options,
    /// Whether an address without a scheme uses TLS.
    is_secure: bool,
    /// The protocol that ALPN offers.
    protocol: &'static [u8],
    /// Loaded for the first address that uses TLS.
    tls: Mutex<Option<SharedClient>>,
}

impl Targets {
    /// Checks the endpoints in `settings`, and loads the certificates if one of them uses TLS.
    pub(crate) fn new(settings: &Settings, protocol: &'static [u8]) -> Result<Self, String> {
        let options = settings.tls.clone();
        let targets =
            Self { options, is_secure: settings.is_secure, protocol, tls: Mutex::default() };
        for address in &settings.endpoints {
            targets.get(address).map_err(|reason| format!("--endpoints: {reason}"))?;
        }
        Ok(targets)
    }

    pub(crate) fn get(&self, address: &str) -> Result<DialTarget, String> {
        let url = Url::of_endpoint(address, self.is_secure)?;
        let tls = url.is_secure().then(|| self.tls()).transpose()?;
        Ok(DialTarget { url, tls })
    }

    fn tls(&self) -> Result<SharedClient, String> {
        let mut loaded = self.tls.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(client) = &*loaded {
            return Ok(Arc::clone(client));
        }
        let client = Arc::new(Client::new(self.options.clone(), self.protocol)?);
        *loaded = Some(Arc::clone(&client));
        Ok(client)
    }
}
