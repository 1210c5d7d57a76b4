//! The core of Quorate: what could be wrong in a distributed way, as pure state machines.
//!
//! No file, socket, clock, thread or ambient randomness: `#![no_std]` sees to it. Inputs are
//! values, outputs are values, and the same inputs in the same order give the same outputs on
//! every platform. The server (`node/`) and the simulator (`sim/`) drive the very same code.
//!
//! ```text
//!   Input --> Member --> Persist --> Wal    --> file operations --> receipt --> Member
//!               |                                                      (Input::Persisted)
//!               +------> Apply   --> Store  --> replies, rows   --> Input::Applied
//!               |                      +-----> changes --> Hub --> messages to watchers
//!               +------> Send    --> another member's Input::Receive
//! ```
//!
//! Reading order: [`types`] (a newtype per quantity), [`random`]; [`api`] (the
//! wire messages and what a client may be refused), [`request`] (the life of a request),
//! [`mod@entry`] (a record of the log), [`quorum`] (who counts), [`version`] (of the
//! cluster), [`feature`] (new apply behavior); [`raft`] (consensus), [`member`] (consensus with its
//! clients); [`wal`] (the log on disk), [`snap`] (received snapshots on disk), [`startup`] (what a
//! start does to a data directory, and whether it may join), [`mod@discovery`] (whom it founds a cluster
//! with); [`store`] (the key space and its
//! leases, users), [`tokens`] (who is logged in), [`watch`] (watchers and what they receive);
//! [`router`] (the steps of a client's call), [`lock`] (locks and elections, made of such calls);
//! [`limits`] (admission control), [`maintenance`] (background tasks), [`snapshotter`] (snapshot
//! transfer); [`link`] (the
//! connections to another member); [`proxy`] (what stands between clients and a cluster);
//! [`migration`] (taking over from a running etcd).

#![no_std]
#![forbid(unsafe_code)]
#![warn(clippy::std_instead_of_core, clippy::std_instead_of_alloc, clippy::alloc_instead_of_core)]

extern crate alloc;

pub mod api;
mod compat;
#[doc(hidden)] // Public for the fuzz tests, which forge checksums.
pub mod digest;
pub mod discovery;
pub mod entry;
pub mod feature;
pub mod limits;
pub mod link;
pub mod lock;
pub mod maintenance;
pub mod member;
pub mod migration;
pub mod planted;
pub mod proxy;
pub mod quorum;
pub mod raft;
pub mod random;
pub mod request;
pub mod router;
pub mod snap;
pub mod snapshotter;
pub mod startup;
pub mod store;
pub mod tokens;
pub mod types;
pub mod version;
pub mod wal;
pub mod watch;

#[allow(deprecated)]
pub use compat::actors;
