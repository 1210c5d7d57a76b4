//! Encodes watch responses as chunks of a gRPC stream.
//!
//! ```text
//!   flag, length | head | event | event || flag, length | head |    | event |
//!   one chunk: copied together                                      a long event: shared
//! ```
//! Small events are copied into one chunk, which takes one write. A large event keeps the bytes
//! that the core encoded, which all streams share.

use bytes::{BufMut, Bytes};
use prost::Message as _;
use quorate_core::watch::Message;

/// The size from which an event is shared instead of copied. Sharing costs a separate write.
const MIN_SHARED_BYTES: usize = 16 << 10;
/// The size of gRPC's message prefix: a flag and the length.
const PREFIX: usize = 5;

/// A part of a stream that is written at once.
#[derive(Debug)]
pub(crate) struct Chunk {
    pub content: Content,
    /// The size for the hub's flow control, which excludes gRPC prefixes.
    pub weight: usize,
    /// The number of events that end in this chunk.
    pub events: usize,
}

/// The content of a chunk.
#[derive(Debug)]
pub(crate) enum Content {
    Bytes(Bytes),
    /// A message with values to load, which is encoded when the client is ready for it.
    Lazy(Box<Message>),
}

/// Encodes messages as gRPC frames.
pub(crate) fn chunks<'a>(messages: impl Iterator<Item = &'a Message> + Clone) -> Vec<Chunk> {
    let size = |message: &Message| {
        let long = |event: &&Bytes| event.len() >= MIN_SHARED_BYTES;
        let shared: usize = message.segments().iter().filter(long).map(Bytes::len).sum();
        PREFIX + message.encoded_len() - shared
    };
    let mut chunks =
        Chunks::with_capacity(messages.clone().filter(|it| !it.omits_values()).map(size).sum());
    messages.for_each(|message| chunks.add(message));
    chunks.close();
    chunks.done
}

/// Builds chunks out of messages.
struct Chunks {
    done: Vec<Chunk>,
    /// The bytes of the next chunk.
    open: Vec<u8>,
    /// The bytes of gRPC prefixes in the next chunk.
    prefixes: usize,
    /// The number of events in the next chunk.
    events: usize,
}

impl Chunks {
    fn with_capacity(bytes: usize) -> Self {
        Self { done: Vec::new(), open: Vec::with_capacity(bytes), prefixes: 0, events: 0 }
    }

    fn add(&mut self, message: &Message) {
        let len = message.encoded_len();
        if message.omits_values() {
            self.close();
            let content = Content::Lazy(Box::new(message.clone()));
            return self.done.push(Chunk { content, weight: len, events: message.event_count() });
        }
        self.open.put_u8(0);
        self.open.put_u32(u32::try_from(len).expect("a message is below 4 GiB"));
        self.prefixes += PREFIX;
        message.head().encode_raw(&mut self.open);
        for event in message.segments() {
            if event.len() < MIN_SHARED_BYTES {
                self.open.put_slice(event);
                self.events += 1;
            } else {
                self.close();
                let content = Content::Bytes(event.clone());
                self.done.push(Chunk { content, weight: event.len(), events: 1 });
            }
        }
    }

    fn close(&mut self) {
        if self.open.is_empty() {
            return;
        }
        let bytes = Bytes::from(std::mem::take(&mut self.open));
        let weight = bytes.len() - std::mem::take(&mut self.prefixes);
        let events = std::mem::take(&mut self.events);
        self.done.push(Chunk { content: Content::Bytes(bytes), weight, events });
    }
}
