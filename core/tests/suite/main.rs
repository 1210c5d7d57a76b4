//! What the core promises, from outside: all its tests in one program, which is built and linked once.
//!
//! ```text
//! traces            every file under traces/ happens again, byte for byte; script/ is their language
//! fuzz              foreign bytes, whatever they are
//!
//! startup, newcomer, founding                     whether a data directory may take part
//! log_ins, tokens, keep_alive, auto_compaction, comparison, retries, quorum, codec       one decision each
//! backup, snapshot                                a key space on its way elsewhere
//! migration         the agreement on the data of an etcd cluster
//! lock              the calls that a lock or an election is made of
//! link, receiving, router, waiters, callers, discovery              what a connection and a request meet
//! member            a member that is driven by hand
//! raft, requests    a few nodes, and members with clients, in any order of events
//! proxy             a proxy beside a client that talks to the member itself
//! store             the key space beside models of it
//! wal               the log on a disk that tears, forgets and rots
//! watch             the hub against everything that a watcher is promised
//! planted_leases    the bugs of the past (in a planted build)
//! ```
//! The models and harnesses are in `core/testkit`, which the simulator also uses.
//!
//! Not here: how much memory a store takes (`tests/store_memory.rs`). It counts for a whole process.
#![allow(clippy::unwrap_used, reason = "a helper of a test may panic as the test may")]

mod auto_compaction;
mod backup;
mod callers;
mod codec;
mod comparison;
mod discovery;
mod founding;
mod fuzz;
mod keep_alive;
mod link;
mod lock;
mod log_ins;
mod member;
mod migration;
mod newcomer;
#[cfg(planted)]
mod planted_leases;
mod proxy;
mod quorum;
mod raft;
mod receiving;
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

/// Counts what each thread has in use.
#[global_allocator]
static ALLOCATOR: quorate_reached::Memory = quorate_reached::Memory::SYSTEM;
