//! Runs a whole Quorate cluster and its clients in one process, deterministically, from one seed.
//!
//! ```text
//!   seed --draw--> Plan ------> World ---- run by an Engine ----> Outcome
//!                  faults and   the real core on simulated        verdict, counters,
//!                  requests     disks, links and clocks           history, hash
//! ```
//! The simulator runs the same core as the server, and injects faults: lost, duplicated and delayed
//! messages, network partitions, crashes, power losses, torn writes and clock skew. Every random
//! decision is a hash of the seed and of what it decides, so a run can be repeated exactly, and a
//! failing plan can be shrunk.
//!
//! Each module uses only those above it, and a test enforces that.
//!
//! | Module | Contents |
//! |---|---|
//! | [`base`] | Time, seeded randomness, IDs, counters, violations |
//! | [`plan`] | Types, text formats, generator |
//! | `env` | Network, disks, clocks, the backend model |
//! | `cluster` | Members on that environment |
//! | `workloads` | Clients and operators |
//! | `faults` | Fault injection |
//! | `invariants` | The checks: Raft, the reference model, client histories, liveness |
//! | [`mod@run`] | The world and its two engines; startup plans; small worlds |
//! | [`search`] | Sweeps, exploration, shrinking, model checking, planted bugs, experiments |
//! | [`report`] | Failure summaries, the timeline page, plots |

pub mod base;
mod cluster;
mod env;
mod faults;
mod invariants;
pub mod plan;
pub mod report;
pub mod run;
pub mod search;
mod workloads;
