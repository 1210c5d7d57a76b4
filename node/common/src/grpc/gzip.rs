//! Decompresses gRPC requests, so that the services see only plain messages.
//!
//! The size limit and the budget for large requests apply to the decompressed size. That is
//! measured in a first pass that stores nothing, so a small message cannot allocate memory before
//! it is admitted. Responses are never compressed.

use std::io::{self, Read};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use flate2::bufread::MultiGzDecoder;
use futures_util::stream::{BoxStream, StreamExt, try_unfold};
use http_body_util::BodyExt;
use quorate_core::api::Unavailable;
use quorate_core::limits::LargeRequests;
use quorate_gateway::DrainedBody;
use tonic::Status;

use super::framing::PREFIX;
use super::protocol::status;
use super::request_body::Share;

/// Returns the decompressed messages of `body`, each with its prefix and at most `limit` bytes
/// long.
pub(crate) fn messages(
    body: DrainedBody,
    limit: usize,
    takes_stream: bool,
    share: Share,
) -> BoxStream<'static, Result<Bytes, Status>> {
    let reader = Reader { body, unread: Bytes::new(), limit, share };
    let next = move |(mut reader, is_first): (Reader, bool)| async move {
        if takes_stream {
            reader.share.leave();
        }
        if !reader.has_more().await? {
            return Ok(None);
        }
        if !takes_stream && !is_first {
            return Err(super::request_body::second_message());
        }
        Ok(Some((reader.message().await?, (reader, false))))
    };
    try_unfold((reader, true), next).fuse().boxed()
}

struct Reader {
    body: DrainedBody,
    unread: Bytes,
    limit: usize,
    share: Share,
}

impl Reader {
    async fn message(&mut self) -> Result<Bytes, Status> {
        let mut prefix = self.read(PREFIX).await?;
        let (flag, length, limit) = (prefix.get_u8(), prefix.get_u32() as usize, self.limit);
        if flag > 1 {
            return Err(Status::internal(format!(
                "grpc: received unexpected payload format {flag}"
            )));
        }
        if length > limit {
            let text = format!("grpc: received message larger than max ({length} vs. {limit})");
            return Err(Status::resource_exhausted(text));
        }
        // A large message must not wait for admission while it is in memory, so it reserves the
        // maximum before it is read.
        let (is_compressed, is_large) = (flag == 1, LargeRequests::is_large(length));
        self.share.enter(if is_compressed && is_large { limit } else { length }).await?;
        let stalled = self.share.stalled();
        let payload = tokio::select! {
            biased;
            payload = self.read(length) => payload?,
            () = stalled => return Err(status(Unavailable::Timeout)),
        };
        if !is_compressed {
            return framed(&payload[..], length);
        }
        let size = decompressed_size(&payload, limit)?;
        if !is_large {
            self.share.enter(size).await?;
        }
        framed(MultiGzDecoder::new(&payload[..]), size)
    }

    async fn read(&mut self, length: usize) -> Result<BytesMut, Status> {
        let mut bytes = BytesMut::with_capacity(length);
        while bytes.len() < length {
            if !self.has_more().await? {
                return Err(Status::internal("the request ended in the middle of a message"));
            }
            bytes.put((&mut self.unread).take(length - bytes.len()));
        }
        Ok(bytes)
    }

    /// Waits for at least one unread byte, or for the end of the body.
    async fn has_more(&mut self) -> Result<bool, Status> {
        while self.unread.is_empty() {
            let Some(frame) = self.body.frame().await else { return Ok(false) };
            let frame = frame.map_err(|error| Status::from_error(error.into()))?;
            self.unread = frame.into_data().unwrap_or_default();
        }
        Ok(true)
    }
}

fn decompressed_size(payload: &[u8], limit: usize) -> Result<usize, Status> {
    let mut plain = MultiGzDecoder::new(payload).take((limit as u64).saturating_add(1));
    let size = io::copy(&mut plain, &mut io::sink()).map_err(|error| invalid(&error))?;
    usize::try_from(size).ok().filter(|size| *size <= limit).ok_or_else(|| {
        let text = format!("grpc: received message after decompression larger than max {limit}");
        Status::resource_exhausted(text)
    })
}

/// Reads an uncompressed message of `size` bytes, and adds its prefix.
fn framed(mut plain: impl Read, size: usize) -> Result<Bytes, Status> {
    let length = u32::try_from(size)
        .map_err(|_| Status::resource_exhausted("the request is larger than 4 GiB"))?;
    let mut message = vec![0; PREFIX + size];
    message[1..PREFIX].copy_from_slice(&length.to_be_bytes());
    plain.read_exact(&mut message[PREFIX..]).map_err(|error| invalid(&error))?;
    Ok(message.into())
}

fn invalid(error: &io::Error) -> Status {
    Status::internal(format!("grpc: failed to decompress the received message: {error}"))
}
