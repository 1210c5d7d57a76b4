//! The gateway over a websocket, for scripts in browsers: they cannot write into a request that is
//! answered already, as a watcher must who wants to end one of his watches.
//!
//! ```text
//!   message  {"create_request":{..}}  -->  text of the request's body
//!   message  {"result":{..}}          <--  a line of the response
//! ```
//! The token comes in the header `Sec-WebSocket-Protocol: Bearer, TOKEN`, the only one that a script can
//! set. When the client closes the socket, its call ends.
//!
//! Not here: what is in the messages (`requests.rs`, `responses.rs`).

use bytes::Bytes;
use futures_util::SinkExt;
use http::header::{
    AUTHORIZATION, CONNECTION, HeaderMap, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY,
    SEC_WEBSOCKET_PROTOCOL, UPGRADE,
};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{Message, Role, WebSocketConfig};
use tonic::Status;
use tonic::body::Body;

const BEARER: &str = "Bearer";

type Socket = WebSocketStream<TokioIo<Upgraded>>;

/// Whether a client wants one.
pub fn is_wanted(headers: &HeaderMap) -> bool {
    let upgrade = headers.get(UPGRADE).and_then(|value| value.to_str().ok());
    upgrade.is_some_and(|value| value.eq_ignore_ascii_case("websocket"))
        && headers.contains_key(SEC_WEBSOCKET_KEY)
}

/// The token of a script, as others send it.
pub fn read_token(headers: &HeaderMap, metadata: &mut HeaderMap) {
    let protocol = headers.get(SEC_WEBSOCKET_PROTOCOL).and_then(|value| value.to_str().ok());
    let token =
        protocol.and_then(|value| value.strip_prefix(BEARER)?.trim_start().strip_prefix(','));
    if let Some(token) = token.and_then(|token| HeaderValue::try_from(token.trim()).ok()) {
        metadata.insert(AUTHORIZATION, token);
    }
}

/// Opens a websocket of messages up to `limit` bytes, and has `call` answer what comes.
pub fn open<F>(
    mut request: Request<Incoming>,
    limit: usize,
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
        let role = Role::Server;
        let socket = WebSocketStream::from_raw_socket(TokioIo::new(stream), role, Some(limits));
        // An error: the client has gone.
        let _ = serve(socket.await, call).await;
    });
    response
}

async fn serve<F>(
    mut socket: Socket,
    call: impl FnOnce(Body) -> F,
) -> Result<(), tokio_tungstenite::tungstenite::Error>
where
    F: Future<Output = Response<Body>>,
{
    let (requests, incoming) = mpsc::channel::<Result<Frame<Bytes>, Status>>(1);
    let call = call(Body::new(StreamBody::new(ReceiverStream::new(incoming))));
    let mut call = std::pin::pin!(call);
    let (mut response, mut text) = (None::<Body>, Vec::new());
    // What the client has said last, until the call takes it.
    let mut said = None::<Bytes>;
    loop {
        tokio::select! {
            answer = &mut call, if response.is_none() => response = Some(answer.into_body()),
            Some(frame) = next(&mut response) => {
                let Some(Ok(frame)) = frame else { break };
                let Some(bytes) = frame.data_ref() else { continue };
                for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
                    text.extend_from_slice(piece);
                    if text.pop_if(|last| *last == b'\n').is_some() {
                        socket.send(message(std::mem::take(&mut text))).await?;
                    }
                }
            }
            room = requests.reserve(), if said.is_some() => {
                // An error: the call does not want any more, and goes on.
                if let (Some(text), Ok(room)) = (said.take(), room) {
                    room.send(Ok(Frame::data(text)));
                }
            }
            message = socket.next(), if said.is_none() => match message.transpose()? {
                Some(Message::Text(text)) => said = Some(text.into()),
                Some(Message::Binary(bytes)) => said = Some(bytes),
                Some(Message::Ping(_) | Message::Pong(_) | Message::Frame(_)) => {}
                Some(Message::Close(_)) | None => return Ok(()),
            },
        }
    }
    if !text.is_empty() {
        socket.send(message(text)).await?;
    }
    socket.close(None).await
}

/// The next part of the response; none, while there is none yet.
async fn next(response: &mut Option<Body>) -> Option<Option<Result<Frame<Bytes>, Status>>> {
    Some(response.as_mut()?.frame().await)
}

fn message(line: Vec<u8>) -> Message {
    let text = String::from_utf8(line);
    Message::text(text.unwrap_or_else(|not| String::from_utf8_lossy(not.as_bytes()).into_owned()))
}
