//! Snapshot transfer (§7, Figure 13). Raft paces and orders the chunks; the driver owns the bytes.
//!
//! ```text
//!   driver       SnapshotSender                      SnapshotReceiver       driver
//!   Read ------> chunk_read ---- InstallSnapshot --> ---------------------> Write
//!                           <--- SnapshotAck ------- chunk_written <------- Partial
//!                                                    chunk_written <------- Complete
//!   Release <--------------- <-- AppendAccepted ---- the log is reset ----> Install, Delete
//! ```

mod catch_up;
mod receiver;
mod recovery;
mod sender;
mod stream;
mod window;

use core::fmt;

use bytes::Bytes;

pub(crate) use self::catch_up::CatchUp;
pub(crate) use self::receiver::SnapshotReceiver;
pub(crate) use self::sender::SnapshotSender;
pub(crate) use self::stream::SnapshotStream;
use crate::{LogId, Membership, NodeId};

/// Identifies a snapshot transfer at its sender.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct OutgoingId(pub u64);

/// Identifies a snapshot transfer at its receiver.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct IncomingId(pub u64);

/// A nonempty part of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Chunk {
    /// `lastIncludedIndex` and `lastIncludedTerm`: the last entry that the snapshot replaces.
    pub snapshot: LogId,
    /// The chunk's byte offset in the snapshot.
    pub offset: u64,
    /// The data.
    pub bytes: Bytes,
    /// Whether this is the last chunk.
    pub last: bool,
    /// The approximate size of the whole snapshot, or 0 if unknown.
    pub total: u64,
}

impl Chunk {
    /// Returns the offset of the following chunk.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.offset + self.bytes.len() as u64
    }
}

/// A step of a snapshot transfer for the driver to perform.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SnapshotTask {
    /// Read a chunk and pass it to [`Raft::chunk_read`](crate::Raft::chunk_read). At offset 0,
    /// first take a snapshot of the state machine, including the last applied membership.
    Read {
        /// Identifies the transfer.
        id: OutgoingId,
        /// The receiver.
        to: NodeId,
        /// The offset to read from.
        offset: u64,
    },
    /// Drop the snapshot that was taken for a transfer.
    Release {
        /// Identifies the transfer.
        id: OutgoingId,
        /// The receiver.
        to: NodeId,
        /// Whether the transfer succeeded.
        delivered: bool,
    },
    /// Store a chunk, then call [`Raft::chunk_written`](crate::Raft::chunk_written).
    Write {
        /// Identifies the transfer. Its chunks arrive in order and without gaps.
        id: IncomingId,
        /// The sender.
        from: NodeId,
        /// The data.
        chunk: Chunk,
    },
    /// Replace the state machine with this received snapshot and call
    /// [`Raft::applied`](crate::Raft::applied). When the result is durable, call
    /// [`Raft::snapshot_installed`](crate::Raft::snapshot_installed). After a crash, the driver must
    /// repeat the installation if its state machine is older than the log's base.
    Install(LogId),
    /// Delete whatever was stored of this received snapshot.
    Delete(LogId),
}

/// The result of [`SnapshotTask::Write`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChunkOutcome<Q = Membership> {
    /// The snapshot is written up to this offset, though not necessarily durable.
    Partial(u64),
    /// The whole snapshot is verified and durable, and contains this membership.
    Complete(Q),
    /// The snapshot is corrupt, or there is no disk space for it.
    Rejected,
}

impl fmt::Display for Chunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { snapshot, offset, bytes, last, total: _ } = self;
        write!(f, "snapshot {snapshot} bytes {offset}+{}", bytes.len())?;
        if *last { f.write_str(" last") } else { Ok(()) }
    }
}

impl fmt::Display for OutgoingId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Display for IncomingId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}
