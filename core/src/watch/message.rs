//! A watch response, made of a per-watcher head and shared, pre-encoded events.
//!
//! ```text
//!   WatchResponse   header, watch id, flags | event | event | event
//!                   this watcher's          | encoded once, shared by all watchers of these keys
//! ```
//!
//! Protobuf encodes the head's fields before the events, so a response is the encoded head followed
//! by the shared bytes. Building it encodes and copies no events. An event may omit its previous
//! key-value, which each stream then loads as its client reads.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use bytes::{BufMut, Bytes};
use prost::Message as _;

use super::events::PREV_KV;
use crate::api::etcdserverpb::WatchResponse;
use crate::api::mvccpb::Event;
use crate::api::mvccpb::event::EventType;
use crate::store::{LazyMessage, Pin, Reference, Scope, sending_memory};

/// The events of a message, each as an encoded field of `WatchResponse`. Cloning shares them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Events {
    list: Arc<[Bytes]>,
    /// Their encoded size, with the omitted values.
    bytes: usize,
    /// For each event, the previous key-value that must follow it. `None` if no event omits one.
    omitted: Option<Arc<[Option<Reference>]>>,
    pin: Option<Pin>,
}

/// An encoded event, which ends before its previous key-value if it omits that.
#[derive(Clone, Debug)]
pub(super) struct EncodedEvent {
    pub bytes: Bytes,
    pub omitted: Option<Reference>,
}

/// One `WatchResponse`.
#[derive(Clone, PartialEq, Debug)]
pub struct Message {
    /// All fields but the events.
    head: WatchResponse,
    events: Option<Events>,
}

impl Events {
    /// `pin` protects the omitted values.
    pub(super) fn new(events: Vec<EncodedEvent>, pin: impl FnOnce() -> Option<Pin>) -> Self {
        let bytes = events.iter().map(EncodedEvent::len).sum();
        let omits = events.iter().any(|event| event.omitted.is_some());
        let omitted = omits.then(|| events.iter().map(|event| event.omitted).collect());
        let scope = || Scope::records(events.iter().filter_map(|event| event.omitted));
        let pin = omits.then(pin).flatten().map(|pin| pin.only(scope));
        let list = events.into_iter().map(|event| event.bytes).collect();
        Self { list, bytes, omitted, pin }
    }

    fn iter(&self) -> impl Iterator<Item = EncodedEvent> {
        self.list.iter().enumerate().map(|(position, bytes)| EncodedEvent {
            bytes: bytes.clone(),
            omitted: self.omitted.as_ref().and_then(|all| all[position]),
        })
    }

    pub(super) fn len(&self) -> usize {
        self.list.len()
    }

    /// Splits the events into parts smaller than `limit` bytes. An oversized event gets its own
    /// part. Each claims its own values from `pin`.
    pub(super) fn split(&self, limit: usize, pin: impl Fn() -> Option<Pin>) -> Vec<Self> {
        let (mut parts, mut part, mut bytes) = (Vec::new(), Vec::new(), 0);
        for event in self.iter() {
            if !part.is_empty() && bytes + event.len() >= limit {
                parts.push(Self::new(core::mem::take(&mut part), &pin));
                bytes = 0;
            }
            bytes += event.len();
            part.push(event);
        }
        parts.push(Self::new(part, &pin));
        parts
    }
}

impl EncodedEvent {
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() + self.omitted.map_or(0, Reference::field_len)
    }
}

impl Message {
    pub(super) fn without_events(head: WatchResponse) -> Self {
        Self { head, events: None }
    }

    pub(super) fn with_events(head: WatchResponse, events: Events) -> Self {
        assert!(head.events.is_empty(), "the head must not contain events");
        Self { head, events: Some(events) }
    }

    /// Returns the number of bytes that [`Message::encode`] writes.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        self.head.encoded_len() + self.events.as_ref().map_or(0, |events| events.bytes)
    }

    /// Appends the encoded `WatchResponse`.
    pub fn encode(&self, out: &mut impl BufMut) {
        self.head.encode_raw(out);
        for event in self.segments() {
            out.put_slice(event);
        }
    }

    /// Returns all fields except the events.
    #[must_use]
    pub fn head(&self) -> &WatchResponse {
        &self.head
    }

    /// Returns the encoded events, each including its field tag and length.
    ///
    /// # Panics
    /// If the message [omits values](Self::omits_values).
    #[must_use]
    pub fn segments(&self) -> &[Bytes] {
        assert!(!self.omits_values(), "a message that omits values needs the store");
        self.events.as_ref().map_or(&[], |events| &events.list)
    }

    /// Returns the number of events.
    #[must_use]
    pub fn event_count(&self) -> usize {
        self.events.as_ref().map_or(0, Events::len)
    }

    /// Whether some previous key-values are still in the store, so that only [`Self::to_lazy`] can
    /// encode the message. That happens only if the driver passes omitted values to the hub.
    #[must_use]
    pub fn omits_values(&self) -> bool {
        self.events.as_ref().is_some_and(|events| events.omitted.is_some())
    }

    /// Takes the guard that protects the omitted values from compaction.
    pub fn take_pin(&mut self) -> Option<Pin> {
        self.events.as_mut()?.pin.take()
    }

    /// Estimates the memory that [`Self::to_lazy`] takes while it is sent.
    #[must_use]
    pub fn lazy_memory(&self) -> usize {
        2 * self.event_count() * LazyMessage::PART_BYTES + sending_memory(self.encoded_len(), false)
    }

    /// Encodes the message, leaving the omitted values to be loaded while it is sent.
    #[must_use]
    pub fn to_lazy(&self) -> LazyMessage {
        let mut message = LazyMessage::of(&self.head);
        for EncodedEvent { bytes, omitted } in self.events.iter().flat_map(Events::iter) {
            message.push_bytes(bytes);
            omitted.into_iter().for_each(|reference| message.push_value(PREV_KV, reference));
        }
        message.protect(self.events.as_ref().and_then(|events| events.pin.clone()));
        message
    }

    /// Returns the decoded message, for traces and the simulator. The server sends the encoded
    /// bytes.
    #[must_use]
    pub fn response(&self) -> WatchResponse {
        let mut bytes = Vec::with_capacity(self.encoded_len());
        self.encode(&mut bytes);
        WatchResponse::decode(&bytes[..]).expect("a message that was just encoded is valid")
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let WatchResponse { watch_id, created, canceled, compact_revision, .. } = self.head;
        let kind = match (created, canceled) {
            (true, true) => "refused",
            (true, false) => "created",
            (false, true) => "canceled",
            (false, false) if self.events.is_none() => "progress",
            (false, false) if self.head.fragment => "fragment",
            (false, false) => "events",
        };
        write!(f, "{kind} watch={watch_id} revision={}", self.revision())?;
        if compact_revision != 0 {
            write!(f, " compacted={compact_revision}")?;
        }
        if !self.head.cancel_reason.is_empty() {
            write!(f, " because {:?}", self.head.cancel_reason)?;
        }
        if self.omits_values() {
            return write!(f, ", {} with previous values to load", self.event_count());
        }
        let events = if self.events.is_some() { self.response().events } else { Vec::new() };
        events.iter().try_for_each(|event| write_event(f, event))
    }
}

impl Message {
    fn revision(&self) -> i64 {
        self.head.header.as_ref().map_or(0, |header| header.revision)
    }
}

fn write_event(f: &mut fmt::Formatter<'_>, event: &Event) -> fmt::Result {
    let kv = event.kv.as_ref().map_or_else(Default::default, Clone::clone);
    let (key, at) = (kv.key.escape_ascii(), kv.mod_revision);
    match event.r#type() {
        EventType::Put => write!(f, ", {at} put {key}={}", Short(&kv.value))?,
        EventType::Delete => write!(f, ", {at} delete {key}")?,
    }
    match &event.prev_kv {
        Some(before) => write!(f, " (was {} @{})", Short(&before.value), before.mod_revision),
        None => Ok(()),
    }
}

/// Shows a value, or only its length if it is long.
struct Short<'a>(&'a [u8]);

impl fmt::Display for Short<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            long if long.len() > 40 => write!(f, "({} bytes)", long.len()),
            short => write!(f, "{}", short.escape_ascii()),
        }
    }
}
