//! Models and harnesses shared by the core's tests, its benchmarks and the simulator.
//!
//! A *model world* drives one component of the core with inputs generated from a seed, and compares
//! it with a reference model. It takes about a millisecond, and panics if a check fails. The tests
//! in `core/tests/suite` run each world with fixed seeds; the simulator runs [`worlds::ALL`]
//! with the seeds of a sweep.
//!
//! Apart from [`worlds`] and [`narration`], this crate is internal to the workspace and has no stable API.
#![allow(clippy::unwrap_used, reason = "test code fails by panicking")]
#![allow(missing_docs, clippy::new_without_default, reason = "items are public only for tests")]

#[macro_use]
mod expectation;
#[macro_use]
pub mod narration;

pub mod authentication;
pub mod auto_compaction;
pub mod backup;
pub mod bootstrap;
mod conflicting_entries;
mod connections;
mod contradictions;
pub mod corruption_check;
mod credentials;
mod diagnosis;
pub mod difference;
pub mod discovery;
mod election_timer;
mod faults;
pub mod footprint;
mod hung_disks;
pub mod keep_alive;
pub mod large_requests;
pub mod link;
pub mod lock;
mod log_output;
mod lost_directory;
pub mod migration;
mod password_floods;
pub mod prompt_cluster;
pub mod proxy;
pub mod raft;
pub mod requests;
pub mod retries;
mod send_windows;
mod shutdown;
pub mod single_member;
pub mod slow_uploads;
mod snapshot_space;
pub mod startup;
mod state_hashes;
pub mod store;
pub mod tokens;
mod vote_counting;
pub mod waiters;
pub mod wal;
pub mod watch;
pub mod worlds;
