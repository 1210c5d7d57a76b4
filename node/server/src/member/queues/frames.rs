//! Messages to a watcher as the bytes of its stream: gRPC frames, one behind the other.
//!
//! ```text
//!   flag, length | head | event | event || flag, length | head |    | event |
//!   one chunk: copied together                                      a long event: shared
//! ```
//! Short events are copied into one chunk, which takes one write. The bytes of a long event are
//! those that the core has encoded, shared by all streams.
//!
//! Not here: what is in a message (core's `watch/message.rs`), how much may wait (`stream.rs`).

use bytes::{BufMut, Bytes};
use prost::Message as _;
use quorate_core::watch::Message;

/// From so many bytes on an event is shared between streams and not copied. It then takes a write
/// of its own, which short ones are not worth.
const LONG: usize = 16 << 10;
/// What gRPC puts before a message: a flag and the length.
const PREFIX: usize = 5;

/// Bytes on their way, and how many of them the hub counts.
#[derive(Debug)]
pub struct Chunk {
    /// What goes to the client.
    pub content: Content,
    /// What the hub counts: all but the prefixes of gRPC.
    pub weight: usize,
    /// How many events end in it.
    pub events: usize,
}

/// The content of a chunk.
#[derive(Debug)]
pub enum Content {
    Bytes(Bytes),
    /// A message with values to load, which is encoded when the client is ready for it.
    Lazy(Box<Message>),
}

/// Messages as gRPC frames.
pub fn chunks<'a>(messages: impl Iterator<Item = &'a Message> + Clone) -> Vec<Chunk> {
    let size = |message: &Message| {
        let long = |event: &&Bytes| event.len() >= LONG;
        let shared: usize = message.segments().iter().filter(long).map(Bytes::len).sum();
        PREFIX + message.encoded_len() - shared
    };
    let mut chunks =
        Chunks::with_room(messages.clone().filter(|it| !it.omits_values()).map(size).sum());
    messages.for_each(|message| chunks.add(message));
    chunks.close();
    chunks.done
}

/// Builds chunks out of messages.
struct Chunks {
    done: Vec<Chunk>,
    /// The bytes of the next chunk.
    open: Vec<u8>,
    /// How many of them are prefixes of gRPC.
    prefixes: usize,
    /// How many events are in them.
    events: usize,
}

impl Chunks {
    fn with_room(bytes: usize) -> Self {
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
            if event.len() < LONG {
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
