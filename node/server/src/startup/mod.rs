//! Member startup: from flags and a data directory to a member that participates in its cluster.
//!
//! ```text
//!   announce.rs            logs the configuration and the member's identity
//!   security.rs            loads or generates certificates
//!   load.rs                drives the startup planner      files.rs    executes its operations
//!   existing.rs, peers.rs  query the peers for the running cluster
//!   own_urls.rs            finds this member in a member list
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
pub mod own_urls;
pub mod peers;
pub mod publish;
pub mod restored;
pub mod security;
#[cfg(test)]
mod tests;
pub mod waiting;
