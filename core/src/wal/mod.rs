//! The write-ahead log (WAL), as a sans-I/O planner of file operations.
//!
//! The planner combines pending [`Write`]s into one batch with one fsync and one [`Receipt`] (group
//! commit). The driver executes the operations in order. The simulator can cut the power between
//! any two of them, or during one.
//!
//! ```text
//!   Write, Write, .. --plan--> FileOp .. + Unsynced --all operations done--> Receipt
//!
//!   000000000000002a.wal                                  512-byte sectors
//!   +--------+-----------------+--------+--------+- - - - - - - - - - +
//!   | header | batch           | batch  | batch  | blank              |
//!   +--------+-----------------+--------+--------+- - - - - - - - - - +
//!     |        head: chain, state, mark | records: index, term, command | tail: state
//!     identity, sequence; base and state so far; end and chain value of segment 29
//! ```
//!
//! The *durable state* is the hard state plus the ID of the last entry. A discard *mark* compacts
//! the log up to an entry, which becomes its *base*. The *chain* is a rolling checksum that links
//! each batch to its predecessor.
//!
//! Reading order:
//! - Format: `record.rs` (batches), `sector.rs` (framing), `segment.rs` (files), `fields.rs`.
//! - Writing: `plan.rs`, `preallocate.rs`, `outline.rs`.
//! - Recovery: `scan.rs` (torn write or corruption?), `recover.rs`.
//! - Repair: `salvage.rs`, `repair.rs`, `repair_marker.rs`.
//! - Backups of a corrupt WAL: `extract.rs`.
//!
//! Invariants, asserted when writing and checked during recovery:
//! - A receipt exists only after every operation that it covers has succeeded.
//! - Batch `n+1` is written after batch `n` is synced, so only the last batch can be torn.
//! - The term never decreases, and a vote is final within its term.
//! - No sector of a batch is blank (all zeros), so a blank sector was never written.
//! - A segment gets its final name only after its header and first batch are durable.
//! - The log has no gaps, its terms never decrease, and nothing up to the base ever changes.
//! - Segments are removed oldest first, and only once a durable mark covers them.
//! - Acknowledged data is never dropped silently: recovery returns the log or [`Damage`].
//! - The writer and the preallocator never use the same file concurrently.
//! - A batch overwrites only durable zeros.

mod corruption;
mod extract;
mod fields;
mod outline;
mod plan;
mod preallocate;
mod record;
mod recover;
mod repair;
mod repair_marker;
mod salvage;
mod scan;
mod sector;
mod segment;

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::entry::Entry;
use crate::types::{ClusterId, HardState, Index, LogId, NodeId, Term};

pub use corruption::{Damage, Flaw};
pub use extract::Extracted;
pub use plan::Wal;
pub use preallocate::{Preallocated, Preallocation};
pub use recover::{owner, recover};
pub use repair::{RepairPlan, plan_repair};
pub use sector::SECTOR;

/// State that Raft needs persisted. Writes are executed in order.
pub type Write = quorate_raft::Write<Entry>;

/// Proof that every write up to a number is durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Receipt {
    number: u64,
}

/// A receipt that becomes valid once the planned file operations complete.
#[derive(Debug)]
#[must_use = "execute the operations, then call synced()"]
pub struct Unsynced {
    receipt: Receipt,
    operations: usize,
}

/// A file operation for the driver. Names are relative to the WAL directory. The process must exit
/// on failure, because after a failed fsync the page cache may not match the disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FileOp {
    /// Create or replace a file, allocating `size` zero bytes. A failure leaves no file of that
    /// name.
    Create {
        /// File name.
        name: String,
        /// The size in bytes.
        size: u64,
        /// Whether to write the zeros, rather than only reserve the space.
        filled: bool,
    },
    /// Write at an offset, extending the file if necessary.
    Write {
        /// File name.
        name: String,
        /// First byte to overwrite.
        offset: u64,
        /// The data to write.
        bytes: Bytes,
    },
    /// Make a file's content durable (`fdatasync`).
    Sync {
        /// File name.
        name: String,
    },
    /// Rename a file, replacing the destination if it exists.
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

/// Read access to the WAL directory, for recovery.
pub trait ReadDisk {
    /// An I/O error.
    type Error: fmt::Display;
    /// Lists the file names in any order.
    fn list(&self) -> Result<Vec<String>, Self::Error>;
    /// Reads a whole file.
    fn read(&self, name: &str) -> Result<Bytes, Self::Error>;
}

/// The owner of a WAL. Every segment records it, and every startup verifies it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct Identity {
    /// The cluster that the member belongs to.
    pub cluster: ClusterId,
    /// The member.
    pub member: NodeId,
}

/// The WAL's on-disk configuration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Layout {
    /// Size of a segment in bytes; a larger batch gets a larger segment of its own.
    pub segment_size: u64,
}

/// The result of recovery.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "there is one, at start-up")]
pub enum Found {
    /// No WAL was ever fully created in this directory.
    Nothing,
    /// A valid WAL.
    Log(Recovered),
}

/// The state recovered from a WAL.
#[derive(Debug)]
pub struct Recovered {
    /// The owner of the WAL.
    pub identity: Identity,
    /// The newest durable hard state.
    pub hard: HardState,
    /// The last discarded entry, or 0@0 if there is none.
    pub base: LogId,
    /// All durable entries after `base`.
    pub entries: Vec<Entry>,
    /// The last entry acknowledged before a repair, unless the log has caught up with it.
    pub lost_through: Option<LogId>,
    /// The size in bytes of the torn batch that was dropped, or 0.
    pub torn: u64,
    /// The planner for subsequent writes.
    pub wal: Wal,
    /// Execute these operations before relying on the recovered state or planning a write.
    pub repairs: Vec<FileOp>,
}

impl Recovered {
    /// Plans to append, in a new term, the command that forces a single-member cluster. Call it
    /// after executing the repairs, then run recovery again.
    pub fn force_new_cluster(mut self, command: Bytes, out: &mut Vec<FileOp>) {
        let last = self.entries.last().map_or(self.base, Entry::id);
        let hard = HardState { term: Term(self.hard.term.0 + 1), vote: None };
        let entry = Entry { index: Index(last.index.0 + 1), term: hard.term, command };
        let write = Write {
            number: 1,
            hard_state: hard,
            entries: alloc::vec![entry],
            compact_through: None,
        };
        let _ = self.wal.plan(&[write], out);
    }
}

impl Receipt {
    /// Returns the number up to which all writes are durable.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }
}

impl Unsynced {
    /// Returns how many leading operations the receipt depends on. The rest only remove obsolete
    /// files, so acknowledgments need not wait for them.
    #[must_use]
    pub fn operations(&self) -> usize {
        self.operations
    }

    /// Returns the receipt. Call it only after those operations have succeeded.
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
