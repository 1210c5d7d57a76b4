//! A protobuf codec with small initial buffers.
//!
//! tonic's codec allocates 8 KiB for every request and response. Most messages are much smaller,
//! and with hundreds in flight such buffers pollute the CPU caches.

use std::marker::PhantomData;

use bytes::{Buf, BufMut};
use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// Initial size of a request buffer, which grows as needed.
const DECODE_BUFFER_BYTES: usize = 512;
/// Initial size of a response buffer, enough for the frame header. The rest is reserved once the
/// message size is known.
const ENCODE_BUFFER_BYTES: usize = 8;
/// Number of bytes of streamed responses to batch before sending.
const YIELD_THRESHOLD: usize = 32 * 1024;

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
        BufferSettings::new(ENCODE_BUFFER_BYTES, YIELD_THRESHOLD)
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
        BufferSettings::new(DECODE_BUFFER_BYTES, YIELD_THRESHOLD)
    }
}
