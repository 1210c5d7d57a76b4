//! Quorate's distributed logic, as deterministic state machines.
//!
//! The crate is `no_std`, so it has no access to files, sockets, clocks, threads or ambient
//! randomness. The same inputs in the same order produce the same outputs on every platform. The
//! server (`node/`) and the simulator (`sim/`) drive the same code.
//!
//! ```text
//!   Input --> Member --> Persist --> Wal    --> file operations --> receipt --> Member
//!               |                                                      (Input::Persisted)
//!               +------> Apply   --> Store  --> replies, rows   --> Input::Applied
//!               |                      +-----> changes --> Hub --> messages to watchers
//!               +------> Send    --> another member's Input::Receive
//! ```
//!
//! Suggested reading order:
//!
//! - Basics: [`types`], [`random`], [`api`] (wire messages and errors), [`request`] (validation and
//!   encoding), [`mod@entry`] (log entries), [`quorum`] (membership), [`version`] (cluster
//!   version), [`feature`] (feature levels).
//! - Consensus: [`raft`], and [`member`], which adds client requests.
//! - Persistence and startup: [`wal`], [`snap`] (received snapshots), [`startup`] (recovery,
//!   bootstrap and joining), [`mod@discovery`] (finding the initial members).
//! - State machine: [`store`] (keyspace, leases and users), [`tokens`] (auth tokens), [`watch`].
//! - Requests: [`router`], [`lock`] (locks and elections), [`limits`] (admission control).
//! - Others: [`maintenance`] (background tasks), [`snapshotter`] (snapshot transfer), [`link`]
//!   (peer connections), [`proxy`], [`migration`] (taking over from a running etcd), [`archive`]
//!   (continuous backup), [`diagnosis`] (what is wrong with a cluster), [`audit`] (costly
//!   checks of invariants).

#![no_std]
#![forbid(unsafe_code)]
#![warn(clippy::std_instead_of_core, clippy::std_instead_of_alloc, clippy::alloc_instead_of_core)]

extern crate alloc;

pub mod api;
#[expect(missing_docs, reason = "its enums have many variants that need no explanation")]
pub mod archive;
pub mod audit;
#[expect(missing_docs, reason = "its enums have many variants that need no explanation")]
pub mod diagnosis;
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
