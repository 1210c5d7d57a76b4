//! How a process becomes a member: from flags and a data directory to a member that takes part.
//!
//! ```text
//!   announce.rs            says in the log what was asked for, and who the member is
//!   descriptors.rs         raises the limit of open files
//!   datadir.rs             locks the data directory        foreign.rs  refuses other servers' data
//!   security.rs            reads certificates, or makes them
//!   load.rs                drives the startup planner      files.rs    executes its operations
//!   founders.rs, ids.rs    the initial members and their IDs, from the flags
//!   existing.rs, others.rs ask the peers for the running cluster
//!   waiting.rs             what clients get while a startup waits for peers
//!   ignored_flags.rs       logs the flags that the data overrides
//!   join.rs                drives the admission            directory_identity.rs  persists it
//!   rejection.rs           how a stale member exits
//!   publish.rs             publishes name and URLs; transfers leadership before an exit
//!   restored.rs            makes a data directory from a backup
//!   stopped.rs             reads or defragments the directory of a stopped member
//! ```
//!
//! The decisions are in the core's `startup/`.

pub mod announce;
pub mod datadir;
pub mod descriptors;
pub mod directory_identity;
pub mod existing;
mod files;
pub mod foreign;
pub mod founders;
pub mod ids;
mod ignored_flags;
pub mod join;
pub mod load;
pub mod others;
pub mod publish;
mod rejection;
pub mod restored;
pub mod security;
pub mod stopped;
pub mod waiting;
