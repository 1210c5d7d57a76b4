//! How a process becomes a member: from flags and a data directory to a member that takes part.
//!
//! ```text
//!   announce.rs            says in the log what was asked for, and who the member is
//!   security.rs            reads certificates, or makes them
//!   load.rs                drives the startup planner      files.rs    executes its operations
//!   existing.rs, peers.rs  ask the peers for the running cluster
//!   waiting.rs             what clients get while a startup waits for peers
//!   ignored_flags.rs       logs the flags that the data overrides
//!   join.rs                drives the admission
//!   publish.rs             publishes name and URLs; transfers leadership before an exit
//!   restored.rs            makes a data directory from a backup
//!   offline.rs             reads or defragments the directory of a stopped member
//! ```
//!
//! The decisions are in the core's `startup/`.

pub mod announce;
pub mod existing;
mod files;
mod ignored_flags;
pub mod join;
pub mod load;
pub mod offline;
pub mod peers;
pub mod publish;
pub mod restored;
pub mod security;
#[cfg(test)]
mod tests;
pub mod waiting;
