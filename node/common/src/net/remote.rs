//! What a server knows about the remote end of a connection.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use http::Extensions;

use crate::stream::Stream;
use crate::tls::names::common_name;

/// Where the calls of a client's version count.
#[derive(Clone, Copy, Debug)]
pub struct VersionPlace(pub usize);

/// Whom a connection is from.
#[derive(Debug)]
pub struct Remote {
    /// Where it comes from; none if that is this machine's file system.
    pub address: Option<SocketAddr>,
    /// The name in the client's certificate, which was checked.
    pub certificate: Option<Arc<str>>,
    /// The number of the connection among those of its port.
    pub number: u64,
    /// When it connected.
    pub since: Instant,
    /// Which version the client is of, for the metrics: its first call says so.
    pub version: OnceLock<VersionPlace>,
}

impl Remote {
    /// Whom it is from, as the connection with this number.
    pub fn new(stream: &Stream, number: u64) -> Remote {
        let address = stream.tcp().and_then(|stream| stream.peer_addr().ok());
        let certificate = match stream {
            Stream::Tcp(_) | Stream::Unix(_) => None,
            Stream::Tls(stream) => {
                let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
                certificates.first().and_then(common_name).filter(|name| !name.is_empty())
            }
        };
        let (since, version) = (Instant::now(), OnceLock::new());
        Remote { address, certificate: certificate.map(Arc::from), number, since, version }
    }

    /// Where the client of a request is.
    pub fn ip_in(extensions: &Extensions) -> Option<IpAddr> {
        extensions.get::<Arc<Self>>().and_then(|remote| remote.address).map(|from| from.ip())
    }

    /// The same, as if its client had shown no certificate.
    pub fn without_certificate(&self) -> Arc<Self> {
        let Self { address, number, since, .. } = *self;
        Arc::new(Self { address, certificate: None, number, since, version: OnceLock::new() })
    }
}
