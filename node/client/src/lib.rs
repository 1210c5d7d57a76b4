//! The etcd client that the command-line tools, the proxies and discovery share, and the client of
//! an archive's destination.
//!
//! This crate is internal to the workspace and has no stable API.

#![warn(clippy::print_stderr, reason = "it can panic: use `to_stderr!`")]

pub mod client;
pub mod connector;
pub mod credentials;
pub mod destination;
pub mod dns;
pub mod failure;
mod http_client;
pub mod log;
pub mod password;
pub mod settings;
pub mod status;
pub mod v2_discovery;
pub mod watchers;

/// Lets the fuzz tests measure how much memory a parser allocates.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Memory = quorate_fuzz::Memory::SYSTEM;
