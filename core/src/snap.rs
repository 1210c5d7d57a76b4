//! Snapshots between members: their chunks, and the files in which a received one is kept.
//!
//! ```text
//!   leader                                     follower                     snap/
//!   Capture --> Chunk ==id, offset========> Keep --> draft: Create, Write, Write ..
//!                                           the last one:   Sync  SyncDir  Rename  SyncDir
//!                                           the log begins behind it (one durable write)
//!                                           Install: the store and its durable copy are replaced
//!                                           Forget:                        Remove  SyncDir
//! ```
//! This order makes a crash harmless at every step (etcd #11888). A snapshot is complete and
//! durable before the log discards the entries that it replaces, and its file stays until the
//! store's durable copy holds it. So a start always finds one of these cases:
//!
//! ```text
//!   the durable copy is at or above the log's base      use it; files here are no longer needed
//!   it is below, and a snapshot of the base is here     install that
//!   it is below, and there is none                      the store is damaged: refuse
//! ```
//!
//! Invariants:
//! - N1. A file gets its final name only when all of it is durable.
//! - N2. A snapshot's file is removed only when the store's durable copy holds it, or when nothing
//!   relies on it.
//!
//! Not here: what is in a snapshot (`store/snapshot.rs`), when one is sent (`snapshot/sender.rs`) and
//! when it is installed (`snapshot/receiver.rs`).

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

pub use quorate_raft::{Chunk, IncomingId, OutgoingId};

use crate::quorum::Configuration;
use crate::types::{Index, LogId, NodeId, Term};
use crate::wal::{FileOp, ReadDisk};

/// A received chunk, to be kept.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Piece {
    /// Of which incoming snapshot. Its chunks come in order, without gap.
    pub incoming: IncomingId,
    /// Who sent it.
    pub from: NodeId,
    /// The chunk.
    pub chunk: Chunk,
}

/// The result of keeping a received chunk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Kept {
    /// It was written, and so many bytes of the snapshot are there. They need not be durable.
    Part(u64),
    /// It was the last one: the snapshot is complete, checked, and durable under its final name. This
    /// is who counts in quorums according to it.
    Whole(Configuration),
    /// The snapshot is damaged, or there is no room for it: nothing of it can be used.
    Refused,
}

/// What a member has on its disk for a snapshot, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SnapshotRoom {
    /// What is free.
    pub free: u64,
    /// What the durable copy of its store takes. That is removed before the new one is written.
    pub store: u64,
}

impl SnapshotRoom {
    /// Enough for any.
    pub const ENDLESS: Self = Self { free: u64::MAX, store: 0 };

    /// How many bytes are missing for the rest of a snapshot's file, and for the durable copy that is made of it. Once
    /// the log begins behind the snapshot, the member cannot start without that copy.
    #[must_use]
    pub fn lacks(self, chunk: &Chunk) -> Option<u64> {
        let whole = chunk.total.max(chunk.end());
        let copy = room_for_tables(whole).saturating_sub(self.store);
        let needed = (whole - chunk.offset).saturating_add(copy);
        (needed > self.free).then(|| needed - self.free)
    }
}

/// The free bytes that it takes to write tables of so many bytes of records: with their indexes, a journal, and the log
/// that goes on meanwhile. What is added, about 32 MiB in practice, is less than the smallest reserve of a disk (`router/room.rs`).
#[must_use]
pub fn room_for_tables(records: u64) -> u64 {
    records.saturating_add(records.min(56 << 20))
}

/// What consensus wants done about snapshots, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Order {
    /// Hand in a part of the store's state. All parts of an outgoing snapshot are of one applied
    /// index, which is fixed with the first one.
    Capture {
        /// For which outgoing snapshot.
        outgoing: OutgoingId,
        /// Who gets it.
        to: NodeId,
        /// Bytes that were handed in before.
        offset: u64,
    },
    /// This outgoing snapshot is over: drop its capture.
    Release {
        /// Which one.
        outgoing: OutgoingId,
        /// Who got it.
        to: NodeId,
        /// Whether all of it did arrive. If not, it was given up.
        arrived: bool,
    },
    /// Keep a received chunk ([`SnapshotFiles::keep`]).
    Keep(Piece),
    /// Remove what was kept of a received snapshot ([`SnapshotFiles::forget`]).
    Forget(LogId),
}

/// How a start continues, as decided by the files here.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Opening {
    /// The store's durable copy is used as it is.
    UseStore,
    /// The durable copy is to be replaced by this file, and then [`SnapshotFiles::forget`] comes.
    Install {
        /// The snapshot.
        snapshot: LogId,
        /// Its file.
        name: String,
    },
}

/// What a start does in order to remove the files here when it needs none of them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Clearing {
    /// Sync the store's durable copy: an earlier process may have written it without.
    SyncStore,
    /// Execute this.
    Execute(FileOp),
}

/// The files of received snapshots, and the operations on them.
#[derive(Debug, Default)]
pub struct SnapshotFiles {
    draft: Option<LogId>,
    whole: BTreeSet<Place>,
}

/// A log position in the order of the log.
type Place = (Index, Term);

impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Capture { outgoing, offset, .. } => write!(f, "capture {outgoing} from {offset}"),
            Self::Release { outgoing, .. } => write!(f, "release {outgoing}"),
            Self::Keep(Piece { incoming, chunk, .. }) => write!(f, "keep {incoming}: {chunk}"),
            Self::Forget(snapshot) => write!(f, "forget {snapshot}"),
        }
    }
}

impl SnapshotFiles {
    /// Lists the whole snapshots that earlier runs left.
    pub fn open<D: ReadDisk>(disk: &D) -> Result<Self, String> {
        let whole = list(disk, Form::Whole)?.map(|(snapshot, _)| (snapshot.index, snapshot.term));
        Ok(Self { whole: whole.collect(), ..Self::default() })
    }

    /// Returns the complete snapshots.
    pub fn newest_first(&self) -> impl Iterator<Item = LogId> {
        self.whole.iter().rev().map(|&(index, term)| LogId { index, term })
    }

    /// The operations that remove the incomplete ones.
    pub fn drafts<D: ReadDisk>(disk: &D) -> Result<Vec<FileOp>, String> {
        Ok(list(disk, Form::Draft)?.map(|(_, name)| FileOp::Remove { name }).collect())
    }

    /// Decides how a member starts. Its log begins behind `base`, and its store's durable copy ends
    /// at `stored`; none if the copy was being replaced, or is empty.
    pub fn decide(&self, base: LogId, stored: Option<LogId>) -> Result<Opening, String> {
        let stored = stored.unwrap_or_default();
        if stored.index >= base.index {
            return Ok(Opening::UseStore);
        }
        if self.whole.contains(&(base.index, base.term)) {
            return Ok(Opening::Install { snapshot: base, name: name(base, Form::Whole) });
        }
        Err(format!(
            "the backend ends at entry {stored}, the WAL begins after entry {base}, and there is \
             no received snapshot of that entry: the entries in between are missing; put back \
             the original backend directory"
        ))
    }

    /// Plans to keep a chunk. Chunks of a snapshot come in order. The first one creates a file, and
    /// removes that of an incomplete snapshot before. The last one completes it (N1).
    pub fn keep(&mut self, chunk: &Chunk, out: &mut Vec<FileOp>) {
        let draft = name(chunk.snapshot, Form::Draft);
        if chunk.offset == 0 {
            self.drop_draft(out);
            out.push(FileOp::Create { name: draft.clone(), size: 0, filled: true });
            self.draft = Some(chunk.snapshot);
        }
        assert_eq!(self.draft, Some(chunk.snapshot), "N1: {chunk} has no beginning");
        let (offset, bytes) = (chunk.offset, chunk.bytes.clone());
        out.push(FileOp::Write { name: draft.clone(), offset, bytes });
        if chunk.last {
            self.draft = None;
            self.whole.insert((chunk.snapshot.index, chunk.snapshot.term));
            out.extend([
                FileOp::Sync { name: draft.clone() },
                // Without this, the rename could become durable before the creation, and move the
                // draft of an earlier run.
                FileOp::SyncDir,
                FileOp::Rename { from: draft, to: name(chunk.snapshot, Form::Whole) },
                FileOp::SyncDir,
            ]);
        }
    }

    /// Plans to remove what there is of a snapshot.
    pub fn forget(&mut self, snapshot: LogId, out: &mut Vec<FileOp>) {
        if self.draft == Some(snapshot) {
            self.drop_draft(out);
        }
        if self.whole.remove(&(snapshot.index, snapshot.term)) {
            out.push(FileOp::Remove { name: name(snapshot, Form::Whole) });
            out.push(FileOp::SyncDir);
        }
    }

    /// Plans to remove everything, because the store's durable copy is as new as
    /// the log needs it. But a process that was killed may have written it without a sync, so it is
    /// synced first (N2).
    pub fn clear(&mut self) -> Vec<Clearing> {
        let mut files = Vec::new();
        self.drop_draft(&mut files);
        let first = (!self.whole.is_empty()).then_some(Clearing::SyncStore);
        while let Some((index, term)) = self.whole.pop_first() {
            files.push(FileOp::Remove { name: name(LogId { index, term }, Form::Whole) });
            files.push(FileOp::SyncDir);
        }
        first.into_iter().chain(files.into_iter().map(Clearing::Execute)).collect()
    }

    fn drop_draft(&mut self, out: &mut Vec<FileOp>) {
        if let Some(draft) = self.draft.take() {
            out.push(FileOp::Remove { name: name(draft, Form::Draft) });
        }
    }
}

/// The file of a whole snapshot.
#[must_use]
pub fn file_name(snapshot: LogId) -> String {
    name(snapshot, Form::Whole)
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Form {
    Draft,
    Whole,
}

/// The snapshots of one form on a disk, with the names of their files.
fn list<D: ReadDisk>(
    disk: &D,
    form: Form,
) -> Result<impl Iterator<Item = (LogId, String)>, String> {
    let names = disk.list().map_err(|error| error.to_string())?.into_iter();
    Ok(names.filter_map(move |name| Some((parse(&name).filter(|it| it.1 == form)?.0, name))))
}

fn name(snapshot: LogId, form: Form) -> String {
    let ending = match form {
        Form::Draft => "tmp",
        Form::Whole => "snap",
    };
    format!("{:016x}-{:016x}.{ending}", snapshot.index.0, snapshot.term.0)
}

/// Reads a name that this version gives.
fn parse(text: &str) -> Option<(LogId, Form)> {
    let number = |digits: Option<&str>| digits.and_then(|hex| u64::from_str_radix(hex, 16).ok());
    let snapshot =
        LogId { index: Index(number(text.get(..16))?), term: Term(number(text.get(17..33))?) };
    let form = [Form::Draft, Form::Whole].into_iter().find(|form| name(snapshot, *form) == text)?;
    Some((snapshot, form))
}

impl fmt::Display for Kept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Part(end) => write!(f, "{end} bytes"),
            Self::Whole(_) => f.write_str("whole"),
            Self::Refused => f.write_str("refused"),
        }
    }
}
