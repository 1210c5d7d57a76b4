//! What a server knows about the remote end of a connection.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use http::Extensions;

use crate::stream::Stream;
use crate::tls::names::common_name;

/// The index of a client version in the per-version metrics.
#[derive(Clone, Copy, Debug)]
pub struct VersionIndex(pub usize);

/// The client of a connection.
#[derive(Debug)]
pub struct Remote {
    /// The client's address, or `None` for a Unix socket.
    pub address: Option<SocketAddr>,
    /// The common name of the client's verified certificate.
    pub certificate: Option<Arc<str>>,
    /// The connection's number, unique per port.
    pub number: u64,
    /// When it connected.
    pub since: Instant,
    /// The client's version for metrics, taken from its first call.
    pub version: OnceLock<VersionIndex>,
}

impl Remote {
    /// Describes the client of `stream`, which is connection `number`.
    pub fn new(stream: &Stream, number: u64) -> Remote {
        let address = stream.tcp().and_then(|stream| stream.peer_addr().ok());
        let certificate = match stream {
            Stream::Tcp(_) | Stream::Unix(_) => None,
            // A name that is not text belongs to no user.
            Stream::Tls(session) => {
                session.certificate().and_then(|it| common_name(it).ok().flatten())
            }
        };
        let (since, version) = (Instant::now(), OnceLock::new());
        Remote { address, certificate: certificate.map(Arc::from), number, since, version }
    }

    /// Returns the client's IP address from a request's extensions.
    pub fn ip_in(extensions: &Extensions) -> Option<IpAddr> {
        extensions.get::<Arc<Self>>().and_then(|remote| remote.address).map(|from| from.ip())
    }

    /// Returns a copy without the certificate.
    pub fn without_certificate(&self) -> Arc<Self> {
        let Self { address, number, since, .. } = *self;
        Arc::new(Self { address, certificate: None, number, since, version: OnceLock::new() })
    }
}
