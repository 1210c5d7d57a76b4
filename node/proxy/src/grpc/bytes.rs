//! gRPC without its messages: the proxy passes on bytes that it need not understand.
//!
//! ```text
//!   client --HTTP/2--> port.rs --bytes--> upstream.rs --HTTP/2--> member
//! ```
//! Not here: what is done with the messages that it does understand (`kv.rs`, `watch.rs`).

use std::pin::Pin;

use bytes::{Buf, BufMut, Bytes};
use tokio_stream::Stream;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// Whole messages as they are encoded.
#[derive(Clone, Copy, Debug, Default)]
pub struct Whole;

/// The first buffer of a message, and what is gathered of a stream before it is sent.
const BUFFERS: (usize, usize) = (512, 32 * 1024);

impl Codec for Whole {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for Whole {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(message.len());
        buffer.put(message);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFERS.0, BUFFERS.1)
    }
}

impl Decoder for Whole {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFERS.0, BUFFERS.1)
    }
}

/// A stream of answers.
pub type Answers = Pin<Box<dyn Stream<Item = Result<Bytes, Status>> + Send>>;
