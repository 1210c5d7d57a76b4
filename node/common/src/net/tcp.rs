//! Opens outgoing connections, with TLS if the URL requires it.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use quorate_core::link::TimeoutScale;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpSocket, TcpStream, UnixStream, lookup_host};
use tokio::time::timeout;

use crate::causes::innermost;
use crate::platform;
use crate::stream::Stream;
use crate::tls::client::{Client, SharedClient};
use crate::url::Url;

/// The timeout for each of a host's addresses.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// The TCP keep-alive interval. An unresponsive connection is closed after a second interval.
const KEEPALIVE: Duration = Duration::from_secs(2);

/// How a member connects to its peers.
#[derive(Clone, Default)]
pub struct Dialer {
    /// For the URLs that require TLS.
    pub tls: Option<SharedClient>,
    /// The local address of TCP connections; by default, the system selects one.
    pub source: Option<IpAddr>,
}

/// A failure to connect, with a message for the operator.
#[derive(Debug)]
pub enum DialError {
    /// An address of the host refused the connection, and no other accepted it.
    Refused(String),
    /// Any other failure.
    Other(String),
}

impl From<io::Error> for DialError {
    fn from(error: io::Error) -> Self {
        let is_refused = error.kind() == io::ErrorKind::ConnectionRefused;
        if is_refused { Self::Refused(error.to_string()) } else { Self::Other(error.to_string()) }
    }
}

impl From<String> for DialError {
    fn from(message: String) -> Self {
        Self::Other(message)
    }
}

impl From<DialError> for String {
    fn from(error: DialError) -> Self {
        let (DialError::Refused(message) | DialError::Other(message)) = error;
        message
    }
}

impl Dialer {
    /// Like [`open`], from the source address and with timeouts that `scale` lengthens.
    pub async fn dial(&self, url: &Url, scale: TimeoutScale) -> Result<Stream, DialError> {
        open_from(self.source, url, self.tls.as_deref(), scale).await
    }
}

/// Connects to a URL, with TLS if its scheme requires it.
pub async fn open(url: &Url, tls: Option<&Client>) -> Result<Stream, String> {
    Ok(open_from(None, url, tls, TimeoutScale::default()).await?)
}

async fn open_from(
    source: Option<IpAddr>,
    url: &Url,
    tls: Option<&Client>,
    scale: TimeoutScale,
) -> Result<Stream, DialError> {
    let stream = if url.is_file() {
        Stream::Unix(UnixStream::connect(url.address().0).await?)
    } else {
        let stream = connect_tcp(source, url, scale.time(CONNECT_TIMEOUT)).await?;
        configure(&stream, scale)
            .map_err(|error| format!("cannot configure the socket: {error}"))?;
        Stream::Tcp(stream)
    };
    if !url.is_secure() {
        return Ok(stream);
    }
    let tls = tls.ok_or_else(|| "peer TLS is not configured on this member".to_owned())?;
    let limit = scale.time(HANDSHAKE_TIMEOUT);
    let secured = timeout(limit, tls.connect(stream, url.server_name())).await;
    let secured = secured.map_err(|_| format!("TLS handshake timed out after {limit:?}"))?;
    Ok(secured.map_err(|error| error.to_string())?)
}

/// Tries each of the host's addresses in turn. The DNS lookup has no timeout.
async fn connect_tcp(
    source: Option<IpAddr>,
    url: &Url,
    limit: Duration,
) -> Result<TcpStream, DialError> {
    let addresses = lookup_host(url.address()).await.map_err(|error| error.to_string())?;
    let mut failure = None;
    for address in addresses {
        let error = match timeout(limit, connect_from(source, address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => DialError::from(error),
            Err(_) => format!("connection to {address} timed out after {limit:?}").into(),
        };
        // A name often has an address that this host cannot use, such as ::1 without IPv6.
        if !matches!(failure, Some(DialError::Refused(_))) {
            failure = Some(error);
        }
    }
    Err(failure.unwrap_or_else(|| "the host name does not resolve".to_owned().into()))
}

/// Ignores a source address from which `target` cannot be reached.
async fn connect_from(source: Option<IpAddr>, target: SocketAddr) -> io::Result<TcpStream> {
    let reaches = |source: &IpAddr| {
        source.is_ipv4() == target.is_ipv4() && (!source.is_loopback() || target.ip().is_loopback())
    };
    let Some(source) = source.filter(reaches) else { return TcpStream::connect(target).await };
    let socket = if source.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.bind((source, 0).into()).map_err(|error| {
        io::Error::other(format!("SetMemberLocalAddr: cannot connect from {source}: {error}"))
    })?;
    socket.connect(target).await
}

/// Disables Nagle's algorithm, and enables keep-alives and a timeout to detect a dead peer.
pub fn configure(stream: &TcpStream, scale: TimeoutScale) -> io::Result<()> {
    let interval = scale.time(KEEPALIVE);
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    let keepalive = TcpKeepalive::new().with_time(interval).with_interval(interval).with_retries(1);
    socket.set_tcp_keepalive(&keepalive)?;
    platform::set_tcp_user_timeout(&socket, 2 * interval)
}

/// Keeps data that TCP cannot send yet out of the kernel, where nothing could overtake it.
pub fn limit_unsent_data(stream: &TcpStream) {
    // Without this option, a sudden loss of bandwidth only delays heartbeats for longer.
    let _ = platform::set_tcp_notsent_lowat(&SockRef::from(stream), 32 << 10);
}

/// Describes a connection error by its root cause, which is the only informative part.
pub fn describe(error: &(dyn std::error::Error + 'static)) -> String {
    let innermost = innermost(error);
    let cause = innermost.downcast_ref::<io::Error>().map(io::Error::kind);
    match cause {
        // The TLS error for a missing `close_notify` is verbose.
        Some(io::ErrorKind::UnexpectedEof) => "connection closed".to_owned(),
        Some(_) | None => innermost.to_string(),
    }
}
