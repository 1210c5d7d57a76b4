//! An established TLS connection, which fails once the other side's certificate is revoked.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsStream;
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::revocation::{Revocable, Revocations};
use crate::stream::Stream;

/// Either side of a TLS connection.
pub struct Session {
    stream: TlsStream<Stream>,
    /// `None` without a CRL.
    revocable: Option<Arc<Revocable>>,
}

impl Session {
    /// Wraps a connection whose handshake is complete.
    pub(super) fn new(stream: TlsStream<Stream>, revoked: &Revocations) -> Self {
        Self { revocable: revoked.follow(&stream), stream }
    }

    /// Returns the underlying socket.
    pub(crate) fn socket(&self) -> &Stream {
        self.stream.get_ref().0
    }

    /// Returns the other side's own certificate, if it has presented one.
    pub(crate) fn certificate(&self) -> Option<&CertificateDer<'static>> {
        self.stream.get_ref().1.peer_certificates()?.first()
    }

    fn writer(&mut self, context: &Context<'_>) -> io::Result<Pin<&mut TlsStream<Stream>>> {
        if let Some(revocable) = &self.revocable {
            revocable.check_write(context)?;
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl AsyncRead for Session {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(revocable) = &self.revocable {
            revocable.check_read(context)?;
        }
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Session {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.writer(context)?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.writer(context)?.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer(context)?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer(context)?.poll_shutdown(context)
    }
}
