#![doc = include_str!("../README.md")]
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod config;
mod display;
mod entry;
mod error;
mod extensions;
mod log;
mod membership;
mod message;
mod node;
mod outbox;
mod output;
mod progress;
mod raft;
mod random;
mod snapshot;
mod state_machine;
mod storage;
mod types;

pub use config::{Config, Elections, InitialState, Limits};
pub use entry::{Entry, LogEntry, Payload};
pub use error::{ProposeError, StartError};
pub use extensions::{Activity, Transit};
pub use log::Log;
pub use membership::{Membership, Quorum, majority, majority_value};
pub use message::{AppendEntries, Envelope, Message};
pub use node::{Node, ReadId, RoleKind};
pub use output::{Output, Write};
pub use progress::Progress;
pub use raft::{Pending, Raft};
pub use random::Random;
pub use snapshot::{Chunk, ChunkOutcome, IncomingId, OutgoingId, SnapshotTask};
pub use state_machine::{Applier, StateMachine};
pub use storage::{MemoryStorage, Snapshot};
pub use types::{HardState, Index, LogId, NodeId, Term, Ticks};
