//! Connects to one endpoint over TCP or a Unix socket, with or without TLS.
//!
//! ```text
//!   http://h:p    plain             h:p   as the flags say: with --cacert, --cert or --key, or
//!   https://h:p   TLS                     --insecure-transport=false, it is TLS
//!   unix://path   a socket          unixs://path   a socket with TLS
//! ```
//! With those flags, `ctl` also uses TLS for `unix://`, and rejects a discovered `http://` URL.

use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use hyper_util::rt::TokioIo;
use quorate_common::causes::innermost;
use quorate_common::stream::Stream;
use quorate_common::tls;
use quorate_common::tls::client::SharedClient;
use quorate_common::url::Url;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::Notify;
use tonic::codegen::Service;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};

/// Connects to one endpoint.
#[derive(Clone)]
pub struct Connector {
    /// The endpoint to connect to.
    pub place: DialTarget,
    /// The last TLS error.
    pub trouble: LastTlsError,
    /// Notified when the server first sends data or closes the connection.
    first_read: Arc<Notify>,
}

/// The address and TLS configuration of an endpoint.
#[derive(Clone)]
pub struct DialTarget {
    /// The endpoint's URL.
    pub url: Url,
    /// Set if the connection uses TLS.
    pub tls: Option<SharedClient>,
}

impl fmt::Display for DialTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url = &self.url;
        if url.is_file() { f.write_str(url.address().0) } else { f.write_str(&url.authority()) }
    }
}

/// A shared slot for the last TLS error. Calls retry until they time out, so their own error does
/// not reveal the cause.
#[derive(Clone, Default)]
pub struct LastTlsError(Arc<Mutex<Option<String>>>);

impl LastTlsError {
    /// Takes the message.
    pub fn take(&self) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Returns whether an error is stored.
    pub fn is_set(&self) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// Stores an error, replacing the previous one.
    pub fn set(&self, reason: String) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(reason);
    }
}

/// A connection that records TLS errors. A server can reject a client certificate after the
/// handshake, and the HTTP library hides the reason.
pub struct Watched {
    stream: Stream,
    tls_error: LastTlsError,
    /// `None` after the first read completes.
    first_read: Option<Arc<Notify>>,
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.stream).poll_read(context, buffer);
        if let Poll::Ready(Err(error)) = &result
            && let Some(reason) = tls::refusal(error)
        {
            self.tls_error.set(format!("the TLS connection was closed: {reason}"));
        }
        if let Some(first_read) = self.first_read.take_if(|_| result.is_ready()) {
            first_read.notify_one();
        }
        result
    }
}

impl AsyncWrite for Watched {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl Connector {
    /// Creates a connector that records TLS errors in the given slot.
    pub fn new(target: DialTarget, tls_error: LastTlsError) -> Self {
        Self { place: target, trouble: tls_error, first_read: Arc::default() }
    }

    /// Opens a gRPC channel. Given a timeout, it also waits for the server's first bytes, because
    /// the kernel accepts connections even for a hung process.
    pub async fn channel(
        self,
        endpoint: &Endpoint,
        timeout: Option<Duration>,
    ) -> Result<Channel, String> {
        let first_read = Arc::clone(&self.first_read);
        let channel = endpoint
            .connect_with_connector(self)
            .await
            .map_err(|error| innermost(&error).to_string())?;
        if let Some(timeout) = timeout {
            let first_read = tokio::time::timeout(timeout, first_read.notified()).await;
            first_read.map_err(|_| "the server accepted the connection but did not respond")?;
        }
        Ok(channel)
    }

    /// Connects, and performs the TLS handshake if required.
    pub async fn connect(self) -> io::Result<TokioIo<Watched>> {
        let DialTarget { url, tls } = &self.place;
        let mut stream = if url.is_file() {
            Stream::Unix(UnixStream::connect(url.address().0).await?)
        } else {
            let stream = TcpStream::connect(url.address()).await?;
            stream.set_nodelay(true)?;
            Stream::Tcp(stream)
        };
        if let Some(tls) = tls {
            stream = tls.connect(stream, url.server_name()).await.map_err(|error| {
                let reason = error.to_string();
                self.trouble.set(format!("{}: {reason}", self.place));
                io::Error::other(reason)
            })?;
        }
        Ok(TokioIo::new(Watched {
            stream,
            tls_error: self.trouble,
            first_read: Some(self.first_read),
        }))
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Watched>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<TokioIo<Watched>>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        Box::pin(self.clone().connect())
    }
}
