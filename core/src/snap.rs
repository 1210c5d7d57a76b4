//! Snapshot transfer tasks, and the files that hold received snapshots.
//!
//! ```text
//!   leader                          follower           snap/
//!   Capture --> Chunk ============> Keep               Create .tmp, Write, Write ..
//!                                   the last chunk     Sync, SyncDir, Rename, SyncDir
//!                                   reset the log to the snapshot (one durable write)
//!                                   Install: replace the store and the backend
//!                                   Forget             Remove, SyncDir
//! ```
//! This order is crash-safe at every step (etcd #11888). A snapshot is durable before the log
//! discards the entries that it replaces, and its file stays until the backend has its contents.
//! Startup therefore finds one of these cases:
//!
//! ```text
//!   the backend is at or after the log's base         use it, and delete the snapshot files
//!   it is older, and a snapshot of the base exists    install the snapshot
//!   it is older, and there is none                    the store is corrupt: fail
//! ```
//!
//! Invariants:
//! - A file gets its final name only when all of it is durable.
//! - A file is removed only when the backend has its contents, or nothing depends on it.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

pub use quorate_raft::{Chunk, IncomingId, OutgoingId, SnapshotTask};

use crate::quorum::Configuration;
use crate::types::{Index, LogId, Term};
use crate::wal::{FileOp, ReadDisk};

/// The result of storing a received chunk.
pub type ChunkOutcome = quorate_raft::ChunkOutcome<Configuration>;

/// The disk space available for a snapshot, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SnapshotSpace {
    /// The free space.
    pub free: u64,
    /// The size of the current backend, which is deleted before the new one is written.
    pub store: u64,
}

impl SnapshotSpace {
    /// Unlimited space.
    pub const ENDLESS: Self = Self { free: u64::MAX, store: 0 };

    /// Returns the shortfall, if there is too little space for the rest of the snapshot file and
    /// the backend built from it. Once the log is reset, the member cannot start without that
    /// backend.
    #[must_use]
    pub fn lacks(self, chunk: &Chunk) -> Option<u64> {
        let total = chunk.total.max(chunk.end());
        let backend = space_for_tables(total).saturating_sub(self.store);
        let needed = (total - chunk.offset).saturating_add(backend);
        (needed > self.free).then(|| needed - self.free)
    }
}

/// Returns the disk space needed to write `records` bytes as tables, including indexes, a journal
/// and concurrent WAL growth. The overhead, about 32 MiB in practice, is below the minimum disk
/// reserve (`router/capacity.rs`).
#[must_use]
pub fn space_for_tables(records: u64) -> u64 {
    records.saturating_add(records.min(56 << 20))
}

/// Whether startup must install a received snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Opening {
    /// Use the backend as it is.
    UseStore,
    /// Replace the backend with this file, then call [`SnapshotFiles::forget`].
    Install {
        /// The snapshot.
        snapshot: LogId,
        /// Its file.
        name: String,
    },
}

/// A step in deleting unneeded snapshot files at startup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Clearing {
    /// Sync the backend, which an earlier process may have left unsynced.
    SyncStore,
    /// Execute this file operation.
    Execute(FileOp),
}

/// The files of received snapshots, and the operations on them.
#[derive(Debug, Default)]
pub struct SnapshotFiles {
    partial: Option<LogId>,
    complete: BTreeSet<Position>,
}

/// A `LogId` that sorts by index.
type Position = (Index, Term);

impl SnapshotFiles {
    /// Lists the complete snapshots that earlier runs left.
    pub fn open<D: ReadDisk>(disk: &D) -> Result<Self, String> {
        let whole =
            list(disk, Form::Complete)?.map(|(snapshot, _)| (snapshot.index, snapshot.term));
        Ok(Self { complete: whole.collect(), ..Self::default() })
    }

    /// Returns the complete snapshots.
    pub fn newest_first(&self) -> impl Iterator<Item = LogId> {
        self.complete.iter().rev().map(|&(index, term)| LogId { index, term })
    }

    /// Returns the operations that delete incomplete snapshots.
    pub fn drafts<D: ReadDisk>(disk: &D) -> Result<Vec<FileOp>, String> {
        Ok(list(disk, Form::Partial)?.map(|(_, name)| FileOp::Remove { name }).collect())
    }

    /// Decides how a member starts whose log begins after `base`. `stored` is the backend's last
    /// entry, or `None` if it is empty or was being replaced.
    pub fn decide(&self, base: LogId, stored: Option<LogId>) -> Result<Opening, String> {
        let stored = stored.unwrap_or_default();
        if stored.index >= base.index {
            return Ok(Opening::UseStore);
        }
        if self.complete.contains(&(base.index, base.term)) {
            return Ok(Opening::Install { snapshot: base, name: name(base, Form::Complete) });
        }
        Err(format!(
            "the backend ends at entry {stored}, the WAL begins after entry {base}, and there is \
             no received snapshot of that entry: the entries in between are missing; put back \
             the original backend directory"
        ))
    }

    /// Plans the writing of a chunk. Chunks must arrive in order. The first creates the file and
    /// deletes any earlier partial one, and the last syncs and renames it.
    pub fn keep(&mut self, chunk: &Chunk, out: &mut Vec<FileOp>) {
        let draft = name(chunk.snapshot, Form::Partial);
        if chunk.offset == 0 {
            self.remove_partial(out);
            out.push(FileOp::Create { name: draft.clone(), size: 0, filled: true });
            self.partial = Some(chunk.snapshot);
        }
        assert_eq!(self.partial, Some(chunk.snapshot), "{chunk} arrived before the first chunk");
        let (offset, bytes) = (chunk.offset, chunk.bytes.clone());
        out.push(FileOp::Write { name: draft.clone(), offset, bytes });
        if chunk.last {
            self.partial = None;
            self.complete.insert((chunk.snapshot.index, chunk.snapshot.term));
            out.extend([
                FileOp::Sync { name: draft.clone() },
                // Without this, the rename could become durable before the creation, and move the
                // draft of an earlier run.
                FileOp::SyncDir,
                FileOp::Rename { from: draft, to: name(chunk.snapshot, Form::Complete) },
                FileOp::SyncDir,
            ]);
        }
    }

    /// Plans the deletion of a partial or complete snapshot.
    pub fn forget(&mut self, snapshot: LogId, out: &mut Vec<FileOp>) {
        if self.partial == Some(snapshot) {
            self.remove_partial(out);
        }
        if self.complete.remove(&(snapshot.index, snapshot.term)) {
            out.push(FileOp::Remove { name: name(snapshot, Form::Complete) });
            out.push(FileOp::SyncDir);
        }
    }

    /// Plans the deletion of all files, when the backend is recent enough for the log. The backend
    /// is synced first, because a killed process may not have done so.
    pub fn clear(&mut self) -> Vec<Clearing> {
        let mut files = Vec::new();
        self.remove_partial(&mut files);
        let first = (!self.complete.is_empty()).then_some(Clearing::SyncStore);
        while let Some((index, term)) = self.complete.pop_first() {
            files.push(FileOp::Remove { name: name(LogId { index, term }, Form::Complete) });
            files.push(FileOp::SyncDir);
        }
        first.into_iter().chain(files.into_iter().map(Clearing::Execute)).collect()
    }

    fn remove_partial(&mut self, out: &mut Vec<FileOp>) {
        if let Some(draft) = self.partial.take() {
            out.push(FileOp::Remove { name: name(draft, Form::Partial) });
        }
    }
}

/// Returns the file name of a complete snapshot.
#[must_use]
pub fn file_name(snapshot: LogId) -> String {
    name(snapshot, Form::Complete)
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Form {
    Partial,
    Complete,
}

/// Lists the snapshots of one form, with their file names.
fn list<D: ReadDisk>(
    disk: &D,
    form: Form,
) -> Result<impl Iterator<Item = (LogId, String)>, String> {
    let names = disk.list().map_err(|error| error.to_string())?.into_iter();
    Ok(names.filter_map(move |name| Some((parse(&name).filter(|it| it.1 == form)?.0, name))))
}

fn name(snapshot: LogId, form: Form) -> String {
    let ending = match form {
        Form::Partial => "tmp",
        Form::Complete => "snap",
    };
    format!("{:016x}-{:016x}.{ending}", snapshot.index.0, snapshot.term.0)
}

/// Parses a snapshot file name.
fn parse(text: &str) -> Option<(LogId, Form)> {
    let number = |digits: Option<&str>| digits.and_then(|hex| u64::from_str_radix(hex, 16).ok());
    let snapshot =
        LogId { index: Index(number(text.get(..16))?), term: Term(number(text.get(17..33))?) };
    let form =
        [Form::Partial, Form::Complete].into_iter().find(|form| name(snapshot, *form) == text)?;
    Some((snapshot, form))
}
