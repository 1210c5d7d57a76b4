//! Encodes a message piece by piece as its client reads, and loads the values of each piece.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes};
use futures_util::{Stream, StreamExt, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use quorate_common::grpc::framing::PREFIX;
use quorate_common::grpc::protocol::status;
use quorate_core::limits::LoadKind;
use quorate_core::store::{LazyMessage, PIECE_BYTES, Values};
use tokio::runtime::Handle;
use tonic::Status;
use tonic::body::Body;

use super::ticket::NextPiece;
use super::{FailureMode, Ticket};
use crate::diagnostics::slow::Report;
use crate::member::Member;
use crate::member::queues::stream::trailers;

/// Dropping the keys of a longer message can take more than a millisecond.
const LARGE_DROP_BYTES: usize = 1 << 20;

/// The unsent part of a message.
pub(crate) struct Pieces {
    member: Arc<Member>,
    message: LazyMessage,
    /// `None` if the member itself reads the message.
    ticket: Option<Arc<Ticket>>,
    failing: FailureMode,
    /// Completed when the message is sent or abandoned.
    report: Option<(Box<Report>, LoadTime)>,
}

/// The time spent loading and encoding a response, without the waits for its client.
#[derive(Clone, Debug, Default)]
pub(crate) struct LoadTime(Arc<AtomicU64>);

/// Puts gRPC's flag and length before a message. Returns `None` if it is too long for that.
pub(crate) fn framed(message: LazyMessage) -> Option<LazyMessage> {
    let mut prefix = Vec::with_capacity(PREFIX);
    prefix.put_u8(0);
    prefix.put_u32(u32::try_from(message.len()).ok()?);
    let mut framed = LazyMessage::default();
    framed.push_bytes(prefix.into());
    framed.append(message);
    Some(framed)
}

/// Makes a body of pieces, which ends with the status of the first error.
pub(crate) fn into_body(
    pieces: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
) -> Body {
    let frames = stream::unfold(Some(Box::pin(pieces)), |pieces| async {
        let mut pieces = pieces?;
        let status = match pieces.next().await {
            Some(Ok(piece)) => return Some((Ok::<_, Status>(Frame::data(piece)), Some(pieces))),
            Some(Err(status)) => status,
            None => Status::ok(""),
        };
        Some((Ok(Frame::trailers(trailers(&status))), None))
    });
    Body::new(StreamBody::new(frames.fuse()))
}

impl Pieces {
    /// The ticket must have [started a stream](Ticket::start_stream).
    pub(crate) fn new(
        member: Arc<Member>,
        message: LazyMessage,
        ticket: Option<Arc<Ticket>>,
        failing: FailureMode,
    ) -> Self {
        Self { member, message, ticket, failing, report: None }
    }

    /// Adds the time of the pieces to a call's report.
    pub(crate) fn complete(&mut self, report: Box<Report>) -> LoadTime {
        self.report.insert((report, LoadTime::default())).1.clone()
    }

    /// Returns the next piece, if any is left.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        if self.message.is_empty() {
            return Ok(None);
        }
        let Some(ticket) = self.ticket.clone() else {
            return self.encode(PIECE_BYTES, &mut Values::deferred()).await.map(Some);
        };
        let NextPiece { max_bytes, mut values, permit } = ticket.next_piece().await;
        let piece = self.encode(max_bytes, &mut values).await?;
        ticket.finish_piece(values);
        Ok(Some(permit.attach(piece)))
    }

    async fn encode(&mut self, max_bytes: usize, values: &mut Values) -> Result<Bytes, Status> {
        let (member, mut start) = (&self.member, Instant::now());
        let piece = loop {
            let polled = self.message.next_slice(|| member.store(), max_bytes, values);
            if let Poll::Ready(piece) = polled {
                break piece;
            }
            let mut kind = LoadKind::First;
            if let Some(ticket) = &self.ticket {
                let (borrowed, since) = (ticket.borrow_values(values.memory()), Instant::now());
                kind = borrowed.await.map_err(|canceled| self.failing.status(canceled))?;
                start += since.elapsed();
            }
            let loaded = match kind {
                LoadKind::First => member.load_and_cache(values).await,
                LoadKind::Repeated => member.loads.load_again(values).await,
            };
            loaded.map_err(status)?;
        };
        member.loads.count_hits(values);
        if let Some((_, time)) = &self.report {
            time.0.fetch_add(start.elapsed().as_nanos() as u64, Relaxed);
        }
        piece.map_err(|removed| self.failing.status(removed))
    }

    pub(crate) fn into_stream(self) -> impl Stream<Item = Result<Bytes, Status>> + Send {
        stream::try_unfold(self, |mut pieces| async {
            Ok(pieces.next().await?.map(|piece| (piece, pieces)))
        })
    }
}

impl Drop for Pieces {
    fn drop(&mut self) {
        if let Some((mut report, time)) = self.report.take() {
            report.add_load_time(time.get());
            self.member.calls().record_call(&report);
        }
        // Free a large unread message on a blocking thread, so that it does not delay other
        // clients.
        if self.message.len() > LARGE_DROP_BYTES
            && let Ok(runtime) = Handle::try_current()
        {
            let message = std::mem::take(&mut self.message);
            runtime.spawn_blocking(move || drop(message));
        }
    }
}

impl LoadTime {
    pub(crate) fn get(&self) -> Duration {
        Duration::from_nanos(self.0.load(Relaxed))
    }
}
