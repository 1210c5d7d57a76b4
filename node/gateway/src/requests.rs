//! Transcodes the body of a JSON request to gRPC messages.
//!
//! ```text
//!   {"create_request":{..}} {"cancel_re..     pieces of text, of any size
//!                          |                  where an object ends, it is decoded
//!   flag, length | message |                  what the service reads
//! ```
//! A unary call uses the first object, and treats an empty body as `{}`. As in etcd, the rest is
//! ignored.
//!
//! Once an object is known to be large, it reserves memory and gets a receive deadline, like a
//! large gRPC message.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use quorate_core::api::{Failure, Unavailable};
use quorate_core::limits::LargeRequests;
use quorate_core::request::RequestLimits;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::PREFIX;
use crate::decode::decode;
use crate::schema::Method;

/// The JSON bytes allowed per byte of `--max-request-bytes`.
const JSON_EXPANSION: usize = 4;

/// Returns the JSON size limit for messages of up to `limit` bytes, which includes gRPC's overhead.
pub fn max_json_bytes(limit: usize) -> usize {
    limit.saturating_sub(RequestLimits::OVERHEAD).saturating_mul(JSON_EXPANSION).max(limit)
}

type Message = Option<Result<Bytes, Status>>;

/// The memory that all large requests share.
pub trait Budget: Send + Sync {
    /// Waits until `bytes` are reserved for the next message.
    fn reserve(&self, bytes: usize) -> BoxFuture<'_, Result<(), Status>>;

    /// Releases the reserved memory.
    fn release(&self);

    /// Returns a future that completes once the client has stopped sending.
    fn stalled(&self) -> BoxFuture<'static, ()>;
}

/// The messages of one request.
pub struct JsonRequests(State);

enum State {
    Idle(Box<Reader>),
    Reading(Pin<Box<dyn Future<Output = (Box<Reader>, Message)> + Send>>),
    Ended,
}

struct Reader {
    body: Body,
    method: &'static Method,
    /// Received JSON that is not decoded yet. Consuming an object does not move the rest.
    text: BytesMut,
    scan: Scan,
    /// The JSON size limit, and the body's length if the client declared it.
    limit: usize,
    length: Option<usize>,
    budget: Option<Box<dyn Budget>>,
    /// The deadline for receiving the current object, if it is large.
    deadline: Option<BoxFuture<'static, ()>>,
    has_read: bool,
}

/// Finds the end of an object, visiting each byte once.
#[derive(Default)]
pub(super) struct Scan {
    at: usize,
    depth: usize,
    in_quotes: bool,
    is_escaped: bool,
}

impl JsonRequests {
    /// Wraps a body whose `length` may be known. `limit` is the maximum size of an encoded message.
    pub(crate) fn new(
        body: Body,
        method: &'static Method,
        limit: usize,
        length: Option<usize>,
    ) -> Self {
        Self(State::Idle(Box::new(Reader {
            body,
            method,
            text: BytesMut::new(),
            scan: Scan::default(),
            limit: max_json_bytes(limit),
            length,
            budget: None,
            deadline: None,
            has_read: false,
        })))
    }

    /// Charges large objects to `budget`.
    pub fn charge_to(&mut self, budget: Box<dyn Budget>) {
        if let State::Idle(reader) = &mut self.0 {
            reader.budget = Some(budget);
        }
    }

    /// Polls for the next message, including its gRPC prefix.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<Message> {
        loop {
            match std::mem::replace(&mut self.0, State::Ended) {
                State::Idle(mut reader) => {
                    self.0 = State::Reading(Box::pin(async move {
                        let message = reader.next().await;
                        (reader, message)
                    }));
                }
                State::Reading(mut reading) => {
                    let Poll::Ready((reader, message)) = reading.as_mut().poll(context) else {
                        self.0 = State::Reading(reading);
                        return Poll::Pending;
                    };
                    if matches!(message, Some(Ok(_))) {
                        self.0 = State::Idle(reader);
                    }
                    return Poll::Ready(message);
                }
                State::Ended => return Poll::Ready(None),
            }
        }
    }
}

impl Reader {
    async fn next(&mut self) -> Message {
        if self.has_read && !self.method.takes_stream {
            return None;
        }
        if let Some(budget) = &self.budget {
            budget.release(); // The previous message is done.
        }
        loop {
            if let Some(end) = self.scan.end(&self.text) {
                return Some(self.message(end));
            }
            let chunk = match self.next_chunk().await {
                Ok(Some(chunk)) => chunk,
                Ok(None) => return self.finish(),
                Err(status) => return Some(Err(status)),
            };
            if let Err(status) = self.reserve(chunk.len()).await {
                return Some(Err(status));
            }
            self.text.extend_from_slice(&chunk);
        }
    }

    async fn next_chunk(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            let frame = self.body.frame();
            let frame = match &mut self.deadline {
                Some(stalled) => tokio::select! {
                    biased;
                    () = stalled => Err(timed_out()),
                    frame = frame => Ok(frame),
                },
                None => Ok(frame.await),
            };
            match frame?.transpose()?.map(|frame| frame.into_data()) {
                Some(Ok(chunk)) => return Ok(Some(chunk)),
                Some(Err(_trailers)) => {}
                None => return Ok(None),
            }
        }
    }

    /// Enforces the size limit, and waits for memory if `more` bytes make the request large.
    async fn reserve(&mut self, more: usize) -> Result<(), Status> {
        let length = self.text.len() + more;
        if length > self.limit {
            let text = format!("received text larger than max ({length} vs. {})", self.limit);
            return Err(Status::new(Code::ResourceExhausted, text));
        }
        if self.deadline.is_none() && LargeRequests::is_large(length) {
            let expected = self.length.unwrap_or(self.limit).clamp(length, self.limit);
            if let Some(budget) = &self.budget {
                budget.reserve(expected).await?;
                self.deadline = Some(budget.stalled());
            }
        }
        Ok(())
    }

    /// Transcodes the object that ends at `end`.
    fn message(&mut self, end: usize) -> Result<Bytes, Status> {
        let mut out = vec![0; PREFIX];
        decode(&self.text[..end], self.method.request, &mut out)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let length = u32::try_from(out.len() - PREFIX);
        let length =
            length.map_err(|_| Status::resource_exhausted("the message is 4 GiB or larger"))?;
        out[1..PREFIX].copy_from_slice(&length.to_be_bytes());
        self.text.advance(end);
        (self.scan, self.deadline, self.has_read) = (Scan::default(), None, true);
        Ok(out.into())
    }

    /// Handles the end of the body when no complete object is buffered.
    fn finish(&mut self) -> Message {
        if !self.text.iter().all(u8::is_ascii_whitespace) {
            return Some(self.message(self.text.len()));
        }
        (!self.method.takes_stream).then(|| {
            self.has_read = true;
            Ok(Bytes::from_static(&[0; PREFIX]))
        })
    }
}

fn timed_out() -> Status {
    let (code, message) = Failure::from(Unavailable::Timeout).status();
    Status::new(Code::from_i32(code.number()), message)
}

impl Scan {
    /// Returns the end of the first object, or `None` if it is incomplete. Anything else extends to
    /// the end of `text`, so that the decoder reports the error.
    pub(super) fn end(&mut self, text: &[u8]) -> Option<usize> {
        while let Some(byte) = text.get(self.at) {
            self.at += 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.in_quotes => self.is_escaped = true,
                b'"' if self.depth > 0 => self.in_quotes = !self.in_quotes,
                _ if self.in_quotes => {}
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' if self.depth > 1 => self.depth -= 1,
                b'}' | b']' => return Some(self.at),
                byte if self.depth == 0 && !byte.is_ascii_whitespace() => return Some(text.len()),
                _ => {}
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::Full;

    use super::*;

    /// Moving it would take quadratic time for a body of many small objects.
    #[tokio::test]
    async fn consuming_an_object_does_not_move_the_rest() {
        let body = Body::new(Full::new(Bytes::from("{}".repeat(100))));
        let method = Method::at("/etcdserverpb.Watch/Watch").unwrap();
        let State::Idle(mut reader) = JsonRequests::new(body, method, 1000, None).0 else {
            panic!()
        };
        reader.next().await.unwrap().unwrap();
        let third = reader.text[2..].as_ptr();
        reader.next().await.unwrap().unwrap();
        assert_eq!(reader.text.as_ptr(), third);
    }
}
