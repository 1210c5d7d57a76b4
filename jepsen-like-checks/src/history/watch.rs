//! The record of a watch: its create request and every message that it received, in order.
//!
//! Unlike an operation, a watch does not take effect at one point. It observes the revisions from
//! its start revision onward:
//!
//! ```text
//! request    keys [a, b) from revision 5
//! created    watch ID 3, the store is at revision 9
//! events     5: put a=1                 header 9
//! events     7: delete a, 9: put a=2    header 10    complete revisions, in order, once each
//! progress   header 12                               all events up to 12 were delivered
//! end        the connection broke                    a new watch resumes at 13
//! ```
//!
//! Each watcher on a stream has its own record. A response to a progress request (`watch_id` -1) is
//! copied into the record of every watcher that was on the stream. Any other message without a
//! watcher's ID, such as a rejected creation, is recorded with the watch that caused it.
//!
//! Invariants:
//! - Watch numbers are unique. They are independent of operation numbers.
//! - A watch's request, messages and end are in chronological order.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize};

use super::message::{KeyValue, is_empty, is_false};
use super::{ByteString, ClientId, KeyRange, Micros, Revision};

/// Identifies a watch within a history.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct WatchNumber(pub u64);

/// Identifies a watch stream, which can carry several watchers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct StreamId(pub u64);

/// One watcher, from the request that created it to its end.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Watch {
    /// Identifies the watch in reports.
    pub number: WatchNumber,
    /// The client that created the watch.
    pub client: ClientId,
    /// The stream that carries it.
    pub stream: StreamId,
    /// The member that serves the watch, distinguished across restarts, if known.
    pub endpoint: Option<Arc<str>>,
    /// When the request left the client.
    pub invoked: Micros,
    /// The create request.
    pub request: WatchRequest,
    /// The messages received, in order.
    pub messages: Vec<WatchMessage>,
    /// How it ended.
    pub end: WatchEnd,
}

/// Creates a watcher.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WatchRequest {
    /// The first key. An empty key means the smallest one.
    #[serde(default)]
    pub key: ByteString,
    /// The end, in etcd's convention: see [`KeyRange`].
    #[serde(default, skip_serializing_if = "is_empty")]
    pub range_end: ByteString,
    /// The first revision to report, or `None` to start after the current one.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "unless_zero")]
    pub start_revision: Option<Revision>,
    /// Whether to filter out put events.
    #[serde(default, skip_serializing_if = "is_false")]
    pub no_put: bool,
    /// Whether to filter out delete events.
    #[serde(default, skip_serializing_if = "is_false")]
    pub no_delete: bool,
    /// Whether events include the previous key-value.
    #[serde(default, skip_serializing_if = "is_false")]
    pub prev_kv: bool,
    /// Whether to send periodic progress notifications while there are no events.
    #[serde(default, skip_serializing_if = "is_false")]
    pub progress_notify: bool,
    /// Whether large responses may be split into fragments.
    #[serde(default, skip_serializing_if = "is_false")]
    pub fragment: bool,
    /// The watch ID, or `None` to let the store choose.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watch_id: Option<i64>,
}

impl WatchRequest {
    /// Returns the watched key range.
    #[must_use]
    pub fn keys(&self) -> KeyRange<'_> {
        if self.key.is_empty() && self.range_end.is_empty() {
            return KeyRange::One(&[0]);
        }
        KeyRange::new(&self.key, &self.range_end)
    }

    /// Whether an event matches the key range and filters.
    #[must_use]
    pub fn wants(&self, event: &WatchEvent) -> bool {
        let filtered = match event.kind {
            EventKind::Put => self.no_put,
            EventKind::Delete => self.no_delete,
        };
        !filtered && self.keys().contains(&event.kv.key)
    }
}

/// A watch response, as received.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WatchMessage {
    /// When it reached the client.
    pub at: Micros,
    /// The revision in the header; 0 where the store gives none (WA-7).
    #[serde(default)]
    pub revision: Revision,
    /// The watcher's ID, or -1 if the message is for the whole stream or for no watcher.
    #[serde(default)]
    pub watch_id: i64,
    /// Whether this is the response to the create request.
    #[serde(default, skip_serializing_if = "is_false")]
    pub created: bool,
    /// Whether the watch was canceled, which makes this its last message.
    #[serde(default, skip_serializing_if = "is_false")]
    pub canceled: bool,
    /// The compaction revision, if a compaction canceled the watch.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "unless_zero")]
    pub compact_revision: Option<Revision>,
    /// The exact reason given for the cancellation.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cancel_reason: String,
    /// Whether the response continues in the next message.
    #[serde(default, skip_serializing_if = "is_false")]
    pub fragment: bool,
    /// The events.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<WatchEvent>,
}

impl WatchMessage {
    /// Whether this is a progress notification (WA-15, WA-16).
    #[must_use]
    pub fn is_progress(&self) -> bool {
        !self.created && !self.canceled && !self.fragment && self.events.is_empty()
    }
}

/// A change of one key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WatchEvent {
    /// What happened to the key.
    pub kind: EventKind,
    /// The new key-value of a put. For a delete, only `key` and `mod_revision` are set (WA-8).
    pub kv: KeyValue,
    /// The previous key-value, if it was requested and is available.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prev_kv: Option<KeyValue>,
}

impl WatchEvent {
    /// Returns the revision of the change.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.kv.mod_revision
    }

    /// Whether the event creates the key (WA-8).
    #[must_use]
    pub fn is_create(&self) -> bool {
        self.kind == EventKind::Put && self.kv.create_revision == self.kv.mod_revision
    }
}

/// What happened to a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// It was written.
    Put,
    /// It was removed.
    Delete,
}

/// How a watch ended, as far as the client can tell.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WatchEnd {
    /// It had not ended when the history did.
    Running,
    /// The last message canceled the watch.
    Canceled {
        /// When the client requested the cancellation, if it did.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        asked: Option<Micros>,
    },
    /// The client canceled the watch and stopped reading.
    Dropped {
        /// When the client stopped.
        at: Micros,
    },
    /// The stream broke.
    Broken {
        /// When the client noticed.
        at: Micros,
        /// The error that the client saw.
        why: String,
    },
}

impl WatchEnd {
    /// Returns when the watch was dropped or broke. A cancellation's time is that of the last
    /// message.
    #[must_use]
    pub fn at(&self) -> Option<Micros> {
        match self {
            Self::Running | Self::Canceled { .. } => None,
            Self::Dropped { at } | Self::Broken { at, .. } => Some(*at),
        }
    }
}

/// Deserializes revision 0 as `None`, as on the wire.
fn unless_zero<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Revision>, D::Error> {
    Ok(Option::deserialize(input)?.filter(|revision| *revision != Revision(0)))
}
