//! TLS for outgoing connections, from a member to its peers or from a client to a cluster.

use std::io;
use std::sync::Arc;

use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::reload::Reloaded;
use super::revocation::Revocations;
use super::session::Session;
use super::{Options, explain, files, names, trust};
use crate::stream::Stream;

/// Performs the client side of TLS handshakes.
pub struct Client {
    config: Arc<Reloaded<ClientConfig>>,
    revoked: Revocations,
}

impl Client {
    /// Loads the configured files. `protocol` is offered by ALPN unless it is empty.
    pub fn new(options: Options, protocol: &'static [u8]) -> Result<Self, String> {
        let files = options.files();
        let revoked = Revocations::new(&options, !options.accepts_any_server)?;
        let shared = revoked.clone();
        let load = move || configure(&options, protocol, &shared);
        Ok(Self { config: Reloaded::new("TLS certificates", files, load)?, revoked })
    }

    /// Performs the TLS handshake with `host`. An error of TLS, unlike one of the network, has the
    /// kind `InvalidData`.
    pub async fn connect(&self, stream: Stream, host: &str) -> io::Result<Stream> {
        let name = ServerName::try_from(host.to_owned()).map_err(|_| {
            let reason = format!("\"{host}\" is not a valid TLS server name");
            io::Error::new(io::ErrorKind::InvalidData, reason)
        })?;
        self.revoked.refresh().await;
        let connector = TlsConnector::from(self.config.get().await);
        match connector.connect(name, stream).await {
            Ok(stream) => Ok(Stream::Tls(Box::new(Session::new(stream.into(), &self.revoked)))),
            Err(error) => Err(io::Error::new(
                error.kind(),
                format!("TLS handshake failed: {}", explain(&error)),
            )),
        }
    }
}

/// Reads the client certificate and its key, if the options name one. Every reload passes through
/// here, so a renewed certificate cannot give a proxy a common name either.
pub fn identity(options: &Options) -> Result<Option<CertifiedKey>, String> {
    let Some(pair) = options.outgoing.as_ref().or(options.own.as_ref()) else { return Ok(None) };
    let identity = files::identity(pair)?;
    if let Some(flag) = options.anonymous_unless
        && let Some(name) = names::common_name(&identity.cert[0])
            .map_err(|error| format!("{}: {error}", pair.certificate.display()))?
    {
        // The first words are etcd's.
        return Err(format!(
            "cert has non empty Common Name ({name}): {}: every client without a token would act as \
             that user; use a certificate without a common name, or allow this with {flag}",
            pair.certificate.display()
        ));
    }
    Ok(Some(identity))
}

fn configure(
    options: &Options,
    protocol: &[u8],
    revoked: &Revocations,
) -> Result<ClientConfig, String> {
    let builder = ClientConfig::builder_with_provider(options.provider())
        .with_protocol_versions(&options.versions.list())
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(trust::server_verifier(options, revoked)?);
    let mut config = match identity(options)? {
        None => builder.with_no_client_auth(),
        Some(identity) => {
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
        }
    };
    // A resumed session skips certificate verification, so it could outlive the certificate.
    config.resumption = Resumption::disabled();
    if !protocol.is_empty() {
        config.alpn_protocols = vec![protocol.to_vec()];
    }
    Ok(config)
}

/// A shared TLS client.
pub type SharedClient = Arc<Client>;
