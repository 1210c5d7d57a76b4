//! Opens outgoing connections, with TLS if the URL requires it.

use std::io;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use crate::causes::innermost;
use crate::platform;
use crate::stream::Stream;
use crate::tls::client::Client;
use crate::url::Url;

/// How long an attempt to connect may take, for each address of a member.
const CONNECT: Duration = Duration::from_secs(1);

/// How long TLS may take to begin.
const HANDSHAKE: Duration = Duration::from_secs(2);

/// The keep-alive interval of TCP. A connection without an answer is closed after as long again.
const KEEPALIVE: Duration = Duration::from_secs(2);

/// Connects to a URL, and begins TLS if it asks for that.
pub async fn open(url: &Url, tls: Option<&Client>) -> Result<Stream, String> {
    let stream = connect_tcp(url).await?;
    configure(&stream).map_err(|error| format!("cannot configure the socket: {error}"))?;
    if !url.is_secure() {
        return Ok(Stream::Tcp(stream));
    }
    let Some(tls) = tls else { return Err("peer TLS is not configured on this member".to_owned()) };
    let secured = timeout(HANDSHAKE, tls.connect(stream, url.address().0)).await;
    secured.map_err(|_| format!("TLS handshake timed out after {HANDSHAKE:?}"))?
}

/// Tries the addresses of a URL one after the other. Looking them up may take as long as it does.
async fn connect_tcp(url: &Url) -> Result<TcpStream, String> {
    let addresses = lookup_host(url.address()).await.map_err(|error| error.to_string())?;
    let mut trouble = "the host name does not resolve".to_owned();
    for address in addresses {
        match timeout(CONNECT, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => trouble = error.to_string(),
            Err(_) => trouble = format!("connection to {address} timed out after {CONNECT:?}"),
        }
    }
    Err(trouble)
}

/// Has the system send small messages at once, and close a connection whose other end has gone.
pub fn configure(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    let keepalive =
        TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE).with_retries(1);
    socket.set_tcp_keepalive(&keepalive)?;
    platform::set_tcp_user_timeout(&socket, 2 * KEEPALIVE)
}

/// The innermost cause of an error: only that says what has happened to a connection.
pub fn describe(error: &(dyn std::error::Error + 'static)) -> String {
    let innermost = innermost(error);
    let cause = innermost.downcast_ref::<io::Error>().map(io::Error::kind);
    match cause {
        // TLS says at length that no farewell has come.
        Some(io::ErrorKind::UnexpectedEof) => "connection closed".to_owned(),
        Some(_) | None => innermost.to_string(),
    }
}
