//! Checks that a connection starts with TLS if its listen URL is `https`, and without TLS if it is
//! `http`.
//!
//! Mismatches are logged. A plain HTTP client on a TLS port also gets an HTTP error.

use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::time::Duration;

use quorate_core::link::TimeoutScale;
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::time::timeout;

use crate::logging::throttle::Throttle;
use crate::stream::Stream;
use crate::tls::server::SharedServer;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of a TLS connection.
const TLS_HANDSHAKE_RECORD: u8 = 0x16;

const PLAIN_HTTP_RESPONSE: &[u8] = b"HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\n\r\n\
                        Client sent an HTTP request to an HTTPS server.\n";

/// Detects and negotiates TLS for the connections of a port.
pub(crate) struct Handshake {
    /// `client` or `peer`, for the log.
    endpoint: &'static str,
    accepts: Accepts,
    tls: Option<SharedServer>,
    log: Throttle,
    timeout: Duration,
}

/// The protocols that a port's URLs allow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Accepts {
    /// No TLS.
    Plain,
    /// TLS.
    Tls,
    /// Either.
    Both,
}

impl Accepts {
    /// Combines the protocols of two URLs that share a port.
    pub(crate) fn and(self, other: Self) -> Self {
        if self == other { self } else { Self::Both }
    }
}

enum HandshakeError {
    /// The client closed the connection without sending anything, as TCP health checks do.
    Closed,
    /// The handshake failed for this reason.
    Failed(String),
}

impl Handshake {
    /// Creates the handshake for a port that accepts the given protocols.
    pub(crate) fn new(
        endpoint: &'static str,
        accepts: Accepts,
        tls: Option<SharedServer>,
        scale: TimeoutScale,
    ) -> Self {
        let timeout = scale.time(HANDSHAKE_TIMEOUT);
        Self { endpoint, accepts, tls, log: Throttle::default(), timeout }
    }

    /// Waits for the first byte, and performs the TLS handshake if needed. On failure, closes the
    /// connection and returns `None`. Rejections are logged.
    pub(crate) async fn accept(&self, stream: Stream) -> Option<Stream> {
        let from = stream.tcp().and_then(|stream| stream.peer_addr().ok());
        match self.try_accept(stream).await {
            Ok(stream) => Some(stream),
            Err(HandshakeError::Closed) => None,
            Err(HandshakeError::Failed(reason)) => {
                self.log(from, &reason);
                None
            }
        }
    }

    async fn try_accept(&self, stream: Stream) -> Result<Stream, HandshakeError> {
        if self.accepts != Accepts::Tls {
            let first = first_byte(&stream).await?;
            if first != TLS_HANDSHAKE_RECORD {
                return Ok(stream);
            }
        }
        let Some(tls) = self.tls.as_ref().filter(|_| self.accepts != Accepts::Plain) else {
            return Err(HandshakeError::Failed(
                "the client uses TLS, but the listen URL is http://".to_owned(),
            ));
        };
        let work = async {
            let first = first_byte(&stream).await?;
            if first == TLS_HANDSHAKE_RECORD {
                return tls.accept(stream).await.map_err(HandshakeError::Failed);
            }
            if !first.is_ascii_alphabetic() {
                return Err(HandshakeError::Failed(
                    "the client uses neither TLS nor HTTP".to_owned(),
                ));
            }
            reject_plain_http(stream).await;
            Err(HandshakeError::Failed(
                "the client uses plain HTTP, but the listen URL is https://".to_owned(),
            ))
        };
        let timed_out =
            |_| HandshakeError::Failed(format!("TLS handshake timed out after {:?}", self.timeout));
        timeout(self.timeout, work).await.map_err(timed_out)?
    }

    fn log(&self, from: Option<SocketAddr>, reason: &str) {
        if let Some(suppressed) = self.log.line() {
            let (endpoint, remote_addr) = (self.endpoint, from.map(|from| from.to_string()));
            tracing::warn!(
                remote_addr,
                "rejected connection on {endpoint} endpoint: {reason}{suppressed}"
            );
        }
    }
}

/// Peeks at the first byte.
async fn first_byte(stream: &Stream) -> Result<u8, HandshakeError> {
    let mut first = [MaybeUninit::new(0)];
    let mut peek = |socket: SockRef<'_>| socket.peek(&mut first);
    let peeked = match stream {
        Stream::Tcp(socket) => socket.async_io(Interest::READABLE, || peek(socket.into())).await,
        Stream::Unix(socket) => socket.async_io(Interest::READABLE, || peek(socket.into())).await,
        Stream::Tls(_) => unreachable!("TLS begins after the first byte"),
    };
    match peeked {
        // SAFETY: the byte was initialized above.
        Ok(1) => Ok(unsafe { first[0].assume_init() }),
        Ok(_) | Err(_) => Err(HandshakeError::Closed),
    }
}

/// Responds to a plain HTTP request as Go servers do, ignoring errors.
async fn reject_plain_http(mut stream: Stream) {
    // Closing a socket with unread data resets the connection, which can discard the response.
    if stream.read(&mut vec![0; 4096]).await.is_ok() {
        let _ = stream.write_all(PLAIN_HTTP_RESPONSE).await;
    }
}
