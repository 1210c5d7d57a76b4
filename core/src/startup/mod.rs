//! How a process becomes a member. The [`Planner`] prepares the data directory, and [`Admission`]
//! decides whether the member may take part with it, and which peers it accepts.
//!
//! Raft relies on members that remember their votes and the entries that they acknowledged. A
//! member that lost its data directory has the same id, the same URLs and the same flags as before,
//! but it has forgotten both, and could vote again in a term in which it has voted. So members
//! identify each other not only by their ids but also by their data directories: each gets a random
//! number when it is made, its [`Incarnation`].
//!
//! ```text
//!   data directory            start
//!   has joined before     --> goes on, and introduces itself to the other members
//!   a log of releases
//!    without incarnations --> the same, if it holds more than the founding entry
//!   new                   --> asks the other members before it votes or acknowledges anything:
//!
//!     other members                        newcomer
//!     "I remember you as this directory"   joins when enough of them say so     (newcomer.rs)
//!     "I know you as another directory"    ends, with a sentence that says what to do
//! ```
//! With `n` members and a quorum of `q`, a newcomer joins when it is remembered by
//! - `q - 1` others that had not voted or acknowledged anything yet: they found the cluster
//!   together; or
//! - `q` others that have joined: a quorum without it.
//!
//! A member that was added to a running cluster does not count in any quorum yet. It joins when it is
//! remembered by a quorum of the members that do.
//!
//! So a directory that has joined is remembered by at least `q - 1` others, and any `q` others
//! include one of these. A second directory of the same member therefore always asks a member that
//! knows the first one.
//!
//! Invariants:
//! - D1. What a member remembers of another one is durable before it answers that one.
//! - D2. A member joins before its first vote or acknowledgement, durably.
//! - D3. A member takes part in quorums with one directory only.
//!
//! D3 has one gap, which cannot be closed by asking: if members with emptied directories reach only
//! founders that never took part, this looks exactly like a cluster that is being founded. A sole
//! initial member has no peer to ask, and relies on being dialed (`admission.rs`).
//!
//! Not here: how members ask each other (the driver), what the log holds (`wal/`).

mod admission;
mod directory;
mod download_progress;
mod file;
mod force;
mod handshake;
mod markers;
mod members;
mod newcomer;
mod not_ready;
mod peer_processes;
mod planner;
mod recovery;
mod report;
mod roster;
mod search;
mod wal_repair;

use core::fmt;

use crate::types::{HardState, Index, LogId, Term};

pub use admission::{Admission, AdmissionState, HandshakeError, LISTEN};
pub use directory::{Area, BackendError, Directory, Keyspace, Operation};
pub use download_progress::Download;
pub use file::{FILE, Unreadable, read};
pub use handshake::{Evidence, Hello};
pub use markers::Markers;
pub use members::replayed;
pub use newcomer::{Input, JoinReply, Newcomer, Output, Verdict};
pub use not_ready::{TurnedAway, TurningAway};
pub use peer_processes::{Deferral, PeerProcesses};
pub use planner::{Options, Planner, Started, Step};
pub use recovery::{fit, start};
pub use report::{ErrorKind, Notice, StartError};
pub use roster::{Earlier, Introduction, Known, LogLost, Refusal, Rejection, Roster, Status};
pub use search::{RunningCluster, Search, SearchStep};

/// One data directory: a random number that it gets when it is made.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct Incarnation(pub u64);

/// One start of a process on one data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct Start {
    /// The directory.
    pub directory: Incarnation,
    /// Counts the starts on it from 1.
    pub number: u64,
    /// A random number, which tells apart copies of one directory: their counts may be equal.
    pub token: u64,
}

/// Whether a log holds more than it had at first: then its member has voted, or followed a leader. The
/// log of a founder has the founding entry at first, that of an added member nothing.
#[must_use]
pub fn has_promised(hard: HardState, last: LogId) -> bool {
    let founding = LogId { index: Index(1), term: Term(1) };
    let founded = (HardState { term: founding.term, vote: None }, founding);
    (hard, last) != founded && (hard, last) != (HardState::default(), LogId::default())
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}
