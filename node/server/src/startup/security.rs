//! Sets up TLS for a member's ports and its connections to peers.
//!
//! Configured files are read before the data directory is touched, so an error in one changes
//! nothing. Generated certificates are stored in that directory, and are loaded later.

use std::path::Path;
use std::sync::Arc;

use quorate_common::tls::client::{Client, SharedClient};
use quorate_common::tls::server::{Server, SharedServer};
use quorate_common::tls::{Options, crl_warnings, host_warnings};
use quorate_common::url::Url;

use crate::config::{Config, PortTls};
use crate::error::{Classify, Error, ErrorKind};

/// A member's TLS endpoints. Each is `None` if no URL needs it.
pub(crate) struct Security {
    /// Accepts client connections.
    pub clients: Option<SharedServer>,
    /// Accepts peer connections.
    pub members: Option<SharedServer>,
    /// Dials peers.
    pub to_members: Option<SharedClient>,
}

impl Security {
    /// Reads all configured key and certificate files. Problems that do not prevent serving are
    /// only logged.
    pub(crate) fn read(config: &Config) -> Result<Self, Error> {
        if let Some(jwt) = &config.auth.jwt {
            jwt.check().or_kind(ErrorKind::Tls)?;
        }
        let server = |tls: &PortTls, advertised, audience| -> Result<Option<SharedServer>, Error> {
            tls.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
            if tls.is_used && !tls.makes_certificate() {
                warn(&tls.options, advertised, audience);
                return Ok(Some(Arc::new(
                    Server::new(tls.options.clone()).or_kind(ErrorKind::Tls)?,
                )));
            }
            if let Some(pair) = &tls.options.own {
                let file = pair.certificate.display();
                tracing::warn!("{file} is not used: no URL for {audience} begins with https://");
            }
            Ok(None)
        };
        let mut others = config.founders.iter().filter(|(name, _)| **name != config.listed_as);
        // Members that are added later are assumed to use this member's scheme.
        let dials = config.advertise_peer.iter().any(Url::is_secure)
            || others.any(|(_, urls)| urls.iter().any(Url::is_secure));
        let reads = dials && !config.peer_tls.makes_certificate();
        let client = || Client::new(config.peer_tls.options.clone(), b"").map(Arc::new);
        Ok(Self {
            clients: server(&config.client_tls, &config.advertise_client, "clients")?,
            members: server(&config.peer_tls, &config.advertise_peer, "members")?,
            to_members: reads.then(client).transpose().or_kind(ErrorKind::Tls)?,
        })
    }

    /// Finishes the setup that depends on the data directory: generated certificates and the stored
    /// peer URLs.
    pub(crate) fn complete<'a>(
        mut self,
        config: &Config,
        data_dir: &Path,
        mut others: impl Iterator<Item = &'a String>,
    ) -> Result<Self, Error> {
        let ports = [
            (&mut self.clients, &config.client_tls, "client"),
            (&mut self.members, &config.peer_tls, "peer"),
        ];
        for (server, tls, name) in ports {
            if server.is_none() && tls.is_used {
                *server = Some(tls_server(tls, data_dir, name)?);
            }
        }
        let dials = config.advertise_peer.iter().any(Url::is_secure)
            || others.any(|url| url.parse::<Url>().is_ok_and(|url| url.is_secure()));
        if self.to_members.is_none() && dials {
            self.to_members = Some(tls_client(&config.peer_tls, data_dir)?);
        }
        Ok(self)
    }
}

/// Sets up TLS for the port called `name`, generating its certificate if necessary.
pub(crate) fn tls_server(
    tls: &PortTls,
    data_dir: &Path,
    name: &str,
) -> Result<SharedServer, Error> {
    tls.complete(data_dir, name).and_then(Server::new).map(Arc::new).or_kind(ErrorKind::Tls)
}

/// Sets up TLS for connections to peers, generating the certificate if necessary.
pub(crate) fn tls_client(tls: &PortTls, data_dir: &Path) -> Result<SharedClient, Error> {
    let client = tls.complete(data_dir, "peer").and_then(|options| Client::new(options, b""));
    client.map(Arc::new).or_kind(ErrorKind::Tls)
}

fn warn(options: &Options, advertised: &[Url], audience: &str) {
    let hosts = advertised.iter().filter(|url| url.is_secure()).map(Url::server_name);
    for problem in host_warnings(options, hosts) {
        tracing::warn!("{audience} will reject this member: {problem}");
    }
    for warning in crl_warnings(options) {
        tracing::warn!("{warning}");
    }
}
