//! TLS for incoming connections.

use std::path::Path;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::server::NoServerSessionStorage;
use tokio_rustls::rustls::sign::SingleCertAndKey;

use super::addresses::Addresses;
use super::reload::Reloaded;
use super::revocation::Revocations;
use super::session::Session;
use super::trust::Trust;
use super::{Options, explain, files, names};
use crate::stream::Stream;

/// The ALPN protocols. gRPC uses the first.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// Performs the server side of TLS handshakes.
pub struct Server {
    /// The configuration, and when its first certificate expires.
    config: Arc<Reloaded<(Arc<ServerConfig>, Option<i64>)>>,
    revoked: Revocations,
    /// None if addresses are not checked.
    addresses: Option<Addresses>,
}

impl Server {
    /// Loads the configured files.
    pub fn new(options: Options) -> Result<Self, String> {
        let (files, addresses) = (options.files(), options.checks_address.then(Addresses::default));
        let revoked = Revocations::new(&options, options.asks_clients)?;
        let shared = revoked.clone();
        let load = move || Ok((Arc::new(configure(&options, &shared)?), expiry(&options)));
        Ok(Self { config: Reloaded::new("TLS certificates", files, load)?, revoked, addresses })
    }

    /// Returns the Unix time at which the first of the loaded certificates expires.
    pub async fn expiry(&self) -> Option<i64> {
        self.config.get().await.1
    }

    /// Returns whether a file has changed, but cannot be loaded.
    pub async fn has_invalid_file(&self) -> bool {
        self.revoked.refresh().await;
        self.config.get().await;
        self.config.has_failed() || self.revoked.has_failed()
    }

    /// Returns how often changed files have been loaded.
    pub fn reloads(&self) -> u64 {
        self.config.reloads() + self.revoked.reloads()
    }

    /// Performs the TLS handshake, and verifies the client's address if configured.
    pub async fn accept(&self, stream: Stream) -> Result<Stream, String> {
        self.revoked.refresh().await;
        let acceptor = TlsAcceptor::from(Arc::clone(&self.config.get().await.0));
        let stream = acceptor.accept(stream).await.map_err(|error| explain(&error))?;
        let (socket, session) = stream.get_ref();
        if let Some(addresses) = &self.addresses
            && let (Some(Ok(from)), Some([certificate, ..])) =
                (socket.tcp().map(TcpStream::peer_addr), session.peer_certificates())
        {
            addresses.check(&names::names_in(certificate), from.ip()).await?;
        }
        Ok(Stream::Tls(Box::new(Session::new(stream.into(), &self.revoked))))
    }
}

fn expiry(options: &Options) -> Option<i64> {
    let times = |path: &Path| {
        files::certificates(path).into_iter().flatten().filter_map(|it| names::not_after(&it))
    };
    let own = options.own.iter().chain(&options.outgoing).flat_map(|it| times(&it.certificate));
    // A bundle often keeps the CAs that were replaced.
    own.chain(options.trusted.as_ref().and_then(|path| times(path).max())).min()
}

fn configure(options: &Options, revoked: &Revocations) -> Result<ServerConfig, String> {
    let Some(pair) = &options.own else { return Err("no certificate is configured".to_owned()) };
    let builder = ServerConfig::builder_with_provider(options.provider())
        .with_protocol_versions(&options.versions.list())
        .map_err(|error| error.to_string())?;
    let builder = if options.asks_clients {
        builder.with_client_cert_verifier(Trust::new(options, revoked)?)
    } else {
        builder.with_no_client_auth()
    };
    let identity = files::identity(pair)?;
    if let Some(when) = names::not_valid(&identity.cert[0]) {
        tracing::warn!(
            "the certificate in {} {when}: remote hosts will reject it",
            pair.certificate.display()
        );
    }
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
    if options.asks_clients {
        // A resumed session skips certificate verification, so it could outlive the certificate.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
    Ok(config)
}

/// A server that several listeners share.
pub type SharedServer = Arc<Server>;
