//! [`quorate_raft`] with a member's entries and messages. Read that crate to learn the algorithm.
//!
//! This module adds only the wire format, and the messages for leases and forwarded proposals.

mod codec;
mod custom;

pub use quorate_raft::{Config, Elections, Limits, Progress, ReadId, RoleKind};

pub use self::codec::{CodecError, MAX_CHUNK_BYTES, decode, encode};
pub use self::custom::{Custom, LeaseRequest, LeaseResponse, kind};
pub use crate::entry::Entry;

/// A member's Raft instance.
pub type Raft = quorate_raft::Raft<Entry, Custom>;
/// Read-only access to the state in Figure 2 of the Raft paper.
pub type Node = quorate_raft::Node<Entry, Custom>;
/// The state recovered from disk at startup.
pub type InitialState = quorate_raft::InitialState<Entry>;
/// A message with its sender, receiver and term.
pub type Envelope = quorate_raft::Envelope<Entry, Custom>;
/// A message between members.
pub type Message = quorate_raft::Message<Entry, Custom>;
/// The arguments of the AppendEntries RPC.
pub type AppendEntries = quorate_raft::AppendEntries<Entry>;
/// An action for the driver.
pub type Output = quorate_raft::Output<Entry, Custom>;
