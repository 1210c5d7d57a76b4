//! The JSON gateway over a WebSocket. Browsers cannot write to a request body once the response has
//! started, which a client must do to cancel a watch.
//!
//! ```text
//!   message  {"create_request":{..}}  -->  text of the request's body
//!   message  {"result":{..}}          <--  a line of the response
//! ```
//! The token is sent as `Sec-WebSocket-Protocol: Bearer, TOKEN`, the only header that a script can
//! set. Closing the socket cancels the call.
//!
//! A client that does not read causes no buffering: long lines are sent in fragments, and the next
//! fragment or ping is processed only after the previous write completes.

use bytes::Bytes;
use futures_util::SinkExt;
use http::header::{
    AUTHORIZATION, CONNECTION, HeaderMap, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY,
    SEC_WEBSOCKET_PROTOCOL, UPGRADE,
};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use quorate_gateway::DrainedBody;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Error;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::Frame as Fragment;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Message, Role, WebSocketConfig};
use tonic::Status;
use tonic::body::Body;

use super::metered::Metered;
use crate::grpc::request_body::Share;

const BEARER: &str = "Bearer";
/// The size at which an incomplete line is sent as a fragment.
const FRAGMENT_BYTES: usize = 64 << 10;
const READ_BUFFER_BYTES: usize = 16 << 10;
/// The header size of a client's ping or pong frame.
const CONTROL_HEADER_BYTES: usize = 6;

type Socket = WebSocketStream<Metered<TokioIo<Upgraded>>>;

/// Returns whether the request is a WebSocket upgrade.
pub fn is_upgrade(headers: &HeaderMap) -> bool {
    let upgrade = headers.get(UPGRADE).and_then(|value| value.to_str().ok());
    upgrade.is_some_and(|value| value.eq_ignore_ascii_case("websocket"))
        && headers.contains_key(SEC_WEBSOCKET_KEY)
}

/// Copies the token from `Sec-WebSocket-Protocol` to the `authorization` metadata.
pub fn read_token(headers: &HeaderMap, metadata: &mut HeaderMap) {
    let protocol = headers.get(SEC_WEBSOCKET_PROTOCOL).and_then(|value| value.to_str().ok());
    let token =
        protocol.and_then(|value| value.strip_prefix(BEARER)?.trim_start().strip_prefix(','));
    if let Some(token) = token.and_then(|token| HeaderValue::try_from(token.trim()).ok()) {
        metadata.insert(AUTHORIZATION, token);
    }
}

/// Accepts the upgrade, and passes incoming messages of up to `limit` bytes to `call` as its
/// request body.
pub fn open<F>(
    mut request: Request<DrainedBody>,
    (share, limit): (Share, usize),
    call: impl FnOnce(Body) -> F + Send + 'static,
) -> Response<Body>
where
    F: Future<Output = Response<Body>> + Send + 'static,
{
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    let key = request.headers().get(SEC_WEBSOCKET_KEY).map(HeaderValue::as_bytes);
    if let Ok(accept) = HeaderValue::try_from(derive_accept_key(key.unwrap_or_default())) {
        headers.insert(SEC_WEBSOCKET_ACCEPT, accept);
    }
    let protocol = request.headers().get(SEC_WEBSOCKET_PROTOCOL);
    if protocol.is_some_and(|value| value.as_bytes().starts_with(BEARER.as_bytes())) {
        headers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(BEARER));
    }
    let upgraded = hyper::upgrade::on(&mut request);
    tokio::spawn(async move {
        let Ok(stream) = upgraded.await else { return };
        let limits =
            WebSocketConfig::default().max_message_size(Some(limit)).max_frame_size(Some(limit));
        let (stream, limits) = (
            Metered::new(TokioIo::new(stream), share, limit),
            limits.read_buffer_size(READ_BUFFER_BYTES),
        );
        let socket = WebSocketStream::from_raw_socket(stream, Role::Server, Some(limits));
        // An error means that the client disconnected.
        let _ = serve(socket.await, call).await;
    });
    response
}

async fn serve<F>(mut socket: Socket, call: impl FnOnce(Body) -> F) -> Result<(), Error>
where
    F: Future<Output = Response<Body>>,
{
    let (requests, incoming) = mpsc::channel::<Result<Frame<Bytes>, Status>>(1);
    let call = call(Body::new(StreamBody::new(ReceiverStream::new(incoming))));
    let mut call = std::pin::pin!(call);
    let (mut response, mut line) = (None::<Body>, Line::default());
    // The client's latest message, until the call accepts it.
    let mut pending = None::<Bytes>;
    // A large message keeps its reservation until the call has consumed it.
    let mut is_held = false;
    loop {
        tokio::select! {
            head = &mut call, if response.is_none() => response = Some(head.into_body()),
            Some(frame) = next(&mut response) => {
                let Some(Ok(frame)) = frame else { break };
                let Some(bytes) = frame.data_ref() else { continue };
                for chunk in bytes.split_inclusive(|byte| *byte == b'\n') {
                    line.add(chunk, &mut socket).await?;
                }
            }
            permit = requests.reserve(), if pending.is_some() || is_held => match (pending.take(), permit) {
                (Some(text), Ok(permit)) => permit.send(Ok(Frame::data(text))),
                // An error means that the call has stopped reading, but is still running.
                (None, _) | (_, Err(_)) => {
                    is_held = false;
                    socket.get_mut().end_message();
                }
            },
            message = socket.next(), if pending.is_none() && !is_held => match message.transpose()? {
                Some(message @ (Message::Text(_) | Message::Binary(_))) => {
                    is_held = socket.get_ref().has_reservation();
                    if !is_held {
                        socket.get_mut().end_message();
                    }
                    pending = Some(message.into_data());
                }
                Some(message @ (Message::Ping(_) | Message::Pong(_) | Message::Frame(_))) => {
                    socket.get_mut().discount(CONTROL_HEADER_BYTES + message.len());
                    socket.flush().await?;
                }
                Some(Message::Close(_)) => return socket.flush().await,
                None => return Ok(()),
            },
        }
    }
    if line.is_begun || !line.text.is_empty() {
        line.send(true, &mut socket).await?;
    }
    socket.close(None).await
}

/// Returns the next frame of the response, or `None` if the response has not started.
async fn next(response: &mut Option<Body>) -> Option<Option<Result<Frame<Bytes>, Status>>> {
    Some(response.as_mut()?.frame().await)
}

/// The response line that is being sent as one message.
#[derive(Default)]
struct Line {
    /// The unsent bytes.
    text: Vec<u8>,
    /// Whether a fragment has been sent.
    is_begun: bool,
}

impl Line {
    /// Appends a chunk, and sends the buffer if the line is complete or long.
    async fn add(&mut self, chunk: &[u8], socket: &mut Socket) -> Result<(), Error> {
        self.text.extend_from_slice(chunk);
        let is_final = self.text.pop_if(|last| *last == b'\n').is_some();
        // Do not split a UTF-8 character.
        let is_long =
            self.text.len() >= FRAGMENT_BYTES && self.text.last().is_some_and(u8::is_ascii);
        if is_final || is_long { self.send(is_final, socket).await } else { Ok(()) }
    }

    async fn send(&mut self, is_final: bool, socket: &mut Socket) -> Result<(), Error> {
        let text = String::from_utf8(std::mem::take(&mut self.text));
        let text =
            text.unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned());
        let was_begun = std::mem::replace(&mut self.is_begun, !is_final);
        let kind = OpCode::Data(if was_begun { Data::Continue } else { Data::Text });
        socket.send(Message::Frame(Fragment::message(text, kind, is_final))).await
    }
}
