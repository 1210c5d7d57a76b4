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
//!   separation.rs          asks the peers that a single member's flags list
//!   join.rs                drives the admission
//!   publish.rs             publishes name and URLs; transfers leadership before an exit
//!   restored.rs            makes a data directory from a backup
//!   offline.rs             reads or defragments the directory of a stopped member
//! ```
//!
//! The decisions are in the core's `startup/`.

pub(crate) mod announce;
pub(crate) mod existing;
mod files;
mod ignored_flags;
pub(crate) mod join;
pub(crate) mod load;
pub(crate) mod offline;
pub(crate) mod own_urls;
pub(crate) mod peers;
pub(crate) mod publish;
pub(crate) mod restored;
pub(crate) mod security;
pub(crate) mod separation;
#[cfg(test)]
mod tests;
pub(crate) mod waiting;
