//! Checks that a connection starts with TLS if its listen URL is `https`, and without TLS if it is
//! `http`.
//!
//! Mismatches are logged. A plain HTTP client on a TLS port also gets an HTTP error.

use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::time::timeout;

use crate::logging::throttle::Throttle;
use crate::stream::Stream;
use crate::tls::server::SharedServer;

const TIME: Duration = Duration::from_secs(10);
/// The first byte of a TLS connection.
const TLS: u8 = 0x16;

const ANSWER: &[u8] = b"HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\n\r\n\
                        Client sent an HTTP request to an HTTPS server.\n";

/// Detects and negotiates TLS for the connections of a port.
pub struct Handshake {
    /// `client` or `peer`, for the log.
    endpoint: &'static str,
    accepts: Accepts,
    tls: Option<SharedServer>,
    log: Throttle,
}

/// The protocols that a port's URLs allow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Accepts {
    /// No TLS.
    Plain,
    /// TLS.
    Tls,
    /// Either.
    Both,
}

impl Accepts {
    /// Combines the protocols of two URLs that share a port.
    pub fn and(self, other: Self) -> Self {
        if self == other { self } else { Self::Both }
    }
}

enum Refused {
    /// The client closed the connection without sending anything, as TCP health checks do.
    Closed,
    /// The handshake failed for this reason.
    Wrong(String),
}

impl Handshake {
    /// Creates the handshake for a port that accepts the given protocols.
    pub fn new(endpoint: &'static str, accepts: Accepts, tls: Option<SharedServer>) -> Self {
        Self { endpoint, accepts, tls, log: Throttle::default() }
    }

    /// Waits for the first byte, and performs the TLS handshake if needed. On failure, closes the
    /// connection and returns `None`. Rejections are logged.
    pub async fn begin(&self, stream: Stream) -> Option<Stream> {
        let from = stream.tcp().and_then(|stream| stream.peer_addr().ok());
        match self.try_begin(stream).await {
            Ok(stream) => Some(stream),
            Err(Refused::Closed) => None,
            Err(Refused::Wrong(why)) => {
                self.log(from, &why);
                None
            }
        }
    }

    async fn try_begin(&self, stream: Stream) -> Result<Stream, Refused> {
        if self.accepts != Accepts::Tls {
            let first = first_byte(&stream).await?;
            if first != TLS {
                return Ok(stream);
            }
        }
        let Some(tls) = self.tls.as_ref().filter(|_| self.accepts != Accepts::Plain) else {
            return Err(Refused::Wrong(
                "the client uses TLS, but the listen URL is http://".to_owned(),
            ));
        };
        let work = async {
            let first = first_byte(&stream).await?;
            if first == TLS {
                return tls.accept(stream).await.map_err(Refused::Wrong);
            }
            if !first.is_ascii_alphabetic() {
                return Err(Refused::Wrong("the client uses neither TLS nor HTTP".to_owned()));
            }
            answer(stream).await;
            Err(Refused::Wrong(
                "the client uses plain HTTP, but the listen URL is https://".to_owned(),
            ))
        };
        let late = |_| Refused::Wrong(format!("TLS handshake timed out after {TIME:?}"));
        timeout(TIME, work).await.map_err(late)?
    }

    fn log(&self, from: Option<SocketAddr>, why: &str) {
        if let Some(others) = self.log.line() {
            let (endpoint, remote_addr) = (self.endpoint, from.map(|from| from.to_string()));
            tracing::warn!(
                remote_addr,
                "rejected connection on {endpoint} endpoint: {why}{others}"
            );
        }
    }
}

/// Peeks at the first byte.
async fn first_byte(stream: &Stream) -> Result<u8, Refused> {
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
        Ok(_) | Err(_) => Err(Refused::Closed),
    }
}

/// Responds to a plain HTTP request as Go servers do, ignoring errors.
async fn answer(mut stream: Stream) {
    // Closing a socket with unread data resets the connection, which can discard the response.
    if stream.read(&mut vec![0; 4096]).await.is_ok() {
        let _ = stream.write_all(ANSWER).await;
    }
}
