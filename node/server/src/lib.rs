//! A member of a Quorate cluster.

#![warn(clippy::print_stderr, reason = "it can panic: use `to_stderr!`")]

mod allocator;
mod auth;
mod backend;
mod config;
mod datadir;
mod diagnostics;
mod discovery;
mod disk;
mod grpc;
mod http;
#[doc(hidden)]
pub mod internal;
mod link;
mod member;
mod metrics;
mod peer;
mod server;
mod startup;
mod supervisor;
mod transport;

/// Lets the fuzz tests measure how much memory a parser allocates.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_reached::Memory = quorate_reached::Memory::SYSTEM;
