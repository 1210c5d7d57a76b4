//! The core's integration tests, in one binary so that they are linked once.
//!
//! ```text
//! traces             golden traces under traces/; script/ interprets them
//! fuzz               untrusted input
//! startup, newcomer  whether a data directory may join its cluster
//! backup, snapshot   copying a keyspace
//! archive            continuous backup
//! migration          agreeing on the data of an etcd cluster
//! lock               the Lock and Election services
//! member             a manually driven member
//! raft, requests     Raft nodes and client requests in any interleaving
//! proxy              the proxy, compared with a direct connection
//! store              the keyspace, compared with reference models
//! wal                torn writes, power loss and corruption
//! watch              the watch guarantees
//! planted_leases     planted lease bugs (in a planted build)
//! ```
//! Each other module tests one component. The models and harnesses are in `core/testkit`, which the
//! simulator also uses.
#![allow(clippy::unwrap_used, reason = "a helper of a test may panic as the test may")]

mod archive;
mod authentication;
mod auto_compaction;
mod backup;
mod bootstrap;
mod callers;
mod codec;
mod corruption_check;
mod diagnosis;
mod discovery;
mod fuzz;
mod keep_alive;
mod large_requests;
mod link;
mod lock;
mod member;
mod migration;
mod newcomer;
#[cfg(planted)]
mod planted_leases;
mod proxy;
mod quorum;
mod raft;
mod requests;
mod retries;
mod router;
mod script;
mod snapshot;
mod startup;
mod startup_worlds;
mod store;
mod tokens;
mod traces;
mod usage;
mod waiters;
mod wal;
mod watch;

/// Tracks per-thread memory usage for the fuzz targets.
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Memory = quorate_fuzz::Memory::SYSTEM;
