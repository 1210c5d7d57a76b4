//! A raw HTTP/2 gRPC client, for behavior that client libraries prevent. It sends each message as
//! its own frame, without waiting for responses.

use std::future::poll_fn;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::{HeaderMap, Request, Version};
use prost::Message;
use tokio::net::TcpStream;

use super::SOON;

/// The size of the gRPC prefix: a flag and the length.
const PREFIX: usize = 5;
/// Larger than several stream windows. Otherwise one unread stream would block the others, whatever
/// the server does.
const CONNECTION_WINDOW: u32 = 1 << 20;

pub(crate) struct Connection {
    authority: String,
    requests: SendRequest<Bytes>,
}

/// One stream of a connection.
pub(crate) struct Stream {
    outgoing: SendStream<Bytes>,
    response: Option<ResponseFuture>,
    incoming: Option<RecvStream>,
    buffer: BytesMut,
}

/// How a stream closed: with a gRPC status, or with an HTTP/2 error.
#[derive(Debug)]
pub(crate) enum End {
    Status(HeaderMap),
    Broken(h2::Error),
}

impl Connection {
    pub(crate) async fn open(url: &str) -> Self {
        let authority = url.strip_prefix("http://").unwrap().to_owned();
        let socket = TcpStream::connect(&authority).await.unwrap();
        let mut client = h2::client::Builder::new();
        client.initial_connection_window_size(CONNECTION_WINDOW);
        let (requests, connection) = client.handshake(socket).await.unwrap();
        tokio::spawn(connection);
        Self { authority, requests }
    }

    /// Calls `service/method`, or a whole path.
    pub(crate) async fn stream(&mut self, path: &str) -> Stream {
        self.stream_with(path, &[]).await
    }

    /// Like `stream`, with metadata.
    pub(crate) async fn stream_with(&mut self, path: &str, metadata: &[(&str, &str)]) -> Stream {
        poll_fn(|context| self.requests.poll_ready(context)).await.unwrap();
        let package = if path.starts_with('/') { "" } else { "/etcdserverpb." };
        let uri = format!("http://{}{package}{path}", self.authority);
        let head = Request::post(uri).version(Version::HTTP_2);
        let head = head.header("content-type", "application/grpc").header("te", "trailers");
        let head = metadata.iter().fold(head, |head, (name, value)| head.header(*name, *value));
        let sent = self.requests.send_request(head.body(()).unwrap(), false);
        let (response, outgoing) = sent.unwrap();
        Stream { outgoing, response: Some(response), incoming: None, buffer: BytesMut::new() }
    }
}

impl Stream {
    pub(crate) fn send(&mut self, message: &impl Message) {
        let length = message.encoded_len();
        let mut frame = BytesMut::with_capacity(PREFIX + length);
        frame.put_u8(0);
        frame.put_u32(u32::try_from(length).unwrap());
        message.encode(&mut frame).unwrap();
        self.outgoing.send_data(frame.freeze(), false).unwrap();
    }

    /// Sends bytes as a message that is marked as compressed.
    pub(crate) fn send_compressed(&mut self, bytes: &[u8]) {
        let length = u32::try_from(bytes.len()).unwrap().to_be_bytes();
        self.outgoing.send_data([&[1], &length[..], bytes].concat().into(), false).unwrap();
    }

    /// Half-closes the stream.
    pub(crate) fn finish(&mut self) {
        self.outgoing.send_data(Bytes::new(), true).unwrap();
    }

    /// Sends the beginning of a message of this length.
    pub(crate) fn begin(&mut self, length: usize, part: &Bytes) {
        let mut prefix = BytesMut::with_capacity(PREFIX);
        prefix.put_u8(0);
        prefix.put_u32(u32::try_from(length).unwrap());
        self.outgoing.send_data(prefix.freeze(), false).unwrap();
        self.send_part(part);
    }

    /// Continues the message of [`Self::begin`].
    pub(crate) fn send_part(&mut self, part: &Bytes) {
        self.outgoing.send_data(part.clone(), false).unwrap();
    }

    /// Waits for the next message.
    pub(crate) async fn next<M: Message + Default>(&mut self) -> Result<M, End> {
        tokio::time::timeout(SOON, self.read()).await.expect("timed out waiting for a response")
    }

    /// Waits for the response headers, without reading a message.
    pub(crate) async fn accepted(&mut self) -> Result<(), End> {
        if let Some(response) = self.response.take() {
            let response = response.await.map_err(End::Broken)?;
            if response.headers().contains_key("grpc-status") {
                return Err(End::Status(response.headers().clone()));
            }
            self.incoming = Some(response.into_body());
        }
        Ok(())
    }

    /// Waits for the first bytes of the next message.
    pub(crate) async fn started(&mut self) -> Result<(), End> {
        if !self.buffer.is_empty() {
            return Ok(());
        }
        tokio::time::timeout(SOON, self.read_chunk()).await.expect("timed out waiting for data")
    }

    /// Like [`Self::next`], without a timeout.
    pub(crate) async fn read<M: Message + Default>(&mut self) -> Result<M, End> {
        loop {
            if let Some(length) = self.buffer.get(1..PREFIX) {
                let total = PREFIX + u32::from_be_bytes(length.try_into().unwrap()) as usize;
                if self.buffer.len() >= total {
                    let mut message = self.buffer.split_to(total);
                    message.advance(PREFIX);
                    return Ok(M::decode(message).unwrap());
                }
            }
            self.read_chunk().await?;
        }
    }

    async fn read_chunk(&mut self) -> Result<(), End> {
        self.accepted().await?;
        let incoming = self.incoming.as_mut().expect("the stream is open");
        let Some(chunk) = incoming.data().await else {
            let trailers = incoming.trailers().await.map_err(End::Broken)?;
            return Err(End::Status(trailers.unwrap_or_default()));
        };
        let chunk = chunk.map_err(End::Broken)?;
        incoming.flow_control().release_capacity(chunk.len()).unwrap();
        self.buffer.extend_from_slice(&chunk);
        Ok(())
    }
}

impl End {
    /// Returns the status message.
    pub(crate) fn message(&self) -> String {
        match self {
            Self::Status(trailers) => {
                let text = trailers.get("grpc-message").map(|text| text.to_str().unwrap());
                text.unwrap_or_default().replace("%20", " ")
            }
            Self::Broken(error) => panic!("the connection broke: {error}"),
        }
    }
}
