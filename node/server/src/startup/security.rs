//! Prepares TLS for the ports of a member and for its connections to others.
//!
//! Files that the flags name are read before the data directory is touched, so that a start that
//! fails for one of them has changed nothing. Certificates that the member makes for itself are kept
//! in that directory, and come later.
//!
//! Not here: what the flags mean (`config/tls.rs`), TLS itself (`node/common/src/tls/`).

use std::path::Path;
use std::sync::Arc;

use quorate_common::tls::client::{Client, SharedClient};
use quorate_common::tls::server::{Server, SharedServer};
use quorate_common::tls::{Options, doubts_about_revoked, problems_of};
use quorate_common::url::Url;

use crate::config::{Config, PortTls};

/// What begins TLS; none where no URL asks for it.
pub struct Security {
    /// With clients.
    pub clients: Option<SharedServer>,
    /// With members that connect.
    pub members: Option<SharedServer>,
    /// With members that this one connects to.
    pub to_members: Option<SharedClient>,
}

impl Security {
    /// Reads all files that the flags name. What is wrong with them but does not keep the member
    /// from serving is logged.
    pub fn read(config: &Config) -> Result<Self, String> {
        if let Some(jwt) = &config.auth.jwt {
            jwt.check()?;
        }
        let server = |tls: &PortTls, advertised, whom| -> Result<Option<SharedServer>, String> {
            tls.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
            if tls.is_used && !tls.makes_certificate() {
                warn(&tls.options, advertised, whom);
                return Ok(Some(Arc::new(Server::new(tls.options.clone())?)));
            }
            if let Some(pair) = &tls.options.own {
                let file = pair.certificate.display();
                tracing::warn!("{file} is not used: no URL for {whom} begins with https://");
            }
            Ok(None)
        };
        let mut others = config.founders.iter().filter(|(name, _)| **name != config.listed_as);
        // Members may be added later. Their URLs are like those of this one.
        let dials = config.advertise_peer.iter().any(Url::is_secure)
            || others.any(|(_, urls)| urls.iter().any(Url::is_secure));
        let reads = dials && !config.peer_tls.makes_certificate();
        let client = || Client::new(config.peer_tls.options.clone(), b"").map(Arc::new);
        Ok(Self {
            clients: server(&config.client_tls, &config.advertise_client, "clients")?,
            members: server(&config.peer_tls, &config.advertise_peer, "members")?,
            to_members: reads.then(client).transpose()?,
        })
    }

    /// Adds what needs the data directory: certificates that the member makes for itself, and the
    /// URLs of the other members.
    pub fn complete<'a>(
        mut self,
        config: &Config,
        data_dir: &Path,
        mut others: impl Iterator<Item = &'a String>,
    ) -> Result<Self, String> {
        let ports = [
            (&mut self.clients, &config.client_tls, "client"),
            (&mut self.members, &config.peer_tls, "peer"),
        ];
        for (server, tls, name) in ports {
            if server.is_none() && tls.is_used {
                *server = Some(Arc::new(Server::new(tls.complete(data_dir, name)?)?));
            }
        }
        let dials = config.advertise_peer.iter().any(Url::is_secure)
            || others.any(|url| url.parse::<Url>().is_ok_and(|url| url.is_secure()));
        if self.to_members.is_none() && dials {
            let options = config.peer_tls.complete(data_dir, "peer")?;
            self.to_members = Some(Arc::new(Client::new(options, b"")?));
        }
        Ok(self)
    }
}

fn warn(options: &Options, advertised: &[Url], whom: &str) {
    let hosts = advertised.iter().filter(|url| url.is_secure()).map(Url::server_name);
    for problem in problems_of(options, hosts) {
        tracing::warn!("{whom} will reject this member: {problem}");
    }
    for doubt in doubts_about_revoked(options) {
        tracing::warn!("{doubt}");
    }
}
