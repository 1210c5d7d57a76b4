//! What the coordinator persists in the data directory: a protobuf message, sealed like an object.
//!
//! It is a separate file, because release 0.4.0 must still read the record of generations.

use alloc::vec::Vec;

use bytes::Bytes;
use prost::Message;

use crate::archive::format::{seal, unseal};

const NAME: &str = "state";

#[derive(Clone, PartialEq, Message)]
pub(super) struct State {
    /// Names the member's report.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// The hash of the name and URL to which the other fields apply.
    #[prost(fixed64, tag = "2")]
    pub owner: u64,
    /// An upper bound of the process's uptime. A graceful shutdown clears it.
    #[prost(uint64, optional, tag = "3")]
    pub uptime_ms: Option<u64>,
    /// The last crashes since a graceful shutdown, oldest first.
    #[prost(message, repeated, tag = "4")]
    pub crashes: Vec<Crash>,
    /// A complete generation that a listing has yet to show.
    #[prost(fixed64, optional, tag = "5")]
    pub expected: Option<u64>,
    /// Whether the marker was created, because that generation is missing.
    #[prost(bool, tag = "6")]
    pub has_marker: bool,
    /// As in the last report.
    #[prost(uint64, optional, tag = "7")]
    pub caught_up_ms: Option<u64>,
    #[prost(uint64, tag = "8")]
    pub caught_up_index: u64,
    /// When the first of the processes started that have completed no base.
    #[prost(uint64, optional, tag = "9")]
    pub lagging_since_ms: Option<u64>,
    /// Oldest first.
    #[prost(message, repeated, tag = "10")]
    pub joints: Vec<Joint>,
    /// When a generation was last found to have lost an object.
    #[prost(uint64, optional, tag = "11")]
    pub loss_ms: Option<u64>,
}

/// Where a generation's base meets the history before it.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Joint {
    #[prost(fixed64, tag = "1")]
    pub generation: u64,
    #[prost(uint64, tag = "2")]
    pub base_index: u64,
    #[prost(int64, tag = "3")]
    pub base_revision: i64,
    /// The member's own generation that should lead to it, if there is one.
    #[prost(fixed64, optional, tag = "4")]
    pub previous: Option<u64>,
    /// The revisions that are missing before it, once that is known, and since when.
    #[prost(uint64, optional, tag = "5")]
    pub skipped: Option<u64>,
    #[prost(uint64, tag = "6")]
    pub judged_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Crash {
    /// When the next process started.
    #[prost(uint64, tag = "1")]
    pub unix_ms: u64,
    /// The newest generation until then.
    #[prost(fixed64, optional, tag = "2")]
    pub generation: Option<u64>,
}

impl State {
    /// Returns `None` if the file is corrupted.
    pub(crate) fn load(file: &[u8], owner: u64) -> Option<Self> {
        let state = Self::decode(unseal(NAME, file).ok()?).ok()?;
        Some(if state.owner == owner { state } else { Self::new(state.id, owner) })
    }

    pub(crate) fn new(id: u64, owner: u64) -> Self {
        Self { id, owner, ..Self::default() }
    }

    pub(crate) fn to_file(&self) -> Bytes {
        seal(NAME, self.encoded_len(), |out| out.extend(self.encode_to_vec()))
    }
}
