//! Encodes and decodes the messages of the gRPC services, with buffers of the right size.
//!
//! tonic's own codec takes a buffer of 8 KiB for each request and each response. Nearly all of them
//! are much smaller, and with hundreds at a time such buffers only fill the processor's caches.

use std::marker::PhantomData;

use bytes::{Buf, BufMut};
use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// The first buffer of a request, in bytes. It grows with the message.
const RECEIVE: usize = 512;
/// The first buffer of a response: room for the frame's head. The rest is reserved when its size is
/// known.
const SEND: usize = 8;
/// Bytes of a stream of responses that are gathered before they are sent.
const GATHER: usize = 32 * 1024;

/// The codec of all services; `build.rs` puts it into the generated code.
#[derive(Debug)]
pub struct Codec<T, U>(PhantomData<(T, U)>);

/// Encodes responses.
#[derive(Debug)]
pub struct Encode<T>(PhantomData<T>);

/// Decodes requests.
#[derive(Debug)]
pub struct Decode<U>(PhantomData<U>);

impl<T, U> Default for Codec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T, U> tonic::codec::Codec for Codec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = Encode<T>;
    type Decoder = Decode<U>;

    fn encoder(&mut self) -> Encode<T> {
        Encode(PhantomData)
    }

    fn decoder(&mut self) -> Decode<U> {
        Decode(PhantomData)
    }
}

impl<T: Message> Encoder for Encode<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, item: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        let size = item.encoded_len();
        buffer.reserve(size);
        assert!(buffer.remaining_mut() >= size, "a buffer that was reserved is too small");
        item.encode_raw(buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(SEND, GATHER)
    }
}

/// Decodes a request.
pub fn decode<U: Message + Default>(bytes: impl Buf) -> Result<U, Status> {
    U::decode(bytes)
        .map_err(|error| Status::internal(format!("invalid message for this method: {error}")))
}

impl<U: Message + Default> Decoder for Decode<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        decode(buffer).map(Some)
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(RECEIVE, GATHER)
    }
}
