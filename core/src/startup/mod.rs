//! Startup. The [`Planner`] prepares the data directory. [`Admission`] decides whether the member
//! may participate with that directory, and which peers it accepts.
//!
//! Raft requires members to remember their votes and acknowledged entries. A member that lost its
//! data directory has the same ID, URLs and flags, but could vote twice in a term. Members
//! therefore also identify each other by a random number assigned to each new data directory, its
//! [`Incarnation`].
//!
//! ```text
//!   data directory               at startup
//!   has joined before        --> runs, and introduces itself to its peers
//!   predates incarnations    --> the same, if its log has more than the bootstrap entry
//!   new                      --> registers with its peers before it votes or acknowledges:
//!
//!     enough peers record this incarnation    --> joins (newcomer.rs)
//!     a peer knows another incarnation        --> exits with instructions for the operator
//! ```
//! With a quorum size of `q`, an initial member with a new directory joins once it is recorded by
//! - all peers, which had not yet voted or acknowledged anything, and so bootstrap the cluster with
//!   it. `q - 1` are enough if one has joined, or for a [`Bootstrap::Quorum`]; or
//! - `q` peers that have joined, which are a quorum without it.
//!
//! A member added to a running cluster is not a voter yet. It joins once a quorum of the voters has
//! recorded it.
//!
//! A joined directory is thus known to at least `q - 1` peers, and any `q` peers include one of
//! them. A second directory of the same member always reaches a peer that knows the first.
//!
//! Invariants:
//! - A member persists its record of a peer before it responds to that peer.
//! - A member durably joins before its first vote or acknowledgment.
//! - A member participates in quorums with only one directory.
//!
//! The last has a gap that no handshake can close: if all directories are wiped, or a quorum may
//! bootstrap and reaches no member with data, this is indistinguishable from a first start. A sole
//! initial member has no peer to contact, and relies on being dialed (`admission.rs`).

mod admission;
mod directory;
mod download_progress;
mod force;
mod handshake;
mod identity_file;
mod markers;
mod members;
mod newcomer;
mod not_ready;
mod peer_processes;
mod peer_report;
mod planner;
mod recovery;
mod report;
mod roster;
mod search;
mod separation;
mod standing;
mod wal_repair;

use core::fmt;

use crate::types::{HardState, Index, LogId, Term};

pub use admission::{Admission, AdmissionState, HandshakeError, LISTEN};
pub use directory::{Area, BackendError, Directory, Keyspace, Operation};
pub use download_progress::Download;
pub use force::ASK_DELAY;
pub use handshake::{Evidence, Hello};
pub use identity_file::{FILE, Unreadable, read};
pub use markers::Markers;
pub use members::replayed;
pub use newcomer::{Bootstrap, Input, JoinReply, Newcomer, Output, Verdict};
pub use not_ready::{NotReadyResponder, NotReadyResponse};
pub use peer_processes::{Deferral, PeerProcesses};
pub use peer_report::PeerReport;
pub use planner::{Options, Planner, Started, Step};
pub use recovery::{check_consistency, start};
pub use report::{ErrorKind, Notice, StartError};
pub use roster::{Earlier, Introduction, Known, LogLost, RejectReason, Rejection, Roster, Status};
pub use search::{RunningCluster, Search, SearchStep};
pub use separation::{Separation, SeparationCheck};
pub(crate) use standing::PROOF_TIMEOUTS;
pub use standing::{Leadership, Standing};

/// The random ID that a data directory gets when it is created.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct Incarnation(pub u64);

/// One start of a process on one data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct Start {
    /// The directory.
    pub directory: Incarnation,
    /// Counts the starts on it from 1.
    pub number: u64,
    /// A random number that distinguishes copies of one directory, whose start counts may be equal.
    pub token: u64,
}

/// Whether the member has voted or followed a leader, judging by whether its Raft state has
/// changed. An initial member starts with the bootstrap entry, and an added member with nothing.
#[must_use]
pub fn has_promised(hard: HardState, last: LogId) -> bool {
    let bootstrap_entry = LogId { index: Index(1), term: Term(1) };
    let bootstrapped = (HardState { term: bootstrap_entry.term, vote: None }, bootstrap_entry);
    (hard, last) != bootstrapped && (hard, last) != (HardState::default(), LogId::default())
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}
