//! Runs a whole Quorate cluster and its clients in one process, deterministically, from one seed.
//!
//! ```text
//!   seed --draw--> Plan ------> World ---- run by an Engine ----> Outcome
//!                  faults and   the real core on simulated        verdict, counters,
//!                  requests     disks, links and clocks           history, hash
//! ```
//! The simulator runs the same core as the server and injects faults: lost, repeated and late
//! messages, cut links, killed processes, power losses, torn writes, clocks that drift. While a run
//! goes on, the `oracle` checks the invariants of Raft; at its end, the `judge` checks what the
//! clients saw. Every random decision is a hash of the seed and of what it decides, so a run can be
//! repeated exactly, and a failing plan can be shrunk.
//!
//! Reading order: [`fate`] and [`clock`]; [`plan`]; [`network`], [`disk`], [`durable_store`];
//! [`world`], which composes `cluster`, `faults`, `workloads`, `invariants` and `liveness`;
//! [`log_model`], [`oracle`], [`judge`], [`verdict`]; [`engine`], [`mod@run`], [`sweep`],
//! [`mod@in_order`], [`bugs`], [`explore`]; [`mod@shrink`], [`mod@replay`], [`page`]. [`exhaust`] and [`startup`] are independent.
//!
//! Not here: the core (`core/`), the checkers of histories (`jepsen-like-checks/`).

pub mod bugs;
pub mod clock;
mod cluster;
pub mod counters;
mod data_directory;
pub mod disk;
pub mod durable_store;
pub mod engine;
// Its bounds are options of a command.
#[cfg(not(target_family = "wasm"))]
pub mod exhaust;
pub mod explore;
mod fast_map;
pub mod fate;
mod faults;
pub mod history;
mod ids;
pub mod in_order;
mod invariants;
pub mod judge;
mod liveness;
pub mod log_model;
pub mod network;
pub mod oracle;
pub mod page;
mod panics;
pub mod plan;
pub mod processor;
pub mod record;
pub mod replay;
pub mod run;
pub mod shrink;
#[cfg(not(target_family = "wasm"))]
pub mod small_worlds;
mod spec;
pub mod startup;
pub mod sweep;
pub mod trace;
pub mod verdict;
mod watchdog;
mod workloads;
pub mod world;

pub use plan::Plan;
pub use run::{Engine, run};
pub use verdict::{Invariant, Outcome, Violation};
