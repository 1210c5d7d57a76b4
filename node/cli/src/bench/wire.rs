//! A minimal gRPC client that uses as little CPU as possible.
//!
//! The load generator shares cores with the server, so its own work distorts the results. This
//! client uses HTTP/2 directly, with cloned headers and pre-encoded frames. A general client would
//! rebuild both for each request, and pass them to another task. This one neither retries nor
//! reconnects.

use std::fmt;
use std::future::poll_fn;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::uri::PathAndQuery;
use http::{HeaderMap, Method, Request, Uri, Version};
use prost::Message;
use tokio::net::TcpStream;

use super::access::Access;

/// The length of the gRPC prefix: one byte "compressed", four bytes of length.
pub(crate) const PREFIX: usize = 5;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Large enough that flow control never delays a response.
const WINDOW: u32 = 16 << 20;

/// The error of a call.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The call failed, but the connection is still usable.
    Rejected(String),
    /// The connection is broken.
    Broken(String),
}

/// A connection that many clients share. Clones use the same socket.
#[derive(Clone)]
pub(crate) struct Connection {
    requests: SendRequest<Bytes>,
    head: Request<()>,
}

impl Connection {
    /// Connects to `authority` (host:port) for calls of the one method `path`.
    pub(crate) async fn open(authority: &str, path: &str, access: &Access) -> Result<Self, String> {
        let failed = |error: &dyn fmt::Display| format!("cannot connect to {authority}: {error}");
        let head = head(authority, path, access).map_err(|error| failed(&error))?;
        let dialled = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(authority)).await;
        let socket = match dialled {
            Ok(connected) => connected.map_err(|error| failed(&error))?,
            Err(_) => return Err(failed(&"timed out waiting for a response")),
        };
        socket.set_nodelay(true).map_err(|error| failed(&error))?;
        let socket = access.handshake(socket, authority).await.map_err(|error| failed(&error))?;
        let (requests, connection) = h2::client::Builder::new()
            .initial_window_size(WINDOW)
            .initial_connection_window_size(WINDOW)
            .handshake(socket)
            .await
            .map_err(|error| failed(&error))?;
        // If the connection fails, the calls on it return the same error.
        tokio::spawn(connection);
        Ok(Self { requests, head })
    }

    /// Returns a handle for calls of another method on the same socket.
    pub(crate) fn with_method(&self, path: &'static str) -> Self {
        let (mut other, mut uri) = (self.clone(), self.head.uri().clone().into_parts());
        uri.path_and_query = Some(PathAndQuery::from_static(path));
        *other.head.uri_mut() = Uri::from_parts(uri).expect("only the path has changed");
        other
    }

    /// Returns the endpoint and the method.
    pub(crate) fn uri(&self) -> &Uri {
        self.head.uri()
    }

    /// Sends one framed message, and waits for the response.
    pub(crate) fn call(&mut self, frame: Bytes) -> impl Future<Output = Result<Bytes, Failure>> {
        self.call_keeping(frame, usize::MAX)
    }

    /// Like `call`, but discards the rest of the response once `bytes` have been received.
    pub(crate) async fn call_keeping(
        &mut self,
        frame: Bytes,
        bytes: usize,
    ) -> Result<Bytes, Failure> {
        poll_fn(|cx| self.requests.poll_ready(cx)).await?;
        let (response, mut body) = self.requests.send_request(self.head.clone(), false)?;
        body.send_data(frame, true)?;
        let (head, mut body) = response.await?.into_parts();
        let (mut message, mut received) = (Chunks::default(), 0);
        while let Some(chunk) = body.data().await {
            let chunk = chunk?;
            body.flow_control().release_capacity(chunk.len())?;
            let is_kept = received < bytes;
            received += chunk.len();
            if is_kept {
                message.push(chunk);
            }
        }
        match body.trailers().await? {
            Some(trailers) => check_status(&trailers)?,
            // A response without a body has its status in the headers.
            None => check_status(&head.headers)?,
        }
        strip_prefix(message.take(), received)
    }

    /// Opens a stream in both directions.
    pub(crate) async fn stream(&mut self) -> Result<(Outgoing, Incoming), Failure> {
        poll_fn(|cx| self.requests.poll_ready(cx)).await?;
        let (response, body) = self.requests.send_request(self.head.clone(), false)?;
        Ok((
            Outgoing { body },
            Incoming { state: Reading::Head(response), buffer: BytesMut::new() },
        ))
    }
}

/// The sending half of a stream.
pub(crate) struct Outgoing {
    body: SendStream<Bytes>,
}

/// The receiving half of a stream.
pub(crate) struct Incoming {
    state: Reading,
    /// Received bytes that have not been returned yet.
    buffer: BytesMut,
}

enum Reading {
    Head(ResponseFuture),
    Body(RecvStream),
}

impl Outgoing {
    /// Sends one frame.
    pub(crate) fn send(&mut self, frame: Bytes) -> Result<(), Failure> {
        Ok(self.body.send_data(frame, false)?)
    }
}

impl Incoming {
    /// Returns the next message. The end of the stream is an error, since no workload expects it.
    pub(crate) async fn next(&mut self) -> Result<Bytes, Failure> {
        loop {
            if let Some(message) = self.take_message() {
                return Ok(message);
            }
            let chunk = match &mut self.state {
                Reading::Head(response) => {
                    let body = response.await?.into_body();
                    self.state = Reading::Body(body);
                    continue;
                }
                Reading::Body(body) => {
                    let Some(chunk) = body.data().await else {
                        let trailers = body.trailers().await?.unwrap_or_default();
                        check_status(&trailers)?;
                        return Err(Failure::Broken("the stream ended".to_owned()));
                    };
                    let chunk = chunk?;
                    body.flow_control().release_capacity(chunk.len())?;
                    chunk
                }
            };
            self.buffer.extend_from_slice(&chunk);
        }
    }

    /// Takes a complete message from the buffer, if there is one.
    fn take_message(&mut self) -> Option<Bytes> {
        let length = self.buffer.get(1..PREFIX)?;
        let length = u32::from_be_bytes(length.try_into().ok()?) as usize;
        if self.buffer.len() < PREFIX + length {
            return None;
        }
        self.buffer.advance(PREFIX);
        Some(self.buffer.split_to(length).freeze())
    }
}

/// Collects the chunks of a message. A single chunk is not copied.
#[derive(Default)]
struct Chunks {
    first: Bytes,
    rest: BytesMut,
}

impl Chunks {
    fn push(&mut self, chunk: Bytes) {
        if self.first.is_empty() {
            self.first = chunk;
            return;
        }
        if self.rest.is_empty() {
            self.rest.extend_from_slice(&self.first);
        }
        self.rest.extend_from_slice(&chunk);
    }

    fn take(self) -> Bytes {
        if self.rest.is_empty() { self.first } else { self.rest.freeze() }
    }
}

/// Encodes a message with its gRPC prefix.
pub(crate) fn frame(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut frame = BytesMut::with_capacity(PREFIX + length);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(length).expect("sizes are bounded by the arguments"));
    message.encode(&mut frame).expect("the buffer grows");
    frame.freeze()
}

impl Failure {
    /// Whether it has gRPC's code `Unavailable`, as etcd's timeouts and leader changes do.
    pub(crate) fn is_unavailable(&self) -> bool {
        matches!(self, Self::Rejected(text) if text.ends_with("(code 14)"))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Rejected(text) | Self::Broken(text)) = self;
        f.write_str(text)
    }
}

impl From<h2::Error> for Failure {
    fn from(error: h2::Error) -> Self {
        // A stream that was reset says nothing about the connection.
        if error.is_reset() {
            Self::Rejected(error.to_string())
        } else {
            Self::Broken(error.to_string())
        }
    }
}

fn head(authority: &str, path: &str, access: &Access) -> Result<Request<()>, http::Error> {
    let scheme = if access.is_encrypted() { "https" } else { "http" };
    let uri = Uri::builder().scheme(scheme).authority(authority).path_and_query(path).build()?;
    let mut head = Request::builder()
        .method(Method::POST)
        .version(Version::HTTP_2)
        .uri(uri)
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())?;
    if let Some(token) = &access.token {
        head.headers_mut().insert("token", token.clone());
    }
    Ok(head)
}

fn check_status(headers: &HeaderMap) -> Result<(), Failure> {
    match headers.get("grpc-status").map(|code| code.as_bytes()) {
        Some(b"0") => Ok(()),
        Some(code) => {
            let code = String::from_utf8_lossy(code);
            let message = headers.get("grpc-message").map_or(&b""[..], |text| text.as_bytes());
            Err(Failure::Rejected(format!("{} (code {code})", percent_decode(message))))
        }
        None => Err(Failure::Rejected("the response has no gRPC status".to_owned())),
    }
}

/// Decodes the percent encoding of a gRPC message. A percent sign without two digits stays.
fn percent_decode(mut encoded: &[u8]) -> String {
    let mut plain = Vec::with_capacity(encoded.len());
    while let Some((first, rest)) = encoded.split_first() {
        let code = rest.get(..2).and_then(|digits| std::str::from_utf8(digits).ok());
        match code.and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) if *first == b'%' => {
                plain.push(byte);
                encoded = &rest[2..];
            }
            Some(_) | None => {
                plain.push(*first);
                encoded = rest;
            }
        }
    }
    String::from_utf8_lossy(&plain).into_owned()
}

/// Validates and removes the gRPC prefix. `received` includes any discarded bytes.
fn strip_prefix(mut message: Bytes, received: usize) -> Result<Bytes, Failure> {
    if message.len() < PREFIX {
        return Err(Failure::Rejected("the response has no message".to_owned()));
    }
    if message.get_u8() != 0 {
        return Err(Failure::Rejected("compressed responses are not supported".to_owned()));
    }
    if message.get_u32() as usize != received - PREFIX {
        return Err(Failure::Rejected("the response has the wrong length".to_owned()));
    }
    Ok(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_messages_are_percent_decoded() {
        assert_eq!(percent_decode(b"etcdserver:%20too%20large%21"), "etcdserver: too large!");
        assert_eq!(percent_decode(b"100%, 5%zz %4"), "100%, 5%zz %4");
    }
}
