//! The bytes of a connection: on a plain socket, or encrypted.
//!
//! Not here: how TLS begins (`tls/`).

use std::io::{self, IoSlice};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Instant;

use http::Extensions;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsStream;

use crate::serve::observe::metrics::calls::VersionPlace;
use crate::tls::names::common_name;

/// A connection.
pub enum Stream {
    /// Over the network.
    Tcp(TcpStream),
    /// On this machine.
    Unix(UnixStream),
    /// Over the network, encrypted.
    Tls(Box<TlsStream<TcpStream>>),
}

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

impl Stream {
    /// Whom it is from, as the connection with this number.
    pub fn remote(&self, number: u64) -> Remote {
        let address = self.tcp().and_then(|stream| stream.peer_addr().ok());
        let certificate = match self {
            Self::Tcp(_) | Self::Unix(_) => None,
            Self::Tls(stream) => {
                let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
                certificates.first().and_then(common_name).filter(|name| !name.is_empty())
            }
        };
        let (since, version) = (Instant::now(), OnceLock::new());
        Remote { address, certificate: certificate.map(Arc::from), number, since, version }
    }

    /// Whether nobody can read along.
    pub fn is_encrypted(&self) -> bool {
        match self {
            Self::Tcp(_) | Self::Unix(_) => false,
            Self::Tls(_) => true,
        }
    }

    /// The socket below, if it is one of the network.
    pub fn tcp(&self) -> Option<&TcpStream> {
        match self {
            Self::Tcp(stream) => Some(stream),
            Self::Unix(_) => None,
            Self::Tls(stream) => Some(stream.get_ref().0),
        }
    }
}

/// Calls the same method of whichever stream it is.
macro_rules! each {
    ($stream:expr, $inner:ident => $call:expr) => {
        match $stream {
            Stream::Tcp($inner) => $call,
            Stream::Unix($inner) => $call,
            Stream::Tls($inner) => $call,
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        each!(self.get_mut(), inner => Pin::new(inner).poll_read(context, buffer))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        each!(self.get_mut(), inner => Pin::new(inner).poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        each!(self.get_mut(), inner => Pin::new(inner).poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        each!(self, inner => inner.is_write_vectored())
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        each!(self.get_mut(), inner => Pin::new(inner).poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        each!(self.get_mut(), inner => Pin::new(inner).poll_shutdown(context))
    }
}
