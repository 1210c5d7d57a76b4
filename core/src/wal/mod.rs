//! The write-ahead log, as a planner of file operations.
//!
//! The planner turns waiting [`Write`]s into one batch, one sync, one receipt (group commit). It
//! touches no file: the driver executes the operations in order, and the simulator may cut the
//! power between any two of them, or in the middle of one.
//!
//! ```text
//!   Write, Write, .. --plan--> FileOp .. + Unsynced --all operations done--> Receipt
//!
//!   000000000000002a.wal                                  512-byte sectors
//!   +--------+-----------------+--------+--------+- - - - - - - - - - +
//!   | header | batch           | batch  | batch  | blank              |
//!   +--------+-----------------+--------+--------+- - - - - - - - - - +
//!     |        head: chain, promise, mark | records: index, term, command | tail: promise
//!     identity, sequence; base and promise so far; end and chain value of segment 29
//! ```
//! Reading order: this file (the interface), `record.rs` (a batch, byte by byte), `sector.rs` (its
//! frame on disk), `segment.rs` (a file), `plan.rs` (writing), `preallocate.rs` (the next file,
//! made ahead), `survey.rs` (torn or damaged?), `recover.rs` (reading), `salvage.rs`, `mend.rs` and
//! `promised.rs` (a damaged log). `outline.rs` and `fields.rs` are used for writing and reading. A *promise* is what a member must not forget: its
//! hard state, and where its log ends.
//!
//! Invariants, each asserted when the log is written and checked when it is read:
//! - W1. A receipt exists only when every operation that it stands for has succeeded.
//! - W2. Batch `n+1` is written after the sync of batch `n`: only the newest can be torn.
//! - W3. Terms never go back, and a vote stays for the rest of its term.
//! - W4. No sector of a batch is blank, so a blank one was never written.
//! - W5. A segment gets its final name when its header and first batch are durable.
//! - W6. The log has no gap and its terms never go back; nothing up to the base ever changes.
//! - W7. Segments are removed oldest first, and only when a durable mark covers them.
//! - W8. Nothing that was promised is dropped silently: start-up finds the log, or [`Damage`].
//! - W9. The log and the helper that makes files ahead never use the same file at the same time.
//! - W10. A batch is written where the disk holds nothing but zeros, durably.
//!
//! Not here: who executes the operations, and what the entries mean.

mod damage;
mod fields;
mod mend;
mod outline;
mod plan;
mod preallocate;
mod promised;
mod record;
mod recover;
mod salvage;
mod sector;
mod segment;
mod survey;

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::entry::{Entry, write_span};
use crate::planted::Bug;
use crate::types::{ClusterId, HardState, Index, LogId, NodeId, Term};

pub use damage::{Damage, Flaw};
pub use mend::{Mending, mend};
pub use plan::Wal;
pub use preallocate::{Preallocated, Preallocation};
pub use recover::{owner, recover};
pub use sector::SECTOR;

/// What consensus wants to be durable. Writes are carried out in order.
#[derive(Clone, PartialEq, Debug)]
pub struct Write {
    /// Counts the writes of one run of a member from 1.
    pub number: u64,
    /// The hard state from here on.
    pub hard: HardState,
    /// Consecutive entries. If the log has an entry at the first one's index, they replace that and
    /// all behind it (Raft §5.3).
    pub entries: Vec<Entry>,
    /// Entries up to and including this one may be discarded: the store has them durably and no
    /// voter needs them. It applies to the log before `entries` are added. If the log does not hold
    /// this entry (a snapshot was installed), the whole log is discarded, and begins anew behind it
    /// (Raft §7).
    pub discard: Option<LogId>,
}

/// Proof that every write up to a number is durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Receipt {
    number: u64,
}

/// A receipt that is not valid until file operations planned with it are done.
#[derive(Debug)]
#[must_use = "execute the operations, then call synced()"]
pub struct Unsynced {
    receipt: Receipt,
    operations: usize,
}

/// One step for the driver's disk. Names are relative to the log's directory. A failed operation
/// ends the process: after a failed sync the page cache may not match the disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FileOp {
    /// Make a new file of `size` zero bytes that has its room on the disk, replacing a file that has
    /// the name. If that fails, there is no file of that name.
    Create {
        /// File name.
        name: String,
        /// Bytes, all zero.
        size: u64,
        /// Whether the zeros are written, or their room is only reserved.
        filled: bool,
    },
    /// Overwrite bytes of a file, or append behind its end.
    Write {
        /// File name.
        name: String,
        /// First byte to overwrite.
        offset: u64,
        /// What to write.
        bytes: Bytes,
    },
    /// Make a file's content durable (`fdatasync`).
    Sync {
        /// File name.
        name: String,
    },
    /// Give a file another name, replacing a file that has it.
    Rename {
        /// Old name.
        from: String,
        /// New name.
        to: String,
    },
    /// Remove a file.
    Remove {
        /// File name.
        name: String,
    },
    /// Make creations, renames and removals durable.
    SyncDir,
}

/// How start-up reads the directory of the log.
pub trait ReadDisk {
    /// An I/O error.
    type Error: fmt::Display;
    /// The names of all files, in any order.
    fn list(&self) -> Result<Vec<String>, Self::Error>;
    /// A whole file.
    fn read(&self, name: &str) -> Result<Bytes, Self::Error>;
}

/// The cluster and the member that a log belongs to. Written into every segment and checked at
/// every start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The cluster that the member belongs to.
    pub cluster: ClusterId,
    /// The member.
    pub member: NodeId,
}

/// How the log is laid out on disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Layout {
    /// Size of a segment in bytes; a larger batch gets a larger segment of its own.
    pub segment_size: u64,
    /// Ignored; see [`mod@crate::planted`].
    pub planted: Option<Bug>,
}

/// What start-up found.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "there is one, at start-up")]
pub enum Found {
    /// No log was ever completed here.
    Nothing,
    /// A log.
    Log(Recovered),
}

/// A log that was read.
#[derive(Debug)]
pub struct Recovered {
    /// Whose log it is.
    pub identity: Identity,
    /// The newest durable hard state.
    pub hard: HardState,
    /// The entry before the first one kept; 0@0 where nothing was discarded.
    pub base: LogId,
    /// Every durable entry behind the base.
    pub entries: Vec<Entry>,
    /// The last entry that the member had acknowledged before its log was damaged; none if the log has
    /// come as far again.
    pub promised: Option<LogId>,
    /// Bytes of a torn last batch that were cut off; 0 where the log ended cleanly.
    pub torn: u64,
    /// The planner that goes on from here.
    pub wal: Wal,
    /// To be executed before anything relies on this log, and before the planner's first plan.
    pub repairs: Vec<FileOp>,
}

impl Recovered {
    /// Plans to append a command in a term of its own, by which this member goes on without the others.
    /// To be called when the repairs are executed; the log is read anew afterwards.
    pub fn go_on_alone(mut self, command: Bytes, out: &mut Vec<FileOp>) {
        let last = self.entries.last().map_or(self.base, Entry::id);
        let hard = HardState { term: Term(self.hard.term.0 + 1), vote: None };
        let entry = Entry { index: Index(last.index.0 + 1), term: hard.term, command };
        let write = Write { number: 1, hard, entries: alloc::vec![entry], discard: None };
        let _ = self.wal.plan(&[write], out);
    }
}

impl Write {
    /// The last entry of this write, if it has any.
    #[must_use]
    pub fn last(&self) -> Option<LogId> {
        self.entries.last().map(Entry::id)
    }
}

impl Receipt {
    /// The last write that is durable; all before it are too.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }
}

impl Unsynced {
    /// How many operations of the plan must be done before the receipt is valid. Those behind them remove
    /// files that nobody needs any more, so no promise has to wait for them.
    #[must_use]
    pub fn operations(&self) -> usize {
        self.operations
    }

    /// To be called when these operations have succeeded, and never otherwise.
    pub fn synced(self) -> Receipt {
        self.receipt
    }
}

impl fmt::Display for FileOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create { name, size, filled: true } => write!(f, "create {name} {size}"),
            Self::Create { name, size, filled: false } => write!(f, "reserve {name} {size}"),
            Self::Write { name, offset, bytes } => {
                write!(f, "write {name} {offset}+{}", bytes.len())
            }
            Self::Sync { name } => write!(f, "sync {name}"),
            Self::Rename { from, to } => write!(f, "rename {from} to {to}"),
            Self::Remove { name } => write!(f, "remove {name}"),
            Self::SyncDir => f.write_str("sync directory"),
        }
    }
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "w{} {}", self.number, self.hard)?;
        if !self.entries.is_empty() {
            f.write_str(" entries ")?;
            write_span(f, &self.entries)?;
        }
        self.discard.map_or(Ok(()), |to| write!(f, " discard {to}"))
    }
}
