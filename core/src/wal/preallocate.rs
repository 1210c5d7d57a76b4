//! Preallocates the next segment in the background.
//!
//! A zero-filled segment lets fsync skip metadata updates. Filling one takes longer than a thousand
//! fsyncs, so a preallocator does it while the current segment is being written:
//!
//! ```text
//!   writer   Write Sync  Write Sync  Write Sync  ..  Write Sync Rename SyncDir   (next segment)
//!                     \ preallocate()               / preallocated()
//!   preallocator       Create .......... Sync SyncDir
//! ```
//!
//! Each segment has its own temporary file name. If the writer needs the file early, it waits,
//! because filling another would take longer. Preallocation does not start once the current segment
//! is more than half full, because the writer would only end up waiting.
//!
//! Zero-filling writes every byte twice, which is cheap compared with many small batches. For large
//! batches the space is only reserved, and each fsync also records the extents used.
//!
//! Invariant: the writer and the preallocator never use the same file concurrently. The writer
//! takes the file only after the job has succeeded or failed, and a job starts only after the
//! newest segment has its final name.

use alloc::vec;
use alloc::vec::Vec;

use super::sector::SECTOR;
use super::{FileOp, segment};

/// The average batch size at which zero-filling stops paying off. It halves the time of an fsync,
/// but by this size enough requests share one, and cloud disks limit the bytes written.
const LARGE_BATCH: u64 = 16 << 10;

/// A background job that creates the next segment. If creation fails, skip the remaining operations
/// and report [`Preallocation::failed`]. Any other failure is fatal, as for WAL writes.
#[derive(Debug)]
#[must_use = "the log waits for the result"]
pub struct Preallocation {
    /// The operations to execute, in order.
    pub ops: Vec<FileOp>,
    sequence: u64,
}

/// The result of a [`Preallocation`].
#[derive(Debug)]
pub struct Preallocated {
    pub(super) sequence: u64,
    pub(super) created: bool,
}

/// The preallocation state of the next segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum NextSegment {
    /// Not started.
    #[default]
    Absent,
    /// In progress.
    Filling,
    /// The file is zeroed and durable.
    Ready,
    /// Creation failed, so the writer creates the file on demand.
    Failed,
}

impl Preallocation {
    pub(super) fn new(sequence: u64, size: u64, filled: bool) -> Self {
        let name = segment::temp_name(sequence);
        let create = FileOp::Create { name: name.clone(), size, filled };
        Self { ops: vec![create, FileOp::Sync { name }, FileOp::SyncDir], sequence }
    }

    /// Reports that every operation succeeded.
    #[must_use]
    pub fn done(self) -> Preallocated {
        Preallocated { sequence: self.sequence, created: true }
    }

    /// Reports that the file could not be created.
    #[must_use]
    pub fn failed(self) -> Preallocated {
        Preallocated { sequence: self.sequence, created: false }
    }
}

/// Whether the current segment is full enough to need a successor, with enough space left to create
/// it in time. A nearly idle WAL therefore uses no extra disk space.
pub(super) fn is_due(used: u64, size: u64) -> bool {
    used > SECTOR as u64 && used >= size / 8 && used <= size / 2
}

/// Whether the average batch is small enough for zero-filling to pay off.
pub(super) fn should_zero_fill(batches: u64, bytes: u64) -> bool {
    bytes < batches.max(1) * LARGE_BATCH
}
