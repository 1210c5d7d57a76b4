//! The archiver's configuration, inputs and outputs.

use alloc::string::String;
use core::fmt;
use core::time::Duration;

use bytes::Bytes;

use super::format::{GenerationId, Upload};
use crate::digest::Digest;
use crate::wal::Identity;

/// The settings of an archiver.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    pub(super) identity: Identity,
    /// A hash of the member's name and the destination's URL.
    pub(super) owner: u64,
    /// The maximum age of an unarchived write. Half of it is left for the upload.
    pub max_lag: Duration,
    /// How long a revision stays restorable.
    pub retention: Duration,
    /// The storage quota, which history that a base pins must not exhaust.
    pub quota: Option<u64>,
    /// How long a base may make no progress. Retries and audits scale with it.
    pub stall_timeout: Duration,
    /// How long a graceful shutdown waits for the destination.
    pub shutdown_timeout: Duration,
    /// The memory for entries that await their upload. One step of apply may exceed it.
    pub buffer_bytes: usize,
    /// The size at which a segment or a part of a base is full.
    pub object_bytes: usize,
    /// The bytes of rows that are captured per acquisition of the store.
    pub chunk_bytes: usize,
    /// The minimum size of a generation's entries that justifies a new base.
    pub generation_bytes: u64,
    /// The maximum size of the segments that are saved in the data directory.
    pub spool_bytes: u64,
    /// The size up to which a base is uploaded even during a crash loop.
    pub small_base_bytes: u64,
    /// The bytes of an unchanged base that are read again per `stall_timeout`, on average. Any base
    /// is read once per retention period.
    pub scrub_bytes: u64,
}

impl Config {
    /// Returns the defaults for the member called `name`, which archives to `url`.
    #[must_use]
    pub fn new(identity: Identity, name: &str, url: &str) -> Self {
        let mut owner = Digest::new(0);
        owner.bytes(name.as_bytes());
        owner.bytes(url.as_bytes());
        Self {
            identity,
            owner: owner.finish(),
            max_lag: Duration::from_secs(5),
            retention: Duration::from_secs(24 * 60 * 60),
            quota: None,
            stall_timeout: Duration::from_secs(60),
            shutdown_timeout: Duration::from_secs(5),
            buffer_bytes: 32 << 20,
            object_bytes: 4 << 20,
            chunk_bytes: 256 << 10,
            generation_bytes: 256 << 20,
            spool_bytes: 2 << 30,
            small_base_bytes: 1 << 20,
            scrub_bytes: 256 << 10,
        }
    }

    /// Returns the maximum time between two polls.
    #[must_use]
    pub fn poll_interval(&self) -> Duration {
        (self.max_lag / 10).clamp(Duration::from_millis(1), Duration::from_millis(100))
    }
}

/// A reading of the member's clocks.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// The time since any fixed instant, for timers.
    pub monotonic: Duration,
    /// The wall clock, which may jump.
    pub unix_ms: u64,
}

/// An object in a listing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listed {
    /// The name, relative to the destination.
    pub name: String,
    /// The size in bytes.
    pub size: u64,
    /// When it was stored, in Unix milliseconds of the destination's clock.
    pub modified: u64,
}

/// What the driver must do before it polls again.
#[derive(Debug)]
pub enum Output {
    /// Start a request, and report its result exactly once.
    Request(Lane, Request),
    /// Release the store, and load the requested values, if any.
    Yield,
    /// Log an event.
    Notice(Notice),
}

/// A sequence of requests. Each has at most one outstanding, so a hung destination holds little.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lane {
    /// Saves the record of the member's own generations.
    Record,
    /// Uploads segments.
    Log,
    /// Uploads bases.
    Base,
    /// Inspects and removes generations.
    Retention,
}

/// An idempotent I/O operation.
#[derive(Clone, Debug)]
pub enum Request {
    /// Store an object atomically and durably, replacing any with that name.
    Put(Upload),
    /// List a directory recursively. One that does not exist is empty.
    List(String),
    /// Delete an object, if it exists.
    Delete(String),
    /// Replace the record in the data directory, atomically and durably.
    SaveRecord(Bytes),
}

/// A request failed or timed out. It may still have taken effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Failed;

/// The archiver's metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Status {
    /// The age of the oldest write after the last restorable state, or zero. The state at startup
    /// is treated as a write.
    pub unarchived_age: Duration,
    /// The last revision that this process has made restorable.
    pub archived_revision: Option<i64>,
    /// The memory of the entries that await their upload.
    pub buffered_bytes: usize,
    /// The number of failed requests.
    pub failures: u64,
    /// The number of generations that were started.
    pub generations: u64,
    /// The size of the segments that are saved in the data directory.
    pub spooled_bytes: u64,
    /// The number of revisions between the end of a generation and the next complete base. Any
    /// missing entry counts as at least one.
    pub skipped_revisions: u64,
    /// The number of generations that lost an object.
    pub lost_generations: u64,
    /// The number of failed requests that inspect or remove generations.
    pub retention_failures: u64,
    /// Whether the destination lacks a generation that the member had completed.
    pub is_history_missing: bool,
    /// Whether a generation was found to have lost an object within the last hour.
    pub has_recent_loss: bool,
    /// Whether no member's generation has some entries of the retention period.
    pub has_gap: bool,
    /// The part of `unarchived_age` that the steady upload of a first base does not explain.
    pub unexplained_age: Duration,
    /// Whether the last few listings have failed.
    pub cannot_list: bool,
}

/// An event for the log output.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Notice {
    /// A generation began at this revision.
    Started(GenerationId, i64),
    /// A generation became restorable.
    Completed(GenerationId),
    /// A base was abandoned, because it made no progress.
    Stalled(GenerationId),
    /// A base was abandoned, because it pinned compacted history near the quota.
    NearQuota(GenerationId),
    /// A base was abandoned, because a snapshot replaced the store.
    Replaced(GenerationId),
    /// An object of the running generation is missing or corrupted.
    Lost(GenerationId),
    /// The buffer overflowed after this revision.
    Overflowed(i64),
    /// An expired or abandoned generation was removed.
    Removed(GenerationId),
    /// The record is corrupted, or belongs to another name or URL.
    RecordIgnored,
}

impl Notice {
    /// Whether the event may need an operator's attention.
    #[must_use]
    pub fn is_warning(self) -> bool {
        !matches!(
            self,
            Self::Started(..) | Self::Completed(_) | Self::Replaced(_) | Self::Removed(_)
        )
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut abandoned = |id, reason| write!(f, "abandoned backup generation {id}: {reason}");
        match self {
            Self::Stalled(id) => abandoned(id, "the upload of its base stalled"),
            Self::NearQuota(id) => abandoned(id, "it retained compacted history near the quota"),
            Self::Replaced(id) => abandoned(id, "the member installed a snapshot"),
            Self::Lost(id) => abandoned(id, "one of its objects is missing or corrupted"),
            Self::Started(id, at) => write!(f, "started backup generation {id} at revision {at}"),
            Self::Completed(id) => write!(f, "the base of backup generation {id} is complete"),
            Self::Removed(id) => write!(f, "removed backup generation {id}"),
            Self::Overflowed(revision) => write!(
                f,
                "the backup destination is not keeping up; this member skips the revisions \
                 between {revision} and its next base"
            ),
            Self::RecordIgnored => f.write_str(
                "the record of earlier backup generations is corrupted, or belongs to another \
                 name or URL; remove them with `quorate utl archive prune`",
            ),
        }
    }
}
