//! Moves snapshots between consensus, the store and the disk. The driver executes the file
//! operations that it plans.
//!
//! ```text
//!   Capture, Release  --> captures of the store, one per outgoing snapshot --> Input::Captured
//!   Keep              --> Reader (checks) + SnapshotFiles (plans) --file operations--> Input::Kept
//!   Forget            --> SnapshotFiles (plans)
//!   a complete one    --> the store with that state, to be installed
//! ```
//! A snapshot is decoded as it arrives, so a corrupt one is rejected before anything depends on it,
//! and a valid one need not be read again. One that does not fit on the disk is rejected too.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt;
use core::task::Poll;

use crate::member::Input;
use crate::snap::{Chunk, ChunkOutcome, IncomingId, OutgoingId, SnapshotFiles, SnapshotSpace};
use crate::store::{Capture, Damage, Loader, Reader, Recent, Store, Values};
use crate::types::{ClusterId, LogId};
use crate::wal::{FileOp, Identity};

/// The outgoing captures and the incoming snapshot.
#[derive(Debug)]
pub struct Snapshotter {
    cluster: ClusterId,
    /// The bytes of rows per chunk.
    chunk_bytes: usize,
    snapshot_files: SnapshotFiles,
    captures: BTreeMap<OutgoingId, Capture>,
    /// The snapshot being received, and the reader that builds a store from it.
    incoming: Option<(IncomingId, LogId, Reader)>,
    /// The store that a complete snapshot contains, until it is installed or forgotten.
    ready: Option<(LogId, Store)>,
    /// The limits on the values that such a store has in memory.
    cache: Option<(Recent, u64)>,
}

/// A result that is valid once the file operations planned with it have succeeded.
#[derive(Debug)]
#[must_use = "execute the operations, then call done()"]
pub struct PendingChunk {
    incoming: IncomingId,
    outcome: ChunkOutcome,
}

/// The reason why a snapshot was rejected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SnapshotRejection {
    /// The snapshot is corrupt.
    Damaged(Damage),
    /// The disk is short of this many bytes.
    NoRoom(u64),
}

impl fmt::Display for SnapshotRejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Damaged(error) => error.fmt(f),
            Self::NoRoom(bytes) => {
                write!(f, "not enough disk space: free {} MiB more", bytes.div_ceil(1 << 20))
            }
        }
    }
}

impl PendingChunk {
    /// Returns the input for consensus. Call it once every operation has succeeded.
    pub fn done(self) -> Input {
        Input::ChunkWritten { id: self.incoming, outcome: self.outcome }
    }
}

impl Snapshotter {
    /// Creates a snapshotter with the files that earlier runs left. Each chunk holds `chunk_bytes`
    /// bytes of rows.
    #[must_use]
    pub fn new(identity: Identity, chunk_bytes: usize, snapshot_files: SnapshotFiles) -> Self {
        let (captures, incoming, ready) = (BTreeMap::new(), None, None);
        Self {
            cluster: identity.cluster,
            chunk_bytes,
            snapshot_files,
            captures,
            incoming,
            ready,
            cache: None,
        }
    }

    /// Loads received snapshots with [`Loader::caching`]. The driver must then give each installed
    /// store its [`SnapshotFile`](crate::store::SnapshotFile) as an archive.
    #[must_use]
    pub fn caching(self, recent: Recent, bytes: u64) -> Self {
        Self { cache: Some((recent, bytes)), ..self }
    }

    /// Captures the next chunk of an outgoing snapshot. The store must not change during the call.
    ///
    /// Returns `None` if `values` are waiting: load them, and repeat the call. Also returns `None`
    /// if the store has been replaced since the first chunk, which aborts the transfer.
    pub fn capture(
        &mut self,
        store: &Store,
        outgoing: OutgoingId,
        offset: u64,
        values: &mut Values,
    ) -> Option<Input> {
        let capture = self.captures.entry(outgoing).or_insert_with(|| store.capture(self.cluster));
        if !capture.is_of(store) || capture.offset() < offset {
            return None;
        }
        assert_eq!(capture.offset(), offset, "chunks are captured in order");
        let Poll::Ready(chunk) = capture.next(store, self.chunk_bytes, values) else {
            return None;
        };
        if chunk.last {
            // A slow receiver must not block the removal of compacted history.
            self.release(outgoing);
        }
        Some(Input::ChunkRead { id: outgoing, chunk })
    }

    /// Drops the capture of an outgoing snapshot.
    pub fn release(&mut self, outgoing: OutgoingId) {
        self.captures.remove(&outgoing);
    }

    /// Returns the number of captures in progress.
    #[must_use]
    pub fn captures(&self) -> usize {
        self.captures.len()
    }

    /// Whether it holds a partial or complete store built from a received snapshot.
    #[must_use]
    pub fn holds_store(&self) -> bool {
        self.incoming.is_some() || self.ready.is_some()
    }

    /// Verifies a received chunk, and plans its write. Also returns the reason if it is rejected.
    pub fn keep(
        &mut self,
        incoming: IncomingId,
        chunk: &Chunk,
        space: SnapshotSpace,
        out: &mut Vec<FileOp>,
    ) -> (PendingChunk, Option<SnapshotRejection>) {
        let read = if let Some(bytes) = space.lacks(chunk) {
            self.incoming = None;
            Err(SnapshotRejection::NoRoom(bytes))
        } else {
            self.read(incoming, chunk).map_err(SnapshotRejection::Damaged)
        };
        let (outcome, error) = match read {
            Ok(()) => {
                self.snapshot_files.keep(chunk, out);
                let complete = self.ready.as_ref().filter(|_| chunk.last);
                let complete = complete
                    .map(|(_, store)| ChunkOutcome::Complete(store.configuration().clone()));
                (complete.unwrap_or(ChunkOutcome::Partial(chunk.end())), None)
            }
            Err(error) => (ChunkOutcome::Rejected, Some(error)),
        };
        (PendingChunk { incoming, outcome }, error)
    }

    fn read(&mut self, incoming: IncomingId, chunk: &Chunk) -> Result<(), Damage> {
        if chunk.offset == 0 {
            let mut loader = Loader::new();
            if let Some((recent, bytes)) = self.cache {
                loader = loader.caching(recent, bytes);
            }
            let reader = Reader::new(self.cluster, loader);
            self.incoming = Some((incoming, chunk.snapshot, reader));
        }
        let incoming = self.incoming.as_mut().filter(|(id, ..)| *id == incoming);
        // After a rejection, the transfer's later chunks are rejected too.
        let (.., reader) =
            incoming.ok_or_else(|| Damage::snapshot("is missing its first chunk"))?;
        let read = reader.part(&chunk.bytes);
        let read = read.and_then(|()| match (chunk.last, reader.blocks().is_done()) {
            (true, _) => reader.finish(chunk.snapshot).map(Some),
            (false, true) => Err(Damage::snapshot("is truncated")),
            (false, false) => Ok(None),
        });
        match read {
            Ok(None) => Ok(()),
            Ok(Some(store)) => {
                self.incoming = None;
                self.ready = Some((chunk.snapshot, store));
                Ok(())
            }
            Err(error) => {
                self.incoming = None;
                Err(error)
            }
        }
    }

    /// Takes the store built from a complete snapshot, to install it.
    pub fn take_ready(&mut self, snapshot: LogId) -> Store {
        match self.ready.take() {
            Some((ready, store)) if ready == snapshot => store,
            Some(_) | None => panic!("cannot install the incomplete snapshot {snapshot}"),
        }
    }

    /// Drops the store built from a snapshot, and plans the deletion of its file.
    pub fn forget(&mut self, snapshot: LogId, out: &mut Vec<FileOp>) {
        self.incoming.take_if(|(_, incoming, _)| *incoming == snapshot);
        self.ready.take_if(|(ready, _)| *ready == snapshot);
        self.snapshot_files.forget(snapshot, out);
    }
}
